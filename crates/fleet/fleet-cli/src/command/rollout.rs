//! Waiting for a rollout: progress text and the exit code for its outcome.

pub(super) mod stages;

use std::time::Duration;

use cli_base::args::Format;
use cli_base::failure::{Failure, Kind};
use cli_base::input::duration;
use cli_base::output::sanitize;
use cli_base::progress::ProgressDisplay;
use cli_base::{conditions, output};
use fleet_api::Client;
use fleet_api::assignments::{Assignment, Pause, Progress};
use fleet_model::assignment::actions::Action;
use fleet_model::assignment::conditions::{NOT_CHECKED, NOT_JUDGED, NOT_REMOVED};
use model::alert::Rule;
use tokio::time::Instant;

use crate::args::assignments::RolloutWaitArgs;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How long to wait; `None` means no waiting.
pub(super) fn wait_timeout(wait_args: &RolloutWaitArgs) -> Result<Option<Duration>, Failure> {
    if !wait_args.wait {
        return Ok(None);
    }
    duration("timeout", &wait_args.timeout).map(Some)
}

/// A rollout's progress, in one line.
pub(super) fn progress(assignment: &Assignment) -> String {
    let Progress {
        eligible,
        released,
        applied,
        applying,
        failed,
        waiting,
        offline,
        incapable,
        outranked,
        ..
    } = assignment.progress;
    format!(
        "{applied} of {eligible} agents applied {}{}, {released} released, {applying} applying, {failed} failed, \
         {waiting} waiting, {offline} offline{}{}",
        match &assignment.version {
            Some(version) => format!("version {version}"),
            None if assignment.paired_revisions.iter().any(|it| it.revision == assignment.revision) => {
                "the revision for their build".to_owned()
            }
            None => format!("revision {}", assignment.revision),
        },
        count_suffix(assignment.unhealthy, "unhealthy"),
        count_suffix(incapable, "not configurable"),
        count_suffix(outranked, "in a higher-priority rollout"),
    )
}

/// A count in parentheses; nothing for 0.
pub(super) fn count_suffix(count: u64, label: &str) -> String {
    if count == 0 { String::new() } else { format!(" ({count} {label})") }
}

/// Why a rollout is paused, in one line.
pub(super) fn pause_text(pause: &Pause) -> String {
    let agent = pause.agent.as_ref().map_or_else(String::new, |uid| {
        let name = pause.agent_name.iter().map(|name| format!("{}, ", sanitize(name)));
        let host = pause.host.iter().map(|host| format!(" on {}", sanitize(host)));
        format!(" (agent {}{uid}{})", name.collect::<String>(), host.collect::<String>())
    });
    match (pause.kind.as_str(), sanitize(&pause.text)) {
        (kind, text) if text.is_empty() => format!("{kind}{agent}"),
        // This kind adds nothing to the error.
        ("failed", text) => format!("{text}{agent}"),
        (kind, text) => format!("{kind}: {text}{agent}"),
    }
}

/// What a rollout does to the data, and what was not compared.
pub(super) fn findings(assignment: &Assignment) -> Vec<String> {
    let findings = assignment.stage.findings.iter().map(|finding| match finding.accepted {
        true => format!("Expected: {}", finding.detail),
        false => format!("! {} [{}]", finding.detail, finding.id),
    });
    findings.chain(assignment.stage.data_notes.iter().cloned()).map(|line| sanitize(&line)).collect()
}

/// The two ways on for a rollout that its findings have stopped.
pub(super) fn choice(assignment: &Assignment) -> Option<String> {
    let id = &assignment.id;
    let back = if assignment.allows(Action::Dismiss) { "dismiss" } else { "rollback" };
    (assignment.pause.is_some() && assignment.stage.findings.iter().any(|it| !it.accepted)).then(|| {
        format!(
            "If that is intended, run `muster rollouts accept {id}`; if not, `muster rollouts {back} {id}`."
        )
    })
}

/// The state after the assignment's name. Only a rollout that succeeded is plainly done.
pub(super) fn state_text(assignment: &Assignment) -> String {
    match assignment.conditions.first().filter(|worst| assignment.state == "done" && worst.status != "true") {
        Some(worst) if worst.reason == NOT_JUDGED => {
            "is applied, with too little traffic to check its telemetry".to_owned()
        }
        Some(worst) if worst.reason == NOT_CHECKED => {
            "is applied, but its delivery was not checked".to_owned()
        }
        Some(worst) => format!("has ended ({})", worst.reason.replace('_', " ")),
        None => format!("is {}", assignment.state),
    }
}

/// Waits for a rollout if requested, then prints its state. The exit code is 5 if it failed and 6 on timeout.
pub(super) async fn finish(
    client: &Client,
    format: Format,
    label: &str,
    assignment: Assignment,
    limit: Option<Duration>,
) -> Result<(), Failure> {
    let status = assignment;
    let (assignment, label, result) = match limit {
        Some(limit) => {
            let (assignment, result) = wait_for_rollout(client, status, Instant::now() + limit).await?;
            let label = state_text(&assignment);
            (assignment, label, result)
        }
        None => (status, label.to_owned(), Ok(())),
    };
    let covered = assignment.gates.as_ref().filter(|_| limit.is_some());
    covered.filter(|_| assignment.state == "done").into_iter().for_each(stages::warn_of_uncovered_gates);
    if assignment.state == "done" && result.is_ok() {
        conditions::lines(&assignment.conditions).iter().for_each(|line| output::note(line));
    }
    if limit.is_some() {
        findings(&assignment).iter().for_each(|line| output::note(line));
    }
    let gates = stages::gates(covered, "validated it first");
    let table = || format!("rollout/{} {label}: {}{gates}", assignment.id, progress(&assignment));
    output::value(
        format,
        &assignment,
        || cli_base::terminal::wrap(&table()),
        || vec![assignment.id.clone()],
    )?;
    result
}

