//! Hosts of the published wire format: refusals, placement, jobs, failover and upgrades.

mod agent;

use std::time::Duration;

use serde_json::{Value, json};
use testkit::raw::Connection;
use testkit::{until_async, until_some, with_deadline};

use self::agent::{Agent, facts, hello, post_join};
use super::hosts::{Api, deploy_ok};
use crate::fixture::{TestServer, simulate};

fn web(settings: &str) -> String {
    format!("services: {{web: {{image: 'web:1', {settings}}}}}")
}

fn replicas(state: &Value) -> usize {
    state["replicas"].as_array().unwrap().len()
}

#[tokio::test]
async fn connect_7_a_published_agent_is_refused_by_close_reasons_and_by_the_name_of_an_invalid_field() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let request = json!({ "token": "t", "facts": { "cpus": "two" }, "machineId": "m", "wgPublicKey": "k" });
    let refused = post_join(&server, &request).await;
    assert!(refused.status == 400 && refused.text().contains("facts.cpus"), "{}", refused.text());
    let first = Agent::join(&server, &api, "h1").await;
    let mut request = json!({ "facts": facts("1"), "machineId": "h1", "wgPublicKey": "other" });
    request["token"] = api.join_token().await.token.into();
    let refused = post_join(&server, &request).await;
    assert!(refused.status == 409 && refused.text().contains("duplicate_host"), "{}", refused.text());

    let mut invalid = hello("h1", "1");
    invalid["d"]["applied"] = "one".into();
    for (token, hello, reason) in [
        ("nonsense", hello("h1", "1"), "unknown_host"),
        (&first.token, hello("clone", "1"), "duplicate_host"),
        (&first.token, invalid, "hello: applied has the wrong type or value"),
    ] {
        let agent = Agent::connect(&server, token, &hello).await;
        assert_eq!(with_deadline(reason, agent.task).await.unwrap(), reason);
    }
    first.send("replica_status", json!({ "replicaId": "rep_1", "state": "sleeping" }));
    let log = async || api.call("GET", "/hosts/h1/log", None).await.1.to_string();
    until_async("the refusal", async || log().await.contains("replica_status: state is not valid")).await;
    let mut ahead = hello("h1", "1");
    (ahead["d"]["epoch"], ahead["d"]["applied"]) = (first.state(|_| true).await["epoch"].take(), 100.into());
    let first = Agent::connect(&server, &first.token, &ahead).await;
    let state = first.state(|_| true).await;
    assert_eq!((&state["generation"], &state["adopt"]), (&json!(101), &json!(true)), "{state}");
    assert_eq!(first.wait("hello_ack").await["d"]["epoch"], state["epoch"]);
    let (_, host) = api.call("GET", "/hosts/h1", None).await;
    assert!(host["state"] == "online" && host["missing_features"].to_string().contains("backups"), "{host}");
    assert!(api.call("DELETE", "/hosts/h1", None).await.0.is_success());
    assert_eq!(with_deadline("the end", first.task).await.unwrap(), "revoked");
    server.stop().await;
}

#[tokio::test]
async fn a_setting_that_the_format_lacks_is_refused_by_its_key_or_placed_on_another_host() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let agent = Agent::join(&server, &api, "h1").await;
    let refusal = async |compose: &str| {
        let (status, body) = api.deploy(compose).await;
        assert_eq!(status, 409, "{compose}: {body}");
        body.to_string()
    };
    let mounted =
        web("volumes: ['data:/data']") + "\nvolumes: {data: {driver_opts: {type: tmpfs, device: tmpfs}}}";
    let cases = [
        (web("read_only: true"), "read_only"),
        (web("cap_drop: [ALL]"), "cap_drop"),
        (web("security_opt: ['no-new-privileges:true']"), "security_opt"),
        (web("pids_limit: 9"), "pids_limit"),
        (web("cpu_shares: 9"), "cpu_shares"),
        (web("network_mode: none"), "network_mode"),
        (web("ports: ['127.0.0.1:80:80']"), "ports (a host address)"),
        (web("entrypoint: [a], x-muster: {jobs: {b: {pre_deploy: true}}}"), "entrypoint in a job"),
        (web("expose: [80], x-muster: {domains: [shop.test/api]}"), "a domain's path"),
        (mounted, "volumes (driver_opts)"),
    ];
    for (compose, key) in cases {
        let text = refusal(&compose).await;
        assert!(
            text.contains(&format!("h1 uses the published wire format, which cannot express {key}")),
            "{text}"
        );
    }
    deploy_ok(&api, &web("mem_limit: 64m, restart: always")).await;
    assert_eq!(agent.state(|it| replicas(it) == 1).await["replicas"][0]["memLimitMb"], 64);

    let _native = api.live_host("h2").await;
    let kept = refusal(&web("mem_limit: 64m, restart: always, ports: ['53:53/udp']")).await;
    assert!(kept.contains("ports (UDP)"), "a new port would not move the replica: {kept}");
    deploy_ok(&api, &web("read_only: true")).await;
    agent.state(|it| replicas(it) == 0).await;
    assert_eq!(api.host("h2").await.ready, 1);
    server.stop().await;
}

