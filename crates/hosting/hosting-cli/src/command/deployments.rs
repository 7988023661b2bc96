//! `muster deployments`, and waiting for a deployment to finish.

use std::time::Duration;

use cli_base::args::{Format, Global};
use cli_base::failure::{Failure, Kind};
use cli_base::input::duration;
use cli_base::output;
use cli_base::output::sanitize;
use cli_base::progress::ProgressDisplay;
use cli_base::runtime::runtime;
use hosting_api::Client;
use hosting_api::client::plans::Change;
use hosting_api::services::canary::{CanaryStage, ReleaseTraffic};
use hosting_api::services::{DeployedService, Deployment, LinkedBackup};
use tokio::time::Instant;

use super::{key_value_lines, or_dash, plans, print_or_watch};
use crate::args::deploy::{
    DeploymentsAbort, DeploymentsArgs, DeploymentsList, DeploymentsShow, DeploymentsUndo, DeploymentsVerb,
};
use crate::client;

const MIN_POLL_INTERVAL: Duration = Duration::from_millis(50);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Lists, shows, aborts, approves and undoes deployments.
pub fn deployments(args: DeploymentsArgs, global: &Global) -> Result<(), Failure> {
    let runtime = runtime()?;
    match args.verb {
        DeploymentsVerb::List(args) => runtime.block_on(list(&args, global)),
        DeploymentsVerb::Show(args) => runtime.block_on(show(&args, global)),
        DeploymentsVerb::Abort(args) => runtime.block_on(decide(&args, "abort", global)),
        DeploymentsVerb::Approve(args) => runtime.block_on(decide(&args, "approve", global)),
        DeploymentsVerb::Undo(args) => runtime.block_on(undo(&args, global)),
    }
}

async fn list(args: &DeploymentsList, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    print_or_watch(&client, args.watch, async || {
        let list = client.deployments(args.project.as_deref(), Some(args.limit)).await?;
        let table = || {
            if list.items.is_empty() {
                return "No deployments yet. Start one: muster deploy --file compose.yaml".to_owned();
            }
            let header = ["id", "project", "state", "services", "by", "begun", "message"];
            output::table(&header, list.items.iter().map(row))
        };
        let names = || list.items.iter().map(|deployment| deployment.id.clone()).collect();
        output::value(args.output.format, &list, table, names)
    })
    .await
}

fn row(deployment: &Deployment) -> Vec<String> {
    let services: Vec<_> = deployment.services.iter().map(|service| sanitize(&service.name)).collect();
    vec![
        deployment.id.clone(),
        sanitize(&deployment.project),
        deployment.state.clone(),
        services.join(", "),
        sanitize(&deployment.created_by),
        deployment.created_at.clone(),
        sanitize(&deployment.message),
    ]
}

async fn show(args: &DeploymentsShow, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let limit = duration("timeout", &args.timeout)?;
    let deployment = client.deployment(&args.id).await?;
    let (deployment, result) = match args.wait {
        true => wait_for_deployment(&client, deployment, Instant::now() + limit).await?,
        false => (deployment, Ok(())),
    };
    let stages = client.canary_stages(&deployment.id).await?.items;
    output::value(
        args.output.format,
        &deployment,
        || details(&deployment) + &canary_table(&stages),
        || vec![deployment.id.clone()],
    )?;
    result
}

fn details(deployment: &Deployment) -> String {
    let mut lines = vec![
        ("deployment", deployment.id.clone()),
        ("project", sanitize(&deployment.project)),
        ("state", deployment.state.clone()),
        ("by", sanitize(&deployment.created_by)),
        ("message", sanitize(&deployment.message)),
        ("begun", deployment.created_at.clone()),
        ("finished", or_dash(deployment.finished_at.as_deref())),
    ];
    lines.extend(deployment.watched_until.as_deref().map(|until| ("watched until", sanitize(until))));
    lines.extend(deployment.undoes.as_deref().map(|id| ("undoes", sanitize(id))));
    lines.extend(deployment.backups.iter().map(|it| ("backup", backup_line(it))));
    let reason = deployment.reason.as_deref().map(sanitize_lines);
    lines.extend(reason.map(|reason| ("reason", reason)));
    lines.extend(deployment.next_step.as_deref().map(|next_step| ("next step", sanitize(next_step))));
    let mut text = key_value_lines(&lines) + "\n\nservices";
    for service in &deployment.services {
        text += &format!("\n  {}", service_line(service, &deployment.state));
        for line in service.plan.iter().flatten().filter(|line| !service.changes.contains(line)) {
            text += &format!("\n      {}", sanitize(line));
        }
    }
    text + &differences(deployment)
}

