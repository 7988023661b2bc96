//! Node servers: Express, Fastify, Hono, Nest and any other program that listens on a port.

use super::script::{self, RUNTIMES, Scripts, Step};
use super::source::Port;
use super::{Project, facts, migration, package};
use crate::dockerfile::APP;
use crate::plan::Plan;
use crate::repo::Repo;
use crate::{Command, Process, Reason, Stop, Value, procfile};

const DEFAULT_PORT: u16 = 3000;
const START_SCRIPTS: &[&str] = &["start:prod", "start:production", "prod", "start"];
/// Scripts for developers, which name the server's file if nothing else does.
const OTHER_SCRIPTS: &[&str] = &["server", "serve", "start:dev", "dev"];

/// The steps that start the app.
struct Start {
    steps: Vec<Step>,
    reason: Reason,
}

impl Start {
    fn program(&self) -> &str {
        self.steps.last().map_or("", Step::program)
    }

    fn runs_file(&self) -> bool {
        RUNTIMES.contains(&self.program())
    }

    fn is_for_development(&self) -> bool {
        let program = self.program().split(' ').next().unwrap_or_default();
        if facts::DEVELOPMENT_TOOLS.contains(&program) || facts::SITE_TOOLS.contains(&program) {
            return true;
        }
        let asks_for_it =
            |step: &Step| ["dev", "develop", "watch", "--watch"].iter().any(|word| step.has(word));
        !self.runs_file() && self.steps.last().is_some_and(asks_for_it)
    }
}

/// The ways to start the app, best first.
fn starts(repo: &Repo<'_>, project: &Project) -> Vec<Start> {
    let package = &project.package;
    let scripts = Scripts { repo, package };
    let named = |name: &&str| {
        package
            .script(name)
            .map(|_| Start { steps: scripts.steps_of(name), reason: Reason::Script((*name).to_owned()) })
    };
    let given = repo.options.start_command.iter().map(|line| (line, Reason::Option));
    let declared = given.chain(project.procfile.web.iter().map(|line| (line, procfile::reason(repo))));
    let mut starts: Vec<Start> =
        declared.map(|(line, reason)| Start { steps: scripts.steps(line), reason }).collect();
    starts.extend(START_SCRIPTS.iter().filter_map(named));
    let listener = project.sources(repo).listener();
    if listener.is_none() && !project.has_server_dependency() {
        return starts;
    }
    let of_file = |file: &str, reason| Start {
        steps: vec![Step { words: scripts.runner(file), ..Step::default() }],
        reason,
    };
    let is_built = |file: &str| package.script("build").is_some() && file.contains('/');
    let main = package.json["main"].as_str().filter(|main| repo.has(main) || is_built(main));
    starts.extend(main.map(|main| {
        of_file(main, Reason::Setting { name: "main".to_owned(), file: repo.path(package::FILE) })
    }));
    starts.extend(OTHER_SCRIPTS.iter().filter_map(named).filter(Start::runs_file));
    starts.extend(listener.map(|file| of_file(file, Reason::file(repo.path(file)))));
    starts
}

/// Whether the package is a static site, whatever server it has for development.
fn is_site(repo: &Repo<'_>, project: &Project, first: Option<&Start>) -> bool {
    if project.has_server_dependency() {
        let serves_files = project.sources(repo).listener().is_none();
        return serves_files && first.is_some_and(|start| facts::SITE_TOOLS.contains(&start.program()));
    }
    let Some(start) = first else { return project.procfile.workers.is_empty() };
    let has_site_tool = facts::SITE_TOOLS.iter().chain(facts::APPS).any(|tool| project.package.has(tool));
    // A Procfile's `npm start` says no more than the script does.
    let is_script = start.steps.last().is_some_and(|step| step.script.is_some());
    let is_declared =
        start.reason == Reason::Option || (start.reason == procfile::reason(repo) && !is_script);
    let listens = is_script && project.sources(repo).listener().is_some();
    start.is_for_development() || (has_site_tool && !is_declared && !(listens && start.runs_file()))
}

pub(crate) fn detect(repo: &Repo<'_>) -> Result<Option<Plan>, Stop> {
    let Some(project) = Project::read(repo)? else { return Ok(None) };
    let mut starts = starts(repo, &project);
    if is_site(repo, &project, starts.first()) {
        return Ok(None);
    }
    let listens = project.sources(repo).listener().is_some();
    if !listens && project.package.has("wrangler") {
        let what = "the app is written for Cloudflare Workers".to_owned();
        return Err(Stop::Missing { what, fix: "add a start script that serves it with Node".to_owned() });
    }
    let usable =
        starts.iter().position(|start| start.reason == Reason::Option || !start.is_for_development());
    let start = match (usable, starts.first()) {
        (Some(index), _) => Some(starts.swap_remove(index)),
        (None, Some(start)) => {
            let command = script::join(&start.steps).to_string();
            return Err(Stop::DevelopmentServer { file: repo.path(package::FILE), command });
        }
        (None, None) => None,
    };
    let mut plan = plan(repo, &project, start)?;
    plan.without_web = Stop::NoStartCommand { fix: "add a start script to package.json" };
    project.add_data(repo, &mut plan)?;
    let has_work =
        facts::WORKERS.iter().any(|name| project.package.needs(name)) || !plan.app.workers.is_empty();
    let is_guessed = repo.options.start_command.is_none() && project.procfile.web.is_none();
    if has_work && is_guessed && !listens && !project.has_server_dependency() {
        let process = plan.app.web.take().filter(|_| plan.app.workers.is_empty());
        plan.app.workers.extend(process.map(|process| ("worker".to_owned(), process)));
    }
    Ok(Some(plan))
}

