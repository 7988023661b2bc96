//! `muster agents sample` and `muster agents samples`.

use cli_base::args::{ConfirmFlags, Global};
use cli_base::confirmation::{confirm_changes, confirm_changes_as};
use cli_base::failure::{Failure, Kind};
use cli_base::input::duration;
use cli_base::output::{self, sanitize};
use fleet_api::Client;
use fleet_api::data_diff::{Record, VolumeSource};
use fleet_api::samples::{Sample, SampleContent, SampleRequest};
use fleet_model::data_diff::noun;

use super::agents::resolve_uid;
use crate::args::samples::{AgentsSample, SampleId, SamplesVerb};
use crate::client;

/// Characters of a value in a table. JSON output has all of them.
const MAX_CELL_CHARS: usize = 200;

pub(super) async fn sample(args: AgentsSample, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let seconds = u32::try_from(duration("duration", &args.duration)?.as_secs()).unwrap_or(u32::MAX);
    let uid = resolve_uid(&client, &args.agent).await?;
    let mut request = SampleRequest {
        pipeline: args.pipeline.clone(),
        records: Some(args.records),
        seconds: Some(seconds),
        restart: false,
        accept_loss: args.accept_loss,
    };
    let plan = client.plan_sample(&uid, &request).await?;
    let text = plan.lines.join("\n");
    request.restart = plan.restart && !args.no_restart;
    if request.restart && !plan.losses.is_empty() && !args.accept_loss && !args.confirmation.dry_run {
        output::note(&text);
        let hint = match plan.without_restart.join(", ").as_str() {
            "" => "Add --accept-loss to restart anyway.".to_owned(),
            some => format!("Add --no-restart to sample only {some}, or --accept-loss to restart anyway."),
        };
        return Err(
            Failure::new(Kind::Conflict, "a restart can lose data, so nothing was sampled").hint(hint)
        );
    }
    let confirmation = ConfirmFlags { yes: args.confirmation.yes || !request.restart, ..args.confirmation };
    if !confirm_changes_as(confirmation, args.output.format, &plan, &text)? {
        return Ok(());
    }
    if confirmation.yes && request.restart == plan.restart {
        output::note(&text);
    }
    output::note(&format!("Capturing for up to {seconds} s..."));
    let taken = client.take_sample(&uid, &request).await?;
    taken.notes.iter().for_each(|note| output::warning(note));
    if taken.items.is_empty() {
        return Err(Failure::new(Kind::Failed, "no records were captured").hint("Try a longer --duration."));
    }
    let mut all = Vec::new();
    for sample in &taken.items {
        if args.save {
            client.save_sample(&uid, &sample.id).await?;
        }
        all.push(client.sample(&uid, &sample.id).await?);
    }
    let text = || Vec::from_iter(all.iter().map(|content| describe(content, args.shown.show))).join("\n\n");
    output::value(args.output.format, &all, text, || all.iter().map(|it| it.sample.id.clone()).collect())
}

pub(super) async fn samples(verb: SamplesVerb, global: &Global) -> Result<(), Failure> {
    match verb {
        SamplesVerb::List(args) => {
            let client = client(&args.connection, global)?;
            let list = client.samples(&resolve_uid(&client, &args.instance_uid).await?).await?;
            let table = || match list.items.is_empty() {
                true => "No samples yet. Take one: muster agents sample AGENT".to_owned(),
                false => output::table(
                    &["id", "pipeline", "records", "size", "taken", "by", "expires"],
                    list.items.iter().map(row),
                ),
            };
            output::value(args.output.format, &list, table, || {
                list.items.iter().map(|it| it.id.clone()).collect()
            })
        }
        SamplesVerb::Show { sample, shown, output: flags } => {
            let (client, uid) = connect(&sample, global).await?;
            let content = client.sample(&uid, &sample.id).await?;
            output::value(
                flags.format,
                &content,
                || describe(&content, shown.show),
                || vec![sample.id.clone()],
            )
        }
        SamplesVerb::Export(sample) => {
            let (client, uid) = connect(&sample, global).await?;
            output::line(client.sample_otlp(&uid, &sample.id).await?.trim_end())
        }
        SamplesVerb::Save(sample) => {
            let (client, uid) = connect(&sample, global).await?;
            output::line(&format!("Saved sample {}.", client.save_sample(&uid, &sample.id).await?.id))
        }
        SamplesVerb::Rm { sample, confirmation } => {
            let (client, uid) = connect(&sample, global).await?;
            let Sample { id, pipeline, .. } = client.sample(&uid, &sample.id).await?.sample;
            if !confirm_changes(confirmation, &format!("Delete sample {id} of the pipeline {pipeline}."))? {
                return Ok(());
            }
            client.delete_sample(&uid, &id).await?;
            output::line(&format!("Deleted sample {id}."))
        }
    }
}

async fn connect(sample: &SampleId, global: &Global) -> Result<(Client, String), Failure> {
    let client = client(&sample.connection, global)?;
    let uid = resolve_uid(&client, &sample.agent).await?;
    Ok((client, uid))
}

fn row(sample: &Sample) -> Vec<String> {
    vec![
        sample.id.clone(),
        sanitize(&sample.pipeline),
        sample.records.to_string(),
        output::bytes(sample.bytes),
        sample.taken_at.clone(),
        sanitize(&sample.taken_by),
        sample.expires_at.clone().unwrap_or_else(|| "saved".to_owned()),
    ]
}

pub(super) fn cell(text: &str) -> String {
    let short: String = text.chars().take(MAX_CELL_CHARS).collect();
    sanitize(&short) + if short.len() < text.len() { "…" } else { "" }
}

fn describe(SampleContent { sample, records, volume }: &SampleContent, show: usize) -> String {
    let fate = sample.expires_at.as_ref().map_or_else(|| "saved".to_owned(), |at| format!("deleted at {at}"));
    let title = format!(
        "Sample {} of {}: {} {}, {} in {:.1} s; {fate}",
        sample.id,
        sanitize(&sample.pipeline),
        sample.records,
        noun(&sample.signal),
        output::bytes(sample.bytes),
        sample.duration_ms as f64 / 1000.0
    );
    let record = |it: &Record| {
        let attributes =
            it.fields.get_key_value("value").into_iter().chain(&it.attributes).chain(&it.resource);
        let attributes = Vec::from_iter(attributes.map(|(key, value)| format!("{key}={value}"))).join(" ");
        vec![sanitize(&it.severity), cell(&it.body), cell(&attributes)]
    };
    let source = |it: &VolumeSource| {
        vec![cell(&it.key), cell(&it.value), it.records.to_string(), output::bytes(it.bytes)]
    };
    let mut parts = vec![
        title,
        output::table(&["severity", "body", "attributes"], records.iter().take(show).map(record)),
    ];
    if !volume.is_empty() {
        parts.push(output::table(&["source", "value", "records", "size"], volume.iter().map(source)));
    }
    parts.join("\n\n")
}
