//! `muster audit`: lists or exports the audit log. `api_base::audit` defines the entries.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::time::SystemTime;

use api_base::ClientError;
use api_base::audit::{AuditFilter, AuditItem, AuditPage};
use jiff::Timestamp;
use serde_json::Value;

use crate::args::Global;
use crate::args::access::{AuditArgs, ExportFormat};
use crate::context::client;
use crate::failure::{Failure, Kind};
use crate::output::{self, sanitize};
use crate::runtime::runtime;
use crate::time_flag;

/// Number of entries per request.
const PAGE_SIZE: u32 = 500;

/// Lists or exports the audit log.
pub fn audit(args: AuditArgs, global: &Global) -> Result<(), Failure> {
    let AuditArgs { actor, action, object, since, until, limit, export, output, connection } = args;
    let now = SystemTime::now();
    let (since, until) = parse_period(since.as_deref(), until.as_deref(), now)?;
    let filter = AuditFilter { actor, action, object, since, until };
    let client = client(&connection, global)?;
    runtime()?.block_on(async {
        match export {
            Some(format) => write_export(&client, &filter, format).await,
            None => {
                let page = fetch_entries(&client, &filter, limit).await?;
                let table = || {
                    if page.items.is_empty() {
                        return "No audit log entries match.".to_owned();
                    }
                    let header = ["at", "actor", "address", "action", "object", "changes"];
                    output::table(&header, page.items.iter().map(row))
                };
                output::value(output.format, &page, table, || {
                    page.items.iter().map(|item| item.id.clone()).collect()
                })
            }
        }
    })
}

/// Reads `--since` and `--until` as RFC 3339 timestamps.
pub fn parse_period(
    since: Option<&str>,
    until: Option<&str>,
    now: SystemTime,
) -> Result<(Option<String>, Option<String>), Failure> {
    let since = since.map(|text| parse_time("since", text, now)).transpose()?;
    let until = until.map(|text| parse_time("until", text, now)).transpose()?;
    let instant = |text: Option<&str>| text?.parse::<Timestamp>().ok();
    if let (Some(start), Some(end)) = (instant(since.as_deref()), instant(until.as_deref()))
        && end < start
    {
        return Err(Failure::usage(format!("the period ends ({end}) before it begins ({start})"))
            .hint("Give --since the earlier time."));
    }
    Ok((since, until))
}

/// The midnight at which a period begins or ends, so that it includes the day.
fn day_boundary(flag: &str, text: &str) -> Option<String> {
    if flag == "since" && matches!(text, "today" | "yesterday") {
        return Some(format!("{text} 00:00"));
    }
    // The date parser would ignore a time.
    let date = text.parse::<jiff::civil::Date>().ok().filter(|date| date.to_string() == text)?;
    let day = if flag == "since" { date } else { date.tomorrow().ok()? };
    Some(format!("{day} 00:00"))
}

/// Converts a duration before now, a date, or any time of [`time_flag`], to an RFC 3339 timestamp.
pub fn parse_time(flag: &str, text: &str, now: SystemTime) -> Result<String, Failure> {
    if let Some(ago) = model::duration::parse_duration(text) {
        let then = now.checked_sub(ago).and_then(|then| Timestamp::try_from(then).ok());
        let then = then.map(|then| format!("{then:.0}"));
        return then.ok_or_else(|| Failure::usage(format!("--{flag}: {text} is too far in the past")));
    }
    if let Ok(at) = text.parse::<Timestamp>() {
        return Ok(at.to_string());
    }
    match time_flag::resolve(day_boundary(flag, text).as_deref().unwrap_or(text), now) {
        Some(resolved) => Ok(resolved.utc),
        None => Err(Failure::usage(format!("--{flag}: invalid time {text:?}")).hint(format!(
            "Use a duration (30m, 2h, 7d), a date or a time such as {}.",
            time_flag::EXAMPLES
        ))),
    }
}

/// Fetches pages until there are `limit` entries or no more.
async fn fetch_entries(
    client: &api_base::Client,
    filter: &AuditFilter,
    limit: u32,
) -> Result<AuditPage, ClientError> {
    let mut all = client.audit(filter, limit.min(PAGE_SIZE), None).await?;
    loop {
        let remaining = limit.saturating_sub(u32::try_from(all.items.len()).unwrap_or(u32::MAX));
        let (Some(cursor), 1..) = (&all.next_cursor, remaining) else { return Ok(all) };
        let next = client.audit(filter, remaining.min(PAGE_SIZE), Some(cursor)).await?;
        all.items.extend(next.items);
        all.next_cursor = next.next_cursor;
    }
}

fn row(item: &AuditItem) -> Vec<String> {
    vec![
        item.at.clone(),
        sanitize(&item.actor.name),
        sanitize(&item.address),
        sanitize(&item.action),
        sanitize(&item.object),
        sanitize(&changes(item.before.as_ref(), item.after.as_ref())),
    ]
}

/// The fields that differ, as `name: old -> new`. A created or deleted object has only one value for each.
fn changes(before: Option<&Value>, after: Option<&Value>) -> String {
    let [old, new] = [before, after].map(|value| value.map(|it| fields("", it)).unwrap_or_default());
    let names: BTreeSet<_> = old.keys().chain(new.keys()).collect();
    let describe = |name: &String| {
        let text = match (old.get(name), new.get(name)) {
            (old, new) if old == new => return None,
            (Some(only), None) | (None, Some(only)) if old.is_empty() || new.is_empty() => only.clone(),
            (old, new) => [old, new].map(|it| it.map_or("none", String::as_str)).join(" -> "),
        };
        Some(if name.is_empty() { text } else { format!("{name}: {text}") })
    };
    names.into_iter().filter_map(describe).collect::<Vec<_>>().join("; ")
}