/// What a failed deployment has changed, as further lines.
fn differences(deployment: &Deployment) -> String {
    let mut lines = String::new();
    for service in &deployment.services {
        for change in &service.changes {
            lines.push_str(&format!("\n  {}", sanitize(&format!("{}: {change}", service.name))));
        }
    }
    if lines.is_empty() { lines } else { format!("\nIt differs from the last good state in:{lines}") }
}

fn backup_line(backup: &LinkedBackup) -> String {
    let volume = &backup.volume;
    sanitize(&match (&backup.id, &backup.taken_at, &backup.error) {
        (Some(id), Some(time), _) => format!("volume {volume} at {time}: {id}"),
        (_, _, Some(error)) => format!("volume {volume} was not backed up: {error}"),
        _ => format!("volume {volume}: not taken"),
    })
}

fn canary_table(stages: &[CanaryStage]) -> String {
    if stages.is_empty() {
        return String::new();
    }
    let traffic = |it: &ReleaseTraffic| {
        or_dash(
            it.p95_ms.map(|p95| format!("{} of {} failed, p95 {p95} ms", it.errors, it.requests)).as_deref(),
        )
    };
    let rows = stages.iter().map(|it| {
        vec![
            sanitize(&it.service),
            format!("{}%", it.percent),
            sanitize(&it.state),
            traffic(&it.new),
            traffic(&it.old),
        ]
    });
    format!("\n\n{}", output::table(&["canary", "share", "state", "new release", "old release"], rows))
}

/// Aborts or approves a deployment.
pub(super) async fn decide(args: &DeploymentsAbort, action: &str, global: &Global) -> Result<(), Failure> {
    let (client, change) = (client(&args.connection, global)?, Change::deployment(&args.id, action));
    let plan = plans::fetch(&client, &change).await?;
    let stages = client.canary_stages(&args.id).await?.items;
    let text = plans::text(&plan) + &canary_table(&stages);
    if !plans::confirm(args.confirmation, args.output.format, &plan, &text)? {
        return Ok(());
    }
    let deployment: Deployment = client.apply(&change).await?;
    output::value(
        args.output.format,
        &deployment,
        || status_line(&deployment),
        || vec![deployment.id.clone()],
    )
}

async fn undo(args: &DeploymentsUndo, global: &Global) -> Result<(), Failure> {
    let limit = super::wait_limit(&args.wait_args)?;
    let (client, change) = (client(&args.connection, global)?, Change::deployment(&args.id, "undo"));
    if !plans::confirm_change(&client, &change, args.confirmation, args.output.format).await? {
        return Ok(());
    }
    finish(&client, args.output.format, Some(client.apply(&change).await?), "", limit).await
}

/// Finishes a command that may have started a deployment: waits for it if requested, then prints its state. The exit
/// code is 1 on failure or rollback, 5 if it was superseded and 6 on timeout.
pub(super) async fn finish(
    client: &Client,
    format: Format,
    started: Option<Deployment>,
    unchanged_message: &str,
    limit: Option<Duration>,
) -> Result<(), Failure> {
    let Some(deployment) = started else {
        return output::value(format, &None::<Deployment>, || unchanged_message.to_owned(), Vec::new);
    };
    let (deployment, result) = match limit {
        Some(limit) => wait_for_deployment(client, deployment, Instant::now() + limit).await?,
        None => (deployment, Ok(())),
    };
    output::value(format, &deployment, || status_line(&deployment), || vec![deployment.id.clone()])?;
    if let Some(until) = deployment.watched_until.as_deref().filter(|_| format == Format::Table) {
        let (until, id) = (sanitize(until), &deployment.id);
        output::note(&format!(
            "It is watched for crashes, and for errors on its domains, until {until}: muster deployments show {id}"
        ));
    }
    if limit.is_some() && result.is_ok() && format == Format::Table {
        if deployment.services.iter().any(|service| service.from.is_none()) {
            super::open::note_places(client, &deployment.project).await;
        }
        super::domains::note_failures(client, &deployment.project).await;
    }
    result
}

/// Polling adds at most 2 % to a long wait, and a long wait needs few requests.
pub(super) fn poll_interval(waited: Duration) -> Duration {
    (waited / 50).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL)
}

