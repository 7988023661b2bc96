//! Restarts, custom messages and available components.

use base64::prelude::{BASE64_STANDARD, Engine};
use opamp_proto::wire::{self, AgentCapabilities as Bit};
use serde_json::{from_value, json};
use testkit::until_some;

use super::{Agent, Server};
use crate::fixture::{uid, wait_for_agent};

const PAUSE: &str = "com.example.pause/v2";

fn set_health(agent: &mut Agent, healthy: bool, start_time_unix_nano: u64) {
    agent.report.capabilities |= Bit::AcceptsRestartCommand as u64;
    agent.report.health = Some(wire::ComponentHealth { healthy, start_time_unix_nano, ..Default::default() });
}

async fn outcomes(server: &Server, id: &str) -> Vec<String> {
    let done =
        until_some("the outcome", async || server.admin.agent_restart(id).await.ok().filter(|one| one.done))
            .await;
    done.agents.into_iter().map(|agent| agent.state).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cmd_1_a_restart_is_sent_alone_and_once_and_its_outcome_is_observed() {
    let server = Server::start(json!({ "require_approval": true })).await;
    let mut agents = [1, 2, 3].map(|number| server.agent(number));
    set_health(&mut agents[0], true, 5);
    for agent in &mut agents {
        agent.exchange(&server).await;
    }
    // From here on a configuration offer is pending too.
    server.decide("approve", 1).await;
    server.decide("approve", 2).await;
    let restart = server.admin.restart_agents(&from_value(json!({ "selector": "" })).unwrap()).await.unwrap();
    let [agent, ..] = &mut agents;
    let command = Some(wire::ServerToAgentCommand::default());
    let command_only = wire::ServerToAgent { instance_uid: uid(1).to_bytes(), command, ..Default::default() };
    assert_eq!(wire::ServerToAgent { capabilities: 0, ..agent.exchange(&server).await }, command_only);
    let next = agent.exchange(&server).await;
    assert!(next.command.is_none() && next.remote_config.is_some());

    let server = server.restart().await;
    set_health(agent, true, 6);
    assert_eq!(agent.exchange(&server).await.command, None);
    assert_eq!(outcomes(&server, &restart.id).await, ["restarted", "unsupported", "unapproved"]);

    set_health(&mut agents[1], false, 7);
    agents[1].exchange(&server).await;
    let short_timeout =
        from_value(json!({ "selector": "", "batch_percent": 100, "timeout_seconds": 1 })).unwrap();
    let restart = server.admin.restart_agents(&short_timeout).await.unwrap();
    assert_eq!(outcomes(&server, &restart.id).await, ["timed out", "unhealthy", "offline"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cust_3_cust_4_custom_messages_are_ordered_and_bounded_in_both_directions() {
    let server = Server::start(json!({ "require_approval": true })).await;
    let (mut agent, name) = (server.agent(1), uid(1).to_string());
    let send = async |capability: &str, data: &[u8]| {
        let new =
            json!({ "capability": capability, "type": "pause", "content": BASE64_STANDARD.encode(data) });
        server
            .admin
            .send_custom_message(&name, &from_value(new).unwrap())
            .await
            .err()
            .map(|error| error.status().unwrap())
    };
    let message = |data: Vec<u8>| wire::CustomMessage {
        capability: PAUSE.into(),
        r#type: "pause".into(),
        data: data.into(),
    };
    agent.report.custom_capabilities = Some(wire::CustomCapabilities { capabilities: vec![PAUSE.into()] });
    agent.report.custom_message = Some(message(vec![0]));
    assert_eq!(agent.exchange(&server).await.custom_capabilities, agent.report.custom_capabilities);
    assert_eq!(send(PAUSE, b"").await, Some(409), "not approved");
    assert_eq!(server.admin.custom_messages(&name, 0).await.unwrap().items, []);
    server.decide("approve", 1).await;
    assert_eq!(send("com.example.pause", b"").await, Some(409), "the version is part of the name");
    assert_eq!(send(PAUSE, &vec![0; 256 * 1024 + 1]).await, Some(413));

    for number in 0..64 {
        assert_eq!(send(PAUSE, &[number]).await, None);
    }
    assert_eq!(send(PAUSE, b"").await, Some(503));
    for number in 0..64 {
        agent.report.custom_message = Some(message(vec![number + 128]));
        let reply = agent.exchange(&server).await;
        assert_eq!((reply.custom_message, reply.custom_capabilities), (Some(message(vec![number])), None));
    }
    let log = server.admin.custom_messages(&name, 0).await.unwrap().items;
    let stored = log.iter().flat_map(|one| BASE64_STANDARD.decode(one.content.as_ref().unwrap()).unwrap());
    assert_eq!(stored.collect::<Vec<_>>(), (28..64).chain(128..192).collect::<Vec<u8>>());
    agent.report.custom_message = Some(message(vec![0; 300_000]));
    agent.exchange(&server).await;
    let newer = server.admin.custom_messages(&name, log[99].sequence).await.unwrap().items;
    assert_eq!((newer.len(), newer[0].size, &newer[0].content), (1, 300_000, &None));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cust_16_a_message_of_a_capability_outside_the_agents_list_is_ignored() {
    let server = Server::start(json!({})).await;
    let mut agent = server.agent(1);
    agent.report.custom_capabilities = Some(wire::CustomCapabilities { capabilities: vec![PAUSE.into()] });
    agent.exchange(&server).await;
    for capability in ["com.example.pause", PAUSE] {
        let message = wire::CustomMessage { capability: capability.into(), ..Default::default() };
        agent.report.custom_message = Some(message);
        assert_eq!(agent.exchange(&server).await.error_response, None);
    }
    let log = server.admin.custom_messages(&uid(1).to_string(), 0).await.unwrap().items;
    assert_eq!(log.iter().map(|entry| entry.capability.as_str()).collect::<Vec<_>>(), [PAUSE]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn components_8_components_9_an_unknown_hash_is_requested_and_cached_and_the_preview_uses_it() {
    const REQUEST_FLAG: u64 = wire::ServerToAgentFlags::ReportAvailableComponents as u64;
    let server = Server::start(json!({})).await;
    let [mut first, mut second, mut third] = [1, 2, 3].map(|number| {
        let mut agent = server.agent(number);
        agent.report.capabilities |= Bit::ReportsAvailableComponents as u64;
        agent.report.available_components =
            Some(wire::AvailableComponents { hash: "build".into(), ..Default::default() });
        agent
    });
    assert_eq!(first.exchange(&server).await.flags & REQUEST_FLAG, REQUEST_FLAG);
    testkit::until_async("a repeated request", async || {
        first.exchange(&server).await.flags & REQUEST_FLAG == REQUEST_FLAG
    })
    .await;
    let sub_component_map = [("otlp".to_owned(), wire::ComponentDetails::default())].into();
    let receivers = wire::ComponentDetails { sub_component_map, ..Default::default() };
    first.report.available_components.as_mut().unwrap().components.insert("receivers".into(), receivers);
    assert_eq!(
        (
            first.exchange(&server).await.flags & REQUEST_FLAG,
            second.exchange(&server).await.flags & REQUEST_FLAG
        ),
        (0, 0)
    );
    wait_for_agent(&server.admin, 2, "the cached list", |one| {
        json!(one.components).to_string().contains("otlp")
    })
    .await;

    let server = server.restart().await;
    assert_eq!(third.exchange(&server).await.flags & REQUEST_FLAG, 0);
    server.agent(4).exchange(&server).await;
    for (priority, expected) in [(1, (2, 1)), (-1, (0, 0))] {
        let request = json!({ "config": "all", "selector": "service.name!=agent-2", "priority": priority });
        let missing = server.admin.preview(&from_value(request).unwrap()).await.unwrap().missing_components;
        assert_eq!((missing.total, missing.unchecked), expected);
        assert!(missing.agents.iter().all(|agent| agent.components == ["receivers/kafka"]));
    }
}
