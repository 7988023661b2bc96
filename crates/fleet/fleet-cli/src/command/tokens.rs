//! `muster tokens`.

use cli_base::args::Global;
use cli_base::confirmation::confirm;
use cli_base::failure::{Failure, Kind};
use cli_base::input::duration;
use cli_base::labels::labels_text;
use cli_base::output;
use cli_base::output::sanitize;
use cli_base::runtime::runtime;
use fleet_api::tokens::{NewToken, Token};

use crate::args::agents::{TokensArgs, TokensCreate, TokensList, TokensRevoke, TokensVerb};
use crate::client;

/// Lists, creates and revokes enrolment tokens.
pub fn tokens(args: TokensArgs, global: &Global) -> Result<(), Failure> {
    let runtime = runtime()?;
    match args.verb {
        TokensVerb::List(args) => runtime.block_on(list(args, global)),
        TokensVerb::Create(args) => runtime.block_on(create(args, global)),
        TokensVerb::Revoke(args) => runtime.block_on(revoke(args, global)),
    }
}

async fn list(args: TokensList, global: &Global) -> Result<(), Failure> {
    let tokens = client(&args.connection, global)?.tokens().await?;
    let table = || {
        let headers = [
            "id",
            "label",
            "state",
            "agents",
            "created",
            "expires",
            "last used",
            "agent expiry",
            "agent labels",
        ];
        output::table(&headers, tokens.items.iter().map(row))
    };
    output::value(args.output.format, &tokens, table, || {
        tokens.items.iter().map(|token| token.id.clone()).collect()
    })
}

fn row(one: &Token) -> Vec<String> {
    let token = one;
    let or_default = |text: &Option<String>, none: &str| text.clone().unwrap_or_else(|| none.to_owned());
    vec![
        token.id.clone(),
        sanitize(&token.label),
        if token.revoked_at.is_some() { "revoked" } else { "valid" }.to_owned(),
        token.agents.to_string(),
        token.created_at.clone(),
        or_default(&token.expires_at, "never"),
        or_default(&token.last_used_at, "never"),
        or_default(&one.agent_expiry_seconds.map(|seconds| format!("{seconds}s")), "-"),
        or_default(&(!one.agent_labels.is_empty()).then(|| labels_text(&one.agent_labels)), "-"),
    ]
}

async fn create(args: TokensCreate, global: &Global) -> Result<(), Failure> {
    let seconds = |flag, text: &Option<String>| {
        text.as_deref().map(|it| duration(flag, it).map(|it| it.as_secs())).transpose()
    };
    let mut new = NewToken {
        expires_in_seconds: seconds("expires", &args.expires)?,
        agent_expiry_seconds: seconds("agent-expiry", &args.agent_expiry)?,
        label: args.label,
        ..NewToken::default()
    };
    for label in &args.agent_label {
        let invalid = || Failure::usage(format!("--agent-label: invalid label {label:?}; use KEY=VALUE"));
        let (key, value) = label.split_once('=').ok_or_else(invalid)?;
        new.agent_labels.insert(key.to_owned(), value.to_owned());
    }
    let created = client(&args.connection, global)?.create_token(&new).await?;
    let table = || {
        format!(
            "{}\nThis token ({}, id {}) is shown once. Agents send it as: Authorization: Bearer <token>\n\
             It only enrols telemetry agents. For CI or scripts, use muster api-tokens create.",
            created.token,
            sanitize(&created.item.label),
            created.item.id
        )
    };
    output::value(args.output.format, &created, table, || vec![created.token.clone()])
}

async fn revoke(args: TokensRevoke, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let tokens = client.tokens().await?;
    let token = tokens.items.iter().find(|token| token.id == args.id);
    let token = token.ok_or_else(|| Failure::new(Kind::NotFound, format!("token {} not found", args.id)))?;
    if !args.yes {
        let question = format!(
            "Revoke token {} ({}): {} agents are bound to it; connected agents are disconnected \
             immediately and cannot reconnect with it.",
            token.id,
            sanitize(&token.label),
            token.agents
        );
        confirm(&question)?;
    }
    client.revoke_token(&args.id).await?;
    let held = match client.preview_revoke_token(&args.id).await {
        Ok(preview) => super::certificates::held_credentials(&preview.destinations),
        // The token is revoked, so the command has not failed.
        Err(_) => {
            "\nThe audit log names the credentials that its agents hold for other destinations.".to_owned()
        }
    };
    output::line(&format!("Token {} revoked.{held}", args.id))
}
