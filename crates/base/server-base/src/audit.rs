//! /api/v1/audit: paginated listing and export of the audit log.

use api_base::audit::{AuditActor, AuditFilter, AuditItem, AuditPage};
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use axum::{BoxError, Json};
use futures_util::Stream;
use model::{Role, RunningTime};
use redact::{MASK, redact_message};
use serde_json::Value;
use store::{AuditOrder, AuditQuery, AuditRecord, Store};

use crate::clock::{self, rfc3339};
use crate::http::caller::Caller;
use crate::http::context::Context;
use crate::http::problem::ApiError;
use crate::http::request::Parameters;

const FILTER_PARAMETERS: [&str; 6] = ["q", "actor", "action", "object", "since", "until"];
/// Maximum length of a filter value, in bytes.
const MAX_TEXT: usize = 256;
const MAX_WORDS: usize = 12;
const MAX_SEARCH: usize = 4096;
/// The keys whose values `mask` redacts.
const MASKED_KEYS: &[&str] =
    &["hash", "message", "description", "command", "dump_command", "restore_command"];
/// Number of entries read per query during an export.
const EXPORT_BATCH_SIZE: u32 = 500;

/// Lists audit log entries, newest first.
#[utoipa::path(get, path = "/audit", operation_id = "list_audit", tag = "access",
    params(AuditFilter,
        ("q" = Option<String>, Query, description = "Up to 12 words that must all occur in an entry, or in the name of \
            its agent or assigned configuration. `word|ACTION|ACTION` also matches entries with one of these actions."),
        ("limit" = Option<u32>, Query, description = "Page size, 1 to 500. Default: 100."),
        ("cursor" = Option<String>, Query, description = "`next_cursor` of the previous page.")),
    responses((status = OK, description = "A page of the audit log.", body = AuditPage)))]
pub(super) async fn list(
    State(context): State<Context>,
    caller: Caller,
    parameters: Parameters,
) -> Result<Json<AuditPage>, ApiError> {
    let parameters = parameters.only(&[&FILTER_PARAMETERS[..], &["limit", "cursor"]].concat())?;
    let masked = if caller.role() < Role::Operator { MASKED_KEYS } else { &[] };
    let query = AuditQuery { scope: caller.scope().cloned(), masked, ..parse_query(&parameters)? };
    let limit = parameters
        .parse("limit", "a number from 1 to 500", |text| {
            text.parse::<u32>().ok().filter(|limit| (1..=500).contains(limit))
        })?
        .unwrap_or(100);
    let before =
        parameters.parse("cursor", "the next_cursor of the previous page", |text| text.parse().ok())?;
    let order = AuditOrder::NewestBefore(before.unwrap_or(i64::MAX));
    let mut records = context.store.audit(query.clone(), order, limit + 1).await?;
    let total = context.store.audit_count(query).await?;
    let is_last = records.len() <= limit as usize;
    records.truncate(limit as usize);
    let next_cursor = records.last().filter(|_| !is_last).map(|record| record.id.to_string());
    if !masked.is_empty() {
        let states = records.iter_mut().flat_map(|it| it.before.iter_mut().chain(&mut it.after));
        states.for_each(|state| mask(&context, &caller, state));
    }
    Ok(Json(AuditPage { items: records.into_iter().map(record_to_api).collect(), next_cursor, total }))
}

/// Masks the values that viewers also cannot read through the resource's own route.
fn mask(context: &Context, caller: &Caller, state: &mut Value) {
    for (key, value) in state.as_object_mut().into_iter().flatten() {
        match (key.as_str(), value) {
            ("hash", Value::String(hash)) => caller.mask_hash(&context.sealer, hash),
            ("message" | "description", Value::String(text)) => *text = redact_message(text),
            ("command", Value::Array(words)) => {
                let program = words.first().and_then(|it| it.as_str()?.split_whitespace().next());
                *words = program.map(Value::from).into_iter().collect();
            }
            ("dump_command" | "restore_command", Value::String(text)) => MASK.clone_into(text),
            (_, value) => mask(context, caller, value),
        }
    }
}

/// Exports the audit log, oldest first. Requires the admin role.
#[utoipa::path(get, path = "/audit/export", operation_id = "export_audit", tag = "access",
    params(AuditFilter, ("q" = Option<String>, Query, description = "Words to search for, as in `GET /audit`."),
        ("format" = Option<String>, Query, description = "`csv` or `ndjson` (default).")),
    responses((status = OK, description = "All matching entries.", body = String,
        content_type = "application/x-ndjson")))]
