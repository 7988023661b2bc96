//! Which conditions an agent has, how they are grouped, and when findings change.

use std::time::Duration;

use super::groups::Groups;
use super::monitor::{Monitor, Reading};
use super::*;
use crate::assignment::delivery::{Delivery, Signal};

const START: RunningTime = RunningTime(1_000_000);

/// A supervised Collector that runs its configuration and delivers.
fn working() -> Agent {
    let bits =
        [Bit::ReportsHealth, Bit::AcceptsRemoteConfig, Bit::ReportsRemoteConfig, Bit::ReportsEffectiveConfig];
    Agent {
        uid: InstanceUid::try_from_slice(&[7; 16]).unwrap(),
        name: "otelcol".into(),
        host: "web-1".into(),
        labels: Labels::new(),
        state: ConnectionState::Connected,
        absent_since: None,
        has_departed: false,
        is_replaced: false,
        is_ephemeral: false,
        is_token_revoked: false,
        approval: Approval::Approved,
        approval_since: None,
        capabilities: bits.into_iter().collect(),
        healthy: Some(true),
        is_idle: false,
        health_since: None,
        health_error: String::new(),
        config: config(ConfigState::InSync, ""),
        missing_layers: BTreeMap::new(),
        findings: finding(DeliveryState::Delivering),
    }
}

fn config(state: ConfigState, reason: &str) -> ConfigPlacement {
    ConfigPlacement { state, reason: reason.into(), ..ConfigPlacement::UNMANAGED }
}

fn finding(delivery: DeliveryState) -> Findings {
    Findings { delivery: Some(delivery), unapplied_since: None }
}

fn failures(since: RunningTime) -> Vec<Failure> {
    vec![Failure {
        exporter: "otlp/a".into(),
        signal: Signal::Logs,
        cause: Cause::Stalled,
        since,
        error: String::new(),
    }]
}

/// The conditions that are not true, as `Type health reason`.
fn untrue(agent: &Agent) -> String {
    let all = conditions(agent).into_iter().filter(|it| it.status != Status::True).map(|it| {
        assert!(it.message.contains("otelcol on web-1"), "{it:?}");
        assert!(it.next_step.as_ref().is_some_and(|command| command.starts_with("muster ")), "{it:?}");
        format!("{} {} {}", it.rule.condition_type(), it.health().as_str(), it.reason)
    });
    all.collect::<Vec<_>>().join(", ")
}

#[test]
fn conditions_that_do_not_apply_are_left_out() {
    let types = |agent| conditions(&agent).iter().map(|it| it.rule.condition_type()).collect::<Vec<_>>();
    let rules = [
        Rule::AgentsGone,
        Rule::AgentsUnhealthy,
        Rule::AgentsNotDelivering,
        Rule::AgentsNotConfigured,
        Rule::AgentsDrifted,
        Rule::AgentsPending,
    ];
    assert_eq!(types(working()), rules.map(Rule::condition_type));
    assert!(Rule::of_kind(ObjectKind::Agent).all(|rule| rules.contains(&rule)));
    let plain = Agent {
        capabilities: [Bit::AcceptsRemoteConfig].into_iter().collect(),
        healthy: None,
        config: config(ConfigState::Offered, ""),
        findings: Findings::default(),
        ..working()
    };
    assert_eq!([untrue(&working()), untrue(&plain)], ["", ""]);
    assert_eq!(types(plain), ["Connected", "Approved"]);
}

#[test]
fn missing_evidence_is_unknown() {
    assert_eq!(untrue(&Agent { healthy: None, ..working() }), "Healthy unknown no_report");
    let stale = Agent { findings: finding(DeliveryState::Stale(START)), ..working() };
    assert_eq!(untrue(&stale), "Delivering unknown metrics_stopped");
}

