//! The JSON in which a supervisor and the server exchange notes, and the errors of components in a Collector's log.

use fleet_model::assignment::delivery::{MAX_ERRORS, MAX_SOURCES, Notes, Role, Signal};
use fleet_model::finding::MAX_FINDINGS;
use serde_json::Value as Json;

const MAX_MESSAGE_BYTES: usize = 400;
/// The fields in which an OTLP exporter logs what a partial success rejected.
const DISCARDED: [&str; 5] =
    ["dropped_log_records", "dropped_spans", "dropped_data_points", "dropped_profiles", "dropped_samples"];

pub fn encode(message: &impl serde::Serialize) -> Vec<u8> {
    serde_json::to_vec(message).unwrap_or_default()
}

pub fn decode_json<T: serde::de::DeserializeOwned>(body: &[u8]) -> Option<T> {
    serde_json::from_slice(body).ok()
}

/// Decodes notes, bounds their lists and passes each text through `clean`.
pub fn decode(body: &[u8], clean: impl Fn(&str) -> String) -> Option<Notes> {
    let mut notes: Notes = serde_json::from_slice(body).ok()?;
    notes.errors.truncate(MAX_ERRORS);
    notes.low_sources.truncate(MAX_SOURCES);
    let mut texts: Vec<_> = notes.errors.iter_mut().flat_map(|it| [&mut it.id, &mut it.message]).collect();
    if let Some(pending) = &mut notes.pending {
        pending.awaited.truncate(MAX_FINDINGS);
        texts.extend(&mut pending.awaited);
    }
    if let Some(oversized) = &mut notes.oversized {
        oversized.findings.truncate(MAX_FINDINGS);
        for finding in &mut oversized.findings {
            finding.exporters.clear();
            texts.extend([&mut finding.subject, &mut finding.detail]);
        }
    }
    if let Some(comparison) = &mut notes.comparison {
        comparison.shrunk.truncate(MAX_FINDINGS);
        comparison.unseen.truncate(MAX_FINDINGS);
        comparison.findings.truncate(MAX_FINDINGS);
        comparison.not_compared.truncate(MAX_FINDINGS);
        comparison.reports.truncate(MAX_FINDINGS);
        comparison.sources.truncate(MAX_SOURCES);
        for finding in comparison.findings.iter_mut().chain(&mut comparison.shrunk) {
            finding.exporters.truncate(MAX_FINDINGS);
            texts.extend([&mut finding.subject, &mut finding.detail]);
            texts.extend(&mut finding.exporters);
        }
        texts.extend(&mut comparison.reports);
        texts.extend(&mut comparison.unseen);
        texts.extend(&mut comparison.not_compared);
    }
    texts.into_iter().for_each(|text| *text = clean(text));
    Some(notes)
}

/// The end of a request that did not succeed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// A partial success, with the number of rejected records.
    Discarded(u64),
    GaveUp {
        is_retryable: bool,
    },
}

/// A line in which a component reports an error.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoggedError {
    pub role: Role,
    pub id: String,
    pub signal: Option<Signal>,
    text: String,
    /// Whether a backend has discarded data that it accepted.
    pub is_discard: bool,
    /// What became of an exporter's request, unless it is tried again.
    pub outcome: Option<Outcome>,
    /// The file that a receiver could not open.
    pub file: Option<String>,
}

impl LoggedError {
    /// Parses a line of a Collector's log, in its `json` or its `console` encoding.
    pub fn parse(line: &str) -> Option<Self> {
        if !line.contains("\"error\":") && !line.contains("\"dropped_") {
            return None;
        }
        let fields: Json = serde_json::from_str(line.rsplit('\t').next()?).ok()?;
        let field = |key: &str| fields[key].as_str();
        let id = field("otelcol.component.id").filter(|id| !id.contains(crate::sampling::TAP))?;
        let discarded = DISCARDED.iter().find_map(|key| fields[*key].as_u64().filter(|records| *records > 0));
        let is_discard = discarded.is_some();
        let text = match is_discard {
            true => format!("partial success: {}", field("message").unwrap_or_default()),
            false => field("error")?.to_owned(),
        };
        // At the default level of metrics, only the text of `consumererror.permanent` tells the two apart.
        let gave_up = ["dropped_items", "rejected_items"]
            .iter()
            .any(|key| fields[*key].is_u64())
            .then(|| Outcome::GaveUp { is_retryable: !text.contains("Permanent error") });
        // Go's `PathError`.
        let file = text.strip_prefix("open ").and_then(|rest| Some(rest.rsplit_once(": ")?.0.to_owned()));
        Some(Self {
            role: Role::of(field("otelcol.component.kind")?)?,
            id: id.to_owned(),
            signal: field("otelcol.signal").and_then(Signal::of),
            file: file.filter(|_| field("component") == Some("fileconsumer")),
            text,
            is_discard,
            outcome: discarded.map(Outcome::Discarded).or(gave_up),
        })
    }

    /// The error, with secrets masked.
    pub fn message(&self) -> String {
        redact::abbreviate(&redact::redact_message(&self.text), MAX_MESSAGE_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(prefix: &str, fields: &str) -> Option<LoggedError> {
        let component =
            r#""otelcol.component.id":"a","otelcol.component.kind":"exporter","otelcol.signal":"logs""#;
        LoggedError::parse(&format!("{prefix}{{{component},{fields}}}\n"))
    }

    #[test]
    fn an_error_is_read_from_both_encodings_and_masked() {
        for prefix in ["", "2027-01-01\terror\tsender.go:57\tExporting failed.\t"] {
            let error =
                parse(prefix, r#""error":"https://app:hunter2@api.test responded with 401""#).unwrap();
            assert!(error.message().ends_with("401") && !error.message().contains("hunter2"), "{error:?}");
        }
    }

    #[test]
    fn only_the_end_of_a_request_has_an_outcome() {
        let gave_up = |is_retryable| Some(Outcome::GaveUp { is_retryable });
        for (fields, outcome) in [
            (r#""message":"too old","dropped_spans":3"#, Some(Outcome::Discarded(3))),
            (r#""error":"not retryable error: Permanent error: 400","rejected_items":3"#, gave_up(false)),
            (r#""error":"interrupted due to shutdown: 503","dropped_items":3"#, gave_up(true)),
            (r#""error":"503","interval":"5s""#, None),
        ] {
            assert_eq!(parse("", fields).unwrap().outcome, outcome, "{fields}");
        }
    }

    #[test]
    fn a_partial_success_is_a_loss_only_if_it_rejects_something() {
        assert!(parse("", r#""message":"too old","dropped_spans":3"#).unwrap().is_discard);
        assert_eq!(parse("", r#""message":"deprecated","dropped_spans":0"#), None);
    }
}
