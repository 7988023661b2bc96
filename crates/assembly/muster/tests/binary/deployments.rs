//! CLI deployments on a simulated host: waiting for the result, and exit codes.

use std::io::{BufRead, BufReader, Read};
use std::process::Stdio;
use std::sync::{Arc, Mutex};

use testkit::sim_host::SimHostState;
use testkit::{HelloOptions, ImageBehavior, Machine, SimHost};
use tokio::runtime::Runtime;

use crate::configs::{json, run, run_err, run_ok, write};
use crate::hosting::logged_in_server;
use crate::process::{Sandbox, Server, wait_until_some};

/// A server with one simulated host, which runs until this is dropped.
struct Fixture {
    sandbox: Sandbox,
    server: Server,
    host_state: Arc<Mutex<SimHostState>>,
    _runtime: Runtime,
}

impl Fixture {
    fn new() -> Self {
        let sandbox = Sandbox::new();
        let server = logged_in_server(&sandbox, &[]);
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let mut add_command = sandbox.command(&["hosts", "add", "h1", "--wait"]);
        let mut add_command = add_command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(add_command.stdout.take().unwrap()).lines().map(Result::unwrap);
        let command = lines.find(|line| line.contains("mst_join_")).unwrap();
        let start = command.find("mst_join_").unwrap();
        let token: String =
            command[start..].chars().take_while(|c| c.is_ascii_alphanumeric() || *c == '_').collect();
        // Join only after the command has printed its waiting state; otherwise a fast join would skip it.
        let mut progress = BufReader::new(add_command.stderr.take().unwrap());
        let mut stderr = String::new();
        while !stderr.contains("[ ] waiting for the machine to join") {
            assert_ne!(progress.read_line(&mut stderr).unwrap(), 0, "{stderr}");
        }
        let address = server.console();
        let host_state = runtime.block_on(async {
            let machine = Machine::named("h1");
            let response =
                machine.join(address, &token).await.unwrap_or_else(|response| panic!("{}", response.text()));
            // It accepts builds and never finishes one.
            let options = HelloOptions { features: vec!["builds".to_owned()], ..HelloOptions::default() };
            let host = SimHost::connect(address, response.host_token.expose(), &machine, options).await;
            let host_state = host.state.clone();
            tokio::spawn(host.run());
            host_state
        });
        assert!(lines.any(|line| line.contains("host/h1 is ready")));
        progress.read_to_string(&mut stderr).unwrap();
        assert!(add_command.wait().unwrap().success(), "{stderr}");
        assert!(
            stderr.contains("[x] joined as h1") && stderr.contains("[x] engine 28.5.2 is running"),
            "{stderr}"
        );
        Self { sandbox, server, host_state, _runtime: runtime }
    }

    fn compose(&self, image: &str, replicas: u32) {
        let text = format!(
            "name: shop\nservices:\n  web: {{image: \"{image}\", ports: [\"8080:80\"], deploy: {{replicas: {replicas}}}}}\n"
        );
        write(&self.sandbox, "compose.yaml", &text);
    }
}

