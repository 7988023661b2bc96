//! Next.js apps. A variable switches the standalone output on, so the image has only the packages that the server loads,
//! and the app's configuration needs no edit. `output: 'export'` is a static site.

use crate::dockerfile::{APP, Dockerfile};
use crate::js_app::{self, BuildLine};
use crate::js_config::Config;
use crate::node::{Package, Project};
use crate::plan::Plan;
use crate::repo::{Repo, join};
use crate::site::{Routing, Site};
use crate::{Command, Reason, Stop, Value};

const NAME: &str = "Next.js";
const BUILD: &str = "next build";
const ROUTE_DIRECTORIES: &[&str] = &["app", "pages", "src/app", "src/pages"];
const NO_TELEMETRY: (&str, &str) = ("NEXT_TELEMETRY_DISABLED", "1");
/// Large, and not loaded by the standalone server.
const COMPILER: &[&str] = &["@next/swc-*"];
/// Older versions start with `next start`.
const FIRST_STANDALONE_MAJOR: u32 = 13;

/// Finds the standalone server in the output directory `$1`. Its place there depends on the directory that tracing
/// started from, which is `$root` afterwards.
const FIND_SERVER: &str = "root=$PWD; until [ -f \"$1/standalone${PWD#\"$root\"}/server.js\" ]; do \
    [ -n \"$root\" ] || { echo \"next build wrote no server into $1/standalone\" >&2; exit 1; }; \
    root=${root%/*}; done";
/// Puts the standalone output into `/out`. It lacks the browser's files, and those that the app reads by computed names.
const ASSEMBLE: &str = "mkdir -p \"/out$root\" && cp -a \"$1/standalone/.\" \"/out$root\" \
    && cp -a \"$1/static\" \"/out$PWD/$1\" \
    && tar -c --exclude=node_modules --exclude=./.yarn --exclude=\"./$1\" . | tar -x --skip-old-files -C \"/out$PWD\"";
/// Keeps only the standalone server, for an image with all packages. Unlike `next start`, it needs no compiler to read
/// `next.config.ts`.
const KEEP_SERVER: &str =
    "mv \"$1/standalone${PWD#\"$root\"}/server.js\" next-server.js && rm -rf \"$1/standalone\" \"$1/cache\"";

pub(crate) fn recognises(repo: &Repo<'_>, package: &Package) -> bool {
    package.has("next") && ROUTE_DIRECTORIES.iter().any(|directory| repo.has_directory(directory))
}

pub(crate) fn detect(repo: &Repo<'_>) -> Result<Option<Plan>, Stop> {
    if !Package::read(repo)?.is_some_and(|package| recognises(repo, &package)) {
        return Ok(None);
    }
    let Some(project) = Project::read(repo)? else { return Ok(None) };
    let config = Config::read(repo, &["next.config"]);
    let output = config.get("distDir").text().and_then(|directory| join("", &directory));
    let title = js_app::title(&project, NAME, "next");
    let is_export = config.get("output").is("export");
    if is_export || BuildLine::read(repo, &project).runs("next", "export") {
        let output = output.filter(|directory| is_export && directory != ".next");
        let site = Site {
            environment: &[NO_TELEMETRY],
            base: config.get("basePath").text(),
            ..Site::new(title, BUILD, output.unwrap_or_else(|| "out".to_owned()), Routing::Pages)
        };
        return site.plan(repo, &project).map(Some);
    }

    let output = output.unwrap_or_else(|| ".next".to_owned());
    if js_app::has_own_server(repo, &project, &format!("{output}/"))? {
        return Ok(None);
    }
    let (mut dockerfile, command) = server_image(repo, &project, &output)?;
    // The server binds to this name, which Docker would set to the container's.
    dockerfile.env("HOSTNAME", "0.0.0.0").env(NO_TELEMETRY.0, NO_TELEMETRY.1);
    let mut plan = project.plan(repo, &title, dockerfile, js_app::PORT);
    add_auth_variables(&project.package, &mut plan);
    js_app::add_server(repo, &project, &mut plan, NAME, command)?;
    Ok(Some(plan))
}

fn server_image(repo: &Repo<'_>, project: &Project, output: &str) -> Result<(Dockerfile, Command), Stop> {
    let mut dockerfile = project.install(repo)?;
    dockerfile.env(NO_TELEMETRY.0, NO_TELEMETRY.1);
    let is_standalone = project.package.major("next").is_none_or(|major| major >= FIRST_STANDALONE_MAJOR);
    if is_standalone {
        dockerfile.env("NEXT_PRIVATE_STANDALONE", "true").env("NEXT_PRIVATE_OUTPUT_TRACE_ROOT", APP);
    }
    // No cache mount: apps on one host would share it, and Next.js keeps fetched data and keys there.
    project.build(repo, &mut dockerfile, &[], Some(Command::parse(BUILD)));
    if !is_standalone {
        project.runtime_with_packages(repo, &mut dockerfile, &[]);
        return Ok((dockerfile, Command::new(["next", "start"])));
    }

    let with_server = |script| Command::new(["sh", "-c", &format!("{FIND_SERVER}; {script}"), "sh", output]);
    if js_app::runs_other_processes(repo, project)? {
        dockerfile.run(&with_server(KEEP_SERVER));
        // A given command may be `next start`, which loads the compiler.
        let unused = if repo.options.start_command.is_some() { &[] } else { COMPILER };
        project.runtime_with_packages(repo, &mut dockerfile, unused);
        return Ok((dockerfile, Command::new(["node", "next-server.js"])));
    }
    dockerfile.run(&with_server(ASSEMBLE));
    project.runtime(&mut dockerfile);
    dockerfile.copy_from("build", &format!("/out{APP}"), APP);
    Ok((dockerfile, Command::new(["node", "server.js"])))
}

/// Without its public URL, NextAuth.js refuses every sign-in or redirects to localhost.
fn add_auth_variables(package: &Package, plan: &mut Plan) {
    if !package.has("next-auth") {
        return;
    }
    let is_legacy = package.major("next-auth").is_some_and(|major| major < 5);
    let (url, secret) =
        if is_legacy { ("NEXTAUTH_URL", "NEXTAUTH_SECRET") } else { ("AUTH_URL", "AUTH_SECRET") };
    plan.app.add_variable(url, Value::OwnUrl, Reason::dependency("next-auth"));
    plan.app.add_variable(secret, Value::Generated, Reason::dependency("next-auth"));
}

#[cfg(test)]
mod tests;
