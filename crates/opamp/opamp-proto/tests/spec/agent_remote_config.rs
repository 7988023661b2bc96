//! Remote configuration: applying offers, reporting their status, and deduplication.

use std::time::Duration;

use bytes::Bytes;
use opamp_proto::agent::{ConfigOutcome, Event, Input, Output, Saved, SavedConfig, Settings, Transport};
use opamp_proto::wire::{
    self, AgentCapabilities as Bit, RemoteConfigStatus, RemoteConfigStatuses, ServerToAgent,
};

use crate::agent_driver::*;

fn status_of(hash: &'static [u8], status: RemoteConfigStatuses, error: &str) -> RemoteConfigStatus {
    RemoteConfigStatus {
        last_remote_config_hash: Bytes::from_static(hash),
        status: status.into(),
        error_message: error.to_owned(),
    }
}

fn apply(hash: &'static [u8], body: &str) -> Output {
    Output::ApplyConfig { hash: Bytes::from_static(hash), config: config(body) }
}

fn saved_state(hash: &'static [u8], status: RemoteConfigStatuses, error: &str, interruptions: u32) -> Saved {
    let config =
        SavedConfig { hash: Bytes::from_static(hash), status, error: error.to_owned(), interruptions };
    Saved { instance_uid: uid(), remote_config: Some(config) }
}

#[test]
fn rcfg_4_rcfg_6_an_offer_is_stored_then_applied_and_reported_as_applying() {
    let mut agent = Agent::ws_online();
    let outputs = agent.receive(&offer(b"h1", "a"));
    let status = status_of(b"h1", RemoteConfigStatuses::Applying, "");
    let persisted = Output::Persist(saved_state(b"h1", RemoteConfigStatuses::Applying, "", 0));
    assert_eq!(outputs[..2], [persisted, apply(b"h1", "a")]);
    assert_eq!(report(&outputs), bare_with(1, |message| message.remote_config_status = Some(status)));
}

#[test]
fn rcfg_3_cfg_8_success_is_reported_as_applied_with_the_new_effective_config() {
    let mut agent = Agent::http_online();
    agent.receive(&offer(b"h1", "a"));
    agent.set(opamp_proto::agent::Status::EffectiveConfig(config("a")));
    agent.applied(b"h1", ConfigOutcome::Applied);
    let outputs = agent.receive(&ack());
    let expected = bare_with(2, |message| {
        message.effective_config = Some(wire::EffectiveConfig { config_map: Some(config("a")) });
        message.remote_config_status = Some(status_of(b"h1", RemoteConfigStatuses::Applied, ""));
    });
    assert_eq!(report(&outputs), expected);
}

#[test]
fn rcfg_5_rcfg_9_c18_failure_has_an_error_message_and_later_success_clears_it() {
    let mut agent = Agent::ws_online();
    agent.receive(&offer(b"h1", "a"));
    let outputs = agent.applied(b"h1", ConfigOutcome::Failed("no such pipeline".to_owned()));
    let failed = status_of(b"h1", RemoteConfigStatuses::Failed, "no such pipeline");
    assert_eq!(report(&outputs).remote_config_status, Some(failed));
    let outputs = agent.receive(&offer(b"h2", "b"));
    let applying = status_of(b"h2", RemoteConfigStatuses::Applying, "");
    assert_eq!(report(&outputs).remote_config_status, Some(applying));
    let outputs = agent.applied(b"h2", ConfigOutcome::Applied);
    let applied = status_of(b"h2", RemoteConfigStatuses::Applied, "");
    assert_eq!(report(&outputs).remote_config_status, Some(applied));
}

#[test]
fn stat_12_repeated_offer_is_neither_applied_nor_reported() {
    for outcome in [None, Some(ConfigOutcome::Applied), Some(ConfigOutcome::Failed("x".to_owned()))] {
        let mut agent = Agent::ws_online();
        agent.receive(&offer(b"h1", "a"));
        if let Some(outcome) = outcome {
            agent.applied(b"h1", outcome);
        }
        for _ in 0..5 {
            assert_eq!(agent.receive(&offer(b"h1", "a")), []);
        }
    }
}

#[test]
fn repeated_offer_resends_status_with_next_heartbeat() {
    let mut agent = Agent::ws_online();
    agent.receive(&offer(b"h1", "a"));
    agent.applied(b"h1", ConfigOutcome::Applied);
    agent.receive(&ack());
    agent.receive(&offer(b"h1", "a"));
    let applied = status_of(b"h1", RemoteConfigStatuses::Applied, "");
    let heartbeat = report(&agent.advance(Duration::from_secs(30)));
    assert_eq!(heartbeat.remote_config_status, Some(applied));
    agent.receive(&ack());
    assert_eq!(
        report(&agent.advance(Duration::from_secs(30))).remote_config_status,
        None,
        "once for each such offer"
    );
}

#[test]
fn the_same_outcome_twice_is_reported_once() {
    let mut agent = Agent::ws_online();
    agent.receive(&offer(b"h1", "a"));
    agent.applied(b"h1", ConfigOutcome::Applied);
    assert_eq!(agent.applied(b"h1", ConfigOutcome::Applied), []);
}

#[test]
fn the_outcome_of_a_superseded_offer_is_not_reported() {
    let mut agent = Agent::ws_online();
    agent.receive(&offer(b"h1", "a"));
    agent.receive(&offer(b"h2", "b"));
    assert_eq!(agent.applied(b"h1", ConfigOutcome::Applied), []);
}