/// The values in a document that are not empty, by their dotted path. Times are stored in milliseconds.
fn fields(path: &str, value: &Value) -> BTreeMap<String, String> {
    let child = |name: &str| if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") };
    let plain = |it: &Value| it.as_str().map_or_else(|| it.to_string(), str::to_owned);
    let seconds = value.as_i64().filter(|at| path.ends_with("_at") && *at > 0).map(|at| at / 1000);
    let time = seconds.and_then(|at| Timestamp::from_second(at).ok()).map(|at| at.to_string());
    let text = match value {
        Value::Null => String::new(),
        Value::Object(all) => return all.iter().flat_map(|(name, it)| fields(&child(name), it)).collect(),
        Value::Array(all) if all.iter().any(|it| it.is_object() || it.is_array()) => {
            return all
                .iter()
                .zip(1..)
                .flat_map(|(it, number)| fields(&child(&number.to_string()), it))
                .collect();
        }
        Value::Array(all) => all.iter().map(plain).collect::<Vec<_>>().join(", "),
        _ => time.unwrap_or_else(|| plain(value)),
    };
    (!text.is_empty()).then(|| (path.to_owned(), text)).into_iter().collect()
}

/// Why an export ended early. A closed pipe (`| head`) is not an error.
enum ExportAbort {
    BrokenPipe,
    Failed(Failure),
}

impl From<ClientError> for ExportAbort {
    fn from(error: ClientError) -> Self {
        Self::Failed(error.into())
    }
}

async fn write_export(
    client: &api_base::Client,
    filter: &AuditFilter,
    format: ExportFormat,
) -> Result<(), Failure> {
    let format = match format {
        ExportFormat::Csv => "csv",
        ExportFormat::Ndjson => "ndjson",
    };
    let write = |chunk: &[u8]| {
        let mut out = io::stdout().lock();
        // A file or pipe gets the exact bytes.
        let escaped = io::IsTerminal::is_terminal(&out)
            .then(|| crate::output::escape(&String::from_utf8_lossy(chunk).replace("\r\n", "\n")));
        match out.write_all(escaped.as_ref().map_or(chunk, String::as_bytes)).and_then(|()| out.flush()) {
            Ok(()) => Ok(()),
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Err(ExportAbort::BrokenPipe),
            Err(error) => {
                Err(ExportAbort::Failed(Failure::new(Kind::Failed, format!("cannot write output: {error}"))))
            }
        }
    };
    match client.export_audit(filter, format, write).await {
        Ok(()) | Err(ExportAbort::BrokenPipe) => Ok(()),
        Err(ExportAbort::Failed(failure)) => Err(failure),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn formats_timestamp_fields_and_leaves_other_numbers() {
        let entry =
            serde_json::json!({"expires_at": 1_764_471_845_000_u64, "priority": 10, "revoked_at": null});
        assert_eq!(changes(None, Some(&entry)), "expires_at: 2025-11-30T03:04:05Z; priority: 10");
    }

    #[test]
    fn shows_only_what_changed() {
        let before = serde_json::json!({"name": "ann", "role": "viewer", "scope": {"projects": ["a", "b"]}});
        let after = serde_json::json!({"name": "ann", "role": "admin", "rules": [{"path": "/"}]});
        let expected = "role: viewer -> admin; rules.1.path: none -> /; scope.projects: a, b -> none";
        assert_eq!(changes(Some(&before), Some(&after)), expected);
    }

    #[test]
    fn a_period_includes_its_dates_and_cannot_end_before_it_begins() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(10 * 86_400);
        let read = |since, until| parse_period(Some(since), Some(until), now).map_err(|it| it.to_string());
        assert_eq!(day_boundary("since", "2027-01-31").as_deref(), Some("2027-01-31 00:00"));
        assert_eq!(day_boundary("until", "2027-01-31").as_deref(), Some("2027-02-01 00:00"));
        assert_eq!(day_boundary("since", "2027-01-31 14:05"), None);
        assert!(read("5m", "1m").is_ok() && read("1m", "1m").is_ok());
        assert!(read("1m", "5m").unwrap_err().contains("before it begins"));
    }

    #[test]
    fn parses_timestamps_and_relative_times() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(10 * 86_400);
        let read = |text| parse_time("since", text, now).map_err(|failure| failure.to_string());
        assert_eq!(read("30m").as_deref(), Ok("1970-01-10T23:30:00Z"));
        assert_eq!(read("2h").as_deref(), Ok("1970-01-10T22:00:00Z"));
        assert_eq!(read("7d").as_deref(), Ok("1970-01-04T00:00:00Z"));
        assert_eq!(read("2026-11-30T03:04:05+01:00").as_deref(), Ok("2026-11-30T02:04:05Z"));
        assert_eq!(read("yesterday 14:00 UTC").as_deref(), Ok("1970-01-10T14:00:00Z"));
        assert_eq!(read("yesterday"), read("yesterday 00:00"));
        assert_eq!(read("someday"), Err("--since: invalid time \"someday\"".to_owned()));
    }
}
