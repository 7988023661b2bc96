//! Next.js repositories, and the images that they get.

use crate::js_app::testing::{Files, assert_outcome, detect, last_stage};
use crate::{Proposal, Stack, Stop, Value};

const SCRIPTS: Files<'_> = &[("build", "next build"), ("start", "next dev")];

fn app(dependencies: &str, scripts: Files<'_>, files: Files<'_>) -> Result<Proposal, Stop> {
    detect(dependencies, scripts, &[&[("app/page.tsx", "")], files].concat())
}

#[test]
fn the_configuration_decides_between_a_server_and_a_site() {
    for (config, expected) in [
        ("export default {}", "runs node server.js, alone"),
        ("export default { output: 'standalone' }", "runs node server.js, alone"),
        ("export default { /* output: 'export' */ }", "runs node server.js, alone"),
        (
            "const output = process.env.EXPORT ? 'export' : undefined\nx = { output }",
            "runs node server.js, alone",
        ),
        ("export default { output: 'export' }", "serves ./out at /"),
        (
            "export default { output: 'export', distDir: 'dist', basePath: '/blog' }",
            "serves ./dist at /blog/",
        ),
    ] {
        assert_outcome(&app("next@15", SCRIPTS, &[("next.config.ts", config)]), expected);
    }
}

#[test]
fn old_versions_start_and_export_with_their_own_commands() {
    assert_outcome(&app("next@12", SCRIPTS, &[]), "runs next start");
    assert_outcome(&app("next@12", &[("build", "next build && next export")], &[]), "serves ./out at /");
}

#[test]
fn the_standalone_server_needs_no_edit_and_listens_on_every_address() {
    let proposal = app("next@15", SCRIPTS, &[]).unwrap();
    assert!(proposal.summary.starts_with("Next.js 15 "), "{}", proposal.summary);
    assert!(proposal.dockerfile.contains("ENV NEXT_PRIVATE_STANDALONE=true\n"));
    assert!(last_stage(&proposal).contains("ENV HOSTNAME=0.0.0.0\n"));
    assert!(last_stage(&proposal).contains("USER 1000:1000\n"));
}

#[test]
fn a_procfile_adds_packages_only_for_other_processes() {
    for (procfile, expected) in [
        ("web: npm start", "runs node server.js, alone"),
        ("web: node .next/standalone/server.js", "runs node server.js, alone"),
        ("worker: node worker.js", "runs node next-server.js"),
        ("release: node migrate.js", "runs node next-server.js"),
    ] {
        assert_outcome(&app("next@15", SCRIPTS, &[("Procfile", procfile)]), expected);
    }
}

#[test]
fn a_custom_server_is_a_node_server() {
    let scripts = [("build", "next build"), ("start", "NODE_ENV=production node server.js")];
    let custom = app("next@15", &scripts, &[("server.js", "createServer(handle).listen(process.env.PORT)")]);
    assert_eq!(custom.unwrap().choices.stack, Some(Stack::Node));
    // Without the file, the script means the standalone server.
    assert_outcome(&app("next@15", &scripts, &[]), "runs node server.js, alone");
}

#[test]
fn sign_in_gets_the_public_url_and_a_secret() {
    for (dependencies, prefix) in [("next next-auth@4", "NEXTAUTH"), ("next next-auth@5", "AUTH")] {
        let variables = app(dependencies, SCRIPTS, &[]).unwrap().app.variables;
        let value =
            |name: String| variables.iter().find(|variable| variable.name == name).unwrap().value.clone();
        assert_eq!(value(format!("{prefix}_URL")), Value::OwnUrl);
        assert_eq!(value(format!("{prefix}_SECRET")), Value::Generated);
    }
}
