//! `muster configs preview`.

use std::io::Read as _;
use std::path::Path;

use api_base::ClientError;
use cli_base::args::Global;
use cli_base::failure::{Failure, Kind};
use cli_base::input::read_failure;
use cli_base::output::{self, sanitize};
use fleet_api::samples::{MAX_OTLP_BYTES, PreviewRequest};
use fleet_model::data_diff::{DataDiff, Record, RecordPair};

use super::agents::resolve_uid;
use super::files::read_all;
use super::samples::cell;
use crate::args::samples::ConfigsPreview;
use crate::client;

pub(super) async fn preview(args: ConfigsPreview, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let mut request = PreviewRequest {
        config: args.name.clone(),
        files: None,
        revision: args.revision,
        samples: Some(args.samples).filter(|ids| !ids.is_empty()),
        otlp: args.input.as_deref().map(|path| read_text(path, MAX_OTLP_BYTES)).transpose()?,
        pipeline: args.pipeline,
    };
    if !args.files.is_empty() {
        let before = match &args.name {
            Some(name) => client.config(name).await?.value.files,
            None => Vec::new(),
        };
        request.files = Some(read_all(&args.files)?.into_request_files(&before, None)?);
    }
    let diff = match client.preview_data(&resolve_uid(&client, &args.agent).await?, &request).await {
        // A draft or an input that fails is invalid content, not a wrong command line.
        Err(ClientError::Problem(problem)) if problem.status == 422 && problem.problems.is_empty() => {
            return Err(Failure::new(Kind::Content, problem.detail));
        }
        other => other?,
    };
    let names = || diff.exporters.iter().map(|it| sanitize(&it.exporter)).collect();
    output::value(args.output.format, &diff, || describe(&diff, args.shown.show), names)
}

/// Reads a text file of at most `limit` bytes.
pub(super) fn read_text(path: &Path, limit: usize) -> Result<String, Failure> {
    let (name, mut bytes) = (path.display().to_string(), Vec::new());
    let read = std::fs::File::open(path).and_then(|file| file.take(limit as u64 + 1).read_to_end(&mut bytes));
    if read.map_err(|error| read_failure(&name, &error))? > limit {
        return Err(Failure::new(Kind::Content, format!("{name} exceeds {} MiB", limit >> 20)));
    }
    model::text::decode(&bytes).map_err(|error| Failure::new(Kind::Content, format!("{name} is {error}")))
}

fn describe(diff: &DataDiff, show: usize) -> String {
    let mut lines: Vec<_> = diff.lines().iter().map(|line| sanitize(line)).collect();
    for exporter in &diff.exporters {
        let row = |RecordPair { before, after }: &RecordPair| {
            vec![side(before.as_ref(), after.as_ref()), side(after.as_ref(), before.as_ref())]
        };
        let rows: Vec<_> =
            exporter.pairs.iter().filter(|it| it.before != it.after).take(show).map(row).collect();
        if !rows.is_empty() {
            lines.push(format!("\n{} ({}):", sanitize(&exporter.exporter), sanitize(&exporter.signal)));
            lines.push(output::table(&["current", "draft"], rows));
        }
    }
    lines.join("\n")
}

/// A record's body, and the values in which it differs from the other side's.
fn side(record: Option<&Record>, other: Option<&Record>) -> String {
    let Some(record) = record else { return "(none)".to_owned() };
    let mut words = vec![cell(&record.body)];
    if let Some(other) = other {
        let maps = [
            (&record.fields, &other.fields),
            (&record.attributes, &other.attributes),
            (&record.resource, &other.resource),
        ];
        for (own, other) in maps {
            let differing = own.iter().filter(|(key, value)| other.get(*key) != Some(*value));
            words.extend(differing.map(|(key, value)| cell(&format!("{key}={value}"))));
        }
    }
    words.join(" ")
}
