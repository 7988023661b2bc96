//! What a deployment keeps for the way back, and what its failure tells a person.

use host_proto::task::JobKind;
use serde_json::{Value, json};
use testkit::{HelloOptions, ImageBehavior, Machine, SimHost};

use super::adoption::{plan, request};
use super::declared_backups::{host, operator, stack, until_volume};
use super::hosts::{Api, deploy_ok};
use super::service_conditions::host::ScriptedHost;
use crate::fixture::{TestServer, simulate};

fn app(version: u32, backup: &str) -> String {
    format!(
        "{{services: {{app: {{image: 'app:{version}', volumes: ['data:/data'], x-muster: {{backup: {backup}}}}}}}, \
         volumes: {{data: {{}}}}}}"
    )
}

/// Returns the ID of the one backup that the deployment has for an undo.
async fn deploy_with_backup(api: &Api<'_>, compose: &str) -> String {
    deploy_ok(api, compose).await;
    let (_, deployment) = api.call("GET", "/deployments/2", None).await;
    let [linked] = &deployment["backups"].as_array().unwrap()[..] else { panic!("{deployment}") };
    linked["id"].as_str().unwrap().to_owned()
}

#[tokio::test]
async fn scheduled_data_is_backed_up_before_a_new_image_without_a_stop() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let jobs = host(&server, &api).await;
    deploy_ok(&api, &app(1, "daily")).await;
    let id = deploy_with_backup(&api, &app(2, "daily")).await;
    let is_harmless =
        |job: &JobKind| matches!(job, JobKind::Backup(backup) if backup.backup_id == id && !backup.stop);
    assert!(jobs.lock().unwrap().iter().any(is_harmless));
    let (_, planned) = api.call("POST", "/projects/shop/rollback/plan", Some(json!({ "data": true }))).await;
    assert!(planned["text"].to_string().contains("restarts on its earlier data"), "{planned}");
    server.stop().await;
}

#[tokio::test]
async fn a_rollback_with_data_is_refused_if_a_new_image_has_no_backup() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    host(&server, &api).await;
    deploy_ok(&api, &app(1, "false")).await;
    deploy_ok(&api, &app(2, "false")).await;
    let (status, refusal) = api.call("POST", "/projects/shop/rollback", Some(json!({ "data": true }))).await;
    assert!(status.is_client_error() && refusal.to_string().contains("muster backups list"), "{refusal}");
    server.stop().await;
}

#[tokio::test]
async fn a_schedule_that_is_set_by_command_changes_only_what_it_names() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, operator) = (Api::admin(&server).await, operator(&server).await);
    host(&server, &api).await;
    deploy_ok(&api, &stack("db", "data", "daily")).await;
    let declared =
        until_volume(&operator, "a schedule", |it| !it["schedule"].is_null()).await["schedule"].take();
    for (cron, expanded) in [("hourly", "0 * * * *"), ("5 * * * *", "5 * * * *")] {
        let request = json!({ "project": "shop", "volume": "data", "cron": cron });
        let set = operator.call_ok("PUT", "/backup-schedules", request).await;
        assert_eq!((&set["cron"], &set["options"]["mode"]), (&json!(expanded), &json!("dump")));
        for key in ["options", "retention", "time_zone", "restore_test"] {
            assert_eq!(set[key], declared[key], "{key}");
        }
    }
    server.stop().await;
}

#[tokio::test]
async fn a_failure_lists_what_differs_from_the_last_good_state_without_values() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let machine = Machine::named("h1");
    let token = api.join(&machine).await.host_token;
    let mut host = SimHost::connect(server.console, token.expose(), &machine, HelloOptions::default()).await;
    host.state
        .lock()
        .unwrap()
        .image_behaviors
        .insert("docker.io/library/web:2".into(), ImageBehavior::Crashes);
    tokio::spawn(async move {
        while let Ok(frame) = host.next().await {
            host.handle(frame).await;
        }
    });
    testkit::until_async("the host", async || api.host("h1").await.in_sync).await;
    let file =
        |image, mode| format!("services: {{web: {{image: '{image}', environment: {{MODE: {mode}}}}}}}");
    deploy_ok(&api, &file("web:1", "calm")).await;
    api.outcome(&api.deploy(&file("web:2", "hunter2")).await.1["id"]).await;
    let (_, failed) = api.call("GET", "/deployments/2", None).await;
    assert!(failed["next_step"].is_null(), "the value is in the file: {failed}");
    let variables = serde_json::json!({ "variables": { "MODE": "hunter2" } });
    api.call("PATCH", "/projects/shop/variables", Some(variables)).await;
    let (_, failed) = api.call("GET", "/deployments/2", None).await;
    assert!(failed["next_step"].to_string().contains("muster env list shop"), "{failed}");
    let changes = failed["services"][0]["changes"].to_string();
    assert!(
        changes.contains("MODE") && changes.contains("web:2") && !changes.contains("hunter2"),
        "{changes}"
    );
    server.stop().await;
}

#[tokio::test]
async fn the_chart_of_a_proxys_domain_marks_the_deployments_of_the_app_behind_it() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let host = ScriptedHost::join(&server, &api).await;
    host.send(host_proto::ToServer::IngressStatus(Default::default()));
    let file = |version| {
        format!(
            "services: {{app: {{image: 'app:{version}'}}, web: {{image: 'nginx:1', depends_on: [app], \
             x-muster: {{domains: {{name: shop.test, port: 80, https: false}}}}}}}}"
        )
    };
    deploy_ok(&api, &file(1)).await;
    deploy_ok(&api, &file(2)).await;
    let (_, chart) = api.call("GET", "/domains/shop.test/usage", None).await;
    let marked: Vec<&Value> =
        chart["marks"].as_array().unwrap().iter().map(|mark| &mark["deployment"]).collect();
    assert_eq!(marked, ["1", "2"], "{chart}");
    server.stop().await;
}

mod full {
    use super::*;

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn a_plan_names_the_backup_for_an_undo_if_a_new_one_would_stop_the_service() {
        simulate();
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(dir.path()).await;
        let (api, operator) = (Api::admin(&server).await, operator(&server).await);
        host(&server, &api).await;
        deploy_ok(&api, &app(1, "{mode: stop, schedule: hourly}")).await;
        // The first backup of a schedule that stops a service waits for its hour.
        tokio::time::sleep(std::time::Duration::from_hours(2)).await;
        let volume = until_volume(&operator, "a backup", |it| it["last_backup"]["restorable"] == true).await;
        let latest = volume["last_backup"]["id"].as_str().unwrap();
        let warnings =
            plan(&api, request(&app(2, "{mode: stop, schedule: hourly}"))).await["warnings"].to_string();
        assert!(warnings.contains(&format!("an undo would use {latest}")), "{warnings}");
        assert_eq!(deploy_with_backup(&api, &app(2, "{mode: stop, schedule: hourly}")).await, latest);
        server.stop().await;
    }
}
