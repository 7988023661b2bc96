//! The JavaScript assets of an app in another language. Without them it would start, and serve broken pages.

use super::Sources;
use crate::dockerfile::APP;
use crate::node::{Package, Project};
use crate::plan::Plan;
use crate::repo::{Repo, split};
use crate::{Command, Stop};

/// The stage that has the app's files with the built assets.
pub(crate) const STAGE: &str = "build";
/// With one of these, the `package.json` is an app of its own.
const SERVERS: &[&str] = &["next", "nuxt", "@sveltejs/adapter-node", "express"];
const OUTPUTS: &[&str] = &["dist", "build"];

/// Begins the Dockerfile with a stage that runs the `build` script of the `package.json`. Returns whether there is one.
pub(crate) fn add_stage(repo: &Repo<'_>, sources: &Sources, plan: &mut Plan) -> Result<bool, Stop> {
    let package = Package::read(repo)?.filter(|package| package.script("build").is_some());
    let Some(package) = package else { return require_nested_output(repo, sources).map(|()| false) };
    // The options for the version and the build are meant for the app's own language.
    let options = crate::Options { version: None, build_command: None, ..repo.options.clone() };
    let repo = repo.with_options(&options);
    let is_server = SERVERS.iter().any(|server| package.has(server));
    let project = Project::read(&repo)?.filter(|project| project.member.is_empty() && !is_server);
    let Some(project) = project else {
        return Err(Stop::Missing {
            what: format!("{} describes a second app in this directory", repo.path("package.json")),
            fix: "give each app a directory of its own, or add a Compose file".to_owned(),
        });
    };
    let mut dockerfile = project.install(&repo)?;
    project.build(&repo, &mut dockerfile, &[], None);
    if !sources.mention("node_modules") {
        dockerfile.run(&Command::new(["rm", "-rf", &format!("{APP}/node_modules")]));
    }
    let assets = project.plan(&repo, "", dockerfile, plan.port);
    plan.dockerfile = assets.dockerfile;
    plan.versions = assets.versions;
    Ok(true)
}

/// The directories right below the app's whose `package.json` has a `build` script.
pub(crate) fn nested_frontends(repo: &Repo<'_>) -> Vec<String> {
    let builds = |file: &String| repo.source(file).is_some_and(|text| text.contains("\"build\""));
    let files = repo.find("", 1, |name| name == "package.json").into_iter().filter(builds);
    files.map(|file| split(&file).0.to_owned()).filter(|directory| !directory.is_empty()).collect()
}

fn require_nested_output(repo: &Repo<'_>, sources: &Sources) -> Result<(), Stop> {
    for directory in nested_frontends(repo) {
        for output in OUTPUTS {
            let path = format!("{directory}/{output}");
            let names_it =
                |text: &str| text.contains(&path) || super::literals(text).join("/").contains(&path);
            if !repo.has_directory(&path)
                && let Some(line) = sources.lines().find(|line| names_it(line.text))
            {
                return Err(Stop::Missing {
                    what: format!("{} needs {}, which is not built", repo.path(line.path), repo.path(&path)),
                    fix: "add a package.json here whose build script builds it, or add a Dockerfile"
                        .to_owned(),
                });
            }
        }
    }
    Ok(())
}
