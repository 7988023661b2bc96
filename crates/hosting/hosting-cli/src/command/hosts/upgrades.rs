//! `muster hosts upgrade` and `muster hosts upgrades`: uploads signed binaries and follows the waves.

use std::io::Read as _;
use std::path::Path;
use std::time::Duration;

use cli_base::args::{Format, Global};
use cli_base::confirmation::confirm_changes_as;
use cli_base::failure::{Failure, Kind};
use cli_base::input::{self, duration};
use cli_base::output;
use cli_base::output::sanitize;
use cli_base::progress::ProgressDisplay;
use hosting_api::Client;
use hosting_api::upgrades::{AgentBinary, HostUpgrade, NewHostUpgrade, UpgradedHost};
use sha2::{Digest, Sha256};

use super::{or_dash, pluralize};
use crate::args::hosts::{HostUpgradesVerb, HostsUpgrade};
use crate::client;

pub(super) async fn upgrade(args: HostsUpgrade, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let mut new = NewHostUpgrade {
        binaries: args
            .binary
            .iter()
            .map(|path| inspect_binary(path, args.arch.as_deref()))
            .collect::<Result<_, _>>()?,
        timeout_seconds: Some(
            duration("connect-timeout", &args.connect_timeout)?.as_secs().try_into().unwrap_or(u32::MAX),
        ),
        hosts: args.hosts,
        batch_size: Some(args.batch_size),
        dry_run: true,
    };
    let plan = client.upgrade_hosts(&new).await?;
    let pending = plan.hosts.iter().filter(|it| it.state == "pending").count();
    let question = format!("{}\nUpgrade the agent on {}.", table(&plan), pluralize(pending, "host", "hosts"));
    let format = args.output.format;
    if !confirm_changes_as(args.confirmation, format, &plan, &question)? {
        return Ok(());
    }
    for (path, binary) in args.binary.iter().zip(&new.binaries) {
        output::note(&format!("Uploading {} ({})", path.display(), binary.arch));
        let file = tokio::fs::File::open(path)
            .await
            .map_err(|error| Failure::of(&error).at(&path.display().to_string()))?;
        client.upload_agent_binary(&binary.sha256, file).await?;
    }
    new.dry_run = false;
    let started = client.upgrade_hosts(&new).await?;
    if args.no_wait {
        return print(format, &started);
    }
    let finished = follow(&client, started).await?;
    print(format, &finished)?;
    check_outcome(&finished)
}

pub(super) async fn upgrades(verb: HostUpgradesVerb, global: &Global) -> Result<(), Failure> {
    match verb {
        HostUpgradesVerb::List(args) => {
            let list = client(&args.connection, global)?.host_upgrades().await?;
            let row = |it: &HostUpgrade| {
                let hosts = format!("{}/{}", upgraded_hosts(it), it.hosts.len());
                vec![
                    it.id.to_string(),
                    sanitize(&it.state),
                    hosts,
                    sanitize(&it.created_by),
                    sanitize(&it.created_at),
                ]
            };
            let table = || match list.items.is_empty() {
                true => "No upgrades yet. Start one: muster hosts upgrade --binary FILE".to_owned(),
                false => {
                    output::table(&["id", "state", "hosts", "by", "started"], list.items.iter().map(row))
                }
            };
            output::value(args.output.format, &list, table, || {
                list.items.iter().map(|it| it.id.to_string()).collect()
            })
        }
        HostUpgradesVerb::Show(args) => {
            print(args.output.format, &client(&args.connection, global)?.host_upgrade(args.id).await?)
        }
        HostUpgradesVerb::Cancel(args) => {
            let upgrade = client(&args.connection, global)?.cancel_host_upgrade(args.id).await?;
            let text =
                || format!("Upgrade {} is cancelled. Hosts that have started will finish.", upgrade.id);
            output::value(args.output.format, &upgrade, text, || vec![upgrade.id.to_string()])
        }
    }
}