#[tokio::test]
async fn req_12_a_job_is_sent_once_and_its_log_and_result_arrive_over_a_new_connection() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let agent = Agent::join(&server, &api, "h1").await;
    let (_, deployment) =
        api.deploy(&web("x-muster: {jobs: {migrate: {command: migrate, pre_deploy: true}}}")).await;
    let job = agent.wait("job").await["d"].clone();
    assert_eq!(
        (&job["kind"], &job["image"]),
        (&json!("pre_deploy"), &json!("docker.io/library/web:1")),
        "{job}"
    );
    let path = format!("/tasks/{}/log", job["jobId"].as_str().unwrap());
    let log = async || api.call("GET", &path, None).await.1["text"].clone();
    agent.send("job_log", json!({ "jobId": job["jobId"], "lines": ["one"] }));
    until_async("the first line", async || log().await == "one\n").await;

    let agent = Agent::connect(&server, &agent.token, &hello("h1", "1")).await;
    agent.send("job_log", json!({ "jobId": job["jobId"], "lines": ["two"] }));
    // The server has repeated its request by then.
    tokio::time::sleep(Duration::from_secs(70)).await;
    agent.send(
        "job_result",
        json!({ "jobId": job["jobId"], "exitCode": 0, "output": "one\ntwo", "durationMs": 1.5 }),
    );
    assert_eq!(api.outcome(&deployment["id"]).await.state, "done");
    assert_eq!((log().await, agent.all("job")), (json!("one\ntwo\n"), Vec::new()));
    server.stop().await;
}

#[tokio::test]
async fn off_2_a_replica_fails_over_between_published_hosts_and_a_stop_first_update_needs_no_container() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let first = Agent::join(&server, &api, "h1").await;
    for version in 1..=2 {
        deploy_ok(&api, &web(&format!("command: [v{version}], x-muster: {{update_order: stop_first}}")))
            .await;
    }
    assert_eq!(first.state(|it| replicas(it) == 1).await["replicas"][0]["cmd"], json!(["v2"]));
    let second = Agent::join(&server, &api, "h2").await;
    let peers = second.state(|it| it["mesh"]["enabled"] == true).await["mesh"]["peers"].clone();
    assert_eq!(peers[0]["publicKey"], "h1", "{peers}");
    first.task.abort();
    // A host is offline after one minute, and fails over after two more.
    tokio::time::sleep(Duration::from_secs(180)).await;
    let state = second.state(|it| it["dns"].to_string().contains("web.shop.internal")).await;
    assert_eq!(state["replicas"][0]["cmd"], json!(["v2"]), "{state}");
    server.stop().await;
}

#[tokio::test]
async fn req_5_a_published_host_downloads_its_upgrade_and_succeeds_by_returning_with_another_version() {
    const SHA256: &str = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
    let (dir, files) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let server = TestServer::start(dir.path()).await;
    let (api, admin) = (Api::admin(&server).await, server.hosting_admin().await);
    let agent = Agent::join(&server, &api, "h1").await;
    std::fs::write(files.path().join("binary"), "abc").unwrap();
    let binary = tokio::fs::File::open(files.path().join("binary")).await.unwrap();
    admin.upload_agent_binary(SHA256, binary).await.unwrap();
    let signature =
        format!("untrusted comment: a\nRUQ{}=\ntrusted comment: b\n{}==\n", "A".repeat(96), "A".repeat(86));
    let body = json!({ "binaries": [{ "arch": "x86_64", "sha256": SHA256, "signature": signature }] });
    let id = admin.upgrade_hosts(&serde_json::from_value(body).unwrap()).await.unwrap().id;
    let path = format!("/api/agent/v1/upgrades/{SHA256}");
    assert!(agent.wait("upgrade").await["d"]["url"].as_str().unwrap().ends_with(&path));
    let get = async |suffix: &str| {
        Connection::to(server.console).await.request(&format!("GET {path}{suffix}"), &[], &[]).await
    };
    assert_eq!((get("").await.text(), get(".minisig").await.text()), ("abc".to_owned(), signature));

    let _upgraded = Agent::connect(&server, &agent.token, &hello("h1", "2")).await;
    let ended = async || Some(admin.host_upgrade(id).await.unwrap()).filter(|it| it.finished_at.is_some());
    let ended = until_some("the end of the upgrade", ended).await;
    assert_eq!((ended.state.as_str(), ended.hosts[0].state.as_str()), ("done", "upgraded"));
    assert_eq!(get("").await.status, 401);
    server.stop().await;
}
