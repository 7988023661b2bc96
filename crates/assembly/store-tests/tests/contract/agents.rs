//! Write-behind of agent reports: what changes, what is preserved and what is skipped.

use fleet_model::{ConnectionState, RemoteConfigState, RemoteConfigStatus, Transport};
use fleet_store::{AgentCounts, AgentWrite, ForgetOutcome, PresenceChange, WriteReport};
use model::RunningTime;
use opamp_proto::wire::{self, Message as _};
use opamp_proto::{AgentCapabilities, Part};

use super::fixture::{Fixture, NOW, entry, health, open, uid, with_part};

async fn apply(fixture: &Fixture, write: AgentWrite) -> WriteReport {
    fixture.store.write_agents(vec![write]).await.unwrap()
}

const WRITTEN: WriteReport = WriteReport {
    written: 1,
    unchanged: 0,
    stale: 0,
    superseded: Vec::new(),
    moved: Vec::new(),
    unknown: Vec::new(),
    replaced: Vec::new(),
};
const UNCHANGED: WriteReport = WriteReport {
    written: 0,
    unchanged: 1,
    stale: 0,
    superseded: Vec::new(),
    moved: Vec::new(),
    unknown: Vec::new(),
    replaced: Vec::new(),
};
const STALE: WriteReport = WriteReport {
    written: 0,
    unchanged: 0,
    stale: 1,
    superseded: Vec::new(),
    moved: Vec::new(),
    unknown: Vec::new(),
    replaced: Vec::new(),
};

#[tokio::test]
async fn s2_omitted_parts_are_unchanged() {
    let fixture = open().await;
    fixture.enrol(1, &[("service.name", "otelcol"), ("host.name", "h1")]).await;
    let mut all = fixture.write(1);
    for (number, part) in (1u8..).zip(Part::ALL).skip(1) {
        all.parts.set(part, Some(vec![0x7a, 1, number].into()));
    }
    assert_eq!(apply(&fixture, all.clone()).await, WRITTEN);
    let before = fixture.store.get_agent(uid(1)).await.unwrap().unwrap();
    assert_eq!(before.parts.iter().count(), 8);
    assert_eq!(
        apply(&fixture, with_part(fixture.write(1), Part::Health, &health(true, "up"))).await,
        WRITTEN
    );
    let after = fixture.store.get_agent(uid(1)).await.unwrap().unwrap();
    let mut expected = before.clone();
    expected.parts.set(Part::Health, Some(health(true, "up").into()));
    expected.summary.healthy = Some(true);
    expected.summary.health_status = "up".into();
    assert_eq!(after, expected);
}

#[tokio::test]
async fn a_heartbeat_writes_nothing() {
    let fixture = open().await;
    fixture.enrol(1, &[]).await;
    let heartbeat =
        AgentWrite { sequence_num: 7, last_seen: RunningTime(NOW.0 + 30_000), ..fixture.write(1) };
    assert!(heartbeat.is_empty());
    let before = fixture.store.get_agent(uid(1)).await.unwrap();
    assert_eq!(apply(&fixture, heartbeat).await, UNCHANGED);
    assert_eq!(fixture.store.get_agent(uid(1)).await.unwrap(), before);
}

#[tokio::test]
async fn comp_3_unchanged_report_writes_only_its_session() {
    let fixture = open().await;
    fixture.enrol(1, &[("service.name", "otelcol")]).await;
    let full = |write: AgentWrite| {
        let write = with_part(write, Part::Health, &health(true, "up"));
        with_part(write, Part::EffectiveConfig, b"\x0a\x00")
    };
    assert_eq!(apply(&fixture, full(fixture.write(1))).await, WRITTEN);
    assert_eq!(apply(&fixture, full(fixture.write(1))).await, UNCHANGED);
    let later = RunningTime(NOW.0 + 5);
    assert_eq!(apply(&fixture, full(fixture.session(1, 2, later))).await, WRITTEN);
    let agent = fixture.store.get_agent(uid(1)).await.unwrap().unwrap();
    assert_eq!(agent.summary.connected_since, Some(later));
    assert_eq!(agent.parts.get(Part::EffectiveConfig).unwrap(), &b"\x0a\x00"[..]);
}

