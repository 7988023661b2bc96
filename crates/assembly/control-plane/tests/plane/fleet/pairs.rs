//! What a supervisor is told about its build and configuration, and which of its failures count.

use agent_config::notes;
use fleet_model::pair::{ACK_TYPE, Ack, Build, Target};
use fleet_model::remote_config::PAIR_CAPABILITY;
use opamp_proto::wire::{self, PackageStatusEnum, RemoteConfigStatuses, ServerToAgent};
use serde_json::{Value, json};
use testkit::until_some;

use super::configs::{GOOD, config};
use super::first_admin;
use super::offers::{Poller, assign, until_state};
use super::packages::{CAPABILITIES, PackageFixture, report};
use super::rollout_gates::poller;
use crate::fixture::{TestServer, simulate, uid};

/// Announces the capability, and acknowledges the first target.
async fn supervise(agent: &mut Poller) {
    let capabilities = vec![PAIR_CAPABILITY.to_owned()];
    agent.state.custom_capabilities = Some(wire::CustomCapabilities { capabilities });
    let (target, _) = next_target(agent).await;
    assert_eq!(target, Target::default());
    acknowledge(agent, Ack { target, ..Ack::default() }).await;
}

/// Returns it with the configuration and the packages that were offered until then.
async fn next_target(agent: &mut Poller) -> (Target, ServerToAgent) {
    let mut offers = ServerToAgent::default();
    let message = until_some("a target", async || {
        let reply = agent.poll().await;
        offers.remote_config = reply.remote_config.or(offers.remote_config.take());
        offers.packages_available = reply.packages_available.or(offers.packages_available.take());
        reply.custom_message
    })
    .await;
    (notes::decode_json(&message.data).unwrap(), offers)
}

async fn acknowledge(agent: &mut Poller, ack: Ack) -> ServerToAgent {
    let data = notes::encode(&ack).into();
    agent.state.custom_message =
        Some(wire::CustomMessage { capability: PAIR_CAPABILITY.into(), r#type: ACK_TYPE.into(), data });
    let reply = agent.poll().await;
    agent.state.custom_message = None;
    reply
}

async fn answer(agent: &mut Poller, hash: &[u8], status: RemoteConfigStatuses) {
    agent.state.remote_config_status = Some(wire::RemoteConfigStatus {
        last_remote_config_hash: hash.to_vec().into(),
        status: status.into(),
        ..Default::default()
    });
    agent.poll().await;
}

#[tokio::test]
async fn a_retry_reaches_a_supervisor_whose_old_failure_does_not_stop_it() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let mut agent = poller(&server, 1, &[]).await;
    supervise(&mut agent).await;
    config(&operator, GOOD).await;
    let assignment = assign(&operator, "web", 1, 100).await;
    let (first, offers) = next_target(&mut agent).await;
    let hash = offers.remote_config.unwrap().config_hash;
    assert_eq!(first.config.as_deref(), Some(&hash[..]));
    acknowledge(&mut agent, Ack { target: first.clone(), ..Ack::default() }).await;
    answer(&mut agent, &hash, RemoteConfigStatuses::Failed).await;
    until_state(&operator, &assignment, "paused").await;

    operator.call_ok("POST", &format!("{assignment}/retry"), json!({})).await;
    let (second, _) = next_target(&mut agent).await;
    assert!(second.config == first.config && second.attempts != first.attempts, "{second:?}");
    let shown = operator.call_ok("GET", &format!("/agents/{}", uid(1)), Value::Null).await;
    assert_eq!(shown["config"]["state"], "applying");
    agent.state.remote_config_status = Some(Default::default());
    let reply = acknowledge(&mut agent, Ack { target: second, wants_config: true, wants_build: false }).await;
    assert_eq!(reply.remote_config.unwrap().config_hash, hash);
    answer(&mut agent, &hash, RemoteConfigStatuses::Applied).await;
    until_state(&operator, &assignment, "done").await;
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_build_counts_once_its_target_is_acknowledged_and_is_offered_again_on_request() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = PackageFixture::start(dir.path()).await;
    let operator = &fixture.operator;
    assert_eq!(fixture.upload("otelcol", "1", b"1").await, 200);
    let mut agent = poller(&fixture.test_server, 1, &CAPABILITIES).await;
    supervise(&mut agent).await;
    let assignment = assign(operator, "package/otelcol", 1, 100).await;
    let (target, offers) = next_target(&mut agent).await;
    assert_eq!(target.build, Some(Build::Package { name: "otelcol".into(), version: "1".into() }));
    let upgrade = offers.packages_available.unwrap();
    report(&mut agent, &upgrade, PackageStatusEnum::InstallFailed).await;
    assert_eq!(operator.call_ok("GET", &assignment, Value::Null).await["state"], "rolling");
    acknowledge(&mut agent, Ack { target, ..Ack::default() }).await;
    until_state(operator, &assignment, "paused").await;

    // The build may run with another configuration.
    config(operator, GOOD).await;
    assign(operator, "web", 1, 100).await;
    let (target, _) = next_target(&mut agent).await;
    assert!(target.config.is_some() && target.build.is_some() && !target.is_joint, "{target:?}");
    let reply = acknowledge(&mut agent, Ack { target, wants_config: false, wants_build: true }).await;
    assert_eq!(reply.packages_available, Some(upgrade));
    fixture.test_server.stop().await;
}
