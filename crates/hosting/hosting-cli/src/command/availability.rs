//! `muster hosts drain`, `undrain`, `failover`, `fence` and `recover`, and `muster services placement`.

use std::time::{Duration, Instant};

use cli_base::args::{ConfirmFlags, Format, Global};
use cli_base::failure::{Failure, Kind};
use cli_base::output;
use cli_base::output::sanitize;
use hosting_api::Client;
use hosting_api::availability::{Drain, DrainItem, DrainRequest, FenceRequest, HostRecovery, RecoverHost};
use hosting_api::client::plans::Change;
use hosting_api::volumes::Restore;
use jiff::Timestamp;

use super::backups::transfers;
use super::deployments::poll_interval;
use super::{moves, or_dash, plans, split_project_name};
use crate::args::hosts::{HostsDrain, HostsFailover, HostsFence, HostsRecover, HostsUndrain};
use crate::args::services::ServicesShow;
use crate::client;

/// How long a draining host may be offline before the wait ends. It can be reconnecting.
const OFFLINE_GRACE: Duration = Duration::from_secs(30);

pub(super) async fn drain(args: &HostsDrain, global: &Global) -> Result<(), Failure> {
    let timeout = cli_base::input::duration("timeout", &args.timeout)?;
    let (client, format) = (client(&args.target.connection, global)?, args.target.output.format);
    let preview = client.drain_status(&args.target.host).await?;
    let (host, name) = (&preview.host, sanitize(&preview.host));
    let change = |stop| Change::host(host, "drain").with_body(&DrainRequest { stop });
    let mut plan = plans::fetch(&client, &change(args.stop)).await?;
    if args.move_data {
        plan = moves::plan_drain(&client, &preview, plan).await?;
    }
    if !plans::confirm(args.confirmation, format, &preview, &plans::text(&plan))? {
        return Ok(());
    }
    let mut status: Drain = client.apply(&change(false)).await?;
    if args.move_data {
        moves::drain(&client, &preview).await?;
        status = client.drain_status(host).await?;
    }
    let deadline = Instant::now() + timeout;
    if !args.no_wait {
        status = wait_for_drain(&client, status, deadline).await?;
    }
    if args.stop {
        status = wait_for_drain(&client, client.apply(&change(true)).await?, deadline).await?;
    }
    if status.items.iter().any(|it| it.movable) {
        output::note(&format!("To move services with their data: muster hosts drain {name} --move-data"));
    }
    let state = if status.drained { "drained" } else { "draining" };
    output::value(
        format,
        &status,
        || format!("host/{name} {state}{}", replica_table(&status)),
        || vec![host.clone()],
    )
}

async fn wait_for_drain(client: &Client, mut status: Drain, deadline: Instant) -> Result<Drain, Failure> {
    let (name, mut shown) = (sanitize(&status.host), String::new());
    let started = Instant::now();
    let mut online_at = started;
    while !status.drained {
        if !matches!(status.mode.as_str(), "draining" | "maintenance") {
            return Err(Failure::new(Kind::Conflict, format!("the drain of {name} was cancelled")));
        }
        if Instant::now() >= deadline {
            output::note(replica_table(&status).trim_start());
            let hint = format!("The drain continues. Cancel it with muster hosts undrain {name}.");
            return Err(Failure::new(Kind::TimedOut, format!("timed out draining {name}")).hint(hint));
        }
        let host = client.host(&status.host).await?.value;
        if host.state == "online" {
            online_at = Instant::now();
        }
        if host.adopting || online_at.elapsed() >= OFFLINE_GRACE {
            let (cause, hint) = match host.adopting {
                true => ("its removals are on hold", "See muster approve.".to_owned()),
                false => {
                    ("it is offline", format!("If it is permanently down: muster hosts rm {name} --force"))
                }
            };
            let text = format!("the drain of {name} continues, but cannot finish while {cause}");
            return Err(Failure::new(Kind::TimedOut, text).hint(hint));
        }
        let moving: Vec<_> = status.items.iter().filter(|it| it.action != "stay").map(label).collect();
        let progress =
            if moving.is_empty() { "stopping".to_owned() } else { format!("moving {}", moving.join(", ")) };
        if progress != shown {
            output::note(&progress);
            shown = progress;
        }
        tokio::time::sleep(poll_interval(started.elapsed())).await;
        status = client.drain_status(&status.host).await?;
    }
    Ok(status)
}

fn label(item: &DrainItem) -> String {
    sanitize(&format!("{}/{}-{}", item.project, item.service, item.number))
}

fn replica_table(drain: &Drain) -> String {
    if drain.items.is_empty() {
        return String::new();
    }
    let row = |it: &DrainItem| {
        let state = if it.running { "running" } else { "stopped" };
        vec![label(it), state.to_owned(), sanitize(&it.action), or_dash(it.reason.as_deref())]
    };
    format!("\n\n{}", output::table(&["replica", "state", "action", "reason"], drain.items.iter().map(row)))
}

