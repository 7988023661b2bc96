//! Access checks hold on every route: host access, task logs, removed users, the registry, registry credentials, and
//! guesses of masked values.

use host_proto::join::JoinResponse;
use host_proto::task::{Build, Outcome, TaskLog, TaskResult};
use host_proto::{ToAgent, ToServer};
use reqwest::{Client, StatusCode};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use testkit::raw::Connection;
use testkit::{HelloOptions, Machine, SimHost, until, until_some};

use crate::fixture::{
    PASSWORD, TestServer, attribute, bearer, config, full_report, simulate, uid, wait_for_agent,
};
use crate::fleet::first_admin;
use crate::hosting::hosts::{Api, RunningHost, deploy_ok, start_host};

/// The API, called with a session or an API token.
struct User<'a> {
    server: &'a TestServer,
    token: String,
}

impl<'a> User<'a> {
    /// A user named after its role.
    async fn new(server: &'a TestServer, role: &str) -> Self {
        let name = format!("an-{role}");
        let new = json!({ "name": name, "role": role, "password": PASSWORD });
        first_admin(server).await.call_ok("POST", "/users", new).await;
        Self { server, token: server.session(&name, PASSWORD).await }
    }

    async fn call(&self, method: &str, path: &str, body: Value) -> (StatusCode, Value) {
        let authorization = bearer(&self.token);
        let mut headers = vec![("authorization", authorization.as_str())];
        let body = if body.is_null() { String::new() } else { body.to_string() };
        if !body.is_empty() {
            headers.push(("content-type", "application/json"));
        }
        let mut connection = Connection::to(self.server.console).await;
        let response =
            connection.request(&format!("{method} /api/v1{path}"), &headers, body.as_bytes()).await;
        (
            StatusCode::from_u16(response.status).unwrap(),
            serde_json::from_slice(&response.body).unwrap_or(Value::Null),
        )
    }

    async fn ok(&self, method: &str, path: &str, body: Value) -> Value {
        let (status, body) = self.call(method, path, body).await;
        assert!(status.is_success(), "{method} {path}: {status} {body}");
        body
    }

    async fn get(&self, path: &str) -> Value {
        self.ok("GET", path, Value::Null).await
    }

    async fn join_token(&self, body: Value) -> String {
        self.ok("POST", "/join-tokens", body).await["token"].as_str().unwrap().to_owned()
    }

    async fn add_host(&self, machine: &Machine, body: Value) -> RunningHost {
        let joined = machine.join(self.server.console, &self.join_token(body).await).await;
        start_host(self.server, &joined.unwrap_or_else(|it| panic!("{}", it.text())), machine).await
    }
}

fn compose(text: &str) -> Value {
    json!({ "files": [{ "name": "compose.yaml", "text": text }] })
}

async fn task_host(server: &TestServer, name: &str, joined: &JoinResponse) -> SimHost {
    let hello_options =
        HelloOptions { features: ["builds", "jobs"].map(str::to_owned).to_vec(), ..HelloOptions::default() };
    SimHost::connect(server.console, joined.host_token.expose(), &Machine::named(name), hello_options).await
}

/// Applies all messages up to the next build or job request, and returns that.
async fn next_task(host: &mut SimHost) -> ToAgent {
    loop {
        let frame = host.next().await.unwrap();
        match frame.body {
            ToAgent::Build(_) | ToAgent::Job(_) => return frame.body,
            _ => host.handle(frame).await,
        }
    }
}

/// Starts a build of `shop/web` on a host, from a Git context.
async fn start_build(api: &Api<'_>, host: &mut SimHost, options: &str) -> Build {
    let text = format!("services: {{web: {{build: {{context: 'https://git.example/a.git', {options}}}}}}}");
    let mut body = compose(&text);
    body["build"] = json!({});
    let start = async || {
        api.call("POST", "/projects/shop/builds", Some(body.clone())).await.0.is_success().then_some(())
    };
    until_some("a builder", start).await;
    let ToAgent::Build(build) = next_task(host).await else { panic!("expected a build") };
    *build
}

