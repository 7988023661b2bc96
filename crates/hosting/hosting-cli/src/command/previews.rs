//! `muster previews`: temporary projects for pull requests and branches.

use std::time::Duration;

use cli_base::args::Global;
use cli_base::confirmation::confirm_changes;
use cli_base::failure::{Failure, Kind};
use cli_base::input::duration;
use cli_base::output::{self, sanitize};
use cli_base::runtime::runtime;
use hosting_api::Client;
use hosting_api::services::git::Source;
use hosting_api::services::previews::{NewPreview, Preview, PreviewCopy, PreviewData, PreviewSettings};
use hosting_model::states::SourceState;

use super::key_value_lines;
use super::sources::commit_summary;
use crate::args::previews::{DataChoice, PreviewChange, PreviewFlags, PreviewsArgs, PreviewsVerb};
use crate::client;

pub fn previews(args: PreviewsArgs, global: &Global) -> Result<(), Failure> {
    runtime()?.block_on(run(args.verb, global))
}

async fn run(verb: PreviewsVerb, global: &Global) -> Result<(), Failure> {
    match verb {
        PreviewsVerb::List { output, connection } => {
            let client = client(&connection, global)?;
            let list = client.previews().await?;
            for source in client.sources().await?.items.iter().filter(|source| source.previews.is_some()) {
                source
                    .warnings
                    .iter()
                    .for_each(|text| output::warning(&sanitize(&format!("source/{}: {text}", source.name))));
            }
            let table = || match list.items.is_empty() {
                true => {
                    "No previews. Open a pull request, after: muster sources set NAME URL --previews DOMAIN"
                        .to_owned()
                }
                false => {
                    output::table(&["name", "state", "url", "commit", "expires"], list.items.iter().map(row))
                }
            };
            output::value(output.format, &list, table, || {
                list.items.iter().map(|it| it.name.clone()).collect()
            })
        }
        PreviewsVerb::Show { name, output, connection } => {
            let preview = find(&client(&connection, global)?, &name).await?;
            output::value(output.format, &preview, || describe(&preview), || vec![name])
        }
        PreviewsVerb::Create { source, branch, output, connection } => {
            let preview = client(&connection, global)?.create_preview(&NewPreview { source, branch }).await?;
            let name = sanitize(&preview.name);
            let text = || {
                format!(
                    "preview/{name} is starting at {}; see muster previews show {name}",
                    sanitize(&preview.url)
                )
            };
            output::value(output.format, &preview, text, || vec![name.clone()])
        }
        PreviewsVerb::Reset(PreviewChange { name, confirmation, connection }) => {
            let client = client(&connection, global)?;
            let name = sanitize(&find(&client, &name).await?.name);
            if confirm_changes(
                confirmation,
                &format!(
                    "Delete the data of preview {name}. It is down until its latest commit is deployed."
                ),
            )? {
                client.reset_preview(&name).await?;
                output::line(&format!("preview/{name} is being reset"))?;
            }
            Ok(())
        }
        PreviewsVerb::Rm(PreviewChange { name, confirmation, connection }) => {
            let client = client(&connection, global)?;
            let name = sanitize(&find(&client, &name).await?.name);
            if confirm_changes(confirmation, &format!("Delete preview {name} with its data."))? {
                client.remove_preview(&name).await?;
                output::line(&format!("preview/{name} is being removed"))?;
            }
            Ok(())
        }
    }
}

async fn find(client: &Client, name: &str) -> Result<Preview, Failure> {
    let found = client.previews().await?.items.into_iter().find(|preview| preview.name == name);
    found.ok_or_else(|| {
        Failure::new(Kind::NotFound, format!("preview {name:?} not found; see `muster previews list`"))
    })
}

fn state(preview: &Preview) -> String {
    sanitize(
        &preview.ended.as_ref().map_or(preview.source.phase.clone(), |reason| format!("ended: {reason}")),
    )
}

fn row(preview: &Preview) -> Vec<String> {
    let expires = if preview.ended.is_some() { "-" } else { &preview.expires_at };
    vec![
        sanitize(&preview.name),
        state(preview),
        sanitize(&preview.url),
        commit_summary(&preview.source),
        sanitize(expires),
    ]
}