#[test]
fn deploy_waits_for_completion_then_scales_and_rolls_back() {
    let fixture = Fixture::new();
    let sandbox = &fixture.sandbox;
    fixture.compose("web:1", 1);
    let unconfirmed = run(sandbox, &["deploy"]);
    assert!(
        unconfirmed.0 == 2 && unconfirmed.1.contains("+ web: 1 replica of web:1 on h1"),
        "{unconfirmed:?}"
    );
    let dry = run_ok(sandbox, &["deploy", "--dry-run"]);
    assert!(dry.contains("+ web: 1 replica") && dry.contains("Nothing was changed"), "{dry}");
    let (code, out, stderr) = run(sandbox, &["deploy", "--yes", "-m", "first"]);
    assert_eq!((code, out.trim()), (0, "deployment/1 of shop is done"), "{stderr}");
    assert!(stderr.contains("web: done, release 1, 1 of 1 ready"), "{stderr}");
    assert!(run_ok(sandbox, &["deploy", "--yes"]).contains("nothing to do"));
    assert!(run_ok(sandbox, &["diff"]).contains("nothing to do"));

    assert!(run_ok(sandbox, &["services", "list"]).contains("8080/tcp"));
    let replicas = json(sandbox, &["ps", "-p", "shop"])["items"].clone();
    assert_eq!(
        (&replicas[0]["state"], &replicas[0]["host"]),
        (&"running".into(), &"h1".into()),
        "{replicas}"
    );
    assert!(run_ok(sandbox, &["ps"]).contains("shop/web-1"));
    assert_eq!(run_ok(sandbox, &["logs", "shop/web", "--tail", "5"]), "web-1 | a line\n");
    assert_eq!(run_ok(sandbox, &["logs", "shop", "-o", "name"]), "a line\n");
    let none = run_err(sandbox, &["logs", "shop/web", "--replica", "7"], 3);
    assert!(none.contains("shop/web has no replica 7") && none.contains("Available: 1"), "{none}");
    assert_eq!(run_ok(sandbox, &["logs", "web"]), "web-1 | a line\n");
    std::fs::remove_file(sandbox.path("compose.yaml")).unwrap();
    let bare = run_err(sandbox, &["logs", "web"], 3);
    assert!(bare.contains("Did you mean shop/web?"), "{bare}");
    fixture.compose("web:1", 1);

    let scaled = run_ok(sandbox, &["services", "scale", "shop/web=2", "--yes"]);
    assert!(scaled.contains("is done"), "{scaled}");
    assert_eq!(json(sandbox, &["ps", "shop"])["items"].as_array().unwrap().len(), 2);
    assert!(
        run_ok(sandbox, &["services", "scale", "shop/web=2", "--yes"]).contains("already has 2 replicas")
    );

    fixture.compose("web:2", 2);
    assert!(run_ok(sandbox, &["diff"]).contains("image web:1 → web:2"));
    run_ok(sandbox, &["deploy", "--yes"]);
    let result = run(sandbox, &["services", "rollback", "shop/web", "--dry-run"]);
    assert!(result.1.contains("Roll shop/web back from release 3 (web:2"), "{result:?}");
    run_ok(sandbox, &["services", "rollback", "shop/web", "--yes"]);
    assert_eq!(json(sandbox, &["services", "show", "shop/web"])["image"], "web:1");
    assert!(run_ok(sandbox, &["services", "releases", "shop/web"]).contains("(current)"));
    run_err(sandbox, &["services", "rollback", "shop/web", "--to", "99", "--yes"], 3);
    run_err(sandbox, &["deployments", "abort", "1", "--yes"], 1);
    assert!(run_ok(sandbox, &["deployments", "show", "1", "--wait"]).contains("first"));
    fixture.server.stop();
}

#[test]
fn failed_deployment_rolls_back_and_reports_the_reason() {
    let fixture = Fixture::new();
    let sandbox = &fixture.sandbox;
    fixture.compose("web:1", 1);
    run_ok(sandbox, &["deploy", "--yes"]);
    fixture
        .host_state
        .lock()
        .unwrap()
        .image_behaviors
        .insert("docker.io/library/bad:1".to_owned(), ImageBehavior::NoImage);
    fixture.compose("bad:1", 1);
    let (code, out, stderr) = run(sandbox, &["deploy", "--yes", "-o", "json"]);
    let deployment: serde_json::Value = serde_json::from_str(&out).unwrap();
    assert_eq!((code, &deployment["state"]), (1, &"rolled back".into()), "{out} {stderr}");
    assert!(stderr.contains("was rolled back: web: no such image"), "{stderr}");
    assert_eq!(json(sandbox, &["services", "show", "shop/web"])["image"], "web:1");
    fixture.server.stop();
}

#[test]
fn deployment_shows_the_serving_release_and_what_blocks_the_new_one() {
    let fixture = Fixture::new();
    let sandbox = &fixture.sandbox;
    fixture.compose("web:1", 1);
    run_ok(sandbox, &["deploy", "--yes"]);
    fixture
        .host_state
        .lock()
        .unwrap()
        .image_behaviors
        .insert("docker.io/library/far:1".to_owned(), ImageBehavior::NoRegistry);
    fixture.compose("far:1", 1);
    run_ok(sandbox, &["deploy", "--yes", "--no-wait"]);
    let show = || run_ok(sandbox, &["deployments", "show", "2"]);
    let details = wait_until_some(show, || Some(show()).filter(|text| text.contains("does not answer")));
    let line = details.lines().find(|line| line.contains("web: ")).unwrap();
    assert!(
        line.contains("web: waiting, release 1 to 2, old release 1 serving, 0 of 1 new ready, waiting for ")
    );
    assert!(line.ends_with(": the registry does not answer"), "{line}");
    run_ok(sandbox, &["deployments", "abort", "2", "--yes"]);
    let result = run(sandbox, &["deployments", "show", "2", "--wait"]);
    assert!(result.0 == 1 && result.1.contains("web: unchanged, release 1"), "{result:?}");
    fixture.server.stop();
}