#[tokio::test]
async fn capabilities_that_reach_the_host_need_host_access() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = api.live_host("h1").await;
    let file = |name: &str| format!("services: {{web: {{image: a, cap_add: [{name}]}}}}");
    for name in ["ALL", "SYS_MODULE", "cap_sys_admin", "SYS_RAWIO", "SYS_TIME", "DAC_READ_SEARCH", "BPF"] {
        let (status, body) = api.deploy(&file(name)).await;
        assert!(status == StatusCode::CONFLICT && body.to_string().contains("cap_add: "), "{name}: {body}");
        let mut allowed = compose(&file(name));
        allowed["allow_host_access"] = true.into();
        let (_, body) = api.call("POST", "/projects/shop/deployments", Some(allowed)).await;
        assert!(body.to_string().contains("does not permit host access"), "{name}: {body}");
    }
    deploy_ok(&api, &file("NET_ADMIN")).await;

    let mut shared = compose(
        "services: {a: {image: a, network_mode: host}, b: {image: a, network_mode: 'service:a'}, \
         c: {image: a, cap_add: [SYS_MODULE]}}",
    );
    shared["allow_host_access"] = true.into();
    let plan = api.call("POST", "/projects/other/plan", Some(shared)).await.1.to_string();
    for line in ["host access: a namespace of a", "host access: cap_add: SYS_MODULE"] {
        assert!(plan.contains(line), "{plan}");
    }
    server.stop().await;
}

#[tokio::test]
async fn viewer_cannot_read_job_or_build_output() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, viewer) = (Api::admin(&server).await, User::new(&server, "viewer").await);
    let mut host = task_host(&server, "h1", &api.join(&Machine::named("h1")).await).await;
    let build = start_build(&api, &mut host, "").await.id;
    let outcome = Outcome::failed("docker build failed: hunter2");
    host.send(ToServer::BuildResult(TaskResult { id: build.clone(), log_size: 0, outcome })).await;
    let file = "services: {web: {image: a, x-muster: {jobs: {migrate: {command: m, pre_deploy: true}}}}}";
    let (status, started) = api.deploy(file).await;
    assert_eq!(status, StatusCode::CREATED, "{started}");
    let id = loop {
        if let ToAgent::Job(job) = next_task(&mut host).await {
            break job.id;
        }
    };
    host.send(ToServer::JobLog(TaskLog { id: id.clone(), offset: 0, text: "hunter2\n".to_owned() })).await;
    let outcome = Outcome::failed("it exited with code 1");
    host.send(ToServer::JobResult(TaskResult { id: id.clone(), log_size: 8, outcome })).await;
    let _host = tokio::spawn(host.run());
    api.outcome(&started["id"]).await;

    let deployment = format!("/deployments/{}", started["id"].as_str().unwrap());
    for path in ["/deployments", &deployment, "/tasks", &format!("/tasks/{build}")] {
        let (all, visible) =
            (api.call("GET", path, None).await.1.to_string(), viewer.get(path).await.to_string());
        assert!(
            all.contains("hunter2") && !visible.contains("hunter2") && visible.contains("failed"),
            "{all}\n{visible}"
        );
    }
    for path in ["/projects", "/services", "/jobs", "/audit", "/hosts/h1"] {
        assert!(!viewer.get(path).await.to_string().contains("hunter2"), "{path}");
    }
    assert_eq!(viewer.call("GET", &format!("/tasks/{id}/log"), Value::Null).await.0, StatusCode::FORBIDDEN);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removing_user_revokes_join_tokens_and_lists_other_access() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, user) = (Api::admin(&server).await, User::new(&server, "admin").await);
    let created = user.ok("POST", "/api-tokens", json!({ "label": "ci", "role": "operator" })).await;
    let script = User { server: &server, token: created["token"].as_str().unwrap().to_owned() };
    let unused = [user.join_token(json!({})).await, script.join_token(json!({})).await];
    let admin_token = api.join_token().await.token;
    let _host = script.add_host(&Machine::named("theirs"), json!({})).await;
    let enrolment = script.ok("POST", "/tokens", json!({ "label": "rack" })).await;
    user.ok("POST", "/users", json!({ "name": "friend", "role": "admin" })).await;
    for name in ["kept", "gone"] {
        user.ok("POST", "/trust/rules", json!({ "name": name, "origin": "token", "selector": "a=b" })).await;
    }
    user.ok("DELETE", "/trust/rules/gone", Value::Null).await;

    assert_eq!(api.call("DELETE", "/users/an-admin", None).await.0, StatusCode::NO_CONTENT);
    for token in unused {
        assert!(Machine::named("late").join(server.console, &token).await.is_err());
    }
    assert!(Machine::named("ours").join(server.console, &admin_token).await.is_ok());
    let item = |kind: &str, name: &str, label: &str| json!({ "kind": kind, "name": name, "label": label });
    let expected = json!([
        item("token", enrolment["id"].as_str().unwrap(), "rack"),
        item("host", "theirs", ""),
        item("user", "friend", "admin"),
        item("approval-rule", "kept", ""),
    ]);
    assert_eq!(api.call("GET", "/users/an-admin/access", None).await.1["items"], expected);

    let user = User::new(&server, "operator").await;
    for change in [json!({ "role": "viewer" }), json!({ "disabled": true })] {
        api.call("PATCH", "/users/an-operator", Some(json!({ "role": "operator" }))).await;
        let token = user.join_token(json!({})).await;
        api.call("PATCH", "/users/an-operator", Some(change)).await;
        assert!(Machine::named("late").join(server.console, &token).await.is_err());
    }
    server.stop().await;
}

