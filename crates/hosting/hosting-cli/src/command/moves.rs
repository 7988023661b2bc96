//! `muster services move` and `moves`, and the moves of `muster hosts drain --move-data`.

use std::time::Duration;

use cli_base::args::Global;
use cli_base::failure::{Failure, Kind};
use cli_base::output;
use cli_base::output::{bytes, sanitize};
use hosting_api::Client;
use hosting_api::availability::{Drain, DrainItem};
use hosting_api::client::plans::Change;
use hosting_api::moves::{CancelMove, NewMove, ServiceMove};
use hosting_api::services::Plan;

use super::backups::transfers::{follow, limit};
use super::{or_dash, plans, split_project_name};
use crate::args::moves::{ServicesMove, ServicesMoves};
use crate::client;

pub(super) async fn start(args: &ServicesMove, global: &Global) -> Result<(), Failure> {
    let (client, limit) = (client(&args.connection, global)?, limit(&args.wait)?);
    let (project, service) = split_project_name(&args.service, "service")?;
    let change = if args.cancel {
        let mut moves = client.moves(Some(project)).await?.items.into_iter();
        let active = moves.find(|it| it.finished_at.is_none() && it.services.iter().any(|it| it == service));
        let missing =
            || Failure::new(Kind::NotFound, format!("{} is not being moved", sanitize(&args.service)));
        Change::cancel_move(&active.ok_or_else(missing)?.id).with_body(&CancelMove { force: args.force })
    } else {
        let request = NewMove { to: args.to.clone(), from: args.from.clone() };
        Change::service(project, service, "move").with_body(&request)
    };
    if !plans::confirm_change(&client, &change, args.confirmation, args.output.format).await? {
        return Ok(());
    }
    let moved = wait(&client, client.apply(&change).await?, limit).await?;
    let text = match &moved.error {
        Some(error) if args.cancel && moved.state == "cancelled" => {
            sanitize(&format!("move/{}: {error}", moved.id))
        }
        _ => summary(&moved)?,
    };
    output::value(args.output.format, &moved, || text.clone(), || vec![moved.id.clone()])
}

async fn wait(
    client: &Client,
    started: ServiceMove,
    limit: Option<Duration>,
) -> Result<ServiceMove, Failure> {
    let id = started.id.clone();
    let line = |it: &ServiceMove| it.finished_at.is_none().then(|| format!("move/{id}: {}", progress(it)));
    follow(started, limit, async || client.service_move(&id).await, line).await
}

fn progress(it: &ServiceMove) -> String {
    // In steps, because each change is a line in a log.
    let sent = bytes(it.sent_bytes - it.sent_bytes % (it.size_bytes / 20).max(1));
    let (services, to) = (it.services.join(", "), &it.to);
    let back = if it.returning { "moving back: " } else { "" };
    match (&it.waiting_for, it.state.as_str()) {
        (Some(what), _) => format!("{back}waiting for {what}"),
        (None, "copying") if it.pass <= 1 => {
            format!("{back}copying {} to {to}, {sent} sent", bytes(it.size_bytes))
        }
        (None, "copying") => format!("{back}copying the changes since then to {to}"),
        (None, "finishing") => format!("{back}stopping {services}, then copying the rest and verifying"),
        (None, state) => format!("{back}{state} {services} on {to}"),
    }
}

/// Fails if the move did.
fn summary(it: &ServiceMove) -> Result<String, Failure> {
    let ServiceMove { id, project, from, to, .. } = it;
    if let Some(error) = &it.error {
        let lines: Vec<_> = error.lines().map(sanitize).collect();
        return Err(Failure::new(
            Kind::Failed,
            format!("move {} failed: {}", sanitize(id), lines.join("\n")),
        ));
    }
    let downtime = it
        .downtime_ms
        .map(|ms| format!("; the containers were down for {}.{} s", ms / 1000, ms % 1000 / 100));
    Ok(sanitize(&match it.finished_at {
        None => format!("move/{id} continues; see muster services moves"),
        Some(_) => format!(
            "move/{id} succeeded: {project}/{} on {to}{}; the old copy on {from} is in the trash",
            it.services.join(", "),
            downtime.unwrap_or_default()
        ),
    }))
}

pub(super) async fn list(args: &ServicesMoves, global: &Global) -> Result<(), Failure> {
    let list = client(&args.connection, global)?.moves(args.project.as_deref()).await?;
    let row = |it: &ServiceMove| {
        let error = it.error.as_deref().and_then(|it| it.lines().next()).map(str::to_owned);
        let detail = it.finished_at.is_none().then(|| progress(it)).or(error);
        vec![
            sanitize(&it.id),
            sanitize(&format!("{}/{}", it.project, it.services.join(","))),
            sanitize(&it.from),
            sanitize(&it.to),
            format!("{:.19}Z", sanitize(&it.created_at)),
            sanitize(&it.state),
            or_dash(detail.as_deref()),
        ]
    };
    let table = || match list.items.is_empty() {
        true => "No moves. Start one: muster services move PROJECT/SERVICE --to HOST".to_owned(),
        false => output::table(
            &["id", "services", "from", "to", "started", "state", "detail"],
            list.items.iter().map(row),
        ),
    };
    output::value(args.output.format, &list, table, || list.items.iter().map(|it| it.id.clone()).collect())
}

fn move_off(drain: &Drain, item: &DrainItem) -> Change {
    let request = NewMove { to: None, from: Some(drain.host.clone()) };
    Change::service(&item.project, &item.service, "move").with_body(&request)
}

/// Adds the moves that a drain offers to its plan.
pub(super) async fn plan_drain(client: &Client, drain: &Drain, mut plan: Plan) -> Result<Plan, Failure> {
    let mut planned: Vec<Plan> = Vec::new();
    for item in drain.items.iter().filter(|it| it.movable) {
        let line = format!("~ {} ", item.service);
        if !planned
            .iter()
            .any(|it| it.project == item.project && it.text.iter().any(|it| it.starts_with(&line)))
        {
            planned.push(plans::fetch(client, &move_off(drain, item)).await?);
        }
        let replica = format!("{}/{}-{} ", item.project, item.service, item.number);
        plan.text.retain(|it| !it.get(2..).is_some_and(|it| it.starts_with(&replica)));
    }
    Ok(planned.into_iter().fold(plan, plans::merge))
}

/// Makes those moves, one at a time.
pub(super) async fn drain(client: &Client, drain: &Drain) -> Result<(), Failure> {
    let mut done: Vec<ServiceMove> = Vec::new();
    for item in drain.items.iter().filter(|it| it.movable) {
        if !done.iter().any(|it| it.project == item.project && it.services.contains(&item.service)) {
            let started = client.apply(&move_off(drain, item)).await?;
            let moved = wait(client, started, Some(Duration::MAX)).await?;
            output::note(&summary(&moved)?);
            done.push(moved);
        }
    }
    Ok(())
}
