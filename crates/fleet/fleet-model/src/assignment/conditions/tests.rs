//! Tests of an assignment's conditions.

use model::RevisionId;
use model::condition::Health::{self, Healthy, Inactive, Progressing, Unknown, Warning};

use super::*;
use crate::assignment::Fault;
use crate::assignment::strategy::VolumeDrop;
use crate::assignment::tests::assignment;

const LATER: RunningTime = RunningTime(ATTENTION_SPAN.as_millis() as i64);

fn worst(assignment: &Assignment, reach: &Reach, status: Option<&Status>, now: RunningTime) -> Condition {
    let title = "web revision 2";
    let facts = Facts {
        assignment,
        title,
        fault: "",
        reach,
        status,
        released_subject: None,
        is_frozen: false,
        is_staged_secret: false,
        now,
    };
    let worst = conditions(facts).into_iter().rev().max_by_key(Condition::health).unwrap();
    let is_explained = worst.message.contains(title) && worst.next_step.is_some();
    assert!(worst.health() == Healthy || is_explained, "{worst:?}");
    worst
}

fn verdict(assignment: &Assignment, reach: &Reach, now: RunningTime) -> (Health, &'static str) {
    let worst = worst(assignment, reach, None, now);
    (worst.health(), worst.reason)
}

#[test]
fn done_is_healthy_only_if_every_connected_agent_runs_the_revision() {
    let one = || Affected { agents: 1, ..Affected::default() };
    let some = || Reach { matched: 3, applied: 2, ..Reach::default() };
    for (reach, reason, health, later) in [
        (some(), "", Healthy, Healthy),
        (Reach::default(), "no_agents", Inactive, Inactive),
        (Reach { outranked: 2, ..Reach::default() }, "outranked", Inactive, Inactive),
        (Reach { offline: 2, ..Reach::default() }, "agents_offline", Progressing, Inactive),
        (Reach { offline: 1, ..some() }, "agents_offline", Progressing, Healthy),
        (Reach { applying: 1, ..some() }, "applying", Progressing, Progressing),
        (Reach { unreported: 1, ..some() }, "unconfirmed", Progressing, Inactive),
        (Reach { held: 1, ..some() }, "held", Progressing, Progressing),
        (Reach { incapable: one(), ..Reach::default() }, "not_supported", Warning, Warning),
        (Reach { incapable: one(), ..some() }, "partly_supported", Warning, Warning),
        (Reach { unsuitable: one(), failed: one(), ..some() }, "not_offered", Warning, Warning),
        (Reach { failed: one(), ..Reach::default() }, "failed", Warning, Warning),
        (Reach { failed: one(), ..some() }, "partly_failed", Warning, Warning),
        (Reach { unhealthy: one(), ..some() }, "agents_unhealthy", Warning, Warning),
    ] {
        assert_eq!(verdict(&assignment(1), &reach, RunningTime(0)), (health, reason), "{reach:?}");
        assert_eq!(verdict(&assignment(1), &reach, LATER).0, later, "{reach:?}");
    }
}

#[test]
fn a_revision_that_is_unproven_or_was_not_judged_is_not_healthy() {
    let reach = Reach { matched: 1, applied: 1, ..Reach::default() };
    let unproven = Assignment { target: Some(RevisionId(2)), ..assignment(1) };
    assert_eq!(verdict(&unproven, &reach, RunningTime(0)), (Progressing, "unproven"));
    let mut unjudged = assignment(1);
    unjudged.record_mut().coverage.unjudged = 1;
    assert_eq!(verdict(&unjudged, &reach, RunningTime(0)), (Unknown, "not_judged"));
    unjudged.record_mut().coverage.telemetry = 9;
    assert_eq!(verdict(&unjudged, &reach, RunningTime(0)), (Progressing, "not_judged"));
}

