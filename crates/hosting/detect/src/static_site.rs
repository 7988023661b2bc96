//! Static sites: plain HTML, and what a generator or a bundler writes. The dependencies decide, because `start` runs a
//! development server in most of these repositories.

mod tools;

use tools::{FUNCTION_DIRECTORIES, OTHER_GENERATORS, PAGE_DIRECTORIES, Place, SERVER_FILES, TOOLS, Tool};

use crate::js_app::{self, BuildLine};
use crate::js_config::{Config, Setting};
use crate::node::{Package, Project};
use crate::plan::Plan;
use crate::repo::Repo;
use crate::site::{self, Routing, Site, USUAL_OUTPUTS};
use crate::{Stop, js_frameworks, next};

pub(crate) fn detect(repo: &Repo<'_>) -> Result<Option<Plan>, Stop> {
    let Some(package) = Package::read(repo)? else { return without_build(repo) };
    // A site that has become another kind of app is asked first, because its stack is stored.
    if next::recognises(repo, &package) || js_frameworks::recognises(&package) {
        return Ok(None);
    }
    let Some(project) = Project::read(repo)? else { return Ok(None) };
    if project.has_server_dependency() && js_app::has_own_server(repo, &project, "node_modules/")? {
        return Ok(None);
    }
    let site = match find_tool(repo, &package) {
        Some(tool) => built_by(repo, &project, tool)?,
        None if needs_packages(repo, &package) => {
            let Some(site) = built_by_script(repo)? else { return Ok(None) };
            site
        }
        None => return without_build(repo),
    };
    refuse_functions(repo)?;
    site.plan(repo, &project).map(Some)
}

fn needs_packages(repo: &Repo<'_>, package: &Package) -> bool {
    let has_build = package.script("build").is_some() || repo.options.build_command.is_some();
    has_build || repo.source("index.html").is_some_and(|page| page.contains("node_modules/"))
}

fn find_tool(repo: &Repo<'_>, package: &Package) -> Option<&'static Tool> {
    let has_page = || !repo.find("", 2, |name| name == "index.html").is_empty();
    let build = package.script("build").unwrap_or_default();
    let tools = TOOLS.iter().filter(|tool| package.has(tool.dependency) && (!tool.is_bundler || has_page()));
    // Of several, such as Vite for the app and VitePress for its manual, the one that the build runs.
    tools.min_by_key(|tool| !build.split_whitespace().any(|word| tool.build.split(' ').next() == Some(word)))
}

fn built_by(repo: &Repo<'_>, project: &Project, tool: &'static Tool) -> Result<Site, Stop> {
    let build_line = BuildLine::read(repo, project);
    // As in `vitepress build docs`.
    let argument = build_line.flag("build").and_then(|directory| Some((repo.at(&directory)?, directory)));
    let config = Config::read(argument.as_ref().map_or(repo, |(source, _)| source), tool.configs);
    js_app::refuse_provider_adapter(&config, "remove it, and move the code of its functions to a server")?;
    let choice = |place: &Place| match place.flag.and_then(|flag| build_line.flag(flag)) {
        Some(value) => Setting::Text(value),
        None => place.setting.map_or(Setting::Unset, |setting| config.get(setting)),
    };

    let title = js_app::title(project, tool.name, tool.dependency);
    let chosen = choice(&tool.output);
    let output = chosen.clone().text().unwrap_or_else(|| tool.default_output.to_owned());
    let mut site = Site::new(title, tool.build, output.clone(), routing(repo, tool, &config));
    // The output is relative to the sources' directory, unless the configuration makes it absolute.
    if let Some(root) = argument.map(|(_, directory)| directory).or_else(|| config.get("root").text()) {
        site.outputs.insert(0, format!("{root}/{output}"));
    }
    if chosen == Setting::Computed {
        site.outputs.extend(USUAL_OUTPUTS.iter().map(|output| (*output).to_owned()));
    }
    Ok(Site { environment: tool.environment, base: choice(&tool.base).text(), ..site })
}

fn routing(repo: &Repo<'_>, tool: &Tool, config: &Config) -> Routing {
    if !tool.is_single_page || config.get("appType").is("mpa") {
        return Routing::Pages;
    }
    let lists_entries = ["build.rollupOptions.input", "build.rolldownOptions.input"]
        .iter()
        .any(|setting| config.get(setting) == Setting::Computed);
    if lists_entries && repo.find("", 2, |name| name.ends_with(".html")).len() > 1 {
        return Routing::Pages;
    }
    Routing::single_page()
}

/// Pages with a build of their own, such as Tailwind's or Sass's. It writes a copy of them, or into their directory.
fn built_by_script(repo: &Repo<'_>) -> Result<Option<Site>, Stop> {
    let Some(directory) = page_directory(repo)? else { return Ok(None) };
    let outputs = USUAL_OUTPUTS.iter().chain([&directory]).map(|output| (*output).to_owned()).collect();
    let title = "Static site".to_owned();
    Ok(Some(Site { title, build: None, environment: &[], outputs, base: None, routing: Routing::Pages }))
}

fn without_build(repo: &Repo<'_>) -> Result<Option<Plan>, Stop> {
    let Some(directory) = page_directory(repo)? else { return Ok(None) };
    refuse_functions(repo)?;
    site::plain(repo, directory).map(Some)
}

/// The directory of the home page, if that is finished HTML.
fn page_directory(repo: &Repo<'_>) -> Result<Option<&'static str>, Stop> {
    let directory =
        PAGE_DIRECTORIES.iter().copied().find(|directory| repo.has(&format!("{directory}/index.html")));
    let page = directory.and_then(|directory| repo.source(&format!("{directory}/index.html")));
    let is_template = page.is_none_or(|page| page.starts_with("---"));
    if is_template && repo.has("_config.yml") {
        return Err(other_generator("Jekyll", &repo.path("_config.yml"), "jekyll build"));
    }
    for (name, files, build) in OTHER_GENERATORS {
        if let Some(file) = repo.first(files).filter(|_| is_template) {
            return Err(other_generator(name, &repo.path(file), build));
        }
    }
    let has_server =
        |directory: &str| SERVER_FILES.iter().any(|file| repo.has(&format!("{directory}/{file}")));
    Ok(directory.filter(|directory| !has_server(".") && !has_server(directory)))
}

fn other_generator(name: &str, file: &str, build: &str) -> Stop {
    Stop::Missing {
        what: format!("Muster cannot build {name} sites (found {file}) without a Dockerfile"),
        fix: format!("add one, or run `{build}` and deploy the directory that it writes"),
    }
}

fn refuse_functions(repo: &Repo<'_>) -> Result<(), Stop> {
    let is_code =
        |name: &str| [".js", ".mjs", ".ts", ".mts"].iter().any(|extension| name.ends_with(extension));
    for (config, directory) in FUNCTION_DIRECTORIES.iter().filter(|(config, _)| repo.has(config)) {
        if let Some(function) = repo.find(directory, 2, is_code).first() {
            return Err(Stop::Missing {
                what: format!("{} is a function for the provider that reads {config}", repo.path(function)),
                fix: format!("serve it from a Node server, or remove {config} to deploy the site without it"),
            });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
