//! JavaScript frameworks that can render on a server, other than Next.js. The dependencies name the framework, and its
//! adapter says what the build writes: a server for Node, a static site, or something that only one provider runs.

mod angular;
mod outputs;

use crate::js_app::{self, BuildLine};
use crate::node::{Package, Project};
use crate::plan::Plan;
use crate::repo::Repo;
use crate::site::Site;
use crate::{Command, Reason, Stop, Value};

struct Framework {
    name: &'static str,
    /// Any of these shows it.
    dependencies: &'static [&'static str],
    /// The build, if there is no `build` script.
    build: &'static str,
    output: fn(&Found<'_>) -> Result<Output, Stop>,
}

const FRAMEWORKS: &[Framework] = &[
    Framework { name: "Nuxt", dependencies: &["nuxt"], build: "nuxt build", output: outputs::nuxt },
    Framework { name: "Astro", dependencies: &["astro"], build: "astro build", output: outputs::astro },
    Framework {
        name: "SvelteKit",
        dependencies: &["@sveltejs/kit"],
        build: "vite build",
        output: outputs::sveltekit,
    },
    Framework {
        name: "React Router",
        dependencies: &["@react-router/dev"],
        build: "react-router build",
        output: outputs::react_router,
    },
    Framework {
        name: "Remix",
        dependencies: &["@remix-run/dev"],
        build: "remix vite:build",
        output: outputs::remix,
    },
    Framework {
        name: "TanStack Start",
        dependencies: &["@tanstack/react-start", "@tanstack/solid-start", "@tanstack/start"],
        build: "vite build",
        output: outputs::vite_with_nitro,
    },
    Framework {
        name: "SolidStart",
        dependencies: &["@solidjs/start"],
        build: "vinxi build",
        output: outputs::vite_with_nitro,
    },
    Framework {
        name: "Angular",
        dependencies: &["@angular/cli"],
        build: "ng build",
        output: angular::output,
    },
];

/// An app of one framework.
struct Found<'a> {
    repo: &'a Repo<'a>,
    project: &'a Project,
    framework: &'static Framework,
    title: String,
    build_line: BuildLine,
}

enum Output {
    Server(Server),
    Site(Site),
    /// The app has a server of its own, and is built like any Node server.
    OwnServer,
}

struct Server {
    command: Command,
    /// The directory that has all that the server loads, if it needs no `node_modules`.
    bundle: Option<String>,
    build_environment: &'static [(&'static str, &'static str)],
    environment: &'static [(&'static str, &'static str)],
    /// The variable that lists the host names that the server answers for.
    hosts_variable: Option<&'static str>,
}

impl Server {
    fn new<const N: usize>(command: [&str; N]) -> Self {
        let command = Command::new(command);
        Self { command, bundle: None, build_environment: &[], environment: &[], hosts_variable: None }
    }
}

fn find(package: &Package) -> Option<(&'static Framework, &'static str)> {
    FRAMEWORKS.iter().find_map(|framework| {
        let dependency = framework.dependencies.iter().find(|dependency| package.has(dependency))?;
        Some((framework, *dependency))
    })
}

pub(crate) fn recognises(package: &Package) -> bool {
    find(package).is_some()
}

pub(crate) fn detect(repo: &Repo<'_>) -> Result<Option<Plan>, Stop> {
    let Some((framework, dependency)) = Package::read(repo)?.as_ref().and_then(find) else { return Ok(None) };
    let Some(project) = Project::read(repo)? else { return Ok(None) };
    let title = js_app::title(&project, framework.name, dependency);
    let found =
        Found { repo, project: &project, framework, title, build_line: BuildLine::read(repo, &project) };
    match (framework.output)(&found)? {
        Output::Server(server) => server_plan(&found, server).map(Some),
        Output::Site(site) => site.plan(repo, &project).map(Some),
        Output::OwnServer => Ok(None),
    }
}

fn server_plan(found: &Found<'_>, server: Server) -> Result<Plan, Stop> {
    let Found { repo, project, framework, .. } = *found;
    let mut dockerfile = project.install(repo)?;
    for (name, value) in server.build_environment {
        dockerfile.env(name, value);
    }
    project.build(repo, &mut dockerfile, &[], Some(Command::parse(framework.build)));
    match &server.bundle {
        Some(bundle) if !js_app::runs_other_processes(repo, project)? => {
            let directory = format!("{}/{bundle}", project.workdir());
            project.runtime(&mut dockerfile);
            dockerfile.copy_from("build", &directory, &directory);
        }
        _ => project.runtime_with_packages(repo, &mut dockerfile, &[]),
    }
    for (name, value) in server.environment {
        dockerfile.env(name, value);
    }

    let mut plan = project.plan(repo, &found.title, dockerfile, js_app::PORT);
    if let Some(name) = server.hosts_variable {
        plan.app.add_variable(name, Value::OwnHost, Reason::Framework(framework.name.to_owned()));
    }
    js_app::add_server(repo, project, &mut plan, framework.name, server.command)?;
    Ok(plan)
}

#[cfg(test)]
mod tests;
