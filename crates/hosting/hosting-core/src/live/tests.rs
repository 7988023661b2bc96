//! Tests for the in-memory host state.

use hosting_model::hosting::Phase;
use scheduler::failover::Stage;

use super::tracker::tests::report;
use super::*;

#[test]
fn caches_reports_only_for_assigned_replicas() {
    let (live, id) = (LiveHosts::default(), "hst_1".parse().unwrap());
    let assigned = |names: &[&str]| -> AssignedReplicas {
        names.iter().map(|it| (report(it).replica_id, Phase::Serving)).collect()
    };
    let cached = || live.with_entry(&id, |entry| entry.state.reports.keys().cloned().collect::<Vec<_>>());
    let reports = ["a", "b", "foreign"].map(report);
    live.cache_reports(&id, &assigned(&["a", "b"]), &reports);
    assert_eq!(cached(), ["a", "b"].map(|it| report(it).replica_id));
    assert_eq!(live.changed_reports(&id, &reports), [&reports[2]]);
    live.cache_reports(&id, &assigned(&["b"]), &[]);
    assert_eq!(cached(), [report("b").replica_id]);
}

#[test]
fn rate_limits_connection_attempts_per_host() {
    let (live, id, other) = (LiveHosts::default(), "hst_1".parse().unwrap(), "hst_2".parse().unwrap());
    let allowed = (0..500).filter(|_| live.may_connect(&id)).count();
    assert!((60..100).contains(&allowed), "{allowed}");
    assert!(live.may_connect(&other));
}

#[tokio::test]
async fn state_change_is_delivered_when_command_queue_is_full() {
    let (live, id) = (LiveHosts::default(), "hst_1".parse().unwrap());
    let receivers = live.register_connection(&id, link_start(1));
    while live.send_command(&id, LinkCommand::Replaced) {}
    live.state_changed(&id);
    assert!(futures_util::FutureExt::now_or_never(receivers.changed.notified()).is_some());
}

#[test]
fn superseded_connection_cannot_update_state() {
    let (live, id) = (LiveHosts::default(), "hst_1".parse().unwrap());
    let (state, departing) = (DesiredState::empty("e", 1), DepartingReplicas::default());
    assert!(!live.record_sent(&id, 1, &state, departing.clone()), "nobody is connected");
    let _old = live.register_connection(&id, link_start(1));
    assert!(live.record_sent(&id, 1, &state, departing.clone()));
    let _new = live.register_connection(&id, link_start(2));
    assert!(
        !live.record_sent(&id, 1, &state, departing.clone()) && live.record_sent(&id, 2, &state, departing)
    );
}

#[test]
fn a_new_host_has_no_outage_during_its_first_hello() {
    let (live, id) = (up_for_an_hour(), "hst_1".parse().unwrap());
    assert!(live.may_connect(&id));
    assert_eq!(live.tick().stage(&id), None);
}

#[test]
fn removed_hosts_do_not_delay_failover_of_another() {
    let (live, lost) = (up_for_an_hour(), "hst_1".parse().unwrap());
    for id in ["hst_2", "hst_3"].map(|it| it.parse().unwrap()) {
        live.register_connection(&id, link_start(1));
        live.forget(&id, "removed");
        live.unregister_connection(&id, 1, Instant::now());
    }
    live.register_connection(&lost, link_start(1));
    live.unregister_connection(&lost, 1, live.started);
    let monitor = live.tick();
    assert_eq!(monitor.outages().keys().collect::<Vec<_>>(), [&lost]);
    assert!(monitor.is_failed_over(&lost));
}

#[test]
fn a_failed_over_host_returns_only_when_its_new_machine_connects() {
    let (live, id) = (up_for_an_hour(), "hst_1".parse().unwrap());
    live.register_connection(&id, link_start(1));
    live.unregister_connection(&id, 1, live.started);
    for _ in 0..2 {
        live.replace_machine(&id);
        assert!(live.tick().is_failed_over(&id));
    }
    live.register_connection(
        &id,
        LinkStart { last_seen: LastSeen::new(server_base::clock::now()), ..link_start(2) },
    );
    live.with_entry(&id, |entry| entry.features = Some(Vec::new()));
    assert_eq!(live.tick().stage(&id), None);
}

#[test]
fn replacing_a_connected_machine_starts_the_failover_clock() {
    let (live, id) = (up_for_an_hour(), "hst_1".parse().unwrap());
    let mut old = live.register_connection(&id, link_start(1));
    live.replace_machine(&id);
    assert!(matches!(old.commands.try_recv(), Ok(LinkCommand::Removed(_))));
    live.unregister_connection(&id, 1, Instant::now());
    assert_eq!(live.tick().stage(&id), Some(Stage::Silent));
}

#[test]
fn a_connected_host_is_silent_once_its_ping_is_overdue() {
    for (seconds, is_silent) in [(0, false), (45, true)] {
        let (live, id) = (up_for_an_hour(), "hst_1".parse().unwrap());
        let last_seen = LastSeen::new(server_base::clock::now().before(Duration::from_secs(seconds)));
        live.register_connection(&id, LinkStart { last_seen, ..link_start(1) });
        assert_eq!(live.is_silent(&id), is_silent);
    }
}

fn up_for_an_hour() -> LiveHosts {
    LiveHosts { started: Instant::now() - Duration::from_hours(1), ..LiveHosts::default() }
}

fn link_start(number: u64) -> LinkStart {
    let at = RunningTime(0);
    LinkStart {
        number,
        connected_at: at,
        last_seen: LastSeen::new(at),
        address: [127, 0, 0, 1].into(),
        engine: None,
    }
}
