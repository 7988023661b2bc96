//! Calls every operation of the OpenAPI document on one team's objects, first as a user of another team, then as their
//! owner.

use serde_json::{Value, json};

use super::{Team, Teams, compose};
use crate::fleet::configs::{GOOD, file};

const MARKER: &str = "zebra";
const SHOP: &str = "services: {zebra-web: {image: 'zebra-image:1', expose: [80], volumes: ['zebra-data:/data'], \
    x-muster: {jobs: {zebra-job: {command: [a], schedule: '0 0 1 1 *'}}}}}\nvolumes: {zebra-data: {}}";

#[derive(Debug)]
struct Call {
    method: String,
    route: String,
    path: String,
    body: Value,
}

/// Creates one object of each kind, and returns the path parameter values, keyed by route prefix.
async fn create_objects(teams: &Teams) -> Vec<(&'static str, String)> {
    let (Team { user, uid, .. }, id) = (&teams.zebra, |it: Value| it["id"].as_str().unwrap().to_owned());
    let post = async |path: &str, body| id(user.call_ok("POST", path, body).await);
    let deployment = teams.zebra.deploy(SHOP).await;
    teams.push(&teams.zebra).await;
    for path in ["/projects/zebra-shop/secrets/zebra-secret", "/config-secrets/zebra-secret"] {
        user.call_ok("PUT", path, json!({ "content": "c2VjcmV0LXZhbHVl" })).await;
    }
    let service =
        json!({ "name": "zebra.test", "project": "zebra-shop", "service": "zebra-web", "https": false });
    user.call_ok("POST", "/domains", service).await;
    let volume = json!({ "project": "zebra-shop", "volume": "zebra-data" });
    post("/projects/zebra-old/deployments", compose("services: {zebra-app: {image: a}}")).await;
    teams.admin.call_ok("DELETE", "/projects/zebra-old?volumes=true", Value::Null).await;
    vec![
        ("/trash/", id(user.call_ok("GET", "/trash", Value::Null).await["items"][0].clone())),
        ("/deployments/", deployment),
        ("/assignments/", id(teams.zebra.assign(0).await)),
        ("/tokens/", id(user.call_ok("GET", "/tokens", Value::Null).await["items"][0].clone())),
        ("/api-tokens/", post("/api-tokens", json!({ "label": "zebra-ci", "role": "viewer" })).await),
        ("/views/", post("/views", json!({ "name": "zebra-view", "query": {} })).await),
        ("/restarts/", post("/restarts", json!({ "agents": [uid] })).await),
        ("/tasks/", post("/projects/zebra-shop/services/zebra-web/runs", json!({ "command": ["a"] })).await),
        ("/backups/", post("/backups", volume).await),
        ("/volumes/", id(user.call_ok("GET", "/volumes", Value::Null).await["items"][0].clone())),
        ("/configs/", "zebra-config".to_owned()),
        ("/config-secrets/", "zebra-secret".to_owned()),
        ("/projects/{project}/rehearsals/", post("/projects/zebra-shop/rehearsals", changed_shop()).await),
        ("/projects/", "zebra-secret".to_owned()),
        ("/domains/", "zebra.test".to_owned()),
        ("/domain-rules/", "zebra.test".to_owned()),
        ("/users/", "zebra-user".to_owned()),
    ]
}

fn changed_shop() -> Value {
    compose(&SHOP.replace("zebra-image:1", "zebra-image:2"))
}