/// Polls until the deployment finishes or the deadline passes. Returns its last state and the command's result.
pub(super) async fn wait_for_deployment(
    client: &Client,
    mut deployment: Deployment,
    deadline: Instant,
) -> Result<(Deployment, Result<(), Failure>), Failure> {
    let started = Instant::now();
    let mut display = ProgressDisplay::default();
    display.show_all(&progress(&deployment));
    loop {
        if let Some(result) = final_result(&deployment) {
            let failed = deployment.backups.iter().filter(|it| it.error.is_some() && result.is_ok());
            failed.for_each(|it| output::warning(&backup_line(it)));
            return Ok((deployment, result));
        }
        if Instant::now() >= deadline {
            let pending_reasons: Vec<_> = deployment
                .services
                .iter()
                .filter_map(|service| {
                    service.waits_for.as_ref().map(|condition| {
                        format!("{} is waiting for {}", sanitize(&service.name), sanitize(condition))
                    })
                })
                .collect();
            let detail = if pending_reasons.is_empty() {
                deployment.state.clone()
            } else {
                pending_reasons.join("; ")
            };
            let failure = Failure::new(
                Kind::TimedOut,
                format!("deployment {} has not finished: {detail}", deployment.id),
            );
            let hint =
                format!("It continues in the background: muster deployments show {} --wait", deployment.id);
            return Ok((deployment, Err(failure.hint(hint))));
        }
        tokio::time::sleep(poll_interval(started.elapsed())).await;
        match client.deployment(&deployment.id).await {
            Ok(latest) => {
                deployment = latest;
                display.show_all(&progress(&deployment));
            }
            // The deployment resumes after a server restart, so keep polling.
            Err(error) if error.is_outage() => display.show_outage(&error.to_string()),
            Err(error) => return Err(error.into()),
        }
    }
}

/// The command's result for a finished deployment; `None` while it is running.
fn final_result(deployment: &Deployment) -> Option<Result<(), Failure>> {
    let failed = |kind, text: String| Some(Err(Failure::new(kind, text)));
    match deployment.state.as_str() {
        "done" => Some(Ok(())),
        state @ ("rolled back" | "failed") => {
            let outcome = if state == "failed" { state } else { "was rolled back" };
            let detail =
                deployment.reason.as_deref().map_or_else(|| "unknown reason".to_owned(), sanitize_lines);
            let text = format!("deployment {} {outcome}: {detail}{}", deployment.id, differences(deployment));
            let failure = Failure::new(Kind::Failed, text);
            Some(Err(match &deployment.next_step {
                Some(next_step) => failure.hint(sanitize(next_step)),
                None => failure,
            }))
        }
        "superseded" => failed(
            Kind::Partial,
            format!("deployment {} was superseded by another deployment", deployment.id),
        ),
        _ => None,
    }
}

fn progress(deployment: &Deployment) -> Vec<String> {
    let header =
        format!("deployment/{} of {}: {}", deployment.id, sanitize(&deployment.project), deployment.state);
    let lines =
        deployment.services.iter().map(|service| format!("  {}", service_line(service, &deployment.state)));
    std::iter::once(header).chain(lines).collect()
}

/// One line of progress for a service, given the deployment's state.
fn service_line(service: &DeployedService, deployment: &str) -> String {
    let DeployedService { name, from, to, state, reason, waits_for, ready, wanted, old_ready, .. } = service;
    // No service is waiting in a finished deployment.
    let final_state = match deployment {
        "rolled back" if state == "done" => Some("rolled back"),
        "rolled back" => Some("unchanged"),
        "superseded" => Some("superseded"),
        _ => None,
    };
    if let Some(final_state) =
        final_state.filter(|final_state| state == "waiting" || *final_state == "rolled back")
    {
        let release = from.map_or_else(|| "not deployed".to_owned(), |from| format!("release {from}"));
        return format!("{}: {final_state}, {release}", sanitize(name));
    }
    let releases = match (from, to) {
        (Some(from), Some(to)) if from == to => format!("release {to}"),
        (Some(from), Some(to)) => format!("release {from} to {to}"),
        (None, Some(to)) => format!("release {to}"),
        (_, None) if state == "done" => "removed".to_owned(),
        (Some(from), None) => format!("release {from} is removed"),
        (None, None) => "is removed".to_owned(),
    };
    let counts = match (from, to) {
        // The counts are of today's replicas.
        (_, Some(_)) if deployment == "done" && *ready == 0 && *old_ready > 0 => {
            ", since replaced".to_owned()
        }
        (Some(from), Some(to)) if from != to && *old_ready > 0 => {
            format!(", old release {from} serving, {ready} of {wanted} new ready")
        }
        (_, Some(_)) => format!(", {ready} of {wanted} ready"),
        (_, None) => String::new(),
    };
    let detail = match (reason, waits_for) {
        (Some(reason), _) => format!(": {}", sanitize(reason.lines().next().unwrap_or_default())),
        (None, Some(condition)) => format!(", waiting for {}", sanitize(condition)),
        (None, None) => String::new(),
    };
    format!("{}: {state}, {releases}{counts}{detail}", sanitize(name))
}