#[test]
fn an_absent_agent_is_not_healthy_and_keeps_its_faults_unknown() {
    let gone = Agent { state: ConnectionState::Disconnected, absent_since: Some(START), ..working() };
    assert_eq!(conditions(&gone).len(), 2, "no stale report counts as true");
    let cases = [
        (gone.clone(), "Connected warning gone"),
        (Agent { state: ConnectionState::Silent, ..gone.clone() }, "Connected warning silent"),
        (
            Agent { healthy: Some(false), ..gone.clone() },
            "Connected warning gone, Healthy unknown not_connected",
        ),
        (Agent { has_departed: true, healthy: Some(false), ..gone.clone() }, "Connected warning stopped"),
        (Agent { has_departed: true, is_idle: true, ..gone.clone() }, "Connected inactive stopped"),
        (Agent { has_departed: true, is_ephemeral: true, ..gone.clone() }, "Connected inactive stopped"),
        (Agent { has_departed: true, is_replaced: true, ..gone.clone() }, "Connected inactive replaced"),
        (Agent { is_ephemeral: true, ..gone.clone() }, "Connected inactive ephemeral"),
        (Agent { is_replaced: true, ..gone.clone() }, "Connected inactive replaced"),
        (Agent { is_token_revoked: true, ..gone.clone() }, "Connected inactive revoked"),
        (Agent { approval: Approval::Pending, ..gone }, "Connected inactive not_approved"),
    ];
    cases.iter().for_each(|(agent, expected)| assert_eq!(untrue(agent), *expected));
}

#[test]
fn a_supervisor_that_runs_nothing_is_unhealthy_once_its_configuration_is_blocked() {
    use ConfigState as S;
    let cases = [
        (S::Unmanaged, ReasonKind::Other, "Healthy inactive no_configuration"),
        (
            S::Unmanaged,
            ReasonKind::AwaitsBatch,
            "Healthy progressing starting, Configured progressing waiting",
        ),
        (S::Applying, ReasonKind::Other, "Healthy progressing starting, Configured progressing applying"),
        (S::Failed, ReasonKind::Other, "Healthy warning not_running, Configured warning failed"),
        (
            S::NotConfigurable,
            ReasonKind::UnusableSecret,
            "Healthy warning not_running, Configured warning withheld",
        ),
        (S::Offered, ReasonKind::Held, "Healthy warning not_running, Configured progressing held"),
        (S::Drifted, ReasonKind::Other, "Healthy warning not_running"),
    ];
    for (state, cause, expected) in cases {
        let agent =
            Agent { is_idle: true, config: ConfigPlacement { cause, ..config(state, "any") }, ..working() };
        assert_eq!(untrue(&agent), expected);
        let notifying = conditions(&agent).into_iter().filter(|it| is_fault(it) && it.cause.is_none());
        assert_eq!(notifying.count(), usize::from(expected.contains("warning")), "{expected}");
    }
}

#[test]
fn a_running_agent_without_its_configuration_is_not_configured() {
    let overdue = Findings { unapplied_since: Some(START), ..Findings::default() };
    let offered = Agent { config: config(ConfigState::Offered, ""), findings: overdue, ..working() };
    assert_eq!(untrue(&offered), "Configured warning unanswered");
    let given_up = ConfigPlacement { cause: ReasonKind::Unanswered, ..offered.config.clone() };
    assert_eq!(untrue(&Agent { config: given_up, ..working() }), "Configured warning unanswered");
    assert_eq!(
        untrue(&Agent { config: config(ConfigState::Applying, ""), ..offered }),
        "Configured warning stuck"
    );
    let refused = Agent { config: config(ConfigState::NotConfigurable, "a.yaml: key: Zq8Xw"), ..working() };
    assert!(conditions(&refused).iter().all(|it| !it.message.contains("Zq8Xw")), "files reach no channel");
    let read_only = Agent { capabilities: [Bit::ReportsHealth].into_iter().collect(), ..refused };
    assert_eq!(untrue(&read_only), "Configured warning not_accepted");
}

#[test]
fn a_group_counts_its_worst_agents_and_names_a_command_that_lists_them() {
    let labels = Labels::from([("team".into(), "it's a".into())]);
    let mut groups = Groups::new([].into(), [].into());
    let failing = || DeliveryState::Failing(failures(START));
    for delivery in [DeliveryState::Stale(START), failing(), DeliveryState::Delivering, failing()] {
        groups.add(&Agent { labels: labels.clone(), findings: finding(delivery), ..working() });
    }
    let [subject] = &groups.subjects(|kind, selector| format!("{kind} {selector}"))[..] else { panic!() };
    assert_eq!((subject.count, &*subject.path), (2, "Delivering label:team=\"it's a\""));
    let Condition { message, next_step, .. } = &subject.conditions[0];
    assert!(
        message.starts_with("2 agents with team=it's a are not") && message.contains("otlp/a"),
        "{message}"
    );
    let command = r#"muster agents list --condition Delivering -l "label:team=\"it's a\"""#;
    assert_eq!(next_step.as_deref(), Some(command));
}