pub(super) async fn export(
    State(context): State<Context>,
    caller: Caller,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    caller.require(Role::Admin)?;
    let parameters = parameters.only(&[&FILTER_PARAMETERS[..], &["format"]].concat())?;
    let query = parse_query(&parameters)?;
    let format = parameters.parse("format", "csv or ndjson", Format::parse)?.unwrap_or(Format::Ndjson);
    let (content_type, name) = match format {
        Format::Csv => ("text/csv; charset=utf-8; header=present", "audit.csv"),
        Format::Ndjson => ("application/x-ndjson", "audit.ndjson"),
    };
    let disposition = format!("attachment; filename=\"{name}\"");
    let chunks = export_stream(context.store.clone(), query, format);
    let headers =
        [(header::CONTENT_TYPE, content_type.to_owned()), (header::CONTENT_DISPOSITION, disposition)];
    Ok((headers, Body::from_stream(chunks)).into_response())
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Format {
    Csv,
    Ndjson,
}

impl Format {
    fn parse(text: &str) -> Option<Self> {
        match text {
            "csv" => Some(Self::Csv),
            "ndjson" => Some(Self::Ndjson),
            _ => None,
        }
    }
}

/// Streams the export in batches, so that a long audit log is never fully in memory.
fn export_stream(
    store: Store,
    query: AuditQuery,
    format: Format,
) -> impl Stream<Item = Result<Bytes, BoxError>> {
    let head = match format {
        // Without the byte order mark, Excel reads the file in a legacy code page.
        Format::Csv => "\u{feff}id,at,actor_kind,actor,address,action,object,before,after\r\n",
        Format::Ndjson => "",
    };
    futures_util::stream::try_unfold((Some(0), Vec::from(head)), move |(after, mut text)| {
        let (store, query) = (store.clone(), query.clone());
        async move {
            let Some(after) = after else { return Ok::<_, BoxError>(None) };
            let records = store.audit(query, AuditOrder::OldestAfter(after), EXPORT_BATCH_SIZE).await?;
            let is_full = records.len() == EXPORT_BATCH_SIZE as usize;
            let next = records.last().map(|record| record.id).filter(|_| is_full);
            let items = records.into_iter().map(record_to_api);
            match format {
                Format::Csv => write_csv(&mut text, items)?,
                Format::Ndjson => write_ndjson(&mut text, items)?,
            }
            Ok(Some((Bytes::from(text), (next, Vec::new()))))
        }
    })
}

fn write_ndjson(text: &mut Vec<u8>, items: impl Iterator<Item = AuditItem>) -> serde_json::Result<()> {
    for item in items {
        serde_json::to_writer(&mut *text, &item)?;
        text.push(b'\n');
    }
    Ok(())
}

fn write_csv(text: &mut Vec<u8>, items: impl Iterator<Item = AuditItem>) -> csv::Result<()> {
    let mut writer = csv::WriterBuilder::new().terminator(csv::Terminator::CRLF).from_writer(text);
    let json = |value: Option<Value>| value.map_or(String::new(), |value| value.to_string());
    for AuditItem { id, at, actor, address, action, object, before, after } in items {
        let fields = [id, at, actor.kind, actor.name, address, action, object, json(before), json(after)];
        writer.write_record(fields.map(escape_formula))?;
    }
    Ok(writer.flush()?)
}

/// Prefixes an apostrophe if a spreadsheet would read the field as a formula.
fn escape_formula(field: String) -> String {
    if field.starts_with(['=', '+', '-', '@', '\t', '\r']) { format!("'{field}") } else { field }
}

fn parse_query(parameters: &Parameters) -> Result<AuditQuery, ApiError> {
    let text = |name: &str| match parameters.get(name) {
        Some(text) if text.len() > MAX_TEXT => {
            Err(ApiError::parameter(name, format!("{name} is longer than {MAX_TEXT} bytes")))
        }
        other => Ok(other.map(str::to_owned)),
    };
    let timestamp = |name: &str| {
        parameters.parse(name, "a timestamp such as 2026-11-30T03:04:05Z", |text| -> Option<RunningTime> {
            clock::parse(text).map(clock::from_wall)
        })
    };
    let words = parameters.parse("q", "at most 12 words and 4096 bytes", |text| {
        let words: Vec<_> = text.split_whitespace().map(str::to_owned).collect();
        (words.len() <= MAX_WORDS && text.len() <= MAX_SEARCH).then_some(words)
    })?;
    Ok(AuditQuery {
        actor: text("actor")?,
        action: text("action")?,
        object: text("object")?,
        since: timestamp("since")?,
        until: timestamp("until")?,
        scope: None,
        words: words.unwrap_or_default(),
        masked: &[],
    })
}

fn record_to_api(record: AuditRecord) -> AuditItem {
    let AuditRecord { id, at, actor_kind, actor, address, action, object, before, after } = record;
    AuditItem {
        id: id.to_string(),
        at: rfc3339(at),
        actor: AuditActor { kind: actor_kind, name: actor },
        address,
        action,
        object,
        before,
        after,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn csv_fields_are_quoted_and_formulas_escaped() {
        let item = AuditItem {
            id: "1".to_owned(),
            at: "now".to_owned(),
            actor: AuditActor { kind: "token".to_owned(), name: "@SUM(1,2)".to_owned() },
            address: String::new(),
            action: "=1+1".to_owned(),
            object: "a,\"b\"\n".to_owned(),
            before: None,
            after: None,
        };
        let mut text = Vec::new();
        write_csv(&mut text, [item].into_iter()).unwrap();
        assert_eq!(
            String::from_utf8(text).unwrap(),
            "1,now,token,\"'@SUM(1,2)\",,'=1+1,\"a,\"\"b\"\"\n\",,\r\n"
        );
    }
}