/// Hashes a binary, and reads its architecture and signature.
fn inspect_binary(path: &Path, arch: Option<&str>) -> Result<AgentBinary, Failure> {
    let unreadable = |error: std::io::Error| Failure::usage(format!("{}: {error}", path.display()));
    let (mut file, mut digest) = (std::fs::File::open(path).map_err(unreadable)?, Sha256::new());
    let (mut buffer, mut machine) = (vec![0; 256 << 10], None);
    while let count @ 1.. = file.read(&mut buffer).map_err(unreadable)? {
        machine.get_or_insert_with(|| elf_machine(&buffer[..count]));
        digest.update(&buffer[..count]);
    }
    let signature = path.with_added_extension("minisig");
    let mut binary = AgentBinary { sha256: hex::encode(digest.finalize()), ..AgentBinary::default() };
    let signature_file = std::fs::File::open(&signature).map_err(|error| {
        Failure::usage(format!("{}: {error}", signature.display()))
            .hint(format!("Sign the binary with: minisign -S -m {}", path.display()))
    })?;
    binary.signature = input::text(signature_file, &signature.display().to_string())?;
    let arch = machine.flatten().or(arch).ok_or_else(|| {
        Failure::usage(format!("{} is not a Linux binary for x86_64 or aarch64", path.display()))
            .hint("Unpack it if it is an archive, or name its architecture with --arch.")
    })?;
    arch.clone_into(&mut binary.arch);
    Ok(binary)
}

fn elf_machine(header: &[u8]) -> Option<&'static str> {
    match header.strip_prefix(b"\x7fELF")?.get(14..16)? {
        [62, 0] => Some("x86_64"),
        [183, 0] => Some("aarch64"),
        _ => None,
    }
}

async fn follow(client: &Client, mut upgrade: HostUpgrade) -> Result<HostUpgrade, Failure> {
    output::note(&format!("Upgrade {} has started. It continues if you interrupt this command.", upgrade.id));
    let mut display = ProgressDisplay::default();
    while upgrade.state == "running" {
        let wave = upgrade.hosts.iter().filter_map(|it| it.wave).max();
        let line = |it: &UpgradedHost| {
            format!("wave {}: {} {}", it.wave.unwrap_or(0), sanitize(&it.name), sanitize(&it.state))
        };
        let current = upgrade.hosts.iter().filter(|it| it.wave.is_some() && it.wave == wave);
        display.show_all(&current.take(20).map(line).collect::<Vec<_>>());
        tokio::time::sleep(Duration::from_millis(500)).await;
        match client.host_upgrade(upgrade.id).await {
            Err(error) if error.is_outage() => display.show_outage(&error.to_string()),
            result => upgrade = result?,
        }
    }
    Ok(upgrade)
}

/// The number of hosts that run the new binary.
fn upgraded_hosts(upgrade: &HostUpgrade) -> usize {
    upgrade.hosts.iter().filter(|it| matches!(it.state.as_str(), "upgraded" | "unchanged")).count()
}

fn print(format: Format, upgrade: &HostUpgrade) -> Result<(), Failure> {
    let hosts = format!("{} of {}", upgraded_hosts(upgrade), pluralize(upgrade.hosts.len(), "host", "hosts"));
    let text = || {
        format!("{}\nUpgrade {}: {}, {hosts} upgraded", table(upgrade), upgrade.id, sanitize(&upgrade.state))
    };
    output::value(format, upgrade, text, || vec![upgrade.id.to_string()])
}

fn table(upgrade: &HostUpgrade) -> String {
    let row = |it: &UpgradedHost| {
        let wave = it.wave.map(|wave| wave.to_string());
        let cells = [
            Some(&it.name),
            wave.as_ref(),
            Some(&it.state),
            Some(&it.from_version),
            it.to_version.as_ref(),
            it.reason.as_ref(),
        ];
        cells.map(|cell| or_dash(cell.map(String::as_str))).to_vec()
    };
    output::table(&["host", "wave", "state", "from", "to", "reason"], upgrade.hosts.iter().map(row))
}

fn check_outcome(upgrade: &HostUpgrade) -> Result<(), Failure> {
    if let Some(host) = upgrade.hosts.iter().find(|it| matches!(it.state.as_str(), "failed" | "rolled_back"))
    {
        let outcome = if host.state == "failed" { "was not upgraded" } else { "rolled back" };
        return Err(Failure::new(
            Kind::Failed,
            format!("{} {outcome}: {}", sanitize(&host.name), or_dash(host.reason.as_deref())),
        ));
    }
    match upgrade.hosts.iter().filter(|it| it.state == "skipped").count() {
        0 => Ok(()),
        skipped => Err(Failure::new(
            Kind::Partial,
            format!("{} skipped", pluralize(skipped, "host was", "hosts were")),
        )),
    }
}