#[tokio::test]
async fn a_write_of_an_older_session_does_not_overwrite_a_newer_one() {
    let fixture = open().await;
    fixture.enrol(1, &[]).await;
    assert_eq!(apply(&fixture, fixture.session(1, 5, RunningTime(NOW.0 + 1))).await, WRITTEN);
    let late = AgentWrite { mark: Some(PresenceChange::Disconnected(NOW)), ..fixture.session(1, 4, NOW) };
    assert_eq!(apply(&fixture, late).await, STALE);
    let fixture = fixture.restart(RunningTime(NOW.0 + 10));
    assert_eq!(apply(&fixture, fixture.session(1, 1, RunningTime(NOW.0 + 11))).await, WRITTEN);
    let mut stale_write = with_part(fixture.write(1), Part::Health, &health(false, "ghost"));
    stale_write.epoch.server.0 -= 1;
    stale_write.epoch.session = 99;
    let superseded = vec![(stale_write.uid, stale_write.epoch)];
    assert_eq!(apply(&fixture, stale_write).await, WriteReport { superseded, ..STALE });
    let agent = fixture.store.get_agent(uid(1)).await.unwrap().unwrap();
    assert_eq!((agent.summary.state, agent.summary.healthy), (ConnectionState::Connected, None));
}

#[tokio::test]
async fn session_marks_set_the_state_and_end_with_the_session() {
    let fixture = open().await;
    fixture.enrol(1, &[]).await;
    let state = async |fixture: &Fixture| fixture.store.get_agent(uid(1)).await.unwrap().unwrap().summary;
    let mark = |mark| AgentWrite { mark: Some(mark), ..fixture.write(1) };
    assert_eq!(state(&fixture).await.state, ConnectionState::Connected);
    apply(&fixture, mark(PresenceChange::Silent(RunningTime(5)))).await;
    assert_eq!(state(&fixture).await.state, ConnectionState::Silent);
    apply(&fixture, mark(PresenceChange::Resumed)).await;
    assert_eq!(state(&fixture).await.state, ConnectionState::Connected);
    apply(&fixture, mark(PresenceChange::Disconnected(RunningTime(NOW.0 + 9)))).await;
    let disconnected = state(&fixture).await;
    assert_eq!((disconnected.state, disconnected.connected_since), (ConnectionState::Disconnected, None));
    assert_eq!(disconnected.disconnected_at, Some(RunningTime(NOW.0 + 9)));
    apply(&fixture, fixture.session(1, 2, RunningTime(NOW.0 + 20))).await;
    assert_eq!(state(&fixture).await.state, ConnectionState::Connected);
}

#[tokio::test]
async fn after_a_crash_agents_read_as_disconnected_since_the_server_was_last_alive() {
    let fixture = open().await;
    fixture.enrol(1, &[]).await;
    fixture.store.mark_alive(RunningTime(NOW.0 + 60_000)).await.unwrap();
    let fixture = fixture.restart(RunningTime(NOW.0 + 500_000));
    let agent = fixture.store.get_agent(uid(1)).await.unwrap().unwrap().summary;
    assert_eq!(agent.state, ConnectionState::Disconnected);
    assert_eq!(agent.disconnected_at, Some(RunningTime(NOW.0 + 60_000)));
    let counts = fixture.store.agent_counts().await.unwrap();
    assert_eq!(counts, AgentCounts { disconnected: 1, total: 1, ..AgentCounts::default() });
}

#[tokio::test]
async fn batch_applies_in_order_and_reports_unknown_agents() {
    let fixture = open().await;
    fixture.enrol(1, &[]).await;
    let batch = vec![
        with_part(fixture.write(1), Part::Health, &health(true, "one")),
        with_part(fixture.write(9), Part::Health, &health(true, "lost")),
        with_part(fixture.write(1), Part::Health, &health(false, "two")),
    ];
    let report = fixture.store.write_agents(batch).await.unwrap();
    assert_eq!(report, WriteReport { written: 2, unknown: vec![uid(9)], ..WriteReport::default() });
    let agent = fixture.store.get_agent(uid(1)).await.unwrap().unwrap();
    assert_eq!((agent.summary.healthy, agent.summary.health_status.as_str()), (Some(false), "two"));
}

