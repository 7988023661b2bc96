//! What `ng build` writes, from `angular.json`.

use serde_json::Value;

use super::{Found, Output, Server, outputs};
use crate::Stop;
use crate::js_app::has_own_server;
use crate::repo::{Repo, join};
use crate::site::{Routing, Site};

const WORKSPACE: &str = "angular.json";

pub(super) fn output(found: &Found<'_>) -> Result<Output, Stop> {
    let Some(workspace) = found.repo.json(WORKSPACE)? else { return Ok(Output::OwnServer) };
    let (name, target) = application(found, &workspace)?;
    let configuration = target["defaultConfiguration"].as_str().unwrap_or("production");
    let option = |name: &str| match &target["configurations"][configuration][name] {
        Value::Null => &target["options"][name],
        value => value,
    };
    require_styles(found.repo, option("styles"))?;

    let path = option("outputPath");
    let configured = path.as_str().or(path["base"].as_str()).map(str::to_owned);
    let output = found.build_line.flag("--output-path").or(configured).unwrap_or(format!("dist/{name}"));
    let output =
        join("", &output).ok_or_else(|| found.repo.invalid(WORKSPACE, "outputPath is outside the app"))?;
    let has_ssr = !matches!(option("ssr"), Value::Null | Value::Bool(false));
    if has_ssr && option("outputMode") != "static" {
        let entry = format!("{output}/{}/server.mjs", path["server"].as_str().unwrap_or("server"));
        let hosts_variable = Some("NG_ALLOWED_HOSTS");
        let server = Server { bundle: Some(output), hosts_variable, ..Server::new(["node", &entry]) };
        return outputs::server(found, &entry, server);
    }
    if has_own_server(found.repo, found.project, "node_modules/")? {
        return Ok(Output::OwnServer);
    }

    // The older builders write no `browser` directory.
    let browser = format!("{output}/{}", path["browser"].as_str().unwrap_or("browser"));
    let base = found.build_line.flag("--base-href").or(option("baseHref").as_str().map(str::to_owned));
    let mut site = Site::new(found.title.clone(), found.framework.build, browser, Routing::single_page());
    site.outputs.push(output);
    Ok(Output::Site(Site { base, ..site }))
}

/// The name and the build target of the application that the build command names, or else of the first.
fn application<'w>(found: &Found<'_>, workspace: &'w Value) -> Result<(&'w str, &'w Value), Stop> {
    let projects = workspace["projects"].as_object().into_iter().flatten();
    let is_named = |name: &str| found.build_line.runs("build", name) || workspace["defaultProject"] == name;
    let targets =
        projects.filter(|(_, project)| project["projectType"] != "library").filter_map(|(name, project)| {
            let target = project.get("architect").or(project.get("targets"))?.get("build")?;
            Some((name.as_str(), target))
        });
    targets.min_by_key(|(name, _)| !is_named(name)).ok_or_else(|| Stop::Missing {
        what: format!("{} has no application to build", found.repo.path(WORKSPACE)),
        fix: "name the app's directory".to_owned(),
    })
}

/// Stops at a style sheet in a Git submodule that is not checked out, which the build would fail on minutes later.
fn require_styles(repo: &Repo<'_>, styles: &Value) -> Result<(), Stop> {
    let modules = repo.source(".gitmodules").unwrap_or_default();
    let settings = modules.lines().filter_map(|line| line.split_once('='));
    for (_, module) in settings.filter(|(key, _)| key.trim() == "path") {
        let module = module.trim();
        let mut paths = styles.as_array().into_iter().flatten().filter_map(Value::as_str);
        if let Some(path) = paths.find(|path| path.starts_with(&format!("{module}/")) && !repo.has(path)) {
            return Err(Stop::Missing {
                what: format!(
                    "{} needs {path:?}, from a Git submodule that is not here",
                    repo.path(WORKSPACE)
                ),
                fix: "run `git submodule update --init`, or commit the file".to_owned(),
            });
        }
    }
    Ok(())
}