const fn reading(delivery: Option<Delivery>) -> Reading {
    Reading {
        connected_since: START,
        connected_for: Duration::ZERO,
        delivery,
        expects_metrics: true,
        is_unapplied: false,
        is_unhealthy: false,
        runs_pipelines: false,
        unready: Vec::new(),
    }
}

/// Shows the monitor an agent that connected `seconds` ago, and returns what it stores.
fn observe(monitor: &mut Monitor, seconds: u64, delivery: Option<Delivery>) -> Option<Findings> {
    let connected_for = Duration::from_secs(seconds);
    let change = monitor.observe(Reading { connected_for, ..reading(delivery) }, START.after(connected_for));
    change.inspect(|findings| monitor.stored = findings.clone())
}

#[test]
fn findings_change_only_with_the_state_of_delivery() {
    let monitor = &mut Monitor::default();
    assert_eq!([observe(monitor, 0, Some(Delivery::Idle)), observe(monitor, 900, None)], [None, None]);
    assert_eq!(observe(monitor, 910, Some(Delivery::Delivering)), Some(finding(DeliveryState::Delivering)));
    assert_eq!(observe(monitor, 920, Some(Delivery::Idle)), None);
    let stale = observe(monitor, 990, Some(Delivery::Unknown)).unwrap();
    assert!(matches!(stale.delivery, Some(DeliveryState::Stale(_))), "{stale:?}");
    assert_eq!(observe(monitor, 9_000, None), None);
    let turned_off = Reading { expects_metrics: false, connected_for: Duration::MAX, ..reading(None) };
    assert_eq!(monitor.observe(turned_off, RunningTime(START.0 * 20)), Some(Findings::default()));
}

#[test]
fn delivery_outlasts_missing_metrics_only_until_this_connection_has_had_some() {
    let monitor = &mut Monitor::default();
    monitor.resume(finding(DeliveryState::Delivering));
    assert_eq!(observe(monitor, 10, Some(Delivery::Unknown)), None);
    assert_eq!(observe(monitor, 20, Some(Delivery::Delivering)), None);
    let stale = observe(monitor, 60, Some(Delivery::Unknown)).unwrap();
    assert!(matches!(stale.delivery, Some(DeliveryState::Stale(_))), "{stale:?}");
}

#[test]
fn an_unhealthy_agent_delivers_only_while_its_metrics_show_traffic() {
    let (monitor, now) = (&mut Monitor::default(), START.after(Duration::from_secs(30)));
    observe(monitor, 20, Some(Delivery::Delivering));
    let unhealthy = |delivery| Reading { is_unhealthy: true, ..reading(Some(delivery)) };
    assert_eq!(monitor.observe(unhealthy(Delivery::Delivering), now), None);
    assert_eq!(monitor.observe(unhealthy(Delivery::Idle), now), Some(finding(DeliveryState::Stale(now))));
}

#[test]
fn a_stored_failure_outlasts_a_restart_until_metrics_can_show_its_end() {
    let resumed = || {
        let mut monitor = Monitor::default();
        monitor.resume(finding(DeliveryState::Failing(failures(RunningTime(1)))));
        monitor
    };
    let recovered = Some(finding(DeliveryState::Delivering));
    let monitor = &mut resumed();
    assert_eq!([observe(monitor, 5, None), observe(monitor, 15, Some(Delivery::Delivering))], [None, None]);
    assert_eq!(observe(monitor, 180, Some(Delivery::Delivering)), recovered);
    let monitor = &mut resumed();
    assert_eq!(observe(monitor, 45, Some(Delivery::Failing(failures(START)))), None, "it began earlier");
    assert_eq!(observe(monitor, 55, Some(Delivery::Delivering)), recovered);
}
