//! Python apps: Django, FastAPI, Flask, Streamlit, and whatever a Procfile starts.

mod data;
mod django;
mod entry;
mod facts;
mod install;
mod manifest;
mod processes;
#[cfg(test)]
mod tests;
mod version;

use std::collections::BTreeSet;

use self::django::Django;
use self::entry::Entry;
use self::facts::{FRAMEWORKS, Framework, Interface, PYTHON};
use self::manifest::Manifest;
use self::processes::Declared;
use crate::dockerfile::{APP, Dockerfile};
use crate::hints::{Sources, assets, storage, variables};
use crate::plan::Plan;
use crate::repo::Repo;
use crate::{Command, Process, Reason, Stop};

const PORT: u16 = 8000;
const SOURCE_DEPTH: usize = 4;
/// Beside one of these, Python files without a web framework are another app's tools.
const OTHER_STACKS: &[&str] =
    &["package.json", "index.html", "go.mod", "pom.xml", "build.gradle", "build.gradle.kts", "Cargo.toml"];
const IGNORED: &[&str] = &["**/__pycache__", "**/.venv", "venv", "**/.mypy_cache", "**/.pytest_cache"];

/// What all rules look at.
struct Project<'a> {
    repo: &'a Repo<'a>,
    manifest: Manifest,
    sources: Sources,
}

enum Program {
    Django(Django),
    Framework(&'static Framework, Entry),
    Unknown,
}

pub(crate) fn detect(repo: &Repo<'_>) -> Result<Option<Plan>, Stop> {
    let declared = Declared::read(repo)?;
    let Some(manifest) = Manifest::read(repo)? else { return without_manifest(repo) };
    let is_app_file = |path: &String| !path.contains("migrations/") && !path.contains("/versions/");
    let paths = repo.find("", SOURCE_DEPTH, |name| name.ends_with(".py") && !name.starts_with("test"));
    let sources = Sources::read(repo, paths.into_iter().filter(is_app_file));
    let project = Project { repo, manifest, sources };
    let program = Program::find(&project);
    if matches!(program, Program::Unknown) && !declared.runs_python() {
        if let Some(plan) = workspace_member(&project)? {
            return Ok(Some(plan));
        }
        if repo.first(OTHER_STACKS).is_some() {
            return Ok(None);
        }
    }
    plan(&project, &program, &declared).map(Some)
}

fn without_manifest(repo: &Repo<'_>) -> Result<Option<Plan>, Stop> {
    let script = match repo.first(OTHER_STACKS) {
        Some(_) => repo.first(&["manage.py"]),
        None => repo.first(&["manage.py", "app.py", "main.py", "wsgi.py", "setup.py"]),
    };
    let Some(script) = script else { return Ok(None) };
    Err(Stop::Missing {
        what: format!("found {}, but no list of its dependencies", repo.path(script)),
        fix: "add a requirements.txt or a pyproject.toml".to_owned(),
    })
}

/// The one app among the members of a uv workspace.
fn workspace_member(project: &Project<'_>) -> Result<Option<Plan>, Stop> {
    let repo = project.repo;
    let mut apps = Vec::new();
    for member in project.manifest.members.iter().filter_map(|member| repo.at(member)) {
        let Some(manifest) = Manifest::read(&member)? else { continue };
        if manifest.has("django") || FRAMEWORKS.iter().any(|framework| manifest.has(framework.package)) {
            apps.push(member);
        }
    }
    let mut directories: Vec<String> = apps.iter().map(|app| app.directory.clone()).collect();
    let frontends = assets::nested_frontends(repo);
    directories.extend(frontends.iter().map(|directory| repo.path(directory)));
    match apps.as_slice() {
        [] => Ok(None),
        [app] if frontends.is_empty() => detect(app),
        _ => Err(Stop::SeveralApps { directories }),
    }
}

impl Program {
    fn find(project: &Project<'_>) -> Self {
        if let Some(django) = Django::find(project) {
            return Self::Django(django);
        }
        for framework in FRAMEWORKS.iter().filter(|framework| project.manifest.has(framework.package)) {
            if let Some(entry) = Entry::find(project, framework) {
                return Self::Framework(framework, entry);
            }
        }
        Self::Unknown
    }

