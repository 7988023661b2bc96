//! What each framework's build writes, from its adapter and its configuration.

use super::{Found, Output, Server};
use crate::Stop;
use crate::js_app::{has_own_server, refuse_provider_adapter};
use crate::js_config::{Config, Setting};
use crate::repo::join;
use crate::site::{Routing, Site};

/// Nitro is the server of Nuxt, TanStack Start and SolidStart. Its presets take `-` or `_`.
const NITRO_NODE_PRESETS: &[&str] = &["node", "node-server", "node-cluster", "render-com", "heroku"];
const NITRO_STATIC_PRESETS: &[&str] = &["static", "github-pages", "gitlab-pages"];
const NITRO_PACKAGES: &[&str] =
    &["nitro", "nitropack", "vinxi", "@tanstack/nitro-v2-vite-plugin", "@solidjs/vite-plugin-nitro-2"];
/// Astro and Nuxt 2 listen on localhost otherwise.
const ALL_ADDRESSES: &[(&str, &str)] = &[("HOST", "0.0.0.0")];
/// SvelteKit refuses a form from another origin than its own. A fixed `ORIGIN` would fit only one of the app's domains.
const SVELTEKIT_ORIGIN: &[(&str, &str)] = &[("PROTOCOL_HEADER", "x-forwarded-proto")];
/// `adapter-auto` takes `adapter-node` on Cloud Run, which it knows by this variable.
const SVELTEKIT_AUTO_AS_NODE: &[(&str, &str)] = &[("GCP_BUILDPACKS", "true")];
const FIRST_SVELTEKIT_AUTO_WITH_NODE: u32 = 3;

fn directory(config: &Config, setting: &str, default: &str) -> String {
    config.get(setting).text().and_then(|path| join("", &path)).unwrap_or_else(|| default.to_owned())
}

fn site(found: &Found<'_>, output: String, base: Setting, routing: Routing) -> Output {
    let site = Site::new(found.title.clone(), found.framework.build, output, routing);
    Output::Site(Site { base: base.text(), ..site })
}

/// The framework's server, whose path begins with `generated`, unless the app starts its own.
pub(super) fn server(found: &Found<'_>, generated: &str, server: Server) -> Result<Output, Stop> {
    let has_own = has_own_server(found.repo, found.project, generated)?;
    Ok(if has_own { Output::OwnServer } else { Output::Server(server) })
}

/// For a build that writes no server that runs by itself.
fn own_server_or_stop(found: &Found<'_>, what: String, fix: &str) -> Result<Output, Stop> {
    if has_own_server(found.repo, found.project, "node_modules/")? {
        return Ok(Output::OwnServer);
    }
    Err(Stop::Missing { what, fix: fix.to_owned() })
}

pub(super) fn nuxt(found: &Found<'_>) -> Result<Output, Stop> {
    let config = Config::read(found.repo, &["nuxt.config"]);
    let generates = ["nuxt", "nuxi"].iter().any(|program| found.build_line.runs(program, "generate"));
    // Nuxt writes this page for the routes that it did not render.
    let is_single_page = config.get("ssr") == Setting::Flag(false);
    let routing = if is_single_page { Routing::SinglePage("200.html".to_owned()) } else { Routing::Pages };
    if found.project.package.major("nuxt").is_some_and(|major| major < 3) {
        if generates {
            return Ok(site(found, "dist".to_owned(), config.get("router.base"), routing));
        }
        return server(
            found,
            ".nuxt/",
            Server { environment: ALL_ADDRESSES, ..Server::new(["nuxt", "start"]) },
        );
    }
    if generates || is_static_preset(found, &config)? {
        return Ok(site(found, ".output/public".to_owned(), config.get("app.baseURL"), routing));
    }
    nitro_server(found)
}

/// Stops at a preset for another runtime than Node.
fn is_static_preset(found: &Found<'_>, config: &Config) -> Result<bool, Stop> {
    let in_script = found.build_line.flag("--preset").or_else(|| found.build_line.flag("NITRO_PRESET"));
    let file = if in_script.is_some() { "the build command" } else { &config.file };
    let settings = ["nitro.preset", "server.preset", "plugins.preset", "plugins.config.preset", "preset"];
    let in_config = || settings.iter().find_map(|setting| config.get(setting).text());
    let Some(preset) = in_script.or_else(in_config) else { return Ok(false) };
    let name = preset.replace('_', "-");
    if NITRO_NODE_PRESETS.contains(&name.as_str()) {
        return Ok(false);
    }
    if NITRO_STATIC_PRESETS.contains(&name.as_str()) {
        return Ok(true);
    }
    Err(Stop::Missing {
        what: format!("{file} has the Nitro preset {preset:?}, which writes no server for Node"),
        fix: "remove it, or change it to \"node-server\"".to_owned(),
    })
}

fn nitro_server(found: &Found<'_>) -> Result<Output, Stop> {
    let bundle = Some(".output".to_owned());
    server(found, ".output/", Server { bundle, ..Server::new(["node", ".output/server/index.mjs"]) })
}