#[test]
fn a_rollback_names_a_way_on_and_needs_attention_for_a_day_but_a_pause_until_it_is_handled() {
    let stopped = |state, kind| {
        let pause = Some(Fault { kind, agent: None, text: String::new() });
        let mut stopped = Assignment { state, pause, ..assignment(7) };
        stopped.record_mut().observed_drop = VolumeDrop([0, 0, 96, 0]);
        stopped
    };
    for (state, kind, health, later, command) in [
        (
            AssignmentState::RolledBack,
            FaultKind::Telemetry,
            Warning,
            Inactive,
            "retry 7 --accept-drop logs=96%",
        ),
        (AssignmentState::RolledBack, FaultKind::HealthLost, Warning, Inactive, "rm 7"),
        (AssignmentState::Paused, FaultKind::Failed, Warning, Warning, "agents 7"),
        (AssignmentState::Paused, FaultKind::Operator, Inactive, Inactive, "resume 7"),
        (AssignmentState::Aborted, FaultKind::Failed, Inactive, Inactive, "show 7"),
        (AssignmentState::Aborted, FaultKind::Operator, Inactive, Inactive, "retry 7"),
    ] {
        let (assignment, reach) = (stopped(state, kind), Reach::default());
        let condition = worst(&assignment, &reach, None, RunningTime(0));
        assert_eq!(
            (condition.health(), verdict(&assignment, &reach, LATER).0),
            (health, later),
            "{condition:?}"
        );
        assert_eq!(condition.next_step, Some(format!("muster rollouts {command}")));
    }
}

#[test]
fn a_rollout_stalls_in_an_outage_or_without_a_deadline_but_not_in_a_long_soak() {
    let rolling = Assignment { state: AssignmentState::Rolling, batches: 1, ..assignment(1) };
    for (phase, doubt, now, health, reason) in [
        (Phase::Soaking(LATER), None, LATER, Progressing, "in_progress"),
        (Phase::Verifying, None, RunningTime(0), Progressing, "in_progress"),
        (Phase::Verifying, None, LATER, Warning, "no_progress"),
        (Phase::Verifying, Some(Doubt::Traffic), RunningTime(0), Progressing, "awaiting_traffic"),
        (Phase::Verifying, Some(Doubt::Outage), RunningTime(0), Warning, "backend_outage"),
    ] {
        let status = Status { phase: Some(phase), doubt, ..Status::default() };
        let condition = worst(&rolling, &Reach::default(), Some(&status), now);
        assert_eq!((condition.health(), condition.reason), (health, reason));
    }
}

#[test]
fn the_reach_is_needed_exactly_where_it_changes_the_conditions() {
    let held = Reach { matched: 1, held: 1, ..Reach::default() };
    for state in AssignmentState::ALL {
        for phase in [None, Some(Phase::Applying(LATER)), Some(Phase::Soaking(LATER)), Some(Phase::Verifying)]
        {
            let (assignment, status) =
                (Assignment { state, ..assignment(1) }, Status { phase, ..Status::default() });
            let reason = |reach: &Reach| worst(&assignment, reach, Some(&status), LATER).reason;
            let matters = reason(&held) != reason(&Reach::default());
            assert_eq!(needs_reach(&assignment, Some(&status)), matters, "{state} {phase:?}");
        }
    }
}

#[test]
fn a_rollback_needs_attention_for_as_long_as_an_agent_is_held() {
    let rolled_back = Assignment { state: AssignmentState::RolledBack, ..assignment(1) };
    let condition = worst(&rolled_back, &Reach { matched: 2, held: 1, ..Reach::default() }, None, LATER);
    assert_eq!((condition.health(), condition.reason), (Warning, "rollback_held"));
    assert_eq!(condition.next_step.as_deref(), Some("muster approve"));
}

#[test]
fn a_failed_update_leads_back_to_the_settled_revision() {
    let pause = Some(Fault { kind: FaultKind::Failed, agent: None, text: String::new() });
    for (state, verb) in [(AssignmentState::RolledBack, "dismiss"), (AssignmentState::Aborted, "rollback")] {
        let failed =
            Assignment { state, pause: pause.clone(), settled: Some(RevisionId(1)), ..assignment(7) };
        let condition = worst(&failed, &Reach::default(), None, RunningTime(0));
        assert_eq!(condition.next_step, Some(format!("muster rollouts {verb} 7")));
    }
}