/// A start's steps, by when they should run.
#[derive(Default)]
struct Phases {
    build: Vec<Step>,
    migration: Vec<Step>,
    run: Vec<Step>,
}

/// `has_job` is whether the app has a job that could replace a migration meant for developers.
fn phases(mut steps: Vec<Step>, has_job: bool) -> Phases {
    let mut phases = Phases::default();
    let last = steps.pop();
    for step in steps {
        if script::is_build(&step) {
            phases.build.push(step);
        } else if script::is_migration(&step) && migration::is_safe(std::slice::from_ref(&step)) {
            phases.migration.push(step);
        } else if !(script::is_migration(&step) && has_job) {
            phases.run.push(step);
        }
    }
    phases.run.extend(last);
    phases
}

/// The port that a command sets.
fn port_in(step: &Step) -> Option<u16> {
    let assigned = step.assignments.iter().find_map(|word| word.strip_prefix("PORT="));
    let flag = step.words.iter().skip_while(|word| *word != "--port" && *word != "-p").nth(1);
    assigned.or(flag.map(String::as_str))?.parse().ok().filter(|port| *port != 0)
}

fn plan(repo: &Repo<'_>, project: &Project, start: Option<Start>) -> Result<Plan, Stop> {
    let package = &project.package;
    let (steps, reason) = start.map_or((Vec::new(), Reason::Option), |start| (start.steps, start.reason));
    let Phases { build, migration, run } = phases(steps, project.migration(repo).is_some());
    let web = (!run.is_empty()).then(|| script::join(&run));
    let job = (!migration.is_empty() && project.procfile.release.is_none()).then(|| script::join(&migration));
    let entry = run.last().and_then(Step::file).unwrap_or_default();

    let is_compiled =
        package.has("typescript") && repo.has("tsconfig.json") && !entry.is_empty() && !repo.has(entry);
    let fallback =
        (!build.is_empty()).then(|| script::join(&build)).or(is_compiled.then(|| Command::new(["tsc"])));
    let is_built =
        project.build_command(repo, fallback.clone()).is_some() || !project.preparation(repo).is_empty();
    // Credentials must be removed on the way from the context to the image.
    let has_build_stage = is_built || !project.credential_files(repo).is_empty();
    let mut dockerfile = project.install(repo)?;
    if has_build_stage {
        project.build(repo, &mut dockerfile, &[], fallback);
        project.export_build(repo, &mut dockerfile);
    }
    project.packages_and_runtime(repo, &mut dockerfile, &web.iter().chain(&job).collect::<Vec<_>>(), &[]);
    dockerfile.env("HOST", "0.0.0.0");
    if has_build_stage {
        dockerfile.copy_from("build", "/output", APP);
    } else {
        dockerfile.copy(&["."], APP);
    }

    let in_code = project.sources(repo).port(entry);
    let fixed = match in_code {
        Some((Port::Fixed(port), _)) => Some(port),
        _ => run.last().and_then(port_in),
    };
    let framework = package.server().map(|(dependency, name)| match package.major(dependency) {
        Some(major) => format!("{name} {major}"),
        None => name.to_owned(),
    });
    let mut plan =
        project.plan(repo, &framework.unwrap_or_default(), dockerfile, fixed.unwrap_or(DEFAULT_PORT));
    let uses = project.sources(repo).variables();
    let mut names: Vec<(&str, &str)> = ["APP_PORT", "SERVER_PORT", "HTTP_PORT"]
        .into_iter()
        .filter_map(|name| Some((name, uses.get(name)?.1)))
        .collect();
    if let Some((Port::Variable(name), file)) = &in_code {
        names.extend((name != "PORT").then_some((name.as_str(), *file)));
    }
    for (name, file) in names {
        plan.app.add_variable(name, Value::Fixed(plan.port.to_string()), Reason::file(repo.path(file)));
    }
    plan.app.job = job.map(|command| Process { command, reason: reason.clone() });
    plan.app.web = web.map(|command| Process { command, reason });
    plan.is_web_final = true;
    Ok(plan)
}