/// Pushes an image whose only blob is its name. Returns the digests of its manifest and its blob.
async fn push(user: &User<'_>, repository: &str, tag: &str) -> (String, String) {
    let digest = |text: &str| format!("sha256:{}", hex::encode(Sha256::digest(text)));
    let (blob, base) = (format!("{repository}:{tag}"), format!("{}/v2/{repository}", user.server.url()));
    let manifest = json!({
        "schemaVersion": 2, "mediaType": "application/vnd.oci.image.manifest.v1+json",
        "config": { "digest": digest(&blob), "size": blob.len() }, "layers": [],
    })
    .to_string();
    for request in [
        Client::new().post(format!("{base}/blobs/uploads/?digest={}", digest(&blob))).body(blob.clone()),
        Client::new().put(format!("{base}/manifests/{tag}")).body(manifest.clone()),
    ] {
        assert_eq!(request.basic_auth("a", Some(&user.token)).send().await.unwrap().status(), 201);
    }
    (digest(&manifest), digest(&blob))
}

async fn pull(server: &TestServer, (user, password): (&str, &str), path: &str) -> u16 {
    let request = Client::new().get(format!("{}/v2/{path}", server.url())).basic_auth(user, Some(password));
    request.send().await.unwrap().status().as_u16()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_host_pulls_only_what_it_runs_or_builds_with_and_a_viewer_pulls_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (operator, viewer) = (User::new(&server, "operator").await, User::new(&server, "viewer").await);
    let (manifest, blob) = push(&operator, "shop/app", "1").await;
    let (newer, _) = push(&operator, "shop/app", "2").await;
    let (_, foreign) = push(&operator, "billing/app", "1").await;
    let (_, base) = push(&operator, "base/go", "1").await;
    let own = ["manifests/1".to_owned(), format!("manifests/{manifest}"), format!("blobs/{blob}")];
    let own = own.map(|it| format!("shop/app/{it}"));
    let (_, joined, _host) = api.live_host("h1").await;
    let host = (joined.host_id.as_str(), joined.host_token.expose());
    for path in &own {
        assert_eq!(pull(&server, host, path).await, 403, "a host that runs nothing: {path}");
        assert_eq!(pull(&server, ("a", &viewer.token), path).await, 403, "a viewer: {path}");
        assert_eq!(pull(&server, ("a", &operator.token), path).await, 200, "an operator: {path}");
    }
    deploy_ok(
        &api,
        "services: {a: {image: 'muster.internal/shop/app:1'}, b: {image: 'r.example/billing/app:1'}}",
    )
    .await;
    for path in &own {
        assert_eq!(pull(&server, host, path).await, 200, "{path}");
    }
    let other = ["_catalog", "shop/app/tags/list", "shop/app/manifests/2", "billing/app/manifests/1"];
    let by_digest = [format!("shop/app/manifests/{newer}"), format!("shop/app/blobs/{foreign}")];
    for path in other.into_iter().chain(by_digest.iter().map(String::as_str)) {
        assert_eq!(pull(&server, host, path).await, 403, "{path}");
    }

    let joined = api.join(&Machine::named("h2")).await;
    let (mut builder, host) =
        (task_host(&server, "h2", &joined).await, (joined.host_id.as_str(), joined.host_token.expose()));
    let id = start_build(&api, &mut builder, "args: {BASE: 'm.example/base/go:1'}").await.id;
    assert_eq!(pull(&server, host, "base/go/manifests/1").await, 200);
    assert_eq!(pull(&server, host, &format!("base/go/blobs/{base}")).await, 200);
    assert_eq!(pull(&server, host, &format!("base/go/blobs/{foreign}")).await, 403);
    assert_eq!(pull(&server, host, "billing/app/manifests/1").await, 403);
    builder.send(ToServer::BuildResult(TaskResult { id, log_size: 0, outcome: Outcome::failed("no") })).await;
    testkit::until_async("the end of the build", async || {
        pull(&server, host, "base/go/manifests/1").await == 403
    })
    .await;
    server.stop().await;
}