#[test]
fn replicas_share_a_volume_only_with_share_volumes_and_a_warning() {
    let fixture = Fixture::new();
    let sandbox = &fixture.sandbox;
    let compose = |count: u32, share: bool| {
        let options = format!("deploy: {{replicas: {count}}}, x-muster: {{share_volumes: {share}}}");
        let service = format!("{{image: 'db:1', volumes: ['data:/data'], {options}}}");
        write(
            sandbox,
            "compose.yaml",
            &format!("name: shop\nservices:\n  db: {service}\nvolumes: {{data: {{}}}}\n"),
        );
    };
    compose(1, false);
    let (code, _, stderr) = run(sandbox, &["deploy", "--yes"]);
    assert!(code == 0 && !stderr.contains("share"), "{code} {stderr}");
    compose(2, false);
    for command in [&["services", "scale", "shop/db=2", "--yes"][..], &["deploy", "--yes"]] {
        let (code, output, errors) = run(sandbox, command);
        let is_named = format!("{output}{errors}").contains("db: 2 replicas would write to `data`");
        assert!(code != 0 && is_named, "{code} {output} {errors}");
    }
    assert_eq!(fixture.host_state.lock().unwrap().last().replicas.len(), 1);
    compose(1, true);
    run_ok(sandbox, &["deploy", "--yes"]);
    let warning = "its 3 replicas share the volume data, which is on h1: all of them run there";
    let (code, _, stderr) = run(sandbox, &["services", "scale", "shop/db=3", "--dry-run"]);
    assert!(code == 0 && stderr.contains(&format!("warning: db: {warning}")), "{code} {stderr}");
    compose(3, true);
    let (code, _, stderr) = run(sandbox, &["diff"]);
    assert!(code == 0 && stderr.contains(&format!("warning: db: {warning}")), "{code} {stderr}");
    fixture.server.stop();
}

#[test]
fn commands_print_the_servers_plan_and_a_dry_run_changes_nothing() {
    let fixture = Fixture::new();
    let sandbox = &fixture.sandbox;
    for volume in ["old", "new"] {
        let service = format!("{{image: 'db:1', volumes: ['{volume}:/data']}}");
        write(
            sandbox,
            "compose.yaml",
            &format!("{{name: shop, services: {{db: {service}}}, volumes: {{{volume}: {{}}}}}}"),
        );
        let (code, _, stderr) = run(sandbox, &["deploy", "--yes"]);
        assert!(code == 0 && stderr.contains(" db: 1 replica"), "{code} {stderr}");
    }
    let changes = || json(sandbox, &["audit"]);
    let before = changes();
    for (command, expected) in [
        ("services rollback shop/db", "\n  ! db "),
        ("services restart shop/db", "stop first"),
        ("services stop shop/db", "it stops; volumes are kept"),
        ("services start shop/db", "= db: 1 replica"),
        ("services rm shop/db", "- db: 1 replica"),
        ("projects rm shop --volumes", "! moves volume new on h1 to the trash"),
        ("hosts drain h1 --stop", "- shop/db-1 stays and stops"),
        ("hosts undrain h1", "End the drain"),
        ("hosts set h1 --cordon", "Change host h1"),
        ("hosts rm h1 --force", "! volume shop/new on h1 is treated as lost"),
    ] {
        let plan = run_ok(sandbox, &command.split(' ').chain(["--dry-run"]).collect::<Vec<_>>());
        assert!(plan.contains(expected) && plan.contains("Nothing was changed"), "{command}: {plan}");
    }
    assert_eq!(changes(), before);
    let (code, out, stderr) = run(sandbox, &["services", "rollback", "shop/db", "--yes"]);
    assert_eq!((code, out.trim()), (0, "deployment/3 of shop is done"), "{stderr}");
    assert!(stderr.contains("  ! db "), "{stderr}");
    fixture.server.stop();
}

