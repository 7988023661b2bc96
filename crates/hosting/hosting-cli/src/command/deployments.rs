//! `muster deployments`, and waiting for a deployment to finish.

use std::time::Duration;

use cli_base::args::{Format, Global};
use cli_base::consent::confirm_changes;
use cli_base::failure::{Failure, Kind};
use cli_base::input::duration;
use cli_base::output;
use cli_base::output::sanitize;
use cli_base::progress::ProgressDisplay;
use cli_base::runtime::runtime;
use hosting_api::Client;
use hosting_api::services::canary::{CanaryStage, ReleaseTraffic};
use hosting_api::services::{DeployedService, Deployment};
use tokio::time::Instant;

use super::{key_value_lines, or_dash, print_or_watch};
use crate::args::deploy::{
    DeploymentsAbort, DeploymentsArgs, DeploymentsList, DeploymentsShow, DeploymentsVerb,
};
use crate::client;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Lists, shows, aborts and approves deployments.
pub fn deployments(args: DeploymentsArgs, global: &Global) -> Result<(), Failure> {
    let runtime = runtime()?;
    match args.verb {
        DeploymentsVerb::List(args) => runtime.block_on(list(&args, global)),
        DeploymentsVerb::Show(args) => runtime.block_on(show(&args, global)),
        DeploymentsVerb::Abort(args) => runtime.block_on(abort(&args, global)),
        DeploymentsVerb::Approve(args) => runtime.block_on(approve(&args, global)),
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
            let head = ["id", "project", "state", "services", "by", "begun", "message"];
            output::table(&head, list.items.iter().map(row))
        };
        let names = || list.items.iter().map(|one| one.id.clone()).collect();
        output::value(args.output.format, &list, table, names)
    })
    .await
}

fn row(one: &Deployment) -> Vec<String> {
    let services: Vec<_> = one.services.iter().map(|service| sanitize(&service.name)).collect();
    vec![
        one.id.clone(),
        sanitize(&one.project),
        one.state.clone(),
        services.join(", "),
        sanitize(&one.created_by),
        one.created_at.clone(),
        sanitize(&one.message),
    ]
}

async fn show(args: &DeploymentsShow, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let limit = duration("timeout", &args.timeout)?;
    let one = client.deployment(&args.id).await?;
    let (one, result) = match args.wait {
        true => wait_for_deployment(&client, one, Instant::now() + limit).await?,
        false => (one, Ok(())),
    };
    // An older server has no such route.
    let stages = client.canary_stages(&one.id).await.unwrap_or_default().items;
    output::value(args.output.format, &one, || details(&one) + &canary(&stages), || vec![one.id.clone()])?;
    result
}

fn details(one: &Deployment) -> String {
    let mut lines = vec![
        ("deployment", one.id.clone()),
        ("project", sanitize(&one.project)),
        ("state", one.state.clone()),
        ("by", sanitize(&one.created_by)),
        ("message", sanitize(&one.message)),
        ("begun", one.created_at.clone()),
        ("finished", or_dash(one.finished_at.as_deref())),
    ];
    let reason = one.reason.as_deref().map(indented);
    lines.extend(reason.map(|reason| ("reason", reason)));
    let services = one.services.iter().map(|service| format!("\n  {}", service_line(service, &one.state)));
    key_value_lines(&lines) + "\n\nservices" + &services.collect::<String>()
}

