//! Waiting for a rollout: progress text and the exit code for its outcome.

pub(super) mod stages;

use std::time::Duration;

use cli_base::args::Format;
use cli_base::failure::{Failure, Kind};
use cli_base::input::duration;
use cli_base::output;
use cli_base::output::sanitize;
use cli_base::progress::ProgressDisplay;
use fleet_api::Client;
use fleet_api::assignments::{Assignment, Pause, Progress};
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
        assignment.version.as_ref().map_or_else(
            || format!("revision {}", assignment.revision),
            |version| format!("version {version}")
        ),
        count_suffix(assignment.unhealthy, "unhealthy"),
        count_suffix(incapable, "not configurable"),
        count_suffix(outranked, "in a higher-priority assignment"),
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
    match pause.text.is_empty() {
        true => format!("{}{agent}", pause.kind),
        false => format!("{}: {}{agent}", pause.kind, sanitize(&pause.text)),
    }
}

/// Waits for a rollout if requested, then prints its state. The exit code is 5 if it stopped early and 6 on timeout.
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
            let label = format!("is {}", assignment.state);
            (assignment, label, result)
        }
        None => (status, label.to_owned(), Ok(())),
    };
    let covered = assignment.gates.as_ref().filter(|_| limit.is_some());
    covered.filter(|_| assignment.state == "done").into_iter().for_each(stages::warn_of_uncovered_gates);
    if assignment.state == "done" && assignment.settled_revision != Some(assignment.revision) {
        output::note(
            "Too few agents were connected to prove this revision. Agents that arrive get it in stages.",
        );
    }
    let gates = stages::gates(covered, "validated it first");
    let table = || format!("assignment/{} {label}: {}{gates}", assignment.id, progress(&assignment));
    output::value(format, &assignment, table, || vec![assignment.id.clone()])?;
    result
}

/// Polls until the rollout finishes or the deadline passes. Returns its last state and the command's result.
async fn wait_for_rollout(
    client: &Client,
    mut assignment: Assignment,
    deadline: Instant,
) -> Result<(Assignment, Result<(), Failure>), Failure> {
    let mut display = ProgressDisplay::default();
    let line = |assignment: &Assignment| {
        let stage = stages::stage(assignment).map(|stage| format!("; {stage}")).unwrap_or_default();
        format!("assignment/{} {}: {}{stage}", assignment.id, assignment.state, progress(assignment))
    };
    display.show(&line(&assignment));
    loop {
        if let Some(result) = final_result(&assignment) {
            return Ok((assignment, result));
        }
        if Instant::now() >= deadline {
            let text = format!("the rollout has not finished: {}", progress(&assignment));
            let failure = Failure::new(Kind::TimedOut, text).hint("It continues in the background.");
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

/// The command's result for a finished rollout; `None` while it is running.
fn final_result(assignment: &Assignment) -> Option<Result<(), Failure>> {
    match assignment.state.as_str() {
        "done" => Some(Ok(())),
        "paused" => {
            let reason = assignment.pause.as_ref().map_or_else(String::new, pause_text);
            let failure = Failure::new(Kind::Partial, format!("the rollout is paused: {reason}"));
            let hint = format!(
                "muster assignments agents {} --state failed, then retry, resume, abort or rollback",
                assignment.id
            );
            Some(Err(failure.hint(hint)))
        }
        "rolled back" => {
            let reason = assignment.pause.as_ref().map_or_else(String::new, pause_text);
            let failure = Failure::new(Kind::Partial, format!("the rollout was rolled back: {reason}"));
            let stage = stages::stage(assignment).unwrap_or_default();
            Some(Err(failure.hint(format!(
                "Roll out a fixed revision, or use muster assignments retry {} ({stage}).",
                assignment.id
            ))))
        }
        "aborted" => Some(Err(Failure::new(Kind::Partial, "the rollout was aborted"))),
        _ => None,
    }
}

/// Waits until an assignment that is being cleared has been removed.
pub(super) async fn wait_for_removal(client: &Client, id: &str, limit: Duration) -> Result<(), Failure> {
    let (deadline, mut display) = (Instant::now() + limit, ProgressDisplay::default());
    loop {
        match client.assignment(id).await {
            Err(error) if error.status() == Some(404) => return Ok(()),
            Err(error) if error.is_outage() => display.show_outage(&error.to_string()),
            Err(error) => return Err(error.into()),
            Ok(response) => {
                let remaining = response.value.progress.matched;
                display
                    .show(&format!("assignment/{id} {}: {remaining} agents remaining", response.value.state));
            }
        }
        if Instant::now() >= deadline {
            return Err(Failure::new(Kind::TimedOut, "not all agents have responded")
                .hint("It continues in the background."));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
