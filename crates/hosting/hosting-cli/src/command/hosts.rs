//! `muster hosts`: list, show, change and remove hosts. Adding one is in `super::join`.

mod upgrades;

use cli_base::args::{Format, Global};
use cli_base::conditions;
use cli_base::confirmation::confirm;
use cli_base::failure::{Failure, Kind};
use cli_base::output;
use cli_base::output::{bytes, sanitize};
use cli_base::runtime::runtime;
use hosting_api::adoption::ComposeProject;
use hosting_api::client::plans::Change;
use hosting_api::hosts::{ChangeHost, Host, JoinToken};

use super::{availability, join, key_value_lines, or_dash, plans, pluralize, print_or_watch};
use crate::args::hosts::{
    HostTokensArgs, HostTokensList, HostTokensRevoke, HostTokensVerb, HostsArgs, HostsList, HostsLog,
    HostsRm, HostsRotateToken, HostsSet, HostsShow, HostsVerb,
};
use crate::client;

/// Adds, shows, changes and removes hosts.
pub fn hosts(args: HostsArgs, global: &Global) -> Result<(), Failure> {
    let runtime = runtime()?;
    match args.verb {
        HostsVerb::Add(args) => runtime.block_on(join::add(args, global)),
        HostsVerb::List(args) => runtime.block_on(list(&args, global)),
        HostsVerb::Show(args) => runtime.block_on(show(&args, global)),
        HostsVerb::Set(args) => runtime.block_on(set(args, global)),
        HostsVerb::Drain(args) => runtime.block_on(availability::drain(&args, global)),
        HostsVerb::Undrain(args) => runtime.block_on(availability::undrain(&args, global)),
        HostsVerb::Failover(args) => runtime.block_on(availability::failover(&args, global)),
        HostsVerb::Recover(args) => runtime.block_on(availability::recover(&args, global)),
        HostsVerb::Fence(args) => runtime.block_on(availability::fence(&args, global)),
        HostsVerb::Rm(args) => runtime.block_on(rm(&args, global)),
        HostsVerb::Upgrade(args) => runtime.block_on(upgrades::upgrade(args, global)),
        HostsVerb::Upgrades(verb) => runtime.block_on(upgrades::upgrades(verb, global)),
        HostsVerb::RotateToken(args) => runtime.block_on(rotate_token(&args, global)),
        HostsVerb::Log(args) => runtime.block_on(log(&args, global)),
        HostsVerb::Tokens(HostTokensArgs { verb: HostTokensVerb::List(args) }) => {
            runtime.block_on(tokens(&args, global))
        }
        HostsVerb::Tokens(HostTokensArgs { verb: HostTokensVerb::Revoke(args) }) => {
            runtime.block_on(revoke(&args, global))
        }
    }
}

async fn list(args: &HostsList, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    print_or_watch(&client, args.watch, async || {
        let hosts = client.hosts().await?;
        let table = || {
            if hosts.items.is_empty() {
                return "No hosts yet. Add one: muster hosts add".to_owned();
            }
            let head = [
                "name",
                "state",
                "health",
                "replicas",
                "engine",
                "cpu",
                "memory",
                "disk free",
                "agent",
                "last seen",
                "problem",
            ];
            output::table(&head, hosts.items.iter().map(row))
        };
        let names = || hosts.items.iter().map(|host| host.name.clone()).collect();
        output::value(args.output.format, &hosts, table, names)
    })
    .await
}

fn row(host: &Host) -> Vec<String> {
    vec![
        sanitize(&host.name),
        state(host),
        conditions::cell(&host.conditions),
        format!("{}/{}", host.ready, host.replicas),
        or_dash(host.engine.as_deref()),
        host.cpu_used.map_or_else(|| "-".to_owned(), |share| format!("{:.0} %", share * 100.0)),
        memory(host),
        bytes(host.disk_free_bytes),
        or_dash(Some(&host.agent_version)),
        last_seen(host),
        or_dash(host.problems.first().map(String::as_str)),
    ]
}

/// The host's state, mode and adoption flag, as the API and console name them.
fn state(host: &Host) -> String {
    let mode = (host.mode != "normal").then_some(host.mode.as_str());
    let adopting = host.adopting.then_some("adopting");
    [Some(host.state.as_str()), mode, adopting].into_iter().flatten().collect::<Vec<_>>().join(", ")
}

/// "now" for a connected host. Checks the address, because a host stays online briefly after it disconnects.
fn last_seen(host: &Host) -> String {
    match host.address {
        Some(_) => "now".to_owned(),
        None => or_dash(host.last_seen.as_deref()),
    }
}