fn status_line(deployment: &Deployment) -> String {
    format!("deployment/{} of {} is {}", deployment.id, sanitize(&deployment.project), deployment.state)
}

/// Sanitises a multi-line reason, which may end with the container's last log lines.
fn sanitize_lines(reason: &str) -> String {
    reason.lines().map(sanitize).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn deployment(state: &str) -> Deployment {
        Deployment {
            id: "7".to_owned(),
            project: "shop".to_owned(),
            state: state.to_owned(),
            reason: Some("web: it exited with code 1\n  no \u{1b}database".to_owned()),
            services: Vec::new(),
            created_by: "ann".to_owned(),
            message: String::new(),
            created_at: String::new(),
            finished_at: None,
            watched_until: None,
            backups: Vec::new(),
            undoes: None,
            next_step: None,
            plan: None,
            aborted: false,
        }
    }

    #[test]
    fn polling_slows_down_as_the_wait_grows() {
        let intervals = [0, 10, 600].map(|seconds| poll_interval(Duration::from_secs(seconds)).as_millis());
        assert_eq!(intervals, [50, 200, 500]);
    }

    #[test]
    fn finished_deployment_reports_its_outcome_and_reason() {
        assert_eq!(final_result(&deployment("running")), None);
        assert_eq!(final_result(&deployment("rolling back")), None);
        assert_eq!(final_result(&deployment("done")), Some(Ok(())));
        let text = "deployment 7 was rolled back: web: it exited with code 1\n  no \u{fffd}database";
        assert_eq!(final_result(&deployment("rolled back")), Some(Err(Failure::new(Kind::Failed, text))));
        let text = "deployment 7 failed: web: it exited with code 1\n  no \u{fffd}database";
        assert_eq!(final_result(&deployment("failed")), Some(Err(Failure::new(Kind::Failed, text))));
        let text = "deployment 7 was superseded by another deployment";
        assert_eq!(final_result(&deployment("superseded")), Some(Err(Failure::new(Kind::Partial, text))));
    }

    #[test]
    fn service_line_shows_what_it_waits_for_or_why_it_failed() {
        let service = DeployedService {
            changes: Vec::new(),
            plan: None,
            name: "web".to_owned(),
            from: Some(3),
            to: Some(4),
            state: "waiting".to_owned(),
            reason: None,
            waits_for: Some("the health of web-1".to_owned()),
            ready: 1,
            wanted: 2,
            old_ready: 0,
        };
        let service_line = |service: &DeployedService| service_line(service, "running");
        assert_eq!(
            service_line(&service),
            "web: waiting, release 3 to 4, 1 of 2 ready, waiting for the health of web-1"
        );
        let serving = DeployedService { old_ready: 1, ready: 0, waits_for: None, ..service.clone() };
        assert_eq!(
            service_line(&serving),
            "web: waiting, release 3 to 4, old release 3 serving, 0 of 2 new ready"
        );
        assert_eq!(super::service_line(&serving, "rolled back"), "web: unchanged, release 3");
        let earlier = DeployedService { state: "done".to_owned(), ..serving.clone() };
        assert_eq!(super::service_line(&earlier, "done"), "web: done, release 3 to 4, since replaced");
        let new = DeployedService { from: None, ..serving };
        assert_eq!(super::service_line(&new, "superseded"), "web: superseded, not deployed");
        let failed = DeployedService {
            state: "failed".to_owned(),
            reason: Some("no image\n x".to_owned()),
            ..service.clone()
        };
        assert_eq!(service_line(&failed), "web: failed, release 3 to 4, 1 of 2 ready: no image");
        let removed = DeployedService { to: None, waits_for: None, ..service };
        assert_eq!(service_line(&removed), "web: waiting, release 3 is removed");
        let undone = DeployedService { state: "done".to_owned(), ..removed.clone() };
        assert_eq!(super::service_line(&undone, "rolled back"), "web: rolled back, release 3");
        let done = DeployedService { state: "done".to_owned(), from: None, ..removed };
        assert_eq!(service_line(&done), "web: done, removed");
    }
}
