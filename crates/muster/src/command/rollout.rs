//! Waiting for a rollout: how far it is in words, and the exit code of how it ended.

pub(super) mod stages;

use std::time::Duration;

use api::Client;
use api::assignments::{Assignment, AssignmentStatus, Pause, Progress};
use tokio::time::Instant;

use super::progress::Shown;
use crate::cli::{Format, Waiting};
use crate::failure::{Failure, Kind};
use crate::output::{self, safe};

/// How often a rollout is looked at.
const LOOK: Duration = Duration::from_millis(500);

/// How long to wait; `None`: not at all.
pub(super) fn limit(waiting: &Waiting) -> Result<Option<Duration>, Failure> {
    if !waiting.wait {
        return Ok(None);
    }
    duration("timeout", &waiting.timeout).map(Some)
}

/// The duration that a flag gives.
pub(super) fn duration(flag: &str, text: &str) -> Result<Duration, Failure> {
    control_plane::config::parse_duration(text).ok_or_else(|| {
        Failure::usage(format!("--{flag}: invalid duration {text:?}; use one like 90s, 15m, 12h or 30d"))
    })
}

/// How far a rollout is, in one line.
pub(super) fn progress(one: &AssignmentStatus) -> String {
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
    } = one.progress;
    format!(
        "{applied} of {eligible} agents applied {}{}, {released} released, {applying} applying, {failed} failed, \
         {waiting} waiting, {offline} offline{}{}",
        one.version
            .as_ref()
            .map_or_else(|| format!("revision {}", one.revision), |version| format!("version {version}")),
        note(one.unhealthy, "unhealthy"),
        note(incapable, "not configurable"),
        note(outranked, "in a higher-priority assignment"),
    )
}

/// A count in parentheses; nothing for 0.
pub(super) fn note(count: u64, what: &str) -> String {
    if count == 0 { String::new() } else { format!(" ({count} {what})") }
}

/// Why a rollout waits, in one line.
pub(super) fn pause_text(pause: &Pause) -> String {
    let agent = pause.agent.as_ref().map_or_else(String::new, |uid| {
        let name = pause.agent_name.iter().map(|name| format!("{}, ", safe(name)));
        let host = pause.host.iter().map(|host| format!(" on {}", safe(host)));
        format!(" (agent {}{uid}{})", name.collect::<String>(), host.collect::<String>())
    });
    match pause.text.is_empty() {
        true => format!("{}{agent}", pause.kind),
        false => format!("{}: {}{agent}", pause.kind, safe(&pause.text)),
    }
}

/// Waits until a rollout is over if that was asked for, prints how it is then, and ends as it ended: exit code 5 when
/// it stopped before its end, 6 when the time is over.
pub(super) async fn finish(
    client: &Client,
    format: Format,
    what: &str,
    one: Assignment,
    limit: Option<Duration>,
) -> Result<(), Failure> {
    // The change is made, so a failure to read the details must not fail the command.
    let mut status = client.assignment_status(&one.id).await.unwrap_or_default();
    status.assignment = one;
    let (one, what, end) = match limit {
        Some(limit) => {
            let (one, end) = until_over(client, status, Instant::now() + limit).await?;
            let what = format!("is {}", one.state);
            (one, what, end)
        }
        None => (status, what.to_owned(), Ok(())),
    };
    let covered = one.gates.as_ref().filter(|_| limit.is_some());
    covered.filter(|_| one.state == "done").into_iter().for_each(stages::warn_of_blind_gates);
    let gates = stages::gates(covered, "validated it first");
    let table = || format!("assignment/{} {what}: {}{gates}", one.id, progress(&one));
    output::value(format, &one, table, || vec![one.id.clone()])?;
    end
}

/// Looks until the rollout is over or the time is; the last state that was seen, and how that ends the command.
async fn until_over(
    client: &Client,
    mut one: AssignmentStatus,
    until: Instant,
) -> Result<(AssignmentStatus, Result<(), Failure>), Failure> {
    let mut shown = Shown::new();
    let line = |one: &AssignmentStatus| {
        let stage = stages::stage(one).map(|stage| format!("; {stage}")).unwrap_or_default();
        format!("assignment/{} {}: {}{stage}", one.id, one.state, progress(one))
    };
    shown.show(&line(&one));
    loop {
        if let Some(end) = ended(&one) {
            return Ok((one, end));
        }
        if Instant::now() >= until {
            let text = format!("the rollout has not finished: {}", progress(&one));
            let failure = Failure::new(Kind::TimedOut, text).hint("It continues in the background.");
            return Ok((one, Err(failure)));
        }
        tokio::time::sleep(LOOK).await;
        match client.assignment_status(&one.id).await {
            Ok(status) => {
                one = status;
                shown.show(&line(&one));
            }
            // A server that is being restarted comes back, and the rollout with it.
            Err(error) if error.is_outage() => shown.away(&error.to_string()),
            Err(error) => return Err(error.into()),
        }
    }
}

/// How a rollout that is over ends a command; `None`: it goes on.
fn ended(one: &AssignmentStatus) -> Option<Result<(), Failure>> {
    match one.state.as_str() {
        "done" => Some(Ok(())),
        "paused" => {
            let why = one.pause.as_ref().map_or_else(String::new, pause_text);
            let failure = Failure::new(Kind::Partly, format!("the rollout is paused: {why}"));
            let hint = format!(
                "muster assignments agents {} --state failed, then retry, resume, abort or rollback",
                one.id
            );
            Some(Err(failure.hint(hint)))
        }
        "rolled back" => {
            let why = one.pause.as_ref().map_or_else(String::new, pause_text);
            let failure = Failure::new(Kind::Partly, format!("the rollout was rolled back: {why}"));
            let stage = stages::stage(one).unwrap_or_default();
            Some(Err(failure.hint(format!(
                "Roll out a fixed revision, or use muster assignments retry {} ({stage}).",
                one.id
            ))))
        }
        "aborted" => Some(Err(Failure::new(Kind::Partly, "the rollout was aborted"))),
        _ => None,
    }
}

/// Waits until an assignment that is being cleared is gone.
pub(super) async fn until_gone(client: &Client, id: &str, limit: Duration) -> Result<(), Failure> {
    let (until, mut shown) = (Instant::now() + limit, Shown::new());
    loop {
        match client.assignment(id).await {
            Err(error) if error.status() == Some(404) => return Ok(()),
            Err(error) if error.is_outage() => shown.away(&error.to_string()),
            Err(error) => return Err(error.into()),
            Ok(answer) => {
                let left = answer.value.progress.matched;
                shown.show(&format!("assignment/{id} {}: {left} agents remaining", answer.value.state));
            }
        }
        if Instant::now() >= until {
            return Err(Failure::new(Kind::TimedOut, "not all agents have responded")
                .hint("It continues in the background."));
        }
        tokio::time::sleep(LOOK).await;
    }
}
