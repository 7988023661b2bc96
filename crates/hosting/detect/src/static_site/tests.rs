//! Sites with and without a build.

use crate::js_app::testing::{Files, assert_outcome, detect, last_stage};
use crate::testing::{propose, try_detect};
use crate::{MemoryTree, Options, Stack};

const PAGE: (&str, &str) = ("index.html", "<h1>Hello</h1>");

#[test]
fn plain_pages_are_served_from_their_directory() {
    let cases: &[(Files<'_>, &str)] = &[
        (&[PAGE], "serves . at /"),
        (&[("public/index.html", ""), ("README.md", "")], "serves public at /"),
        (&[PAGE, ("package.json", r#"{"devDependencies": {"prettier": "3"}}"#)], "serves . at /"),
        (&[PAGE, ("_config.yml", "theme: none")], "serves . at /"),
        (&[("index.html", "---\nlayout: home\n---"), ("_config.yml", "")], "stops: Jekyll"),
        (&[("hugo.toml", ""), ("layouts/index.html", "")], "stops: run `hugo`"),
        (&[PAGE, ("app.rb", "")], "stops: Dockerfile"),
        (&[PAGE, ("vercel.json", "{}"), ("api/send.js", "")], "stops: api/send.js is a function"),
        (&[PAGE, ("Procfile", "worker: ./work")], "stops: Procfile has processes"),
    ];
    for (files, expected) in cases {
        assert_outcome(&try_detect(files), expected);
    }
}

#[test]
fn hidden_files_are_neither_copied_nor_served_and_nginx_is_not_root() {
    let proposal = propose(&[PAGE, (".env", "KEY=secret")]);
    assert!(proposal.ignore.contains(&"**/.*".to_owned()));
    assert!(proposal.dockerfile.contains(r"(/\\.(?!well-known/)|\\.env$) { return 404; }"));
    assert!(last_stage(&proposal).contains("EXPOSE 8080\nUSER 1000:1000\n"));
}

#[test]
fn the_dependencies_name_the_tool_whatever_start_runs() {
    for (dependencies, build, expected) in [
        ("vite react", "tsc -b && vite build", "serves ./dist at /, else /index.html"),
        ("vite", "vite build --outDir www --base=/a/", "serves ./www at /a/, else /a/index.html"),
        ("vite vitepress", "vite build", "serves ./dist at /, else /index.html"),
        ("vite vitepress", "vitepress build docs", "serves ./docs/.vitepress/dist ./.vitepress/dist at /"),
        ("react-scripts serve", "react-scripts build", "serves ./build at /, else /index.html"),
        ("@vue/cli-service", "vue-cli-service build", "serves ./dist at /, else /index.html"),
        ("@11ty/eleventy vite", "npx @11ty/eleventy", "serves ./_site at /"),
        ("@docusaurus/core", "docusaurus build", "serves ./build at /"),
        ("gatsby", "gatsby build", "serves ./public at /"),
        ("tailwindcss", "tailwindcss -o a.css", "serves ./dist ./build ./out ./_site ./. at /"),
    ] {
        let files = [PAGE, ("docs/index.md", ""), ("Procfile", "web: npm start")];
        assert_outcome(
            &detect(dependencies, &[("build", build), ("start", "vite --host")], &files),
            expected,
        );
    }
}

#[test]
fn vites_configuration_moves_the_output_and_the_routes() {
    for (config, expected) in [
        ("x = { base: './' }", "serves ./dist at /, else /index.html"),
        ("x = { root: 'src', build: { outDir: 'www' } }", "serves ./src/www ./www at /, else /index.html"),
        ("x = { root: 'src', build: { outDir: '../dist' } }", "serves ./src/../dist at /, else /index.html"),
        ("x = { appType: 'mpa' }", "serves ./dist at /"),
        (
            "x = { build: { rollupOptions: { input: { a: 'index.html', b: 'b.html' } } } }",
            "serves ./dist at /",
        ),
        ("x = { base: '/a; } autoindex on; #' }", "stops: cannot be served"),
        ("import { cloudflare } from '@cloudflare/vite-plugin'", "stops: for Cloudflare only"),
    ] {
        assert_outcome(&detect("vite", &[], &[PAGE, ("b.html", ""), ("vite.config.ts", config)]), expected);
    }
}

#[test]
fn a_library_is_no_site() {
    assert!(detect("vite", &[("build", "vite build")], &[("src/index.ts", "")]).is_err());
}

#[test]
fn a_committed_env_file_joins_the_build_unless_it_may_hold_a_secret() {
    for (env, gitignore, is_kept) in [
        ("# The API\nVITE_API=https://api.example.com\n", ".env.local", true),
        ("VITE_API=http://localhost:3000", "dist\n.env*", false),
        ("VITE_API=/api\nTOKEN=secret", "", false),
    ] {
        let proposal = detect("vite", &[], &[PAGE, (".env", env), (".gitignore", gitignore)]).unwrap();
        assert_eq!(proposal.ignore.contains(&"!.env".to_owned()), is_kept, "{env}");
    }
}

#[test]
fn a_site_that_gains_a_server_stops_being_static() {
    let choices = detect("vite", &[], &[PAGE]).unwrap().choices;
    let options = Options { choices, ..Options::default() };
    for (manifest, stack) in [
        (
            r#"{"dependencies": {"vite": "7", "express": "5"}, "scripts": {"start": "node server.js"}}"#,
            Stack::Node,
        ),
        (r#"{"dependencies": {"vite": "7", "nuxt": "4"}}"#, Stack::JsFramework),
        (r#"{"dependencies": {"vite": "7", "next": "15"}}"#, Stack::Next),
    ] {
        let tree =
            MemoryTree::new(&[PAGE, ("package.json", manifest), ("server.js", ""), ("app/page.tsx", "")]);
        assert_eq!(crate::detect(&tree, &options).unwrap().choices.stack, Some(stack));
    }
}
