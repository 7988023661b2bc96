//! A form is one request: it takes effect whole or not at all, and only once.

use serde_json::{Value, json};
use testkit::Operator;

use crate::access::scopes::{Teams, assert_refused, compose};
use crate::conditional_writes::send;
use crate::fixture::simulate;
use crate::git_sources::{Repository, TOKEN};

const CREATE: (&str, &str) = ("POST", "/projects");

async fn names(user: &Operator, path: &str) -> Vec<String> {
    let list = user.call_ok("GET", path, Value::Null).await;
    list["items"].as_array().unwrap().iter().map(|item| item["name"].as_str().unwrap().to_owned()).collect()
}

async fn assert_nothing_left(admin: &Operator) {
    for path in ["/projects", "/domain-rules", "/sources", "/trash", "/deployments"] {
        assert_eq!(admin.call_ok("GET", path, Value::Null).await["items"], json!([]), "{path}");
    }
}

fn login(domain: &str) -> Value {
    json!({ "domain": domain, "user": "admin", "password": "long enough" })
}

#[tokio::test]
async fn a_refused_project_leaves_nothing_and_the_next_has_only_what_its_request_shows() {
    simulate();
    let teams = Teams::start().await;
    let admin = &teams.admin;
    let app = json!({ "image": "web:1", "app": { "databases": ["postgres"] }, "dry_run": true });
    let written = admin.call_ok("POST", "/projects/shop/app-files", app).await;
    let mut variables = written["passwords"].clone();
    assert!(variables["MUSTER_POSTGRES_PASSWORD"].is_string(), "{written}");
    let plan = json!({ "files": written["files"], "variables": variables });
    assert_eq!(admin.call_ok("POST", "/projects/shop/plan", plan).await["refusals"], json!([]));
    assert_nothing_left(admin).await;

    variables["OLD"] = json!("1");
    let unplaceable = compose("services: {web: {image: 'web:1', x-muster: {placement: {selector: a=b}}}}");
    let new =
        json!({ "name": "shop", "variables": variables, "login": login("shop.test"), "deploy": unplaceable });
    assert_refused(admin, CREATE, new, (409, "no eligible host")).await;
    let source = json!({ "settings": { "url": "not a URL" } });
    let new =
        json!({ "name": "shop", "variables": variables, "login": login("shop.test"), "source": source });
    assert_refused(admin, CREATE, new, (422, "url")).await;
    assert_nothing_left(admin).await;

    let app = json!({ "image": "web:1", "app": { "port": 80 }, "dry_run": true });
    let files = admin.call_ok("POST", "/projects/shop/app-files", app).await["files"].clone();
    let new = json!({ "name": "shop", "variables": { "NEW": "1" }, "login": login("shop.test"), "deploy": { "files": files } });
    let created = admin.call_ok("POST", "/projects", new.clone()).await;
    let deployment = format!("/deployments/{}", created["deployment"]["id"].as_str().unwrap());
    admin.poll_until("the deployment", &deployment, |deployment| deployment["state"] == "done").await;
    let running =
        [&teams.ant, &teams.zebra].map(|team| team.host.observed.lock().unwrap().last().replicas.clone());
    let [web] = &running.concat()[..] else { panic!("the project has only its app") };
    assert!(web.env.contains_key("NEW") && !web.env.contains_key("OLD"));
    assert_eq!(names(admin, "/projects/shop/variables").await, ["NEW"]);
    assert_eq!(names(admin, "/domain-rules").await, ["shop.test"]);
    assert_refused(admin, CREATE, new, (412, "That name exists")).await;
}

#[tokio::test]
async fn a_refused_project_restores_the_rules_and_keeps_the_secrets_that_were_set_before() {
    simulate();
    let teams = Teams::start().await;
    let admin = &teams.admin;
    admin.call_ok("PUT", "/projects/shop/secrets/key", json!({ "content": "YQ==" })).await;
    admin.call_ok("PATCH", "/domain-rules/shop.test", json!({ "allow": ["192.0.2.1"] })).await;
    let rules = admin.call_ok("GET", "/domain-rules", Value::Null).await;
    let new = json!({ "name": "shop", "variables": { "A": "1" }, "login": login("shop.test"), "deploy": compose("a: [") });
    assert_eq!(admin.call("POST", "/projects", new).await.0, 422);
    assert_eq!(admin.call_ok("GET", "/domain-rules", Value::Null).await, rules);
    assert_eq!(names(admin, "/projects/shop/secrets").await, ["key"]);
    assert!(names(admin, "/projects/shop/variables").await.is_empty());
}

#[tokio::test]
async fn a_scoped_user_creates_projects_with_variables_only_in_the_scope() {
    simulate();
    let teams = Teams::start().await;
    let new = |name| json!({ "name": name, "variables": { "A": "1" }, "deploy": compose("services: {web: {image: a}}") });
    assert_refused(&teams.ant.user, CREATE, new("zebra-shop"), (404, "in your scope")).await;
    let source = json!({ "name": "ant-shop", "source": { "settings": {} } });
    assert_refused(&teams.ant.user, CREATE, source, (403, "admin")).await;
    assert_nothing_left(&teams.admin).await;
    teams.ant.user.call_ok("POST", "/projects", new("ant-shop")).await;
    assert_eq!(names(&teams.admin, "/projects/ant-shop/variables").await, ["A"]);
}

