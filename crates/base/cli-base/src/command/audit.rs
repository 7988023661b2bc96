//! `muster audit`: lists or exports the audit log. `api_base::audit` defines the entries.

use std::io::{self, Write};
use std::time::SystemTime;

use api_base::ClientError;
use api_base::audit::{AuditFilter, AuditItem, AuditPage};
use serde_json::Value;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::args::Global;
use crate::args::access::{AuditArgs, ExportFormat};
use crate::context::client;
use crate::failure::{Failure, Kind};
use crate::output::{self, sanitize};
use crate::runtime::runtime;

/// Number of entries per request.
const PAGE_SIZE: u32 = 500;

/// Lists or exports the audit log.
pub fn audit(args: AuditArgs, global: &Global) -> Result<(), Failure> {
    let AuditArgs { actor, action, object, since, until, limit, export, output, connection } = args;
    let now = SystemTime::now();
    let since = since.map(|text| parse_time("since", &text, now)).transpose()?;
    let until = until.map(|text| parse_time("until", &text, now)).transpose()?;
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
                    let header = ["at", "actor", "address", "action", "object", "before", "after"];
                    output::table(&header, page.items.iter().map(row))
                };
                output::value(output.format, &page, table, || {
                    page.items.iter().map(|item| item.id.clone()).collect()
                })
            }
        }
    })
}

/// Converts a timestamp or a relative duration to an RFC 3339 timestamp.
pub fn parse_time(flag: &str, text: &str, now: SystemTime) -> Result<String, Failure> {
    if let Some(ago) = model::duration::parse_duration(text) {
        let then = OffsetDateTime::from(now).checked_sub(ago.try_into().unwrap_or(time::Duration::ZERO));
        let then =
            then.and_then(|then| then.replace_nanosecond(0).ok()).and_then(|then| then.format(&Rfc3339).ok());
        return then.ok_or_else(|| Failure::usage(format!("--{flag}: {text} is too far in the past")));
    }
    match OffsetDateTime::parse(text, &Rfc3339) {
        Ok(_) => Ok(text.to_owned()),
        Err(_) => Err(Failure::usage(format!("--{flag}: invalid time {text:?}"))
            .hint("Use a duration (30m, 2h, 7d) or a timestamp such as 2026-11-30T03:04:05Z.")),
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
    let json = |value: &Option<Value>| {
        value.as_ref().map_or(String::new(), |value| sanitize(&format_timestamps(value).to_string()))
    };
    vec![
        item.at.clone(),
        sanitize(&item.actor.name),
        sanitize(&item.address),
        sanitize(&item.action),
        sanitize(&item.object),
        json(&item.before),
        json(&item.after),
    ]
}

/// Formats `*_at` fields, which are stored in milliseconds, as timestamps.
fn format_timestamps(value: &Value) -> Value {
    let Value::Object(fields) = value else { return value.clone() };
    let formatted_fields = fields.iter().map(|(name, value)| {
        let at = value.as_u64().filter(|at| name.ends_with("_at") && *at > 0);
        let time = at.and_then(|at| OffsetDateTime::from_unix_timestamp(i64::try_from(at / 1000).ok()?).ok());
        let formatted = time.and_then(|time| time.format(&Rfc3339).ok());
        (name.clone(), formatted.map_or_else(|| value.clone(), Value::String))
    });
    Value::Object(formatted_fields.collect())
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
        let expected =
            serde_json::json!({"expires_at": "2025-11-30T03:04:05Z", "priority": 10, "revoked_at": null});
        assert_eq!(format_timestamps(&entry), expected);
    }

    #[test]
    fn parses_timestamps_and_relative_times() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(10 * 86_400);
        let read = |text| parse_time("since", text, now).map_err(|failure| failure.to_string());
        assert_eq!(read("30m").as_deref(), Ok("1970-01-10T23:30:00Z"));
        assert_eq!(read("2h").as_deref(), Ok("1970-01-10T22:00:00Z"));
        assert_eq!(read("7d").as_deref(), Ok("1970-01-04T00:00:00Z"));
        assert_eq!(read("2026-11-30T03:04:05+01:00").as_deref(), Ok("2026-11-30T03:04:05+01:00"));
        assert_eq!(read("yesterday"), Err("--since: invalid time \"yesterday\"".to_owned()));
    }
}