    fn title(&self, manifest: &Manifest) -> String {
        let (name, package) = match self {
            Self::Django(_) => ("Django", "django"),
            Self::Framework(framework, _) => (framework.name, framework.package),
            Self::Unknown => return String::new(),
        };
        match manifest.pins.get(package).and_then(|version| version.first()) {
            Some(major @ 1..) => format!("{name} {major} on "),
            _ => format!("{name} on "),
        }
    }

    fn web(&self, repo: &Repo<'_>) -> Option<Process> {
        let (command, file) = match self {
            Self::Django(django) => return Some(django.web(repo)),
            Self::Framework(framework, entry) => (entry.command(framework.interface), &entry.file),
            Self::Unknown => return None,
        };
        Some(Process { command, reason: Reason::file(repo.path(file)) })
    }

    /// The directory from which its modules are imported.
    fn import_root(&self) -> &str {
        match self {
            Self::Django(django) => &django.directory,
            Self::Framework(_, entry) => &entry.root,
            Self::Unknown => "",
        }
    }
}

fn plan(project: &Project<'_>, program: &Program, declared: &Declared) -> Result<Plan, Stop> {
    let Project { repo, manifest, sources } = project;
    let version = version::choose(repo, manifest)?;
    let summary = format!("{}Python {version}, from {}", program.title(manifest), manifest.origin);
    let mut plan = Plan::new(repo, summary, Dockerfile::default(), PORT);
    let has_assets = assets::add_stage(repo, sources, &mut plan)?;
    plan.versions.insert(PYTHON.key.to_owned(), version.clone());
    plan.ignore.extend(IGNORED.iter().map(|line| (*line).to_owned()));
    plan.writable.push(APP.to_owned());
    plan.without_web = Stop::NoStartCommand { fix: "assign the app to a variable `app` in main.py" };
    if let Some(workspace) = &manifest.workspace {
        plan.context.clone_from(&workspace.root);
    }

    plan.app.web = program.web(repo);
    plan.app.job = match program {
        Program::Django(django) => django.migration(),
        _ => data::migration(project),
    };
    declared.apply(project, program, &mut plan)?;
    let mut added: BTreeSet<&str> = processes::servers(&plan.app);
    if matches!(program, Program::Django(django) if django.lacks_whitenoise()) {
        added.insert("whitenoise");
    }
    added.retain(|package| !manifest.has(package));
    install::write(project, &version, &added, has_assets, &mut plan.dockerfile);
    set_environment(project, program, &mut plan);

    let mut reads = data::reads(project);
    if let Program::Django(django) = program {
        reads.extend(django.required_variables(repo));
    }
    data::add_services(project, &reads, &mut plan.app);
    match program {
        Program::Django(django) => django.configure(project, &reads, &mut plan),
        _ => {
            data::add_sql(project, &reads, &mut plan)?;
            storage::keep_written(repo, &mut plan, sources);
        }
    }
    variables::add_rest(repo, &mut plan, &reads)?;
    build(project, program, &mut plan);
    Ok(plan)
}

fn set_environment(project: &Project<'_>, program: &Program, plan: &mut Plan) {
    let mut roots = vec![program.import_root(), ""];
    if project.repo.has_directory("src") {
        roots.push("src");
    }
    let mut paths: Vec<String> = Vec::new();
    for path in roots.into_iter().map(|root| format!("{APP}/{root}").trim_end_matches('/').to_owned()) {
        if !paths.contains(&path) {
            paths.push(path);
        }
    }
    plan.dockerfile.env("PYTHONPATH", &paths.join(":"));
    if let Program::Framework(framework, entry) = program
        && framework.interface == Interface::Wsgi
        && project.manifest.has("flask")
    {
        // These win over a .flaskenv, which is written for development.
        plan.dockerfile.env("FLASK_APP", &entry.target()).env("FLASK_DEBUG", "0");
    }
}

/// Runs the build step, which may import the app, and so may create its logs or directories.
fn build(project: &Project<'_>, program: &Program, plan: &mut Plan) {
    let step = match (&project.repo.options.build_command, program) {
        (Some(line), _) => Command::parse(line),
        (None, Program::Django(django)) => match django.build_step(project) {
            Some(step) => step,
            None => return,
        },
        (None, _) => return,
    };
    let mut words = vec!["env".to_owned()];
    words.extend(data::placeholders(&plan.app));
    words.extend(step.0);
    let hand_over = ["find", APP, "-user", "0", "-exec", "chown", "-h", crate::USER, "{}", "+"];
    plan.dockerfile.run_with_variables(&[], &Command(words).then(&Command::new(hand_over)));
}