pub(super) async fn undrain(args: &HostsUndrain, global: &Global) -> Result<(), Failure> {
    let (client, format) = (client(&args.target.connection, global)?, args.target.output.format);
    let change = Change::host(&args.target.host, "undrain");
    if !plans::confirm_change(&client, &change, ConfirmFlags { yes: true, dry_run: args.dry_run }, format)
        .await?
    {
        return Ok(());
    }
    let status: Drain = client.apply(&change).await?;
    let text = || format!("host/{} accepts replicas again", sanitize(&status.host));
    output::value(format, &status, text, || vec![status.host.clone()])
}

pub(super) async fn failover(args: &HostsFailover, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let confirmation = ConfirmFlags { yes: true, dry_run: args.dry_run };
    for host in &args.hosts {
        let change = Change::host(host, "failover");
        if plans::confirm_change(&client, &change, confirmation, args.output.format).await? {
            client.apply::<()>(&change).await?;
        }
    }
    if args.dry_run {
        return Ok(());
    }
    let status = client.failover().await?;
    let text = || {
        if status.hosts.is_empty() {
            return "All hosts are responding.".to_owned();
        }
        let rows = status.hosts.iter().map(|it| {
            let at = it.failover_at.as_deref().and_then(countdown);
            vec![sanitize(&it.name), sanitize(&it.state), or_dash(at.as_deref())]
        });
        let mut text = output::table(&["host", "state", "failover in"], rows);
        if let Some(remaining) = status.held_until.as_deref().and_then(countdown) {
            text += &format!("\n\nMany hosts are silent, so rescheduling is on hold for {remaining}.");
            text += "\nIf they are really down: muster hosts failover HOST...";
        }
        text
    };
    output::value(args.output.format, &status, text, || {
        status.hosts.iter().map(|it| it.name.clone()).collect()
    })
}

fn countdown(until: &str) -> Option<String> {
    let remaining = Timestamp::now().duration_until(until.parse().ok()?);
    Some(format!("{} s", remaining.as_secs().max(0)))
}

pub(super) async fn fence(args: &HostsFence, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let request = FenceRequest { project: args.project.clone(), empty_volumes: args.empty_volumes };
    let change = Change::host(&args.host, "fence").with_body(&request);
    if plans::confirm_change(&client, &change, args.confirmation, Format::Table).await? {
        client.apply::<()>(&change).await?;
        let name = sanitize(&args.host);
        output::line(&format!("host/{name} fenced; follow its replicas with muster ps --watch"))?;
    }
    Ok(())
}

pub(super) async fn recover(args: &HostsRecover, global: &Global) -> Result<(), Failure> {
    let limit = transfers::limit(&args.wait)?;
    let client = client(&args.connection, global)?;
    let request =
        RecoverHost { project: args.project.clone(), to: args.to.clone(), empty_volumes: args.empty_volumes };
    let change = Change::host(&args.host, "recover").with_body(&request);
    if !plans::confirm_change(&client, &change, args.confirmation, Format::Table).await? {
        return Ok(());
    }
    let HostRecovery { restores, stranded: mut problems, is_running } = client.apply(&change).await?;
    let began = Instant::now();
    for started in restores {
        let id = started.id.clone();
        let progress = |restore: &Restore| {
            restore
                .finished_at
                .is_none()
                .then(|| format!("restore/{id}: {} on {}", restore.state, restore.host))
        };
        let remaining = limit.map(|limit| limit.saturating_sub(began.elapsed()));
        let Restore { project, volumes, host, error, finished_at, .. } =
            transfers::follow(started, remaining, async || client.restore(&id).await, progress).await?;
        if let Some(error) = error {
            problems.push(format!("restore {id} of {project} failed: {error}"));
            continue;
        }
        let state = if finished_at.is_some() { "succeeded" } else { "started" };
        output::line(&sanitize(&format!(
            "restore/{id} {state}: {} of {project} on {host}",
            volumes.join(", ")
        )))?;
    }
    if !problems.is_empty() {
        return Err(Failure::new(Kind::Partial, sanitize(&problems.join("; "))));
    }
    let result = if is_running { "starts without that data" } else { "fenced" };
    output::line(&format!(
        "host/{} {result}; follow its replicas with muster ps --watch",
        sanitize(&args.host)
    ))
}

pub(super) async fn placement(args: &ServicesShow, global: &Global) -> Result<(), Failure> {
    let (project, name) = split_project_name(&args.service, "service")?;
    let placement = client(&args.connection, global)?.placement(project, name).await?;
    let text = || {
        let rows = placement.replicas.iter().map(|it| {
            let moves =
                it.pinned_by.as_ref().map_or_else(|| "yes".to_owned(), |reason| format!("no: {reason}"));
            vec![it.number.to_string(), sanitize(&it.host), sanitize(&it.reason), sanitize(&moves)]
        });
        let mut text = output::table(&["replica", "host", "reason", "fails over"], rows);
        text.extend(
            placement
                .refusals
                .iter()
                .map(|(host, reason)| format!("\n{} {}", sanitize(host), sanitize(reason))),
        );
        text
    };
    output::value(args.output.format, &placement, text, || {
        placement.replicas.iter().map(|it| it.host.clone()).collect()
    })
}
