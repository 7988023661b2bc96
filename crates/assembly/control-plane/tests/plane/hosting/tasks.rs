//! Server side of builds: requests are repeated until a result and its complete log are stored.

use host_proto::join::JoinResponse;
use host_proto::task::{Build, Outcome, Status, TaskLog, TaskResult};
use host_proto::{Secret, ToAgent, ToServer};
use reqwest::StatusCode;
use serde_json::{Value, json};
use testkit::{HelloOptions, Machine, SimHost, until_some};

use super::hosts::Api;
use crate::fixture::{TestServer, simulate};

fn request(context: &str, ids: &[&str]) -> Option<Value> {
    let text = format!("x-muster: {{build: {{host: h1}}}}\nservices: {{web: {{build: '{context}'}}}}");
    Some(json!({ "files": [{ "name": "compose.yaml", "text": text }], "build": { "ids": ids } }))
}

const GIT: &str = "https://git.example/shop.git";

async fn connect(
    server: &TestServer,
    name: &str,
    joined: &JoinResponse,
    session_secret: Option<Secret>,
) -> SimHost {
    let features = ["builds", "jobs"].map(str::to_owned).to_vec();
    let hello_options = HelloOptions { features, session_secret, ..HelloOptions::default() };
    SimHost::connect(server.console, joined.host_token.expose(), &Machine::named(name), hello_options).await
}

/// Handles frames until the next task message, and returns it.
async fn next_task_message(host: &mut SimHost) -> ToAgent {
    loop {
        let frame = host.next().await.unwrap();
        match frame.body {
            ToAgent::Build(_) | ToAgent::BuildCancel(_) | ToAgent::ResultAck(_) => return frame.body,
            _ => host.handle(frame).await,
        }
    }
}

async fn next_build(host: &mut SimHost) -> Build {
    match next_task_message(host).await {
        ToAgent::Build(build) => *build,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn req_1_req_12_a_build_is_requested_until_its_own_host_has_delivered_the_whole_log_and_the_result() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (joined, other) = (api.join(&Machine::named("h1")).await, api.join(&Machine::named("h2")).await);
    let (status, refused) = api.call("POST", "/projects/shop/builds", request(GIT, &[])).await;
    assert!(
        status == StatusCode::CONFLICT && refused.to_string().contains("host h1 cannot build"),
        "{refused}"
    );
    let mut host = connect(&server, "h1", &joined, None).await;
    let start = async || {
        Some(api.call("POST", "/projects/shop/builds", request(GIT, &[])).await)
            .filter(|it| it.0.is_success())
    };
    until_some("a builder", start).await;
    let Build { id, log_offset: 0, .. } = next_build(&mut host).await else { panic!("the log begins at 0") };
    let log =
        |offset, text: &str| ToServer::BuildLog(TaskLog { id: id.clone(), offset, text: text.to_owned() });
    let result = |log_size, outcome| ToServer::BuildResult(TaskResult { id: id.clone(), log_size, outcome });
    let (status, early) = api.call("POST", "/projects/shop/deployments", request(GIT, &[id.as_str()])).await;
    assert!(status == StatusCode::CONFLICT && early.to_string().contains("not built"), "{early}");

    let mut other_host = connect(&server, "h2", &other, None).await;
    while other_host.state.lock().unwrap().states.is_empty() {
        let frame = other_host.next().await.unwrap();
        other_host.handle(frame).await;
    }
    other_host.send(log(0, "forged")).await;
    other_host.send(result(0, Outcome::default())).await;
    assert!(matches!(next_task_message(&mut other_host).await, ToAgent::ResultAck(_)));

    // The second log chunk is lost, so the result is not accepted yet.
    for message in [log(0, "one\n"), log(8, "three\n"), result(14, Outcome::failed("no"))] {
        host.send(message).await;
    }
    assert_eq!(next_build(&mut host).await.log_offset, 4);
    let mut host = connect(&server, "h1", &joined, host.session_secret.clone()).await;
    assert_eq!(next_build(&mut host).await.log_offset, 4, "a new connection gets the request too");
    for message in [log(0, "one\ntwo\n"), log(8, "three\n"), result(14, Outcome::failed("no"))] {
        host.send(message).await;
    }
    while !matches!(next_task_message(&mut host).await, ToAgent::ResultAck(_)) {}
    let (_, read) = api.call("GET", &format!("/tasks/{id}/log?offset=2"), None).await;
    assert_eq!((&read["text"], &read["complete"]), (&json!("e\ntwo\nthree\n"), &json!(true)));
    assert_eq!((&read["task"]["state"], &read["task"]["error"]), (&json!("failed"), &json!("no")));
    let (status, local) = api.call("POST", "/projects/shop/builds", request("/etc", &[])).await;
    assert!(status == StatusCode::CONFLICT && local.to_string().contains("was not uploaded"), "{local}");
    server.stop().await;
}

/// An amd64 host and an arm64 host that can build, with their names and platforms.
async fn mixed_fleet(server: &TestServer, api: &Api<'_>) -> Vec<(&'static str, &'static str, SimHost)> {
    let mut hosts = Vec::new();
    for (name, arch, platform) in [("h1", "x86_64", "linux/amd64"), ("h2", "aarch64", "linux/arm64")] {
        let machine = Machine::named(name);
        let facts = Some(host_proto::message::Facts { arch: arch.to_owned(), ..machine.facts() });
        let features = ["builds", "jobs"].map(str::to_owned).to_vec();
        let hello_options = HelloOptions { features, facts, ..HelloOptions::default() };
        let token = api.join(&machine).await.host_token;
        let mut host = SimHost::connect(server.console, token.expose(), &machine, hello_options).await;
        while host.state.lock().unwrap().states.is_empty() {
            let frame = host.next().await.unwrap();
            host.handle(frame).await;
        }
        hosts.push((name, platform, host));
    }
    hosts
}

#[tokio::test]
async fn an_image_is_built_for_the_platform_of_its_host_and_on_a_host_of_that_platform() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let mut hosts = mixed_fleet(&server, &api).await;
    let mut ids = Vec::new();
    for (name, platform, host) in &mut hosts {
        let text =
            format!("services: {{web: {{build: '{GIT}', x-muster: {{placement: {{host: {name}}}}}}}}}");
        // A build that the request names is reused only if its fingerprint matches.
        let body = json!({"files": [{"name": "compose.yaml", "text": text}], "build": {"ids": ids}});
        let (status, started) = api.call("POST", "/projects/shop/builds", Some(body)).await;
        assert!(status.is_success() && started["items"][0]["host"] == *name, "{started}");
        let build = next_build(host).await;
        assert_eq!(build.recipe.platform.as_deref(), Some(*platform));
        ids.push(build.id.to_string());
    }
    server.stop().await;
}