/// Waits until a host's desired state has a replica, with or without a registry credential.
async fn until_credential(host: &RunningHost, expected: bool) {
    until("a state with the expected credentials", || {
        let observed = host.observed.lock().unwrap();
        !observed.last().replicas.is_empty() && observed.last().registry.auth.is_empty() != expected
    })
    .await;
}

#[tokio::test]
async fn an_admin_decides_which_hosts_and_projects_get_a_registry_credential() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (admin, operator) = (User::new(&server, "admin").await, User::new(&server, "operator").await);
    let ours = admin.add_host(&Machine::named("ours"), json!({})).await;
    let theirs = operator.add_host(&Machine::named("theirs"), json!({})).await;
    let credential = json!({ "registry": "r.example", "username": "robot", "password": "hunter2" });
    admin.ok("PUT", "/registries", credential.clone()).await;
    let file = "services: {web: {image: r.example/any, deploy: {mode: global}}}";
    let warnings = operator.ok("POST", "/projects/shop/plan", compose(file)).await["warnings"].to_string();
    assert!(
        warnings.contains("not granted to shop on theirs") && !warnings.contains("shop on ours"),
        "{warnings}"
    );
    deploy_ok(&api, file).await;
    until_credential(&ours, true).await;
    assert!(theirs.observed.lock().unwrap().states.iter().all(|it| it.registry.auth.is_empty()));

    let grant = async |body| admin.ok("PATCH", "/registry-grants/r.example", body).await;
    grant(json!({ "hosts": ["theirs"] })).await;
    until_credential(&theirs, true).await;
    until_credential(&ours, false).await;
    grant(json!({ "projects": ["billing"] })).await;
    until_credential(&theirs, false).await;
    let granted = grant(json!({ "hosts": ["@admin", "theirs"], "projects": ["shop"] })).await;
    admin.ok("PUT", "/registries", credential).await;
    let mut listed = operator.get("/registry-grants").await;
    listed["items"][0].as_object_mut().unwrap().remove("etag");
    assert_eq!(listed["items"], json!([granted]), "a new password keeps the grant");
    let unknown = admin.call("PATCH", "/registry-grants/r.example", json!({ "hosts": ["nowhere"] })).await;
    assert_eq!(unknown.0, StatusCode::UNPROCESSABLE_ENTITY);

    for (name, host) in [("ours", ours), ("theirs", theirs)] {
        until_credential(&host, true).await;
        api.disconnect(name, host).await;
        let replacement =
            operator.add_host(&Machine::named(&format!("not-{name}")), json!({ "for_host": name })).await;
        until_credential(&replacement, false).await;
        assert!(replacement.observed.lock().unwrap().states.iter().all(|it| it.registry.auth.is_empty()));
    }
    server.stop().await;
}

#[tokio::test]
async fn a_new_registry_credential_reaches_a_team_only_by_a_grant() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, admin) = (Api::admin(&server).await, User::new(&server, "admin").await);
    let host = admin.add_host(&Machine::named("h1"), json!({})).await;
    let credential =
        |registry: &str| json!({ "registry": registry, "username": "robot", "password": "hunter2" });
    admin.ok("PUT", "/registries", credential("old.example")).await;
    let scope = json!({ "projects": ["shop"] });
    let team =
        json!({ "name": "ann", "role": "operator", "password": crate::fixture::PASSWORD, "scope": scope });
    admin.ok("POST", "/users", team).await;
    admin.ok("PUT", "/registries", credential("new.example")).await;
    let file = |registry: &str| format!("services: {{web: {{image: {registry}/any}}}}");
    for (project, registry, is_granted) in
        [("shop", "old.example", true), ("shop", "new.example", false), ("tools", "new.example", true)]
    {
        let plan = admin.ok("POST", &format!("/projects/{project}/plan"), compose(&file(registry))).await;
        assert_eq!(plan["warnings"].to_string().contains("not granted"), !is_granted, "{plan}");
    }
    deploy_ok(&api, &file("new.example")).await;
    until_credential(&host, false).await;
    admin.ok("PATCH", "/registry-grants/new.example", json!({ "projects": ["@unscoped", "shop"] })).await;
    until_credential(&host, true).await;
    server.stop().await;
}