fn canary(stages: &[CanaryStage]) -> String {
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

async fn approve(args: &DeploymentsAbort, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let stages = canary(&client.canary_stages(&args.id).await?.items);
    let plan = format!(
        "Approve deployment {}: each waiting canary gets its next share of requests.{stages}",
        sanitize(&args.id)
    );
    if !confirm_changes(args.consent, &plan)? {
        return Ok(());
    }
    let one = client.approve_deployment(&args.id).await?;
    output::value(args.output.format, &one, || status_line(&one), || vec![one.id.clone()])
}

async fn abort(args: &DeploymentsAbort, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let one = client.deployment(&args.id).await?;
    if one.state != "running" {
        let text =
            format!("deployment {} is {}; only a running deployment can be aborted", one.id, one.state);
        return Err(Failure::new(Kind::Conflict, text));
    }
    let plan = format!(
        "Abort deployment {}: the services of {} roll back to their previous releases.",
        one.id,
        sanitize(&one.project)
    );
    if !confirm_changes(args.consent, &plan)? {
        return Ok(());
    }
    let one = client.abort_deployment(&one.id).await?;
    output::value(args.output.format, &one, || status_line(&one), || vec![one.id.clone()])
}

/// Finishes a command that may have started a deployment: waits for it if requested, then prints its state. The exit
/// code is 1 on rollback, 5 if it was superseded and 6 on timeout.
pub(super) async fn finish(
    client: &Client,
    format: Format,
    started: Option<Deployment>,
    unchanged_message: &str,
    limit: Option<Duration>,
) -> Result<(), Failure> {
    let Some(one) = started else {
        return output::value(format, &None::<Deployment>, || unchanged_message.to_owned(), Vec::new);
    };
    let (one, result) = match limit {
        Some(limit) => wait_for_deployment(client, one, Instant::now() + limit).await?,
        None => (one, Ok(())),
    };
    output::value(format, &one, || status_line(&one), || vec![one.id.clone()])?;
    result
}

/// Polls until the deployment finishes or the deadline passes. Returns its last state and the command's result.
pub(super) async fn wait_for_deployment(
    client: &Client,
    mut one: Deployment,
    deadline: Instant,
) -> Result<(Deployment, Result<(), Failure>), Failure> {
    let mut shown = ProgressDisplay::default();
    shown.show_all(&progress(&one));
    loop {
        if let Some(result) = final_result(&one) {
            return Ok((one, result));
        }
        if Instant::now() >= deadline {
            let waits: Vec<_> = one
                .services
                .iter()
                .filter_map(|service| {
                    service.waits_for.as_ref().map(|condition| {
                        format!("{} is waiting for {}", sanitize(&service.name), sanitize(condition))
                    })
                })
                .collect();
            let detail = if waits.is_empty() { one.state.clone() } else { waits.join("; ") };
            let failure =
                Failure::new(Kind::TimedOut, format!("deployment {} has not finished: {detail}", one.id));
            let hint = format!("It continues in the background: muster deployments show {} --wait", one.id);
            return Ok((one, Err(failure.hint(hint))));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        match client.deployment(&one.id).await {
            Ok(latest) => {
                one = latest;
                shown.show_all(&progress(&one));
            }
            // The deployment resumes after a server restart, so keep polling.
            Err(error) if error.is_outage() => shown.show_outage(&error.to_string()),
            Err(error) => return Err(error.into()),
        }
    }
}

/// The command's result for a finished deployment; `None` while it is running.
fn final_result(one: &Deployment) -> Option<Result<(), Failure>> {
    let failed = |kind, text: String| Some(Err(Failure::new(kind, text)));
    match one.state.as_str() {
        "done" => Some(Ok(())),
        "rolled back" => {
            let detail = one.reason.as_deref().map_or_else(|| "unknown reason".to_owned(), indented);
            failed(Kind::Failed, format!("deployment {} was rolled back: {detail}", one.id))
        }
        "superseded" => {
            failed(Kind::Partial, format!("deployment {} was superseded by another deployment", one.id))
        }
        _ => None,
    }
}

fn progress(one: &Deployment) -> Vec<String> {
    let head = format!("deployment/{} of {}: {}", one.id, sanitize(&one.project), one.state);
    let lines = one.services.iter().map(|service| format!("  {}", service_line(service, &one.state)));
    std::iter::once(head).chain(lines).collect()
}

/// One line of progress for a service, given the deployment's state.
fn service_line(service: &DeployedService, deployment: &str) -> String {
    let DeployedService { name, from, to, state, reason, waits_for, ready, wanted, old_ready } = service;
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

fn status_line(one: &Deployment) -> String {
    format!("deployment/{} of {} is {}", one.id, sanitize(&one.project), one.state)
}

/// Sanitises a multi-line reason, which may end with the container's last log lines.
fn indented(reason: &str) -> String {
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
        }
    }

    #[test]
    fn finished_deployment_reports_its_outcome_and_reason() {
        assert_eq!(final_result(&deployment("running")), None);
        assert_eq!(final_result(&deployment("rolling back")), None);
        assert_eq!(final_result(&deployment("done")), Some(Ok(())));
        let text = "deployment 7 was rolled back: web: it exited with code 1\n  no \u{fffd}database";
        assert_eq!(final_result(&deployment("rolled back")), Some(Err(Failure::new(Kind::Failed, text))));
        let text = "deployment 7 was superseded by another deployment";
        assert_eq!(final_result(&deployment("superseded")), Some(Err(Failure::new(Kind::Partial, text))));
    }

    #[test]
    fn service_line_shows_what_it_waits_for_or_why_it_failed() {
        let service = DeployedService {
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