/// A valid body that names the team's objects.
fn body(operation: &str, uid: &str, backup: &str) -> Option<Value> {
    let (config, files) = ("zebra-config", file(GOOD));
    Some(match operation {
        "forget_agents" | "restart_agents" => json!({ "agents": [uid] }),
        "decide_trust" => json!({ "action": "approve", "agents": [uid] }),
        "change_labels" | "preview_labels" => json!({ "agents": [uid], "set": { "a": "b" } }),
        "set_labels" | "change_host" | "plan_change_host" => {
            json!({ "labels": { "team": "zebra", "c": "d" } })
        }
        "validate_config_on_agent" => json!({ "selector": "", "files": file("a: ${secret:zebra-secret}") }),
        "pin_agent" | "preview_pin" => json!({ "config": config }),
        "create_assignment" | "preview_assignment" => json!({ "config": config, "selector": "" }),
        "change_assignment" => json!({ "priority": 1 }),
        "set_assignment_revision" => json!({ "revision": 1 }),
        "create_config" => json!({ "name": "zebra-new", "files": files }),
        "import_config" => json!({ "name": "zebra-imported", "agent": uid }),
        "check_config" => json!({ "config": config, "files": files }),
        "diff_drafts" => json!({ "config": config, "to": { "files": files } }),
        "create_revision" => json!({ "files": files }),
        "change_config" => json!({ "description": "a" }),
        "set_config_secret" | "preview_config_secret" | "set_secret" => {
            json!({ "content": "b3RoZXItdmFsdWU=" })
        }
        "create_token" => json!({ "label": "a", "agent_labels": { "team": "zebra" } }),
        "create_api_token" => {
            json!({ "label": "a", "role": "viewer", "scope": { "projects": ["zebra-shop"] } })
        }
        "create_view" => json!({ "name": "zebra-view", "query": {} }),
        "deploy" | "plan_deployment" | "start_builds" => compose(SHOP),
        "start_rehearsal" => changed_shop(),
        "scale_service" | "plan_scale_service" => json!({ "replicas": 1 }),
        "run_job" => json!({ "job": "zebra-job" }),
        "add_domain" => {
            json!({ "name": "a.test", "project": "zebra-shop", "service": "zebra-web", "https": false })
        }
        "start_backup" => json!({ "project": "zebra-shop", "volume": "zebra-data" }),
        "set_backup_schedule" => {
            json!({ "project": "zebra-shop", "volume": "zebra-data", "cron": "0 0 1 1 *" })
        }
        "start_project_backup" | "plan_start_project_backup" => json!({ "project": "zebra-shop" }),
        "start_file_restore" | "plan_start_file_restore" => json!({ "backup": backup, "path": "a" }),
        "start_import" => json!({ "project": "zebra-shop", "volume": "zebra-data" }),
        "start_restore" | "plan_start_restore" => json!({ "backups": [backup] }),
        _ => return None,
    })
}

/// Every operation, with and without the query parameters that name an object. Reads come first, deletions last.
fn calls(uid: &str, objects: &[(&str, String)]) -> Vec<Call> {
    let document = json!(control_plane::openapi_document());
    let object =
        |route: &str| objects.iter().find(|(start, _)| route.starts_with(start)).map_or("1", |(_, it)| it);
    let mut calls = Vec::new();
    for (route, item) in document["paths"].as_object().unwrap() {
        let route = route.strip_prefix("/api/v1").unwrap();
        let value = |name| match name {
            "{uid}" => uid,
            "{project}" => "zebra-shop",
            "{service}" => "zebra-web",
            "{host}" => "zebra-host",
            "{number}" => "1",
            _ if str::starts_with(name, '{') => object(route),
            fixed => fixed,
        };
        let path = route.split('/').map(value).collect::<Vec<_>>().join("/");
        for (method, operation) in item.as_object().unwrap().iter().filter(|(key, _)| *key != "parameters") {
            let parameters = operation["parameters"].as_array().cloned().unwrap_or_default();
            let named = [
                ("project", "zebra-shop"),
                ("volume", "zebra-data"),
                ("config", "zebra-config"),
                ("reference", "zebra-shop/app:1"),
            ];
            let accepts = |name: &str| parameters.iter().any(|it| it["in"] == "query" && it["name"] == name);
            let query: Vec<_> = named
                .iter()
                .filter(|it| accepts(it.0))
                .map(|(name, value)| format!("{name}={value}"))
                .collect();
            let body = body(operation["operationId"].as_str().unwrap(), uid, object("/backups/"));
            let body = body
                .unwrap_or_else(|| if operation["requestBody"].is_null() { Value::Null } else { json!({}) });
            for path in
                [Some(path.clone()), (!query.is_empty()).then(|| format!("{path}?{}", query.join("&")))]
                    .into_iter()
                    .flatten()
            {
                calls.push(Call {
                    method: method.to_uppercase(),
                    route: route.to_owned(),
                    path,
                    body: body.clone(),
                });
            }
        }
    }
    let deletes_project = |route: &str| route.ends_with("{project}") || route.ends_with("{service}");
    calls.sort_by_key(|it| {
        (
            it.method == "DELETE",
            it.method != "GET",
            deletes_project(&it.route),
            std::cmp::Reverse(it.route.len()),
        )
    });
    calls
}