#[test]
fn cfg_2_cap_6_offer_is_ignored_without_accepts_remote_config() {
    let capabilities = all_capabilities().without(Bit::AcceptsRemoteConfig);
    let mut agent = Agent::online(Settings { capabilities, ..settings(Transport::WebSocket) });
    let outputs = agent.receive(&offer(b"h1", "a"));
    assert!(matches!(outputs[..], [Output::Event(Event::Ignored { .. })]), "{outputs:?}");
}

#[test]
fn cap_18_without_reports_remote_config_an_offer_is_applied_and_not_reported() {
    let capabilities = all_capabilities().without(Bit::ReportsRemoteConfig);
    let mut agent = Agent::online(Settings { capabilities, ..settings(Transport::WebSocket) });
    let outputs = agent.receive(&offer(b"h1", "a"));
    assert!(outputs.contains(&apply(b"h1", "a")));
    assert_eq!(reports(&outputs), []);
}

#[test]
fn c29_an_offer_without_a_config_or_with_files_without_a_body_does_no_harm() {
    let mut agent = Agent::ws_online();
    let missing = wire::AgentRemoteConfig { config: None, config_hash: Bytes::from_static(b"h1") };
    let outputs = agent.receive(&ServerToAgent { remote_config: Some(missing), ..ack() });
    let status = report(&outputs).remote_config_status.unwrap();
    assert_eq!((status.status, status.last_remote_config_hash), (3, Bytes::from_static(b"h1")));
    assert!(!status.error_message.is_empty());

    let empty = wire::AgentRemoteConfig::default();
    agent.receive(&ServerToAgent { remote_config: Some(empty), ..ack() });

    let files = [("a".to_owned(), wire::AgentConfigFile::default())].into();
    let config = wire::AgentConfigMap { config_map: files };
    let bodiless =
        wire::AgentRemoteConfig { config: Some(config.clone()), config_hash: Bytes::from_static(b"h2") };
    let outputs = agent.receive(&ServerToAgent { remote_config: Some(bodiless), ..ack() });
    assert!(outputs.contains(&Output::ApplyConfig { hash: Bytes::from_static(b"h2"), config }));
}

#[test]
fn offers_without_a_hash_are_distinguished_by_content() {
    let mut agent = Agent::ws_online();
    assert!(agent.receive(&offer(b"", "a")).contains(&apply(b"", "a")));
    assert_eq!(agent.receive(&offer(b"", "a")), []);
    assert!(agent.receive(&offer(b"", "b")).contains(&apply(b"", "b")));
}

#[test]
fn v10_restarted_agent_reports_status_of_last_config() {
    for (status, error) in [(RemoteConfigStatuses::Applied, ""), (RemoteConfigStatuses::Failed, "no")] {
        let saved = Some(saved_state(b"h1", status, error, 0));
        let mut agent = Agent::new(Settings { saved, ..settings(Transport::Http) });
        let outputs = agent.input(Input::Start);
        assert_eq!(report(&outputs).remote_config_status, Some(status_of(b"h1", status, error)));
        assert_eq!(agent.receive(&offer(b"h1", "a")).len(), 1, "only the event that it is connected");
    }
}

#[test]
fn crash_while_applying_retries_once_then_reports_failed() {
    let first = saved_state(b"h1", RemoteConfigStatuses::Applying, "", 0);
    let mut agent = Agent::new(Settings { saved: Some(first), ..settings(Transport::Http) });
    let outputs = agent.input(Input::Start);
    assert_eq!(report(&outputs).remote_config_status, Some(RemoteConfigStatus::default()));
    let outputs = agent.receive(&offer(b"h1", "a"));
    assert!(outputs.contains(&apply(b"h1", "a")));
    let second = saved(&outputs).remove(0);
    assert_eq!(second, saved_state(b"h1", RemoteConfigStatuses::Applying, "", 1));

    let mut agent = Agent::new(Settings { saved: Some(second), ..settings(Transport::Http) });
    let outputs = agent.input(Input::Start);
    let status = report(&outputs).remote_config_status.unwrap();
    assert_eq!(status.status, RemoteConfigStatuses::Failed as i32);
    assert!(status.error_message.contains("exited 2 times"), "{}", status.error_message);
}

#[test]
fn long_error_message_is_truncated_at_char_boundary() {
    let mut agent = Agent::ws_online();
    agent.receive(&offer(b"h1", "a"));
    let outputs = agent.applied(b"h1", ConfigOutcome::Failed("ä".repeat(10_000)));
    let text = report(&outputs).remote_config_status.unwrap().error_message;
    assert_eq!(text, "ä".repeat(2048));
}

#[test]
fn only_a_failed_configuration_is_forgotten_for_a_retry() {
    let mut agent = Agent::ws_online();
    agent.receive(&offer(b"h1", "a"));
    agent.applied(b"h1", ConfigOutcome::Failed("address in use".to_owned()));
    let outputs = agent.input(Input::RetryConfig);
    assert_eq!(saved(&outputs).remove(0).remote_config, None);
    assert_eq!(report(&outputs).remote_config_status, Some(RemoteConfigStatus::default()));
    assert!(agent.receive(&offer(b"h1", "a")).contains(&apply(b"h1", "a")));
    agent.applied(b"h1", ConfigOutcome::Applied);
    assert!(saved(&agent.input(Input::RetryConfig)).is_empty());
    assert!(!agent.receive(&offer(b"h1", "a")).contains(&apply(b"h1", "a")));
}