#[test]
fn backups_find_a_volume_by_its_service() {
    let fixture = Fixture::new();
    let sandbox = &fixture.sandbox;
    let services =
        "{db: {image: 'db:1', volumes: ['data:/data']}, web: {image: 'web:1', volumes: ['a:/a', 'b:/b']}}";
    write(
        sandbox,
        "compose.yaml",
        &format!("{{name: shop, services: {services}, volumes: {{data: {{}}, a: {{}}, b: {{}}}}}}"),
    );
    run_ok(sandbox, &["deploy", "--yes"]);
    let check_names = || {
        for name in ["db", "shop/db", "data"] {
            assert!(
                run_err(sandbox, &["backups", "restore", name], 3).contains("\"shop/data\" has no backup"),
                "{name}"
            );
        }
        assert!(run_err(sandbox, &["backups", "create", "web"], 2).contains("volumes: shop/a, shop/b"));
    };
    check_names();
    std::fs::remove_file(sandbox.path("compose.yaml")).unwrap();
    check_names();
    assert!(run_err(sandbox, &["backups", "create", "cache"], 3).contains("muster volumes list"));
    run_err(sandbox, &["backups", "rm", "vol_1", "--yes"], 2);

    assert!(run_err(sandbox, &["backups", "restore", "shop"], 3).contains("shop has no backup to restore"));
    assert!(run_ok(sandbox, &["backups", "timeline", "shop"]).contains("muster backups create shop"));
    for verb in ["cancel", "undo"] {
        assert!(run_err(sandbox, &["backups", verb, "shop"], 3).contains("has no restore"));
    }
    assert!(run_err(sandbox, &["backups", "create", "shop", "--mode", "stop"], 2).contains("shop/VOLUME"));
    // This host runs no jobs.
    let (code, _, stderr) = run(sandbox, &["backups", "create", "shop"]);
    assert!(code == 1 && stderr.contains("3 of 3 volumes of shop are not backed up"), "{stderr}");
    fixture.server.stop();
}

#[test]
fn deployment_timeout_exits_with_6_and_can_be_aborted() {
    let fixture = Fixture::new();
    let sandbox = &fixture.sandbox;
    fixture
        .host_state
        .lock()
        .unwrap()
        .image_behaviors
        .insert("docker.io/library/slow:1".to_owned(), ImageBehavior::Slow);
    fixture.compose("slow:1", 1);
    let (code, _, stderr) = run(sandbox, &["deploy", "--yes", "--timeout", "1s"]);
    assert!(code == 6 && stderr.contains("muster deployments show 1 --wait"), "{code} {stderr}");
    let listed = run_ok(sandbox, &["deployments", "list"]);
    assert!(listed.contains("running"), "{listed}");
    assert!(run_ok(sandbox, &["deployments", "abort", "1", "--dry-run"]).contains("roll back"));
    run_ok(sandbox, &["deployments", "abort", "1", "--yes"]);
    let (code, _, stderr) = run(sandbox, &["deployments", "show", "1", "--wait"]);
    assert!(code == 1 && stderr.contains("aborted by admin"), "{code} {stderr}");
    fixture.server.stop();
}