async fn send(teams: &Teams, team: &Team, call: &Call) -> (u16, String) {
    let url = format!("{}/api/v1{}", teams.server.url(), call.path);
    let request = teams.client.request(call.method.parse().unwrap(), url).bearer_auth(&team.token);
    let response = if call.body.is_null() { request } else { request.json(&call.body) }.send().await.unwrap();
    let status = response.status().as_u16();
    (status, if call.route == "/events" { String::new() } else { response.text().await.unwrap() })
}

/// Whether a response contains one of the team's names, other than one that an error echoes from the request.
fn leaks(call: &Call, (status, text): &(u16, String), uid: &str) -> bool {
    let (sent, mut text) = (format!("{} {}", call.path, call.body), text.clone());
    let words = sent.split(|c: char| !c.is_alphanumeric() && !"-.".contains(c));
    for word in words.filter(|it| *status >= 400 && (*it == uid || (*it != MARKER && it.contains(MARKER)))) {
        text = text.replace(word, "");
    }
    text.contains(MARKER) || text.contains(uid)
}

#[test]
fn every_operation_has_a_rule() {
    let mut calls = calls("", &[]);
    calls.retain(|it| !control_plane::has_scope_rule(&it.method, &it.route));
    assert!(calls.is_empty(), "add a rule to a table in src/http/scopes for {calls:#?}");
    assert!(!control_plane::has_scope_rule("PUT", "/agents"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_operation_lets_a_user_read_or_change_another_scope() {
    let teams = Teams::start().await;
    let (objects, uid) = (create_objects(&teams).await, teams.zebra.uid.as_str());
    let mut calls = calls(uid, &objects);
    // These change the caller's own login.
    calls.retain(|it| it.method == "GET" || !it.route.starts_with("/session"));
    let changes = async || teams.admin.call_ok("GET", "/audit?actor=ant-user", Value::Null).await;
    let (before, mut failures) = (changes().await, Vec::new());
    let mut responses = Vec::new();
    for call in &calls {
        let response = send(&teams, &teams.ant, call).await;
        let names_object = call.route.contains('{');
        if leaks(call, &response, uid) || response.0 >= 500 || (names_object && response.0 < 400) {
            failures.push(format!("another scope: {call:?}: {response:?}"));
        }
        responses.push(response);
    }
    assert_eq!(changes().await, before, "every change is audited");

    // The same calls succeed for the owner, unless they are forbidden to every scoped user.
    let (mut reads, mut writes) = (0, 0);
    for (call, foreign) in calls.iter().zip(responses) {
        let response = send(&teams, &teams.zebra, call).await;
        reads += usize::from(call.method == "GET" && leaks(call, &response, uid));
        writes += usize::from(call.method != "GET" && response.0 < 300 && foreign.0 >= 400);
        if response.1.contains("in your scope") || (response.0 == 403 && foreign.0 != 403) {
            failures.push(format!("the owner: {call:?}: {response:?}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(reads >= 35 && writes >= 25, "the owner read {reads} times and wrote {writes} times");
    let metrics = teams.client.get(format!("{}/metrics", teams.server.url())).bearer_auth(&teams.ant.token);
    assert_eq!(metrics.send().await.unwrap().status(), 403);
}