fn memory(host: &Host) -> String {
    match host.memory_available_bytes {
        Some(free) => format!("{} of {} free", bytes(free), bytes(host.memory_bytes)),
        None => bytes(host.memory_bytes),
    }
}

async fn show(args: &HostsShow, global: &Global) -> Result<(), Failure> {
    #[derive(serde::Serialize)]
    struct HostView<'a> {
        #[serde(flatten)]
        host: &'a Host,
        compose_projects: &'a [ComposeProject],
    }
    let client = client(&args.connection, global)?;
    let host = client.host(&args.host).await?.value;
    let projects = match client.compose_projects(&args.host).await {
        Ok(list) => list.items,
        // They belong to no scope, so a scoped user sees the host without them.
        Err(error) if error.status() == Some(403) => Vec::new(),
        Err(error) => return Err(error.into()),
    };
    let text = || details(&host) + &compose_projects(&host, &projects);
    output::value(args.output.format, &HostView { host: &host, compose_projects: &projects }, text, || {
        vec![host.name.clone()]
    })
}

fn compose_projects(host: &Host, projects: &[ComposeProject]) -> String {
    if projects.is_empty() {
        return String::new();
    }
    let row = |it: &ComposeProject| {
        let running = format!("{}/{}", it.running, it.containers.len());
        vec![
            sanitize(&it.name),
            running,
            or_dash(Some(&it.directory)),
            or_dash(Some(&it.volumes.join(", "))),
            or_dash(it.adopted_as.as_deref()),
        ]
    };
    let table = output::table(
        &["compose project", "running", "directory", "volumes", "adopted as"],
        projects.iter().map(row),
    );
    format!("\n\n{table}\n\nTake one over from its directory: muster adopt {} PROJECT", sanitize(&host.name))
}

fn details(host: &Host) -> String {
    let since = host.since.as_deref().map_or_else(String::new, |since| format!(" since {since}"));
    let sync = if host.in_sync { "desired state applied" } else { "latest desired state not applied yet" };
    let mut lines = vec![
        ("name", sanitize(&host.name)),
        ("id", host.id.clone()),
        ("state", format!("{}{since}", state(host))),
        ("health", conditions::cell(&host.conditions)),
        ("replicas", format!("{} of {} ready", host.ready, host.replicas)),
        ("sync", format!("{sync} (generation {})", host.generation)),
        ("address", or_dash(host.address.as_deref())),
        ("agent", or_dash(Some(&host.agent_version))),
        ("engine", or_dash(host.engine.as_deref())),
        (
            "system",
            format!("{}, kernel {}, {}", sanitize(&host.os), sanitize(&host.kernel), sanitize(&host.arch)),
        ),
        ("processors", host.cpus.to_string()),
        ("memory", memory(host)),
        ("disk", format!("{} of {} free", bytes(host.disk_free_bytes), bytes(host.disk_total_bytes))),
        ("labels", or_dash(Some(&cli_base::labels::labels_text(&host.labels)))),
        ("allowed paths", or_dash(Some(&host.allowed_paths.join(", ")))),
        ("joined", host.joined_at.clone()),
        ("last seen", last_seen(host)),
        ("machine id", sanitize(&host.machine_id)),
    ];
    lines.extend(host.clock_skew_ms.map(|skew| ("clock", format!("{skew} ms off"))));
    let problems = host.problems.iter().map(|problem| format!("\n  {}", sanitize(problem)));
    let [own, log] = ["show", "log"].map(|verb| format!("muster hosts {verb} {}", host.name));
    let shown = cli_base::conditions::shown_by(&host.conditions, &own, &log);
    let mut head = key_value_lines(&lines) + &super::services::condition_lines(&shown);
    if !host.missing_features.is_empty() {
        head += "\n\nmissing features, because it uses the published wire format";
        head.extend(host.missing_features.iter().map(|it| format!("\n  {}", sanitize(it))));
    }
    match host.problems.is_empty() {
        true => head,
        false => head + "\n\nproblems" + &problems.collect::<String>(),
    }
}

async fn set(args: HostsSet, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let response = client.host(&args.host).await?;
    let host = &response.value;
    let change = build_change(&args, host)?;
    // Ask for confirmation only if the change removes something.
    let confirmation = cli_base::args::ConfirmFlags {
        yes: args.confirmation.yes || change.adopting != Some(false),
        ..args.confirmation
    };
    if !plans::confirm_change(
        &client,
        &Change::update_host(&host.id, &change),
        confirmation,
        args.output.format,
    )
    .await?
    {
        return Ok(());
    }
    let host = client.change_host(&host.id, response.etag.as_deref(), &change).await?;
    let table = || format!("host/{} updated", sanitize(&host.name));
    output::value(args.output.format, &host, table, || vec![host.name.clone()])
}

