//! `muster api-tokens`.

use api_base::api_tokens::{ApiToken, NewApiToken};

use super::users::scope_text;
use crate::args::Global;
use crate::args::access::{ApiTokensArgs, ApiTokensCreate, ApiTokensList, ApiTokensRevoke, ApiTokensVerb};
use crate::confirmation::confirm;
use crate::context::client;
use crate::failure::{Failure, Kind};
use crate::output::{self, sanitize};
use crate::runtime::runtime;

/// Lists, creates and revokes API tokens.
pub fn api_tokens(args: ApiTokensArgs, global: &Global) -> Result<(), Failure> {
    let runtime = runtime()?;
    match args.verb {
        ApiTokensVerb::List(args) => runtime.block_on(list(args, global)),
        ApiTokensVerb::Create(args) => runtime.block_on(create(args, global)),
        ApiTokensVerb::Revoke(args) => runtime.block_on(revoke(args, global)),
    }
}

async fn list(args: ApiTokensList, global: &Global) -> Result<(), Failure> {
    let tokens = client(&args.connection, global)?.api_tokens().await?;
    let table = || {
        let header = ["id", "label", "role", "owner", "state", "created", "expires", "last used", "scope"];
        output::table(&header, tokens.items.iter().map(row))
    };
    output::value(args.output.format, &tokens, table, || {
        tokens.items.iter().map(|token| token.id.clone()).collect()
    })
}

fn row(token: &ApiToken) -> Vec<String> {
    let scope = &token.scope;
    let or_never = |text: &Option<String>| text.clone().unwrap_or_else(|| "never".to_owned());
    vec![
        token.id.clone(),
        sanitize(&token.label),
        token.role.clone(),
        sanitize(&token.created_by),
        token.state.clone(),
        token.created_at.clone(),
        or_never(&token.expires_at),
        or_never(&token.last_used_at),
        scope.as_ref().map_or_else(|| "as its owner".to_owned(), |it| scope_text(Some(it))),
    ]
}

async fn create(args: ApiTokensCreate, global: &Global) -> Result<(), Failure> {
    let ApiTokensCreate { label, role, expires, output, connection, scope } = args;
    let new =
        NewApiToken { label, role: role.as_str().to_owned(), expires_in: expires, scope: scope.scope() };

    let created = client(&connection, global)?.create_api_token(&new).await?;
    let table = || {
        format!(
            "{}\nThis token ({}, id {}, {}) is shown once. Set MUSTER_TOKEN for the CLI, or send it as: \
             Authorization: Bearer <token>",
            created.token,
            sanitize(&created.item.label),
            created.item.id,
            created.item.role
        )
    };
    output::value(output.format, &created, table, || vec![created.token.clone()])
}

async fn revoke(args: ApiTokensRevoke, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let tokens = client.api_tokens().await?;
    let token = tokens.items.iter().find(|token| token.id == args.id);
    let token =
        token.ok_or_else(|| Failure::new(Kind::NotFound, format!("API token {} not found", args.id)))?;
    if !args.yes {
        let (label, owner) = (sanitize(&token.label), sanitize(&token.created_by));
        confirm(&format!(
            "Revoke API token {} ({label}) of {owner}: it stops working immediately.",
            token.id
        ))?;
    }
    client.revoke_api_token(&args.id).await?;
    output::line(&format!("API token {} revoked.", args.id))
}
