//! The commands with which a person decides which commit runs, and the pause that a rollback offers.

use std::io::IsTerminal;

use cli_base::args::{ConfirmFlags, Global};
use cli_base::confirmation::{confirm, confirm_changes};
use cli_base::failure::{Failure, Kind};
use cli_base::output::{self, sanitize};
use hosting_api::Client;
use hosting_api::services::git::{DeployCommit, PromoteCommit, Source};

use super::{follow, short_commit};
use crate::args::sources::{NamedSource, SourcesDeploy, SourcesPromote};
use crate::client;
use crate::command::wait_limit;

pub(super) async fn pause(args: NamedSource, global: &Global) -> Result<(), Failure> {
    let source = client(&args.connection, global)?.pause_source(&args.name).await?;
    output::value(args.output.format, &source, || describe_paused(&source), || vec![source.name.clone()])
}

pub(super) async fn deploy(args: SourcesDeploy, global: &Global) -> Result<(), Failure> {
    let NamedSource { name, output, connection } = args.source;
    let (limit, client) = (wait_limit(&args.wait_args)?, client(&connection, global)?);
    let source = client.deploy_commit(&name, &DeployCommit { commit: args.commit }).await?;
    output::note(&describe_paused(&source));
    follow(&client, source, output.format, limit).await
}

pub(super) async fn promote(args: SourcesPromote, global: &Global) -> Result<(), Failure> {
    let NamedSource { name, output, connection } = args.source;
    let (limit, client) = (wait_limit(&args.wait_args)?, client(&connection, global)?);
    let staging = client.source(&name).await?;
    let refusal = |text: &str| Failure::new(Kind::Conflict, format!("source/{} {text}", sanitize(&name)));
    let production = staging.staging_of.ok_or_else(|| {
        refusal("is not a staging").hint("Name the staging, as in: muster sources promote shop-staging")
    })?;
    let commit = staging.synced_commit.ok_or_else(|| refusal("runs no commit yet"))?;
    let images = if args.build { "with new images" } else { "with staging's images" };
    let plan = format!(
        "Deploy commit {} to source/{} {images}, and pause it there.",
        short_commit(Some(commit.as_str())),
        sanitize(&production)
    );
    if !confirm_changes(args.confirmation, &plan)? {
        return Ok(());
    }
    let source = client.promote_commit(&name, &PromoteCommit { commit, build: args.build }).await?;
    follow(&client, source, output.format, limit).await
}

/// After a rollback by hand, any commit that changes the same service would bring the rejected code back.
pub(in crate::command) async fn offer_pause(
    client: &Client,
    project: &str,
    is_wanted: bool,
    confirmation: ConfirmFlags,
) -> Result<(), Failure> {
    if confirmation.dry_run {
        return Ok(());
    }
    let all = match client.sources().await {
        Ok(list) => list.items,
        Err(error) if is_wanted => return Err(error.into()),
        // A user with a scope cannot see sources, and the rollback has started all the same.
        Err(_) => return Ok(()),
    };
    let follows =
        |source: &&Source| source.settings.project.as_deref() == Some(project) && source.pause.is_none();
    let Some(source) = all.iter().find(follows) else { return Ok(()) };
    let name = sanitize(&source.name);
    let risk = format!("The next push to source/{name} can bring this change back.");
    if !is_wanted {
        let may_ask = !confirmation.yes && std::io::stdin().is_terminal();
        if !may_ask || confirm(&format!("The rollback has started. {risk} Pause the source too?")).is_err() {
            output::note(&format!("{risk} To pause it: muster sources pause {name}"));
            return Ok(());
        }
    }
    output::note(&describe_paused(&client.pause_source(&source.name).await?));
    Ok(())
}

fn describe_paused(source: &Source) -> String {
    let name = sanitize(&source.name);
    format!("source/{name} is paused; to follow its branch again: muster sources resume {name}")
}