#[tokio::test]
async fn a_repository_gets_its_variables_and_a_new_domain_its_password_or_neither() {
    simulate();
    let (teams, repository) = (Teams::start().await, Repository::serve().await);
    let admin = &teams.admin;
    let commit =
        repository.commit(&[("compose.yaml", "services: {web: {image: 'web:${TAG:?}', expose: [80]}}")]);
    let source = json!({ "settings": { "url": repository.url, "poll_seconds": 0 }, "token": TOKEN });
    let new = json!({ "name": "shop", "variables": { "TAG": "1" }, "source": source });
    assert!(admin.call_ok("POST", "/projects", new.clone()).await["source"]["secret"].is_string());
    admin.poll_until("the sync", "/sources/shop", |source| source["synced_commit"] == commit).await;
    assert_refused(admin, CREATE, new, (412, "That name exists")).await;

    let short = json!({ "domain": "shop.test", "user": "admin", "password": "short" });
    assert_refused(admin, ("POST", "/sources/shop/domain"), short, (422, "8 to 256")).await;
    assert!(admin.call_ok("GET", "/sources/shop", Value::Null).await["app"].is_null());
    let saved = admin.call_ok("POST", "/sources/shop/domain", login("shop.test")).await;
    assert_eq!(saved["source"]["app"]["domain"], "shop.test");
    assert_eq!(
        admin.call_ok("GET", "/domain-rules", Value::Null).await["items"][0]["users"],
        json!(["admin"])
    );
}

#[tokio::test]
async fn telemetry_settings_make_one_token_and_none_if_they_are_refused() {
    simulate();
    let teams = Teams::start().await;
    let tokens =
        async || teams.admin.call_ok("GET", "/tokens", Value::Null).await["items"].as_array().unwrap().len();
    let before = tokens().await;
    let save = async |endpoint: &str| {
        let (key, body) = ([("idempotency-key", "one-form")], json!({ "endpoint": endpoint }));
        send((&teams, &teams.admin), "POST /app-telemetry/token", &key, &body).await.0
    };
    assert_eq!((save("no URL").await, tokens().await), (422, before));
    assert_eq!([save("https://otlp.test").await, save("https://otlp.test").await], [200, 200]);
    assert_eq!(tokens().await, before + 1);
}

#[tokio::test]
async fn an_added_database_gets_its_password_only_with_its_deployment() {
    simulate();
    let teams = Teams::start().await;
    let (user, variables) = (&teams.ant.user, "/projects/ant-shop/variables");
    teams.ant.deploy("services: {web: {image: 'web:1'}}").await;
    let added =
        user.call_ok("POST", "/projects/ant-shop/additions", json!({ "databases": ["valkey"] })).await;
    let body = json!({ "files": added["files"], "redeploy": {} });
    assert_eq!(user.call_ok("POST", "/projects/ant-shop/plan", body.clone()).await["refusals"], json!([]));
    assert!(names(user, variables).await.is_empty());

    let started = user.call_ok("POST", "/projects/ant-shop/deployments", body.clone()).await;
    let deployment = format!("/deployments/{}", started["id"].as_str().unwrap());
    user.poll_until("the deployment", &deployment, |deployment| deployment["state"] == "done").await;
    assert_eq!(names(user, variables).await, ["MUSTER_VALKEY_PASSWORD"]);
    assert_eq!(user.call("POST", "/projects/ant-shop/deployments", body).await.0, 204, "the password stays");
}

#[tokio::test]
async fn a_deployment_sets_its_missing_secret_or_leaves_nothing_and_replaces_none() {
    simulate();
    let teams = Teams::start().await;
    let (admin, deploy) = (&teams.admin, ("POST", "/projects/shop/deployments"));
    let request = |options: &str, content: &str| {
        let secrets = "secrets: {key: {external: true, name: shop.key}}";
        let mut body =
            compose(&format!("services: {{web: {{image: a, secrets: [key], {options}}}}}\n{secrets}"));
        body["new_secrets"] = json!({ "shop.key": content, "unused": content });
        body
    };
    let unplaceable = request("x-muster: {placement: {selector: a=b}}", "YQ==");
    assert_refused(admin, deploy, unplaceable, (409, "no eligible host")).await;
    assert_nothing_left(admin).await;

    let started = admin.call_ok(deploy.0, deploy.1, request("", "YQ==")).await;
    let deployment = format!("/deployments/{}", started["id"].as_str().unwrap());
    admin.poll_until("the deployment", &deployment, |deployment| deployment["state"] == "done").await;
    assert_eq!(names(admin, "/projects/shop/secrets").await, ["shop.key"]);
    assert_refused(admin, deploy, request("", "Yg=="), (422, "another value")).await;
    assert_eq!(admin.call(deploy.0, deploy.1, json!({ "redeploy": {} })).await.0, 204);
    admin.call_ok("PUT", "/projects/shop/secrets/shop.key", json!({ "content": "Yg==" })).await;
    assert_eq!(admin.call(deploy.0, deploy.1, json!({ "redeploy": {} })).await.0, 201);
}
