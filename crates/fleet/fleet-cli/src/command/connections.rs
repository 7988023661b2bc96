//! `muster connections`.

use std::path::Path;

use agent_config::document;
use cli_base::args::{ConfirmFlags, Format, Global};
use cli_base::confirmation::confirm_changes;
use cli_base::failure::{Failure, Kind};
use cli_base::input::duration;
use cli_base::output;
use cli_base::output::{pluralize, sanitize};
use cli_base::runtime::runtime;
use fleet_api::Client;
use fleet_api::connections::{
    ConnectionProfile, ConnectionSettings, Destination, DestinationProxy, TokenRotation,
};
use fleet_model::assignment::slot::CONNECTION_PREFIX;
use model::document::typed;

use super::rollout::count_suffix;
use super::{files, resources};
use crate::args::connections::{ConnectionsSet, ConnectionsVerb};
use crate::client;

/// Manages connection profiles and rotates enrolment tokens.
pub fn connections(verb: ConnectionsVerb, global: &Global) -> Result<(), Failure> {
    runtime()?.block_on(run(verb, global))
}

async fn run(verb: ConnectionsVerb, global: &Global) -> Result<(), Failure> {
    match verb {
        ConnectionsVerb::List { output, connection } => {
            let list = client(&connection, global)?.connections().await?;
            let names = || list.items.iter().map(|profile| profile.name.clone()).collect();
            output::value(output.format, &list, || table(&list.items), names)
        }
        ConnectionsVerb::Show { name, revision, output, connection } => {
            let client = client(&connection, global)?;
            let profile = client.connection(&name, revision).await?;
            let status = resources::status(&client, &format!("{CONNECTION_PREFIX}{name}")).await?;
            let settings = serde_json::to_string_pretty(&profile.settings).unwrap_or_default();
            let settings = settings.lines().map(sanitize).collect::<Vec<_>>().join("\n");
            let text = || format!("connection/{name} revision {}\n{settings}\n\n{status}", profile.revision);
            output::value(output.format, &profile, text, || vec![name.clone()])
        }
        ConnectionsVerb::Set(args) => set(&args, global).await,
        ConnectionsVerb::Rollout { name, revision, options } => {
            let profile = client(&options.connection, global)?.connection(&name, revision).await?;
            resources::roll_out(
                format!("{CONNECTION_PREFIX}{name}"),
                profile.revision,
                false,
                options,
                global,
            )
            .await
        }
        ConnectionsVerb::Rm { name, confirmation, connection } => {
            let client = client(&connection, global)?;
            client.connection(&name, None).await?;
            if !confirm_changes(confirmation, &format!("Delete connection/{name} with all its revisions."))? {
                return Ok(());
            }
            client.delete_connection(&name).await?;
            output::line(&format!("connection/{name} deleted"))
        }
        ConnectionsVerb::RotateToken { id, confirmation, output, connection } => {
            rotate(&client(&connection, global)?, &id, confirmation, output.format).await
        }
        ConnectionsVerb::Rotations { output, connection } => {
            let list = client(&connection, global)?.token_rotations().await?;
            let names = || list.items.iter().map(|rotation| rotation.old_token.clone()).collect();
            output::value(output.format, &list, || rotations(&list.items), names)
        }
    }
}

fn table(profiles: &[ConnectionProfile]) -> String {
    if profiles.is_empty() {
        return "No connection profiles yet. Add one: muster connections set NAME --heartbeat 60s".to_owned();
    }
    let row = |profile: &ConnectionProfile| {
        vec![
            profile.name.clone(),
            profile.kind.clone(),
            profile.revision.to_string(),
            profile.assignments.to_string(),
            profile.updated_at.clone(),
        ]
    };
    output::table(&["name", "kind", "revision", "rollouts", "updated"], profiles.iter().map(row))
}

async fn set(args: &ConnectionsSet, global: &Global) -> Result<(), Failure> {
    let settings = args.file.as_deref().map_or_else(|| from_flags(args), from_file)?;
    let profile = client(&args.connection, global)?.set_connection(&args.name, &settings).await?;
    let signals = [settings.own_metrics, settings.own_traces, settings.own_logs];
    if signals.iter().flatten().any(|destination| destination.endpoint.starts_with("http://")) {
        output::warning("telemetry sent to an http:// endpoint is not encrypted, and agents may refuse it");
    }
    let ConnectionProfile { name, revision, .. } = &profile;
    let text = || {
        format!(
            "connection/{name} is at revision {revision}\nRoll it out: muster connections rollout {name} -l SELECTOR"
        )
    };
    output::value(args.output.format, &profile, text, || vec![name.clone()])
}