/// Builds the change request from the flags and the host's current settings.
fn build_change(args: &HostsSet, host: &Host) -> Result<ChangeHost, Failure> {
    let labels = match args.labels.is_empty() {
        true => None,
        false => {
            let change = cli_base::labels::parse_label_edits(&args.labels)?;
            let mut labels = host.labels.clone();
            labels.extend(change.set);
            labels.retain(|key, _| !change.remove.contains(key));
            Some(labels)
        }
    };
    let has_paths = !args.allow_path.is_empty() || !args.forbid_path.is_empty();
    let allowed_paths = has_paths.then(|| {
        let mut paths = host.allowed_paths.clone();
        paths.extend(args.allow_path.iter().filter(|path| !host.allowed_paths.contains(path)).cloned());
        paths.retain(|path| !args.forbid_path.contains(path));
        paths
    });
    let mode = match (args.cordon, args.uncordon) {
        (true, _) => Some("cordoned".to_owned()),
        (_, true) => Some("normal".to_owned()),
        _ => None,
    };
    Ok(ChangeHost { name: args.name.clone(), labels, mode, allowed_paths, adopting: args.adopting })
}

async fn rm(args: &HostsRm, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let host = client.host(&args.host).await?.value;
    let change = Change::remove_host(&host.id, args.force);
    if plans::confirm_change(&client, &change, args.confirmation, Format::Table).await? {
        client.apply::<()>(&change).await?;
        output::line(&format!("host/{} removed", sanitize(&host.name)))?;
    }
    Ok(())
}

async fn rotate_token(args: &HostsRotateToken, global: &Global) -> Result<(), Failure> {
    client(&args.connection, global)?.rotate_host_token(&args.host).await?;
    output::line(&format!(
        "Host {} has a new token. The old one expires in 10 minutes.",
        sanitize(&args.host)
    ))
}

async fn log(args: &HostsLog, global: &Global) -> Result<(), Failure> {
    let log = client(&args.connection, global)?.host_log(&args.host, Some(args.tail)).await?;
    let table = || {
        if log.items.is_empty() {
            return "No logs from this host. If it cannot connect, run sudo muster agent doctor on it."
                .to_owned();
        }
        let line = |line: &hosting_api::hosts::HostLogLine| {
            format!(
                "{}  {:<6}  {:<7}  {}",
                line.at,
                sanitize(&line.level),
                sanitize(&line.source),
                sanitize(&line.text)
            )
        };
        log.items.iter().map(line).collect::<Vec<_>>().join("\n")
    };
    output::value(args.output.format, &log, table, || {
        log.items.iter().map(|line| sanitize(&line.text)).collect()
    })
}

async fn tokens(args: &HostTokensList, global: &Global) -> Result<(), Failure> {
    let tokens = client(&args.connection, global)?.join_tokens().await?;
    let table = || {
        if tokens.items.is_empty() {
            return "No join tokens yet. Create one: muster hosts add".to_owned();
        }
        let head = ["id", "state", "for", "by", "expires", "joined"];
        output::table(&head, tokens.items.iter().map(token_row))
    };
    output::value(args.output.format, &tokens, table, || {
        tokens.items.iter().map(|token| token.id.clone()).collect()
    })
}

fn token_row(token: &JoinToken) -> Vec<String> {
    let purpose = match (&token.for_host, token.host_name.as_str()) {
        (Some(host), _) => format!("replaces {}", sanitize(host)),
        (None, name) => or_dash(Some(name)),
    };
    vec![
        token.id.clone(),
        token.state.clone(),
        purpose,
        sanitize(&token.created_by),
        token.expires_at.clone(),
        or_dash(token.used_by.as_deref()),
    ]
}

async fn revoke(args: &HostTokensRevoke, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let tokens = client.join_tokens().await?;
    let token = tokens.items.iter().find(|token| token.id == args.id);
    let token = token.ok_or_else(|| {
        Failure::new(Kind::NotFound, format!("join token {} not found", sanitize(&args.id)))
            .hint("See `muster hosts tokens list`.")
    })?;
    if !args.yes {
        let id = &token.id;
        confirm(&format!("Revoke join token {id} ({}): machines can no longer join with it.", token.state))?;
    }
    client.revoke_join_token(&args.id).await?;
    output::line(&format!("Join token {} revoked.", sanitize(&args.id)))
}
