//! Each framework with each kind of adapter.

use crate::js_app::testing::{assert_outcome, detect, last_stage};
use crate::{Stack, Value};

const NITRO: &str = "runs node .output/server/index.mjs, alone";

/// Each case has dependencies, the text of the configuration, and the outcome.
#[track_caller]
fn check(file: &str, cases: &[(&str, &str, &str)]) {
    for (dependencies, config, expected) in cases {
        assert_outcome(&detect(dependencies, &[("start", "vite dev")], &[(file, config)]), expected);
    }
}

#[test]
fn nuxt_follows_its_preset() {
    check(
        "nuxt.config.ts",
        &[
            ("nuxt", "x = {}", NITRO),
            ("nuxt", "x = { ssr: false, nitro: { preset: 'node_server' } }", NITRO),
            ("nuxt", "x = { ui: { preset: 'dark' } }", NITRO),
            ("nuxt", "x = { nitro: { preset: 'static' } }", "serves ./.output/public at /"),
            (
                "nuxt",
                "x = { nitro: { preset: 'vercel' } }",
                "stops: nuxt.config.ts has the Nitro preset \"vercel\"",
            ),
            ("nuxt@2", "x = {}", "runs nuxt start"),
        ],
    );
    let built = |line| detect("nuxt", &[("build", line)], &[("nuxt.config.ts", "x = { ssr: false }")]);
    assert_outcome(&built("nuxt generate"), "serves ./.output/public at /, else /200.html");
    assert_outcome(&built("nuxt build --preset=cloudflare_pages"), "stops: change it to \"node-server\"");
}

#[test]
fn astro_is_a_site_unless_it_has_an_adapter() {
    let node =
        |mode| format!("import node from '@astrojs/node'; x = {{ adapter: node({{ mode: '{mode}' }}) }}");
    check(
        "astro.config.mjs",
        &[
            ("astro vite", "x = {}", "serves ./dist at /"),
            ("astro @astrojs/node", "x = { outDir: './www', base: '/docs' }", "serves ./www at /docs/"),
            ("astro @astrojs/node", &node("standalone"), "runs node dist/server/entry.mjs"),
            ("astro @astrojs/node", &node("middleware"), "stops: mode: 'standalone'"),
            ("astro", "import a from '@astrojs/vercel/serverless'", "stops: for Vercel only"),
            ("astro", "x = { output: 'server' }", "stops: npx astro add node"),
        ],
    );
    let server = detect("astro", &[], &[("astro.config.ts", &node("standalone"))]).unwrap();
    assert!(last_stage(&server).contains("ENV HOST=0.0.0.0\n"));
}

#[test]
fn sveltekit_follows_the_adapter_that_it_imports() {
    let kit = "@sveltejs/kit vite @sveltejs/adapter-auto";
    let with = |adapter, options| {
        format!("import a from '@sveltejs/adapter-{adapter}'; x = {{ kit: {{ adapter: a({options}) }} }}")
    };
    check(
        "svelte.config.js",
        &[
            (kit, &with("node", ""), "runs node build/index.js"),
            (kit, &with("node", "{ out: 'server' }"), "runs node server/index.js"),
            (kit, &with("auto", ""), "runs node build/index.js"),
            ("@sveltejs/kit @sveltejs/adapter-auto@2", &with("auto", ""), "stops: has no adapter for Node"),
            (kit, &with("static", "{ fallback: '404.html' }"), "serves ./build at /"),
            (
                kit,
                &with("static", "{ pages: 'www', fallback: '200.html' }"),
                "serves ./www at /, else /200.html",
            ),
            (kit, &with("vercel", ""), "stops: Vercel only; install @sveltejs/adapter-node"),
            (kit, &with("cloudflare", ""), "stops: Cloudflare only; install @sveltejs/adapter-node"),
        ],
    );
    let server = detect(kit, &[], &[("vite.config.ts", &with("node", ""))]).unwrap();
    assert!(last_stage(&server).contains("ENV PROTOCOL_HEADER=x-forwarded-proto\n"));
}

#[test]
fn react_router_and_remix_need_a_server_package_unless_they_render_in_the_browser() {
    let served = "@react-router/dev @react-router/serve vite";
    check(
        "react-router.config.ts",
        &[
            (served, "x = { ssr: true }", "runs react-router-serve build/server/index.js"),
            (served, "x = { ssr: false }", "serves ./build/client at /, else /index.html"),
            (served, "import { vercelPreset } from '@vercel/react-router/vite'", "stops: for Vercel only"),
            ("@react-router/dev", "x = {}", "stops: add @react-router/serve to its dependencies"),
        ],
    );
    let remix = "@remix-run/dev @remix-run/serve";
    check(
        "vite.config.ts",
        &[
            (remix, "x = { plugins: [remix()] }", "runs remix-serve build/server/index.js"),
            (
                remix,
                "x = { plugins: [remix({ ssr: false })] }",
                "serves ./build/client at /, else /index.html",
            ),
        ],
    );
    assert_outcome(&detect(remix, &[("build", "remix build")], &[]), "runs remix-serve build/index.js");
}

#[test]
fn a_framework_behind_express_is_a_node_server() {
    let scripts = [("build", "react-router build"), ("start", "node server.js")];
    let proposal =
        detect("@react-router/dev express", &scripts, &[("server.js", "app.listen(process.env.PORT)")]);
    assert_eq!(proposal.unwrap().choices.stack, Some(Stack::Node));
}

#[test]
fn tanstack_start_needs_a_server_for_node() {
    check(
        "vite.config.ts",
        &[
            ("@tanstack/react-start nitro", "x = { plugins: [nitro()] }", NITRO),
            (
                "@tanstack/react-start nitro",
                "x = { plugins: [nitro({ preset: 'bun' })] }",
                "stops: preset \"bun\"",
            ),
            ("@tanstack/react-start srvx", "", "runs srvx --prod -s ../client dist/server/server.js"),
            (
                "@tanstack/react-start",
                "import c from '@cloudflare/vite-plugin'",
                "stops: for Cloudflare only",
            ),
            ("@tanstack/react-start", "", "stops: install nitro"),
        ],
    );
}

#[test]
fn angular_follows_its_build_target() {
    let app = |options: &str| {
        let library = r#""a": {"projectType": "library", "architect": {"build": {}}}"#;
        let shop = format!(r#""shop": {{"architect": {{"build": {{"options": {options}}}}}}}"#);
        let workspace = format!(r#"{{"projects": {{{library}, {shop}}}}}"#);
        let files =
            [("angular.json", workspace.as_str()), (".gitmodules", "[submodule \"t\"]\n\tpath = theme\n")];
        detect("@angular/cli express", &[("start", "ng serve")], &files)
    };
    for (options, expected) in [
        ("{}", "serves ./dist/shop/browser ./dist/shop at /, else /index.html"),
        (
            r#"{"outputPath": {"base": "www"}, "baseHref": "/a/"}"#,
            "serves ./www/browser ./www at /a/, else /a/index.html",
        ),
        (r#"{"ssr": {"entry": "server.ts"}}"#, "runs node dist/shop/server/server.mjs, alone"),
        (r#"{"styles": ["theme/all.css"]}"#, "stops: git submodule update --init"),
    ] {
        assert_outcome(&app(options), expected);
    }
    let hosts = app(r#"{"ssr": true}"#).unwrap().app.variables.remove(0);
    assert_eq!((hosts.name.as_str(), hosts.value), ("NG_ALLOWED_HOSTS", Value::OwnHost));
}