#[tokio::test]
async fn a_service_on_a_mixed_fleet_is_built_for_each_platform_and_every_host_runs_its_own() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let hosts = mixed_fleet(&server, &api).await;
    let text = format!(
        "x-muster: {{build: {{registry: r.example/acme}}}}\nservices:\n  \
         web: {{build: {{context: '{GIT}', tags: ['app:1']}}, image: app, deploy: {{mode: global}}}}\n  \
         cron: {{image: 'app:1', platform: linux/arm64}}\n  \
         worker: {{image: app, platform: linux/arm64}}"
    );
    let body = |ids: &[String]| {
        Some(json!({"files": [{"name": "compose.yaml", "text": text}], "build": {"ids": ids}}))
    };
    let (status, started) = api.call("POST", "/projects/shop/builds", body(&[])).await;
    assert!(status.is_success() && started["items"].as_array().unwrap().len() == 2, "{started}");
    let (mut ids, mut running) = (Vec::new(), Vec::new());
    for (name, platform, mut host) in hosts {
        let (status, early) = api.call("POST", "/projects/shop/deployments", body(&ids)).await;
        assert!(status == StatusCode::CONFLICT && early.to_string().contains("not built"), "{early}");
        let Build { id, recipe, .. } = next_build(&mut host).await;
        assert_eq!(recipe.platform.as_deref(), Some(platform));
        let digest = format!("sha256:{}", name[1..].repeat(64));
        let outcome =
            Outcome { status: Status::Succeeded, digest: Some(digest.clone()), ..Outcome::default() };
        host.send(ToServer::BuildResult(TaskResult { id: id.clone(), log_size: 0, outcome })).await;
        while !matches!(next_task_message(&mut host).await, ToAgent::ResultAck(_)) {}
        ids.push(id.to_string());
        running.push((digest, host.state.clone(), tokio::spawn(host.run())));
    }
    let (status, deployment) = api.call("POST", "/projects/shop/deployments", body(&ids)).await;
    assert_eq!(status, StatusCode::CREATED, "{deployment}");
    assert_eq!(api.outcome(&deployment["id"]).await.state, "done");
    for ((digest, observed, _), count) in running.iter().zip([1, 3]) {
        let replicas = observed.lock().unwrap().last().replicas.clone();
        let images: Vec<_> = replicas.into_iter().map(|it| (it.image.reference, it.image.digest)).collect();
        assert_eq!(images, vec![(format!("r.example/acme/shop-web@{digest}"), Some(digest.clone())); count]);
    }
    // A remote context is otherwise built again unless the request names its build.
    let redeploy = Some(json!({"redeploy": {}}));
    assert_eq!(api.call("POST", "/projects/shop/builds", redeploy.clone()).await.1["items"], json!([]));
    assert_eq!(api.call("POST", "/projects/shop/deployments", redeploy).await.0, StatusCode::NO_CONTENT);
    // The finished build of an offline host stays in use, so nothing is replaced.
    running[1].2.abort();
    testkit::until_async("the end", async || api.host("h2").await.address.is_none()).await;
    assert_eq!(api.call("POST", "/projects/shop/deployments", body(&ids)).await.0, StatusCode::NO_CONTENT);
    server.stop().await;
}

