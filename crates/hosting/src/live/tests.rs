//! What is kept of what hosts say, in memory.

use model::hosting::Phase;
use scheduler::failover::Stage;

use super::known::tests::report;
use super::*;

#[test]
fn reports_are_kept_of_a_hosts_own_replicas_and_only_while_they_are() {
    let (live, id) = (LiveHosts::default(), "hst_1".parse().unwrap());
    let mine =
        |names: &[&str]| -> Own { names.iter().map(|it| (report(it).replica_id, Phase::Serving)).collect() };
    let kept = || live.with(&id, |entry| entry.known.reports.keys().cloned().collect::<Vec<_>>());
    let reports = ["a", "b", "foreign"].map(report);
    live.keep_reports(&id, &mine(&["a", "b"]), &reports);
    assert_eq!(kept(), ["a", "b"].map(|it| report(it).replica_id));
    assert_eq!(live.news(&id, &reports), [&reports[2]]);
    live.keep_reports(&id, &mine(&["b"]), &[]);
    assert_eq!(kept(), [report("b").replica_id]);
}

#[test]
fn a_host_connects_so_often_at_once_and_no_more() {
    let (live, id, other) = (LiveHosts::default(), "hst_1".parse().unwrap(), "hst_2".parse().unwrap());
    let taken = (0..500).filter(|_| live.may_connect(&id)).count();
    assert!((60..100).contains(&taken), "{taken}");
    assert!(live.may_connect(&other));
}

#[tokio::test]
async fn that_a_state_may_be_another_is_heard_however_much_else_a_connection_is_asked() {
    let (live, id) = (LiveHosts::default(), "hst_1".parse().unwrap());
    let tasks = live.begin(&id, start(1));
    while live.errand(&id, Errand::Replaced) {}
    live.state_changed(&id);
    assert!(futures_util::FutureExt::now_or_never(tasks.changed.notified()).is_some());
}

#[test]
fn a_connection_whose_place_another_took_changes_nothing_that_is_known() {
    let (live, id) = (LiveHosts::default(), "hst_1".parse().unwrap());
    let (state, ways) = (DesiredState::empty("e", 1), Ways::default());
    assert!(!live.sends(&id, 1, &state, ways.clone()), "nobody is connected");
    let _old = live.begin(&id, start(1));
    assert!(live.sends(&id, 1, &state, ways.clone()));
    let _new = live.begin(&id, start(2));
    assert!(!live.sends(&id, 1, &state, ways.clone()) && live.sends(&id, 2, &state, ways));
}

#[test]
fn a_new_host_has_no_outage_during_its_first_hello() {
    let (live, id) = (up_for_an_hour(), "hst_1".parse().unwrap());
    assert!(live.may_connect(&id));
    assert_eq!(live.tick().stage(&id), None);
}

#[test]
fn removed_hosts_do_not_hold_the_failover_of_another() {
    let (live, lost) = (up_for_an_hour(), "hst_1".parse().unwrap());
    for id in ["hst_2", "hst_3"].map(|it| it.parse().unwrap()) {
        live.begin(&id, start(1));
        live.forget(&id, "removed");
        live.end(&id, 1, Instant::now());
    }
    live.begin(&lost, start(1));
    live.end(&lost, 1, live.started);
    let monitor = live.tick();
    assert_eq!(monitor.outages().keys().collect::<Vec<_>>(), [&lost]);
    assert!(monitor.is_failed_over(&lost));
}

#[test]
fn a_failed_over_host_returns_only_when_its_new_machine_connects() {
    let (live, id) = (up_for_an_hour(), "hst_1".parse().unwrap());
    live.begin(&id, start(1));
    live.end(&id, 1, live.started);
    for _ in 0..2 {
        live.replace_machine(&id);
        assert!(live.tick().is_failed_over(&id));
    }
    live.begin(&id, LinkStart { heard: Heard::new(server_base::clock::now()), ..start(2) });
    live.with(&id, |entry| entry.features = Some(Vec::new()));
    assert_eq!(live.tick().stage(&id), None);
}

#[test]
fn replacing_a_connected_machine_starts_the_failover_clock() {
    let (live, id) = (up_for_an_hour(), "hst_1".parse().unwrap());
    let mut old = live.begin(&id, start(1));
    live.replace_machine(&id);
    assert!(matches!(old.errands.try_recv(), Ok(Errand::Removed(_))));
    live.end(&id, 1, Instant::now());
    assert_eq!(live.tick().stage(&id), Some(Stage::Silent));
}

fn up_for_an_hour() -> LiveHosts {
    LiveHosts { started: Instant::now() - Duration::from_hours(1), ..LiveHosts::default() }
}

fn start(number: u64) -> LinkStart {
    let at = UnixMillis(0);
    LinkStart {
        number,
        connected_at: at,
        heard: Heard::new(at),
        address: [127, 0, 0, 1].into(),
        engine: None,
    }
}
