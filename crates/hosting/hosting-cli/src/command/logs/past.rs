//! Prints past lines. Without a line count, they are printed as they arrive. Incomplete output fails the command.

use std::collections::{BTreeMap, VecDeque};

use cli_base::failure::{Failure, Kind};
use cli_base::output;
use cli_base::output::sanitize;
use hosting_api::Client;
use hosting_api::services::{LogLine, Logs, LogsEnd};

use super::line::Printer;
use super::{LogTarget, MAX_QUERY_LINES, ensure_replica_exists};

/// Prints all lines.
pub(super) async fn print_all(
    client: &Client,
    target: &LogTarget<'_>,
    printer: &mut Printer,
) -> Result<(), Failure> {
    let mut logs = client.read_logs(target.project, target.service, None, &target.query).await?;
    let mut is_empty = true;
    while let Some(lines) = logs.next_batch().await {
        is_empty = false;
        if printer.items(&lines)?.is_break() {
            return Ok(());
        }
    }
    if is_empty {
        check_replica(client, target).await?;
    }
    let end = logs.into_end();
    printer.finish_items(&end)?;
    conclude(&end.missing, end.incomplete)
}

/// Prints the last lines of each service, in time order.
pub(super) async fn print_tail(
    client: &Client,
    target: &LogTarget<'_>,
    count: u32,
    printer: &mut Printer,
) -> Result<(), Failure> {
    let has_period = target.query.since.is_some() || target.query.until.is_some();
    let mut logs = match count {
        // Only the server knows which services the project had in a period.
        1.. if has_period && target.service.is_none() => stream_tail(client, target, count).await?,
        0..=MAX_QUERY_LINES => query_tail(client, target).await?,
        _ => stream_tail(client, target, count).await?,
    };
    if logs.items.is_empty() {
        check_replica(client, target).await?;
    }
    // The server returns at least one line.
    if count == 0 {
        logs.items.clear();
    }
    logs.items.sort_by(|one, other| one.at.cmp(&other.at));
    printer.print_all(&logs)?;
    conclude(&logs.missing, logs.incomplete)
}

/// Lets the hosts find the last lines.
async fn query_tail(client: &Client, target: &LogTarget<'_>) -> Result<Logs, Failure> {
    // Hosts keep the logs of services that no longer exist.
    let names = match (target.service, &target.query.deployment) {
        (Some(name), _) => vec![name.to_owned()],
        (None, Some(id)) => client.deployment(id).await?.services.into_iter().map(|it| it.name).collect(),
        (None, None) => target.services(client).await?.into_iter().map(|it| it.name).collect(),
    };
    let mut all = Logs { items: Vec::new(), missing: Vec::new(), incomplete: false };
    for name in names {
        let mut found = client.logs(target.project, &name, &target.query).await?;
        found.missing.retain(|text| !all.missing.contains(text));
        all.missing.extend(found.missing);
        all.items.extend(found.items);
        all.incomplete |= found.incomplete;
    }
    Ok(all)
}

/// Keeps the last lines here, so that neither the hosts nor the server hold them.
async fn stream_tail(client: &Client, target: &LogTarget<'_>, count: u32) -> Result<Logs, Failure> {
    let mut logs = client.read_logs(target.project, target.service, Some(count), &target.query).await?;
    let mut by_service = BTreeMap::<String, VecDeque<LogLine>>::new();
    while let Some(lines) = logs.next_batch().await {
        for line in lines {
            let service = line.replica.rsplit_once('-').map_or("", |(service, _number)| service);
            let kept = by_service.entry(service.to_owned()).or_default();
            if kept.len() == count as usize {
                kept.pop_front();
            }
            kept.push_back(line);
        }
    }
    let LogsEnd { missing, incomplete } = logs.into_end();
    Ok(Logs { items: by_service.into_values().flatten().collect(), missing, incomplete })
}

async fn check_replica(client: &Client, target: &LogTarget<'_>) -> Result<(), Failure> {
    if target.query.replica.is_none() {
        return Ok(());
    }
    ensure_replica_exists(target, &target.services(client).await?)
}

fn conclude(missing: &[String], incomplete: bool) -> Result<(), Failure> {
    if incomplete {
        let message = format!("the logs are incomplete: {}", sanitize(&missing.join(". ")));
        return Err(Failure::new(Kind::Partial, message));
    }
    missing.iter().for_each(|text| output::warning(&sanitize(text)));
    Ok(())
}
