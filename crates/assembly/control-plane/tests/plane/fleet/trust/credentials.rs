//! Registration, rotation and revocation of per-agent credentials.

use opamp_proto::wire::{ConnectionSettingsStatus, ConnectionSettingsStatuses};
use serde_json::json;

use super::{Agent, Server};
use crate::fixture::{forget_agent, full_report, uid};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rofu_2_rofu_4_rofu_5_agents_trade_a_shared_token_for_their_own_and_are_revoked_singly() {
    for issue in ["certificate", "token"] {
        let server = Server::start(json!({ "issue": issue })).await;
        let mut first = server.register(1, server.agent(1)).await;
        let mut second = server.register(2, server.agent(2)).await;
        assert_eq!(server.agent(1).poll(&server).await.status, 401, "it has its own credential now");
        let mut socket = first.websocket(&server).await;
        socket.round_trip(&first.report).await;
        let mut idle = first.websocket(&server).await;

        server.decide("revoke", 1).await;
        assert_eq!(socket.next().await.unwrap().close_code(), Some(1008));
        idle.send_message(&first.report).await;
        assert_eq!(idle.next().await.unwrap().close_code(), Some(1008), "opened before the revocation");
        drop((socket, idle));
        let server = server.restart().await;
        forget_agent(&server.admin, 1).await.unwrap();
        forget_agent(&server.admin, 2).await.unwrap();
        assert_eq!(first.poll(&server).await.status, 401);
        assert_eq!(server.agent(1).poll(&server).await.status, 401);
        server.admin.revoke_token("1").await.unwrap();
        assert_eq!(second.poll(&server).await.status, 200);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn csr_20_a_certificate_works_only_for_its_instance_uid_and_with_its_key() {
    let server = Server::start(json!({ "issue": "certificate" })).await;
    let agent = server.register(1, server.agent(1)).await;
    let other = server.register(2, server.agent(2)).await;
    Agent { report: full_report(3), ..server.agent(3) }.exchange(&server).await;
    for number in [2, 3, 4] {
        assert_eq!(Agent { report: full_report(number), ..agent.clone() }.poll(&server).await.status, 401);
    }
    let mut wrong_key = Agent { key: other.key, ..agent }.connect(&server).await;
    assert!(!wrong_key.try_upgrade("/v1/opamp", &[]).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_ca_rotation_counts_agents_on_the_old_ca_until_they_switch() {
    let server = Server::start(json!({ "issue": "certificate" })).await;
    let mut old = server.register(1, server.agent(1)).await;
    let mut straggler = server.register(2, server.agent(2)).await;
    assert_eq!(server.admin.rotate_client_ca().await.unwrap().on_old_credential, 2);
    let server = server.restart().await;
    let mut new = server.register(1, old.clone()).await;
    assert_eq!(old.poll(&server).await.status, 401);
    assert_eq!(straggler.poll(&server).await.status, 200);
    let status = server.admin.trust_status().await.unwrap();
    assert_eq!(
        (status.on_old_credential, status.authorities[0].agents, status.authorities[1].agents),
        (1, 1, 1)
    );
    let remaining = server.admin.trust_agents(Some("old".into()), None).await.unwrap().items;
    assert_eq!((remaining.len(), &remaining[0].instance_uid), (1, &uid(2).to_string()));

    for (id, force) in [("1", false), ("2", true)] {
        assert_eq!(server.admin.retire_client_ca(id, force).await.unwrap_err().status(), Some(409));
    }
    assert_eq!(server.admin.retire_client_ca("1", true).await.unwrap().on_old_credential, 0);
    assert_eq!((straggler.poll(&server).await.status, new.poll(&server).await.status), (401, 200));
    server.agent(2).assert_no_offers(&server).await;
    server.decide("approve", 2).await;
    server.register(2, server.agent(2)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agent_that_is_still_trying_a_credential_can_revert() {
    let server = Server::start(json!({ "issue": "token" })).await;
    let mut old = server.register(1, server.agent(1)).await;
    server.decide("rotate", 1).await;
    let offer = old.offer(&server).await;
    let mut trying = old.with_credential(&offer);
    let status = ConnectionSettingsStatuses::Applying as i32;
    trying.report.connection_settings_status =
        Some(ConnectionSettingsStatus { status, ..Default::default() });
    trying.exchange(&server).await;
    // Agents are processed in order: once a later one is registered, this one has been processed.
    server.register(2, server.agent(2)).await;
    assert_eq!(old.poll(&server).await.status, 200);
}
