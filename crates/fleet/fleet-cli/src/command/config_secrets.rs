//! `muster configs secrets`: list, set and remove the secrets that configurations reference.

use std::time::Duration;

use api_base::secrets::SetSecret;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cli_base::args::{ConfirmFlags, Format, Global};
use cli_base::confirmation::{confirm_changes, confirm_changes_as};
use cli_base::failure::{Failure, Kind};
use cli_base::input::read_secret;
use cli_base::output;
use cli_base::output::sanitize;
use fleet_api::Client;
use fleet_api::config_secrets::ConfigSecret;
use tokio::time::Instant;

use super::{impact, rollout};
use crate::args::configs::ConfigSecretsVerb;
use crate::client;

pub(super) async fn run(verb: ConfigSecretsVerb, global: &Global) -> Result<(), Failure> {
    match verb {
        ConfigSecretsVerb::List { output, connection } => {
            list(&client(&connection, global)?, output.format).await
        }
        ConfigSecretsVerb::Set {
            name,
            from_file,
            at_once,
            stage: _,
            dry_run,
            waiting,
            output,
            connection,
        } => {
            let client = client(&connection, global)?;
            let limit = rollout::wait_timeout(&waiting)?;
            let new = request(&read_secret(&name, from_file.as_deref())?)?;
            let confirmation = ConfirmFlags { yes: true, dry_run };
            let preview = client.preview_config_secret(&name, &new).await?;
            let plan = impact::plan(&preview, confirmation, &format!("Set secret {name}."));
            if !confirm_changes_as(confirmation, output.format, &preview, &plan)? {
                return Ok(());
            }
            let secret = match at_once {
                true => client.set_config_secret_at_once(&name, &new).await?,
                false => client.set_config_secret(&name, &new).await?,
            };
            report(&client, secret, output.format, limit).await
        }
        ConfigSecretsVerb::Rm { name, confirmation, connection } => {
            rm(&client(&connection, global)?, &name, confirmation).await
        }
    }
}

async fn list(client: &Client, format: Format) -> Result<(), Failure> {
    let list = client.config_secrets().await?;
    let row = |secret: &ConfigSecret| {
        let used_by = if secret.used_by.is_empty() { "-".to_owned() } else { used_by_text(secret) };
        vec![
            sanitize(&secret.name),
            secret.version.to_string(),
            used_by,
            secret.created_at.clone(),
            sanitize(&secret.created_by),
        ]
    };
    let table = || match list.items.is_empty() {
        true => "No secrets yet. Create one: muster configs secrets set NAME".to_owned(),
        false => output::table(&["name", "version", "used by", "set", "by"], list.items.iter().map(row)),
    };
    output::value(format, &list, table, || list.items.iter().map(|secret| secret.name.clone()).collect())
}

fn request(value: &[u8]) -> Result<SetSecret, Failure> {
    let value = cli_base::input::text(value, "the secret")?;
    let value = value.as_bytes();
    // `echo` and editors end a one-line value with a newline that would break an HTTP header.
    let line = value.strip_suffix(b"\r\n").or_else(|| value.strip_suffix(b"\n"));
    let value = line.filter(|line| !line.contains(&b'\n')).unwrap_or(value);
    Ok(SetSecret { content: STANDARD.encode(value) })
}

async fn report(
    client: &Client,
    secret: ConfigSecret,
    format: Format,
    limit: Option<Duration>,
) -> Result<(), Failure> {
    let name = &secret.name;
    if !secret.rollouts.is_empty() {
        output::note(&format!(
            "config-secret/{name} takes the new value once it has passed on all its agents."
        ));
        if format == Format::Table {
            for id in &secret.rollouts {
                rollout::finish(client, format, "created", client.assignment(id).await?.value, limit).await?;
            }
            return Ok(());
        }
    }
    // Programs get one document, whatever the number of rollouts.
    if let Some(deadline) = limit.map(|limit| Instant::now() + limit) {
        for id in &secret.rollouts {
            rollout::wait_for_rollout(client, client.assignment(id).await?.value, deadline).await?.1?;
        }
    }
    let usage_hint = match secret.used_by.is_empty() {
        true => format!("reference it as ${{secret:{name}}}"),
        false => format!("used by {}", used_by_text(&secret)),
    };
    let table = || format!("config-secret/{name} is at version {}; {usage_hint}", secret.version);
    output::value(format, &secret, table, || vec![name.to_owned()])
}

async fn rm(client: &Client, name: &str, confirmation: ConfirmFlags) -> Result<(), Failure> {
    let Some(secret) = client.config_secrets().await?.items.into_iter().find(|it| it.name == name) else {
        let text = format!("secret {name:?} not found; see `muster configs secrets list`");
        return Err(Failure::new(Kind::NotFound, text));
    };
    if !secret.used_by.is_empty() {
        return Err(Failure::new(
            Kind::Conflict,
            format!("secret {name:?} is used by {}", used_by_text(&secret)),
        )
        .hint("Save and roll out a revision without it first."));
    }
    if confirm_changes(confirmation, &format!("Remove secret {name}; no configuration uses it."))? {
        client.remove_config_secret(name).await?;
        output::line(&format!("config-secret/{name} removed"))?;
    }
    Ok(())
}

fn used_by_text(secret: &ConfigSecret) -> String {
    sanitize(&secret.used_by.join(", "))
}
