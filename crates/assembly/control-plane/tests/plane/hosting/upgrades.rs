//! Host upgrades at the API, with simulated hosts. tests/lab/test_upgrades.py covers real agents.

use host_proto::upgrade::{UpgradePhase, UpgradeStatus};
use host_proto::{ToAgent, ToServer};
use hosting_api::Client;
use hosting_api::upgrades::NewHostUpgrade;
use serde_json::{Value, json};
use testkit::{HelloOptions, Machine, SimHost, poll_until_some, with_deadline};

use super::hosts::Api;
use crate::fixture::TestServer;

/// SHA-256 of "abc".
const SHA256: &str = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";

/// An upgrade with a well-formed signature. Only hosts verify it.
fn request(hosts: &[&str]) -> NewHostUpgrade {
    let signature =
        format!("untrusted comment: a\nRUQ{}=\ntrusted comment: b\n{}==\n", "A".repeat(96), "A".repeat(86));
    let binary =
        json!({ "arch": Machine::named("any").facts().arch, "sha256": SHA256, "signature": signature });
    serde_json::from_value(json!({ "binaries": [binary], "hosts": hosts })).unwrap()
}

async fn upload(admin: &Client, dir: &std::path::Path, content: &str) -> Result<(), api_base::ClientError> {
    std::fs::write(dir.join("binary"), content).unwrap();
    admin.upload_agent_binary(SHA256, tokio::fs::File::open(dir.join("binary")).await.unwrap()).await
}

async fn connect(server: &TestServer, token: &str, machine: &Machine) -> SimHost {
    let hello_options = HelloOptions { features: vec!["upgrade".to_owned()], ..HelloOptions::default() };
    let mut host = SimHost::connect(server.console, token, machine, hello_options).await;
    host.next().await.unwrap();
    host
}

async fn next_upgrade_id(host: &mut SimHost) -> String {
    loop {
        let frame = host.next().await.unwrap();
        match frame.body {
            ToAgent::Upgrade(upgrade) => return upgrade.upgrade_id,
            _ => host.handle(frame).await,
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn req_5_an_upgrade_is_validated_skips_old_agents_and_resumes_after_a_server_restart() {
    let (dir, files) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let admin = server.hosting_admin().await;
    let machine = Machine::named("new");
    let _old = api.live_host("old").await;
    let token = api.join(&machine).await.host_token;
    let mut host = connect(&server, token.expose(), &machine).await;

    let upgrade_error = async |new: NewHostUpgrade| admin.upgrade_hosts(&new).await.unwrap_err().to_string();
    assert!(upload(&admin, files.path(), "abd").await.unwrap_err().to_string().contains("checksum mismatch"));
    assert!(upgrade_error(request(&[])).await.contains("has not been uploaded"));
    upload(&admin, files.path(), "abc").await.unwrap();
    assert!(upgrade_error(request(&["old"])).await.contains("upgrade this host"));
    assert!(upgrade_error(request(&["nobody"])).await.contains("no host nobody"));
    let download = reqwest::Client::new().get(format!("{}/api/agent/v1/upgrades/{SHA256}", server.url()));
    assert_eq!(download.send().await.unwrap().status(), 401);

    let id = admin.upgrade_hosts(&request(&[])).await.unwrap().id;
    let first = with_deadline("the order", next_upgrade_id(&mut host)).await;
    drop(host);
    let password = server.first_start.admin_password.clone().unwrap();
    server.stop().await;

    let server = TestServer::start(dir.path()).await;
    let session = server.session("admin", &password).await;
    let (admin, mut host) = (
        Client::from(server.anonymous_client().with_token(Some(session))),
        connect(&server, token.expose(), &machine).await,
    );
    let responder = tokio::spawn(async move {
        loop {
            let upgrade_id = next_upgrade_id(&mut host).await;
            assert_eq!(upgrade_id, first);
            let status =
                UpgradeStatus { upgrade_id, phase: UpgradePhase::Upgraded, version: None, error: None };
            host.send(ToServer::UpgradeStatus(status)).await;
        }
    });
    let ended = poll_until_some(async || {
        Some(admin.host_upgrade(id).await.unwrap()).filter(|it| it.finished_at.is_some())
    });
    let ended = with_deadline("the end", ended).await;
    let states: Value = ended.hosts.iter().map(|it| json!([it.name, it.state])).collect();
    assert_eq!((ended.state.as_str(), states), ("done", json!([["new", "upgraded"], ["old", "skipped"]])));
    assert_eq!(admin.cancel_host_upgrade(id).await.unwrap_err().status(), Some(409));
    responder.abort();
    server.stop().await;
}