fn from_flags(args: &ConnectionsSet) -> Result<ConnectionSettings, Failure> {
    if args.metrics_to_server {
        let own_metrics = Some(Destination { this_server: true, ..Default::default() });
        return Ok(ConnectionSettings { own_metrics, ..Default::default() });
    }
    let headers = args
        .header
        .iter()
        .map(|header| header.split_once('=').map(|(name, value)| (name.into(), value.into())));
    let heartbeat = args.heartbeat.as_deref().map(|text| duration("heartbeat", text)).transpose()?;
    let destination = Destination {
        endpoint: args.endpoint.clone().unwrap_or_default(),
        headers: headers
            .collect::<Option<_>>()
            .ok_or_else(|| Failure::usage("--header: write NAME=VALUE"))?,
        heartbeat_interval_seconds: heartbeat.map(|interval| interval.as_secs()),
        proxy: args.proxy.clone().map(|url| DestinationProxy { url, ..Default::default() }),
        ..Default::default()
    };
    let Some(base) = &args.own_telemetry else {
        return Ok(ConnectionSettings { opamp: Some(destination), ..Default::default() });
    };
    let [own_metrics, own_traces, own_logs] = ["metrics", "traces", "logs"].map(|signal| {
        Some(Destination {
            endpoint: format!("{}/v1/{signal}", base.trim_end_matches('/')),
            ..destination.clone()
        })
    });
    Ok(ConnectionSettings { own_metrics, own_traces, own_logs, ..Default::default() })
}

fn from_file(path: &Path) -> Result<ConnectionSettings, Failure> {
    let invalid = |reason: String| Failure::usage(format!("{}: {}", path.display(), sanitize(&reason)));
    let text = if path == Path::new("-") {
        cli_base::input::text(std::io::stdin().lock(), "standard input")?
    } else {
        files::read_file(path, "")?.body
    };
    let read = document::read(agent_config::Format::Yaml, &text, 0, &mut Default::default());
    let read = read.map_err(|error| invalid(format!("line {}: {error}", error.position.line)))?;
    if let Some(space) = read.misread_spaces.first() {
        return Err(invalid(format!("line {}: {}", space.position.line, space.message)));
    }
    let root = read.root.filter(|root| read.second_document.is_none() && !root.entries().is_empty());
    let root =
        root.ok_or_else(|| invalid("expected one YAML or JSON document with a map of settings".into()))?;
    typed::from_node_with_quoted_numbers(&root).map_err(|error| invalid(error.to_string()))
}

async fn rotate(
    client: &Client,
    id: &str,
    confirmation: ConfirmFlags,
    format: Format,
) -> Result<(), Failure> {
    let token = client.tokens().await?.items.into_iter().find(|token| token.id == id);
    let token = token.ok_or_else(|| {
        Failure::new(Kind::NotFound, format!("token {id:?} not found; see `muster tokens list`"))
    })?;
    let agents = pluralize(token.agents, "agent", "agents");
    if !confirm_changes(
        confirmation,
        &format!(
            "Create a successor for token {id} ({}) and offer it to its {agents}.",
            sanitize(&token.label)
        ),
    )? {
        return Ok(());
    }
    let rotated = client.rotate_token(id).await?;
    let text = || {
        format!(
            "{}\nThis token (id {}) is shown once. Use it for new agents.\n\
         Follow the rotation:    muster connections rotations\n\
         When no agent remains:  muster tokens revoke {id}",
            rotated.token, rotated.rotation.new_token
        )
    };
    output::value(format, &rotated, text, || vec![rotated.token.clone()])
}

fn rotations(rotations: &[TokenRotation]) -> String {
    if rotations.is_empty() {
        return "No token rotations. Start one: muster connections rotate-token ID".to_owned();
    }
    let row = |rotation: &TokenRotation| {
        let notes = count_suffix(rotation.remaining_offline, "offline")
            + &count_suffix(rotation.remaining_incapable, "cannot rotate");
        vec![
            rotation.old_token.clone(),
            rotation.new_token.clone(),
            sanitize(&rotation.label),
            rotation.state.clone(),
            rotation.moved.to_string(),
            format!("{}{notes}", rotation.remaining),
        ]
    };
    output::table(
        &["old", "new", "label", "state", "on new token", "on old token"],
        rotations.iter().map(row),
    )
}