/// Polls until the rollout finishes or the deadline passes. Returns its last state and the command's result.
pub(super) async fn wait_for_rollout(
    client: &Client,
    mut assignment: Assignment,
    deadline: Instant,
) -> Result<(Assignment, Result<(), Failure>), Failure> {
    let mut display = ProgressDisplay::default();
    let line = |assignment: &Assignment| {
        let stage = stages::stage(assignment).map(|stage| format!("; {stage}")).unwrap_or_default();
        let state = state_text(assignment);
        let cause = waiting_cause(assignment).map(|cause| format!(". {cause}")).unwrap_or_default();
        format!(
            "rollout/{} {}: {}{stage}{cause}",
            assignment.id,
            state.trim_start_matches("is "),
            progress(assignment)
        )
    };
    display.show(&line(&assignment));
    loop {
        if let Some(result) = final_result(&assignment) {
            return Ok((assignment, result));
        }
        if Instant::now() >= deadline {
            let text = format!("the rollout has not finished: {}", progress(&assignment));
            let cause = waiting_cause(&assignment).map(|cause| cause + " ").unwrap_or_default();
            let failure = Failure::new(Kind::TimedOut, text).hint(cause + "It continues in the background.");
            return Ok((assignment, Err(failure)));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        match client.assignment_status(&assignment.id).await {
            Ok(status) => {
                assignment = status;
                display.show(&line(&assignment));
            }
            // The rollout resumes after a server restart, so keep polling.
            Err(error) if error.is_outage() => display.show_outage(&error.to_string()),
            Err(error) => return Err(error.into()),
        }
    }
}

/// What keeps a rollout from going on, in a sentence.
fn waiting_cause(assignment: &Assignment) -> Option<String> {
    let progressing = assignment.conditions.iter().find(|it| it.rule == Rule::RolloutStalled.as_str())?;
    (progressing.status != "true").then(|| sanitize(&progressing.message))
}

/// The command's result for a finished rollout; `None` while it is running.
fn final_result(assignment: &Assignment) -> Option<Result<(), Failure>> {
    let reason = assignment.pause.as_ref().map_or_else(String::new, pause_text);
    let (text, alternative) = match (assignment.state.as_str(), assignment.failure()) {
        ("done", None) => return Some(Ok(())),
        ("done", Some(failure)) => {
            let detail = failure.detail.as_ref().map(|detail| format!(": {detail}")).unwrap_or_default();
            (sanitize(&format!("{}{detail}", failure.message.trim_end_matches('.'))), String::new())
        }
        ("paused", _) => (
            format!("the rollout is paused: {reason}"),
            " (you can retry, resume, abort or rollback)".to_owned(),
        ),
        ("rolled back", _) => {
            let stage = stages::stage(assignment).unwrap_or_default();
            (
                format!("the rollout was rolled back: {reason}"),
                format!(", or roll out a fixed revision ({stage})"),
            )
        }
        ("aborted", _) => ("the rollout was aborted".to_owned(), String::new()),
        _ => return None,
    };
    let next_step = assignment.conditions.first().and_then(|worst| worst.next_step.as_deref());
    let next_step = next_step.map_or_else(|| format!("muster rollouts show {}", assignment.id), sanitize);
    let hint = choice(assignment).unwrap_or_else(|| format!("Run `{next_step}`{alternative}."));
    Some(Err(Failure::new(Kind::Partial, text).hint(hint)))
}

/// Waits until an assignment that is being cleared has been removed. Returns a remark instead once it waits only for
/// disconnected agents.
pub(super) async fn wait_for_removal(
    client: &Client,
    id: &str,
    limit: Duration,
) -> Result<Option<String>, Failure> {
    let (deadline, mut display) = (Instant::now() + limit, ProgressDisplay::default());
    loop {
        match client.assignment(id).await {
            Err(error) if error.status() == Some(404) => return Ok(None),
            Err(error) if error.is_outage() => display.show_outage(&error.to_string()),
            Err(error) => return Err(error.into()),
            Ok(response) => {
                let conditions = &response.value.conditions;
                if let Some(failure) = conditions.iter().find(|condition| condition.reason == NOT_REMOVED) {
                    let detail = failure.detail.as_deref().unwrap_or_default();
                    let text = sanitize(&format!("{}: {detail}", failure.message.trim_end_matches('.')));
                    let hint = format!("Fix that, and run `muster rollouts retry {id}`.");
                    return Err(Failure::new(Kind::Partial, text).hint(hint));
                }
                let progress = &response.value.progress;
                let remaining = progress.waiting + progress.applying;
                if remaining + progress.failed == 0 && progress.offline > 0 {
                    let offline = output::pluralize(progress.offline, "agent", "agents");
                    return Ok(Some(format!(
                        "is gone from the connected agents, and stays until {offline} can follow"
                    )));
                }
                display.show(&format!("rollout/{id} {}: {remaining} agents remaining", response.value.state));
            }
        }
        if Instant::now() >= deadline {
            return Err(Failure::new(Kind::TimedOut, "not all agents have responded")
                .hint("It continues in the background."));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