#[tokio::test]
async fn the_summary_has_transport_capabilities_and_remote_config() {
    let fixture = open().await;
    fixture.enrol(1, &[("service.name", "otelcol"), ("service.version", "1.2"), ("os.type", "linux")]).await;
    let status = wire::RemoteConfigStatus {
        last_remote_config_hash: vec![1, 2].into(),
        status: wire::RemoteConfigStatuses::Failed.into(),
        error_message: "bad port".into(),
    };
    let mut write = with_part(fixture.session(1, 2, NOW), Part::RemoteConfigStatus, &status.encode_to_vec());
    write.session.as_mut().unwrap().transport = Transport::Http;
    // The highest bit checks that unknown bits survive a signed column.
    write.capabilities = Some(AgentCapabilities::from_bits(1 << 63 | 3));
    apply(&fixture, write).await;
    let summary = fixture.store.get_agent(uid(1)).await.unwrap().unwrap().summary;
    assert_eq!(summary.transport, Transport::Http);
    assert_eq!(summary.capabilities.bits(), 1 << 63 | 3);
    assert_eq!(summary.peer_address, "10.0.0.1:99");
    let facts = (summary.facts.name.as_str(), summary.facts.version.as_str(), summary.facts.os.as_str());
    assert_eq!(facts, ("otelcol", "1.2", "linux"));
    let expected =
        RemoteConfigState { status: RemoteConfigStatus::Failed, hash: vec![1, 2], error: "bad port".into() };
    assert_eq!(summary.remote_config, Some(expected));
}

fn status(hash: u8, error: &str) -> Vec<u8> {
    let status = if error.is_empty() {
        wire::RemoteConfigStatuses::Applied
    } else {
        wire::RemoteConfigStatuses::Failed
    };
    let status = wire::RemoteConfigStatus {
        last_remote_config_hash: vec![hash].into(),
        status: status.into(),
        error_message: error.into(),
    };
    status.encode_to_vec()
}

/// A status-only write, the typical response to a new revision, has a fast path that must behave like the general one.
#[tokio::test]
async fn s2_status_only_fast_path_matches_the_general_path() {
    let fixture = open().await;
    fixture.enrol(1, &[]).await;
    let status_only = |n: u8, hash: u8, error: &str| {
        with_part(fixture.write(n), Part::RemoteConfigStatus, &status(hash, error))
    };
    let stored = async || {
        let agent = fixture.store.get_agent(uid(1)).await.unwrap().unwrap();
        let described = fixture.store.descriptions(vec![uid(1)]).await.unwrap();
        assert_eq!(Some(&described[&uid(1)].status), agent.parts.get(Part::RemoteConfigStatus));
        (agent.summary.last_seen, agent.parts.get(Part::RemoteConfigStatus).map(|bytes| bytes.to_vec()))
    };
    let later = AgentWrite { last_seen: RunningTime(NOW.0 + 5), sequence_num: 7, ..status_only(1, 1, "") };
    let written = WriteReport { written: 1, ..WriteReport::default() };
    assert_eq!(fixture.store.write_agents(vec![later.clone()]).await.unwrap(), written);
    assert_eq!(stored().await, (RunningTime(NOW.0 + 5), Some(status(1, ""))));

    // A repeated status, an unknown agent and a superseded session.
    apply(&fixture, fixture.session(1, 2, RunningTime(NOW.0 + 6))).await;
    let current = AgentWrite { epoch: fixture.epoch(2), ..status_only(1, 1, "") };
    let batch = vec![current.clone(), status_only(9, 1, ""), status_only(1, 2, "late")];
    let report = fixture.store.write_agents(batch).await.unwrap();
    assert_eq!(
        report,
        WriteReport { unchanged: 1, stale: 1, unknown: vec![uid(9)], ..WriteReport::default() }
    );
    assert_eq!(stored().await.1, Some(status(1, "")));

    // An error too long for the row is stored in full until a shorter one replaces it.
    let long = "x".repeat(5_000);
    for error in [long.as_str(), "", long.as_str(), "short"] {
        let write = AgentWrite { epoch: fixture.epoch(2), ..status_only(1, 3, error) };
        assert_eq!(fixture.store.write_agents(vec![write]).await.unwrap(), written, "{} bytes", error.len());
        assert_eq!(stored().await.1, Some(status(3, error)));
    }
}