pub(super) fn vite_with_nitro(found: &Found<'_>) -> Result<Output, Stop> {
    let config = Config::read(found.repo, &["app.config", "vite.config", "nitro.config"]);
    refuse_provider_adapter(&config, "replace it with the nitro() plugin of nitro/vite")?;
    let package = &found.project.package;
    // Early versions of TanStack Start contain Nitro, which only the start script shows.
    let starts_nitro = package.script("start").is_some_and(|script| script.contains(".output/"));
    if starts_nitro || NITRO_PACKAGES.iter().any(|name| package.has(name)) {
        if is_static_preset(found, &config)? {
            return Ok(site(found, ".output/public".to_owned(), config.get("base"), Routing::Pages));
        }
        return nitro_server(found);
    }
    if package.needs("srvx") {
        let command = ["srvx", "--prod", "-s", "../client", "dist/server/server.js"];
        return server(found, "dist/server/", Server::new(command));
    }
    let what = format!("{} builds no server for Node", config.file);
    own_server_or_stop(found, what, "install nitro, and add the nitro() plugin of nitro/vite")
}

pub(super) fn astro(found: &Found<'_>) -> Result<Output, Stop> {
    const FIX: &str = "run `npx astro add node`, whose adapter has mode: 'standalone'";
    let config = Config::read(found.repo, &["astro.config"]);
    let output = directory(&config, "outDir", "dist");
    if config.imports("@astrojs/node") {
        if config.get("adapter.mode").is("middleware") {
            let what = format!("{} builds middleware, and no server loads it", config.file);
            return own_server_or_stop(found, what, "give the adapter mode: 'standalone'");
        }
        let entry = format!("{output}/server/entry.mjs");
        return server(found, &entry, Server { environment: ALL_ADDRESSES, ..Server::new(["node", &entry]) });
    }
    refuse_provider_adapter(&config, &format!("remove it from a static site, or {FIX}"))?;
    if config.get("output").is("server") || config.get("adapter") != Setting::Unset {
        let what = format!("{} renders on a server, without the adapter for Node", config.file);
        return Err(Stop::Missing { what, fix: FIX.to_owned() });
    }
    Ok(site(found, output, config.get("base"), Routing::Pages))
}

pub(super) fn sveltekit(found: &Found<'_>) -> Result<Output, Stop> {
    const FIX: &str = "install @sveltejs/adapter-node, and import the adapter from it";
    let config = Config::read(found.repo, &["svelte.config", "vite.config"]);
    let node_server = |build_environment| {
        let entry = format!("{}/index.js", directory(&config, "*.adapter.out", "build"));
        let node =
            Server { build_environment, environment: SVELTEKIT_ORIGIN, ..Server::new(["node", &entry]) };
        server(found, &entry, node)
    };
    if config.imports("@sveltejs/adapter-node") {
        return node_server(&[]);
    }
    if config.imports("@sveltejs/adapter-static") {
        // With this name, the page is meant for paths that do not exist.
        let fallback = config.get("*.adapter.fallback").text().filter(|page| page != "404.html");
        let routing = fallback.map_or(Routing::Pages, Routing::SinglePage);
        return Ok(site(
            found,
            directory(&config, "*.adapter.pages", "build"),
            config.get("*.paths.base"),
            routing,
        ));
    }
    refuse_provider_adapter(&config, FIX)?;
    let auto_major = found.project.package.major("@sveltejs/adapter-auto");
    let knows_node = auto_major.is_none_or(|major| major >= FIRST_SVELTEKIT_AUTO_WITH_NODE);
    if config.imports("@sveltejs/adapter-auto") && knows_node {
        return node_server(SVELTEKIT_AUTO_AS_NODE);
    }
    Err(Stop::Missing { what: format!("{} has no adapter for Node", config.file), fix: FIX.to_owned() })
}

pub(super) fn react_router(found: &Found<'_>) -> Result<Output, Stop> {
    let config = Config::read(found.repo, &["react-router.config", "vite.config"]);
    let output = directory(&config, "buildDirectory", "build");
    if config.get("ssr") == Setting::Flag(false) {
        // If the home page is rendered ahead, the page for all other paths has another name.
        let renders_home = config.get("prerender") != Setting::Unset;
        let page = if renders_home { "__spa-fallback.html" } else { "index.html" };
        return Ok(site(
            found,
            format!("{output}/client"),
            config.get("base"),
            Routing::SinglePage(page.into()),
        ));
    }
    let entry = format!("{output}/server/index.js");
    app_server(found, &config, "@react-router/serve", ["react-router-serve", &entry])
}

pub(super) fn remix(found: &Found<'_>) -> Result<Output, Stop> {
    let config = Config::read(found.repo, &["remix.config", "vite.config"]);
    let output = directory(&config, "plugins.buildDirectory", "build");
    if config.get("plugins.ssr") == Setting::Flag(false) {
        return Ok(site(found, format!("{output}/client"), config.get("base"), Routing::single_page()));
    }
    let entry = if found.build_line.runs("remix", "build") {
        directory(&config, "serverBuildPath", "build/index.js")
    } else {
        format!("{output}/server/index.js")
    };
    app_server(found, &config, "@remix-run/serve", ["remix-serve", &entry])
}

/// React Router and Remix write a request handler, which a package of theirs serves.
fn app_server(found: &Found<'_>, config: &Config, package: &str, command: [&str; 2]) -> Result<Output, Stop> {
    refuse_provider_adapter(config, &format!("remove it, and add {package} to the dependencies"))?;
    if found.project.package.needs(package) {
        return server(found, "node_modules/", Server::new(command));
    }
    let what = format!("{} has no server for Node", found.repo.path("package.json"));
    own_server_or_stop(found, what, &format!("add {package} to its dependencies"))
}
