//! `muster hosts drain`, `undrain`, `failover` and `fence`, and `muster services placement`.

use std::time::{Duration, Instant};

use cli_base::args::Global;
use cli_base::confirmation::{confirm_changes, confirm_changes_as};
use cli_base::failure::{Failure, Kind};
use cli_base::output;
use cli_base::output::sanitize;
use hosting_api::Client;
use hosting_api::availability::{Drain, DrainItem, DrainRequest, FenceRequest};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::{or_dash, split_project_name};
use crate::args::hosts::{HostsDrain, HostsFailover, HostsFence, HostsShow};
use crate::args::services::ServicesShow;
use crate::client;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(super) async fn drain(args: &HostsDrain, global: &Global) -> Result<(), Failure> {
    let timeout = cli_base::input::duration("timeout", &args.timeout)?;
    let (client, format) = (client(&args.target.connection, global)?, args.target.output.format);
    let preview = client.drain_status(&args.target.host).await?;
    let (host, name) = (&preview.host, sanitize(&preview.host));
    let remaining_action =
        if args.stop { "are stopped afterwards" } else { "keep running (--stop stops them)" };
    let plan =
        format!("Drain host {name}. Replicas that stay {remaining_action}.{}", replica_table(&preview));
    if !confirm_changes_as(args.confirmation, format, &preview, &plan)? {
        return Ok(());
    }
    let deadline = Instant::now() + timeout;
    let mut status = client.drain_host(host, &DrainRequest { stop: false }).await?;
    if !args.no_wait {
        status = wait_for_drain(&client, status, deadline).await?;
    }
    if args.stop {
        status =
            wait_for_drain(&client, client.drain_host(host, &DrainRequest { stop: true }).await?, deadline)
                .await?;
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
    while !status.drained {
        if !matches!(status.mode.as_str(), "draining" | "maintenance") {
            return Err(Failure::new(Kind::Conflict, format!("the drain of {name} was cancelled")));
        }
        if Instant::now() >= deadline {
            output::note(replica_table(&status).trim_start());
            let hint = format!("The drain continues. Cancel it with muster hosts undrain {name}.");
            return Err(Failure::new(Kind::TimedOut, format!("timed out draining {name}")).hint(hint));
        }
        let moving: Vec<_> = status.items.iter().filter(|it| it.action != "stay").map(label).collect();
        let progress =
            if moving.is_empty() { "stopping".to_owned() } else { format!("moving {}", moving.join(", ")) };
        if progress != shown {
            output::note(&progress);
            shown = progress;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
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

pub(super) async fn undrain(args: &HostsShow, global: &Global) -> Result<(), Failure> {
    let status = client(&args.connection, global)?.undrain_host(&args.host).await?;
    let text = || format!("host/{} accepts replicas again", sanitize(&status.host));
    output::value(args.output.format, &status, text, || vec![status.host.clone()])
}

pub(super) async fn failover(args: &HostsFailover, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    for host in &args.hosts {
        client.fail_over_host(host).await?;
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
    let remaining = OffsetDateTime::parse(until, &Rfc3339).ok()? - OffsetDateTime::now_utc();
    Some(format!("{} s", remaining.whole_seconds().max(0)))
}

pub(super) async fn fence(args: &HostsFence, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let mut preview = client.drain_status(&args.host).await?;
    preview.items.retain(|it| args.project.as_ref().is_none_or(|project| *project == it.project));
    let name = sanitize(&preview.host);
    let data = match args.empty_volumes {
        true => "Services with data start with EMPTY volumes; the old data stays on the host.",
        false => "Services with data stay stranded (--empty-volumes moves them without their data).",
    };
    let rows = preview.items.iter().map(|it| vec![label(it), or_dash(it.reason.as_deref())]);
    let plan = format!(
        "Declare host {name} dead, cordon it, and start its replicas elsewhere.\n{data}\n\
         Make sure that it is powered off: otherwise its singletons run twice until it reconnects.\n\
         So they do if it boots again, unless they set x-muster.wait_for_server.\n\n{}",
        output::table(&["replica", "stranded because"], rows)
    );
    if confirm_changes(args.confirmation, &plan)? {
        let request = FenceRequest { project: args.project.clone(), empty_volumes: args.empty_volumes };
        client.fence_host(&preview.host, &request).await?;
        output::line(&format!("host/{name} fenced; follow its replicas with muster ps --watch"))?;
    }
    Ok(())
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