#[tokio::test]
async fn only_a_disconnected_agent_is_forgotten() {
    let fixture = open().await;
    fixture.enrol(1, &[("service.name", "a")]).await;
    assert_eq!(fixture.store.forget_agent(uid(1), entry()).await.unwrap(), ForgetOutcome::Connected);
    apply(&fixture, AgentWrite { mark: Some(PresenceChange::Disconnected(NOW)), ..fixture.write(1) }).await;
    assert_eq!(fixture.store.forget_agent(uid(1), entry()).await.unwrap(), ForgetOutcome::Done);
    assert_eq!(fixture.store.forget_agent(uid(1), entry()).await.unwrap(), ForgetOutcome::Unknown);
    assert_eq!(fixture.store.get_agent(uid(1)).await.unwrap(), None);
    fixture.enrol(1, &[("service.name", "b")]).await;
}

#[tokio::test]
async fn disconnected_agents_expire_oldest_first() {
    let fixture = open().await;
    for (n, disconnected) in [(1, Some(30)), (2, Some(10)), (3, Some(20)), (4, None)] {
        fixture.enrol(n, &[]).await;
        if let Some(disconnected) = disconnected {
            apply(
                &fixture,
                AgentWrite {
                    mark: Some(PresenceChange::Disconnected(RunningTime(disconnected))),
                    ..fixture.write(n)
                },
            )
            .await;
        }
    }
    assert_eq!(fixture.store.expire_agents(RunningTime(30), 1).await.unwrap(), [uid(2)]);
    assert_eq!(fixture.store.expire_agents(RunningTime(30), 10).await.unwrap(), [uid(3)]);
    assert_eq!(fixture.store.expire_agents(RunningTime(30), 10).await.unwrap(), []);
    let fixture = fixture.restart(RunningTime(NOW.0 + 1));
    assert_eq!(fixture.store.expire_agents(RunningTime(NOW.0 + 1), 10).await.unwrap(), [uid(1), uid(4)]);
}

#[tokio::test]
async fn blobs_are_swept_once_unreferenced() {
    let fixture = open().await;
    for n in 1..=3 {
        fixture.enrol(n, &[]).await;
        let shared = if n < 3 { b"shared" } else { b"my own" };
        apply(&fixture, with_part(fixture.write(n), Part::EffectiveConfig, shared)).await;
    }
    assert_eq!(fixture.store.sweep_blobs(100).await.unwrap(), 0);
    apply(&fixture, with_part(fixture.write(1), Part::EffectiveConfig, b"other")).await;
    assert_eq!(fixture.store.sweep_blobs(100).await.unwrap(), 0, "agent 2 has it still");
    apply(&fixture, with_part(fixture.write(2), Part::EffectiveConfig, b"other")).await;
    assert_eq!(fixture.store.sweep_blobs(100).await.unwrap(), 1);
    apply(&fixture, with_part(fixture.write(1), Part::EffectiveConfig, b"shared")).await;
    for (n, content) in [(1, &b"shared"[..]), (2, b"other"), (3, b"my own")] {
        let agent = fixture.store.get_agent(uid(n)).await.unwrap().unwrap();
        assert_eq!(agent.parts.get(Part::EffectiveConfig).unwrap(), content);
    }
}

#[tokio::test]
async fn long_texts_are_truncated_in_the_row_but_not_in_the_report() {
    let fixture = open().await;
    let long = "é".repeat(5000);
    fixture.enrol(1, &[("service.name", &long)]).await;
    apply(&fixture, with_part(fixture.write(1), Part::Health, &health(true, &long))).await;
    let agent = fixture.store.get_agent(uid(1)).await.unwrap().unwrap();
    assert_eq!(agent.summary.facts.name.len(), 256);
    assert_eq!(agent.summary.health_status.len(), 256);
    assert_eq!(agent.parts.get(Part::Health).unwrap(), &health(true, &long)[..]);
}