fn describe(preview: &Preview) -> String {
    let (source, name) = (&preview.source, sanitize(&preview.name));
    let follows = preview
        .request
        .map_or(format!("branch {}", source.settings.branch), |number| format!("pull request {number}"));
    let mut lines =
        Vec::from_iter(["name", "state", "url", "commit", "expires"].into_iter().zip(row(preview)));
    let older = source
        .synced_commit
        .as_ref()
        .filter(|_| source.synced_commit != source.commit && preview.ended.is_none());
    lines.extend(older.map(|commit| ("still runs", sanitize(&format!("{commit:.12}")))));
    lines.push(("follows", sanitize(&follows)));
    lines.extend(preview.data.iter().flat_map(describe_copy));
    if !preview.missing_variables.is_empty() {
        let production = sanitize(&preview.production);
        let names = sanitize(&preview.missing_variables.join(", "));
        lines.push((
            "lacks",
            format!("{names}; to set them: muster env set {production} --previews NAME=VALUE"),
        ));
    }
    if preview.ended.is_none() {
        lines.extend(source.reasons.iter().map(|text| ("reason", sanitize(text))));
        lines.extend(source.warnings.iter().map(|text| ("warning", sanitize(text))));
        let is_waiting = source.state == SourceState::Waiting.as_str();
        lines.extend(is_waiting.then(|| ("next", format!("muster sources approve {name}"))));
    }
    let mut text = key_value_lines(&lines);
    if !preview.merge_plan.is_empty() {
        text.push_str("\n\nIn production, this commit would:");
        preview.merge_plan.iter().for_each(|line| text.push_str(&format!("\n  {}", sanitize(line))));
    }
    text
}

fn describe_copy(copy: &PreviewCopy) -> Vec<(&'static str, String)> {
    let kind = match (copy.is_masked, &copy.masking_task) {
        (true, _) => "masked",
        (false, Some(_)) => "unchecked",
        (false, None) => "unmasked",
    };
    let mut lines = vec![("data", sanitize(&format!("{kind} copy of {}", copy.taken_at)))];
    if let Some(task) = &copy.masking_task {
        lines.push(("masking", sanitize(&format!("see muster jobs logs {task}"))));
    }
    if let Some(password) = &copy.password {
        lines.push(("login", sanitize(&format!("user {}, password {password}", copy.user))));
    }
    for migration in &copy.migrations {
        let seconds = Duration::from_millis(migration.duration_ms).as_secs_f64();
        lines.push(("migration", sanitize(&format!("{} took {seconds:.1} s on this data", migration.name))));
    }
    lines
}

pub(super) fn describe_settings(settings: &PreviewSettings) -> String {
    let data = match (settings.data, &settings.masking_job) {
        (PreviewData::Empty, _) => "empty data".to_owned(),
        (_, Some(job)) if settings.public_columns.is_empty() => format!("data masked by {job}"),
        (_, Some(job)) => format!("data masked by {job}, except {}", settings.public_columns.join(", ")),
        (_, None) => "unmasked data".to_owned(),
    };
    sanitize(&format!("{}, with {data}", settings.domain))
}

/// The settings that the flags of `sources set` ask for; `None` keeps the stored ones.
pub(super) fn changed_settings(
    flags: PreviewFlags,
    old: Option<&Source>,
) -> Result<Option<PreviewSettings>, Failure> {
    if flags == PreviewFlags::default() {
        return Ok(None);
    }
    let kept = old.and_then(|old| old.previews.clone());
    let domain = flags.previews.or_else(|| Some(kept.as_ref()?.domain.clone()));
    let domain = domain.ok_or_else(|| Failure::usage("this source runs no previews; give --previews too"))?;
    let kept = kept.unwrap_or_default();
    let expiry = flags.preview_expiry.map(|text| duration("preview-expiry", &text)).transpose()?;
    let hours = expiry.map(|expiry| u32::try_from(expiry.as_secs().div_ceil(3600)).unwrap_or(u32::MAX));
    let data = match flags.preview_data {
        Some(DataChoice::Empty) => PreviewData::Empty,
        Some(DataChoice::Masked) => PreviewData::Masked,
        Some(DataChoice::Unmasked) => PreviewData::Unmasked,
        None if flags.preview_masking_job.is_some() => PreviewData::Masked,
        None => kept.data,
    };
    let mut public_columns = flags.preview_public_columns.unwrap_or(kept.public_columns);
    public_columns.retain(|column| !column.is_empty());
    Ok(Some(PreviewSettings {
        public_columns,
        domain: if domain == "off" { String::new() } else { domain },
        limit: flags.preview_limit.unwrap_or(kept.limit),
        expiry_hours: hours.unwrap_or(kept.expiry_hours),
        data,
        masking_job: flags.preview_masking_job.or(kept.masking_job.filter(|_| data == PreviewData::Masked)),
    }))
}