#[tokio::test]
async fn only_the_platforms_that_a_service_can_run_on_are_built() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _hosts = mixed_fleet(&server, &api).await;
    let (amd, arm, both) = ("linux/amd64", "linux/arm64", "platforms: [linux/amd64, linux/arm64]");
    for (builder, build, service, expected) in [
        ("", "", "", vec![amd, arm]),
        ("", "", "platform: linux/arm64", vec![arm]),
        ("", "platforms: [linux/arm64/v8, linux/s390x]", "", vec!["linux/arm64/v8"]),
        ("host: h1", both, "volumes: ['data:/data']", vec![amd]),
        ("host: h2", "", "", vec![arm]),
        ("host: h2", both, "", vec![amd, arm]),
    ] {
        let text = format!(
            "x-muster: {{build: {{{builder}}}}}\nvolumes: {{data: {{}}}}\n\
             services: {{web: {{build: {{context: '{GIT}', {build}}}, {service}}}}}"
        );
        let body = json!({"files": [{"name": "compose.yaml", "text": text}], "build": {}});
        let (_, plan) = api.call("POST", "/projects/shop/plan", Some(body)).await;
        let lines = plan["text"].as_array().unwrap_or_else(|| panic!("{plan}")).iter();
        let prefix = "* web: build muster.internal/shop/web for ";
        let built: Vec<_> = lines.filter_map(|it| it.as_str()?.strip_prefix(prefix)).collect();
        assert_eq!(built, expected, "{text}: {plan}");
    }
    server.stop().await;
}

/// Follows a repository with these files, and returns its commit and the arguments of the build that it starts.
async fn build_arguments(files: &[(&str, &str)]) -> (String, Vec<String>) {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let repository = crate::git_sources::Repository::serve().await;
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let joined = api.join(&Machine::named("h1")).await;
    let mut host = connect(&server, "h1", &joined, None).await;
    let builder = tokio::spawn(async move { (next_build(&mut host).await, host) });
    testkit::until_async("the builder", async || api.host("h1").await.in_sync).await;
    let variables = json!({ "variables": { "API_URL": "/api", "MODE": "stored", "PASSWORD": "private" } });
    api.call("PATCH", "/projects/shop/variables", Some(variables)).await;
    let commit = repository.commit(files);
    crate::git_sources::set_source(&api, &repository, "project").await;
    let (mut build, _host) = builder.await.unwrap();
    assert!(build.recipe.args.remove("BUILDKIT_CACHE_MOUNT_NS").is_some());
    server.stop().await;
    (commit, build.recipe.args.iter().map(|(name, value)| format!("{name}={}", value.expose())).collect())
}

#[tokio::test]
async fn a_dockerfile_gets_the_variables_and_the_commit_that_it_declares() {
    let dockerfile = "ARG MODE=x\nFROM node AS build\narg API_URL \\\n UNSET\nFROM nginx\nARG MUSTER_COMMIT\n# ARG PASSWORD\n";
    let (commit, arguments) = build_arguments(&[("app/Dockerfile", dockerfile)]).await;
    assert_eq!(arguments.join(" "), format!("API_URL=/api MODE=stored MUSTER_COMMIT={commit}"));
}

#[tokio::test]
async fn a_git_source_builds_a_service_that_also_names_an_image() {
    let compose = "services: {web: {image: registry.test/team/web, build: {args: {MODE: written}}}}";
    let files = [("app/compose.yaml", compose), ("app/Dockerfile", "FROM nginx\nARG API_URL MODE\n")];
    assert_eq!(build_arguments(&files).await.1, ["API_URL=/api", "MODE=written"]);
}