#[test]
fn lines_are_followed_and_repeated_ones_are_printed_once() {
    let fixture = Fixture::new();
    let sandbox = &fixture.sandbox;
    fixture.compose("web:1", 1);
    run_ok(sandbox, &["deploy", "--yes"]);
    let mut follower =
        sandbox.command(&["logs", "shop/web", "--follow"]).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(follower.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert_eq!(lines.next().as_deref(), Some("web-1 | a line"));
    // The stream is reopened for the new replica, and the host replays its lines.
    run_ok(sandbox, &["services", "scale", "shop/web=2", "--yes"]);
    assert_eq!(lines.next().as_deref(), Some("web-2 | a line"));
    follower.kill().unwrap();
    follower.wait().unwrap();
    assert_eq!(lines.next(), None);
    fixture.server.stop();
}

#[test]
fn host_is_updated_and_removed_once_nothing_is_scheduled_on_it() {
    let fixture = Fixture::new();
    let sandbox = &fixture.sandbox;
    run_ok(
        sandbox,
        &["hosts", "set", "h1", "-l", "zone=a", "-l", "disk=ssd", "--allow-path", "/srv/data", "--cordon"],
    );
    run_ok(sandbox, &["hosts", "set", "h1", "-l", "disk-"]);
    let shown = run_ok(sandbox, &["hosts", "show", "h1"]);
    assert!(
        shown.contains("zone=a") && !shown.contains("disk=ssd") && shown.contains("/srv/data"),
        "{shown}"
    );
    assert!(run_ok(sandbox, &["hosts", "list"]).contains("online, cordoned"));
    fixture.compose("web:1", 1);
    let (code, _, stderr) = run(sandbox, &["deploy", "--yes"]);
    assert!(code == 1 && stderr.contains("cannot be deployed"), "{code} {stderr}");
    run_ok(sandbox, &["hosts", "set", "h1", "--uncordon"]);
    run_ok(sandbox, &["deploy", "--yes"]);
    assert!(run_err(sandbox, &["hosts", "rm", "h1", "--yes"], 1).contains("h1 still has service shop/web"));
    assert!(run(sandbox, &["projects", "rm", "shop"]).1.contains("1 service will stop (web)"));
    assert_eq!(run_ok(sandbox, &["projects", "rm", "shop", "--yes"]), "project/shop removed\n");
    run_err(sandbox, &["projects", "show", "shop"], 3);
    assert_eq!(run_ok(sandbox, &["hosts", "rm", "h1", "--yes"]), "host/h1 removed\n");
    assert!(run_ok(sandbox, &["hosts", "list"]).contains("No hosts yet"));
    fixture.server.stop();
}

#[test]
fn a_timeout_during_a_build_exits_with_6_and_deploys_nothing() {
    let fixture = Fixture::new();
    write(
        &fixture.sandbox,
        "compose.yaml",
        "{name: shop, services: {web: {build: 'https://git.example/shop.git'}}}",
    );
    let (code, _, stderr) = run(&fixture.sandbox, &["deploy", "--yes", "--timeout", "1s"]);
    assert_eq!(code, 6, "{stderr}");
    assert!(
        stderr.contains("the build of web has not finished") && stderr.contains("muster builds show"),
        "{stderr}"
    );
    assert_eq!(json(&fixture.sandbox, &["deployments", "list"])["items"].as_array().unwrap().len(), 0);
}

#[test]
fn warns_about_a_byte_order_mark_in_a_secret() {
    let fixture = Fixture::new();
    write(&fixture.sandbox, "key", "\u{feff}hunter2");
    let text = "{name: shop, services: {web: {image: web, secrets: [key]}}, secrets: {key: {file: key}}}";
    write(&fixture.sandbox, "compose.yaml", text);
    for command in [&["diff"][..], &["secrets", "set", "shop/key", "--from-file", "key"]] {
        let (code, _, stderr) = run(&fixture.sandbox, command);
        assert!(code == 0 && stderr.contains("byte order mark") && !stderr.contains("hunter2"), "{stderr}");
    }
}

mod full {
    use super::*;

    #[test]
    #[ignore = "runs in make test-full"]
    fn rollback_skips_releases_that_never_served() {
        let fixture = Fixture::new();
        let sandbox = &fixture.sandbox;
        fixture.compose("web:1", 1);
        run_ok(sandbox, &["deploy", "--yes"]);
        let stderr = run_err(sandbox, &["services", "rollback", "shop/web", "--yes"], 3);
        assert!(stderr.contains("no earlier successful release") && stderr.contains("--to"), "{stderr}");
        fixture
            .host_state
            .lock()
            .unwrap()
            .image_behaviors
            .insert("docker.io/library/bad:1".to_owned(), ImageBehavior::Crashes);
        fixture.compose("bad:1", 1);
        assert_eq!(run(sandbox, &["deploy", "--yes"]).0, 1);
        let stderr = run_err(sandbox, &["services", "rollback", "shop/web", "--yes"], 3);
        assert!(stderr.contains("no earlier successful release"), "{stderr}");
        fixture.compose("web:2", 1);
        run_ok(sandbox, &["deploy", "--yes"]);
        let plan = run(sandbox, &["services", "rollback", "shop/web", "--dry-run"]).1;
        assert!(plan.contains("from release 3 (web:2") && plan.contains("to release 1 (web:1"), "{plan}");
        assert!(plan.contains("release 2 never served"), "{plan}");
        let releases = json(sandbox, &["services", "releases", "shop/web"])["items"].clone();
        let changes = |index: usize| releases[index]["changes"].clone();
        let expected_changes = serde_json::json!(["image web:1 → web:2"]);
        assert_eq!(
            (changes(0), changes(2)),
            (expected_changes, serde_json::json!([])),
            "what ran before: {releases}"
        );
        let (code, _, stderr) = run(sandbox, &["services", "rollback", "shop/web", "--yes"]);
        assert!(code == 0 && stderr.contains("web: done, release 3 to 1"), "{code} {stderr}");
        assert_eq!(json(sandbox, &["services", "show", "shop/web"])["image"], "web:1");
        let listed = run_ok(sandbox, &["services", "releases", "shop/web"]);
        assert!(listed.contains("2 (never served)") && listed.contains("1 (current)"), "{listed}");
        fixture.server.stop();
    }
}