#[tokio::test]
async fn a_builder_gets_only_the_registry_credentials_that_it_is_granted() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let mut host = task_host(&server, "h1", &api.join(&Machine::named("h1")).await).await;
    for (registry, grant) in [
        ("a.example", json!({})),
        ("b.example", json!({ "hosts": [] })),
        ("c.example", json!({ "projects": ["billing"] })),
    ] {
        api.call(
            "PUT",
            "/registries",
            Some(json!({ "registry": registry, "username": "a", "password": "b" })),
        )
        .await;
        assert!(api.call("PATCH", &format!("/registry-grants/{registry}"), Some(grant)).await.0.is_success());
    }
    let auth = start_build(&api, &mut host, "").await.auth;
    assert_eq!(auth.iter().map(|it| it.registry.as_str()).collect::<Vec<_>>(), ["a.example"]);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_viewer_cannot_confirm_a_guess_of_a_masked_value() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (operator, viewer) = (User::new(&server, "operator").await, User::new(&server, "viewer").await);
    let body = |secret: &str| format!("extensions:\n  a:\n    password: {secret}\n");
    let files = |secret: &str| json!([{ "name": "a.yaml", "body": body(secret) }]);
    let new = json!({ "name": "edge", "message": "password=hunter2", "files": files("hunter2") });
    let hash = operator.ok("POST", "/configs", new).await["hash"].as_str().unwrap().to_owned();
    let responses = async |user: &User<'_>, guess: &str| {
        let check =
            user.ok("POST", "/configs/check", json!({ "config": "edge", "files": files(guess) })).await;
        (
            check,
            user.ok("POST", "/configs/diff", json!({ "config": "edge", "to": { "files": files(guess) } }))
                .await,
        )
    };
    assert_eq!(responses(&viewer, "hunter2").await, responses(&viewer, "wrong").await);
    let (right, wrong) = (responses(&operator, "hunter2").await, responses(&operator, "wrong").await);
    assert!(right.0 != wrong.0 && right.1 != wrong.1, "{right:?}");
    let plan = viewer.call("POST", "/projects/shop/plan", compose("services: {web: {image: a}}")).await;
    assert_eq!(plan.0, StatusCode::FORBIDDEN);

    // An unkeyed hash would allow offline guessing.
    for path in ["/configs/edge", "/configs/edge/revisions", "/configs/edge/revisions/1", "/audit"] {
        let (all, visible) = (operator.get(path).await.to_string(), viewer.get(path).await.to_string());
        assert!(
            all.contains(&hash) && !visible.contains(&hash) && !visible.contains("hunter2"),
            "{path}: {visible}"
        );
    }
    let mut report = full_report(1);
    report.effective_config = Some(config("", &body("hunter2")));
    report
        .agent_description
        .as_mut()
        .unwrap()
        .non_identifying_attributes
        .push(attribute("api.token", "hunter2"));
    let mut agent = server.websocket().await;
    agent.round_trip(&report).await;
    let stored =
        wait_for_agent(&server.admin().await, 1, "its report", |it| it.effective_config.is_some()).await;
    let visible = viewer.get(&format!("/agents/{}", uid(1))).await.to_string();
    assert!(
        !visible.contains(&stored.effective_config.unwrap().hash) && !visible.contains("hunter2"),
        "{visible}"
    );
    for selector in ["api.token=hunter2", "api.token!=wrong", "url=\"pg://me:hunter2@db\""] {
        let query = format!("/agents?selector={}", selector.replace('"', "%22"));
        assert_eq!(viewer.call("GET", &query, Value::Null).await.0, StatusCode::FORBIDDEN, "{selector}");
        let preview = viewer
            .call("POST", "/assignments/preview", json!({ "config": "edge", "selector": selector }))
            .await;
        assert_eq!(preview.0, StatusCode::FORBIDDEN, "{selector}");
        operator.get(&query).await;
    }
    viewer.get("/agents?selector=api.token,host.name=host-1").await;
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reported_file_in_utf_16_is_masked() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let mut report = full_report(1);
    let files = &mut report.effective_config.as_mut().unwrap().config_map.as_mut().unwrap().config_map;
    let text = "\u{feff}a:\r\n  password: hunter2\r\n".encode_utf16().flat_map(u16::to_le_bytes);
    files.get_mut("").unwrap().body = text.collect();
    let mut agent = server.websocket().await;
    agent.round_trip(&report).await;
    let stored =
        wait_for_agent(&server.admin().await, 1, "its report", |it| it.effective_config.is_some()).await;
    let masked = &stored.effective_config.unwrap().files[0].body;
    assert!(masked.contains("password: <redacted>"), "{masked}");
    server.stop().await;
}
