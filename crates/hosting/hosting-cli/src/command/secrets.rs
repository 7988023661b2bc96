//! `muster secrets`. Secret values are write-only.

use api_base::secrets::SetSecret;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cli_base::args::Global;
use cli_base::confirmation::confirm_changes;
use cli_base::failure::{Failure, Kind};
use cli_base::input::read_secret;
use cli_base::output;
use cli_base::output::sanitize;
use cli_base::runtime::runtime;
use hosting_api::Client;
use hosting_api::services::{Secret, SecretList};
use model::scope::preview_variables;

use super::{or_dash, split_project_name};
use crate::args::services::{SecretsArgs, SecretsList, SecretsRm, SecretsSet, SecretsVerb};
use crate::client;

/// Lists, sets and removes secrets.
pub fn secrets(args: SecretsArgs, global: &Global) -> Result<(), Failure> {
    let runtime = runtime()?;
    match args.verb {
        SecretsVerb::List(args) => runtime.block_on(list(&args, global)),
        SecretsVerb::Set(args) => runtime.block_on(set(&args, global)),
        SecretsVerb::Rm(args) => runtime.block_on(rm(&args, global)),
    }
}

async fn list(args: &SecretsList, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let Some(project) =
        args.project.as_deref().or(args.project_flag.as_deref()).or(super::target::local_project())
    else {
        return Err(missing_project(&client).await?);
    };
    let owner = owner(&client, project, args.previews).await?;
    // The project of previews exists only once something is set in it.
    let list = match args.previews && !super::target::has_project(&client, &owner).await? {
        true => SecretList { items: Vec::new() },
        false => client.secrets(&owner).await?,
    };
    let table = || {
        let project = sanitize(project);
        if list.items.is_empty() && args.previews {
            return format!("No secrets yet. Set one: muster secrets set {project}/NAME --previews");
        }
        if list.items.is_empty() {
            return format!("{project} has no secrets. Set one: muster secrets set {project}/NAME");
        }
        let head = ["name", "version", "size", "used by", "set", "by"];
        output::table(&head, list.items.iter().map(row))
    };
    output::value(args.output.format, &list, table, || {
        list.items.iter().map(|one| one.name.clone()).collect()
    })
}

/// The project that stores the secrets of `project`, or those of its previews.
async fn owner(client: &Client, project: &str, previews: bool) -> Result<String, Failure> {
    if !previews {
        return Ok(project.to_owned());
    }
    super::env::require_source(client, project).await?;
    Ok(preview_variables(project))
}

/// The usage error for a missing project, with a hint that lists the existing ones.
async fn missing_project(client: &Client) -> Result<Failure, Failure> {
    let all: Vec<_> = client.projects().await?.items.iter().map(|project| sanitize(&project.name)).collect();
    let failure = Failure::usage("a project is required");
    Ok(match all.is_empty() {
        true => failure.hint("No projects yet; muster secrets set PROJECT/NAME creates one with a secret."),
        false => failure.hint(format!("muster secrets list PROJECT, with one of: {}", all.join(", "))),
    })
}

fn row(secret: &Secret) -> Vec<String> {
    vec![
        sanitize(&secret.name),
        secret.version.to_string(),
        format!("{} bytes", secret.size_bytes),
        or_dash(Some(&secret.used_by.join(", "))),
        secret.created_at.clone(),
        sanitize(&secret.created_by),
    ]
}

async fn set(args: &SecretsSet, global: &Global) -> Result<(), Failure> {
    let (project, name) = split_project_name(&args.secret, "name")?;
    let client = client(&args.connection, global)?;
    let owner = owner(&client, project, args.previews).await?;
    let content = read_secret(&args.secret, args.from_file.as_deref())?;
    if hosting_model::service::has_byte_order_mark(&content) {
        output::warning(
            "the content starts with a byte order mark, which is part of the secret; save it as UTF-8 without one",
        );
    }
    client.set_secret(&owner, name, &SetSecret { content: STANDARD.encode(content) }).await?;
    if args.previews {
        return output::line(&format!(
            "secret/{owner}/{name} set; the previews of {project} are deployed again"
        ));
    }
    output::line(&format!(
        "secret/{project}/{name} set; running services get it on their next deployment: muster projects redeploy {project}"
    ))
}

async fn rm(args: &SecretsRm, global: &Global) -> Result<(), Failure> {
    let (project, name) = split_project_name(&args.secret, "name")?;
    let client = client(&args.connection, global)?;
    let project = &owner(&client, project, args.previews).await?;
    let list = client.secrets(project).await?;
    let secret = list.items.iter().find(|secret| secret.name == name);
    let secret =
        secret.ok_or_else(|| Failure::new(Kind::NotFound, format!("there is no secret {project}/{name}")))?;
    let users = match secret.used_by.is_empty() {
        _ if args.previews => "previews that use it are not deployed until it is set again".to_owned(),
        true => "no service uses it".to_owned(),
        false => format!(
            "running replicas of {} keep it; deployments that reference it are rejected until it is set \
             again",
            secret.used_by.join(", ")
        ),
    };
    if confirm_changes(args.confirmation, &format!("Remove secret {project}/{name}: {users}."))? {
        client.remove_secret(project, name).await?;
        output::line(&format!("secret/{project}/{name} removed: {users}"))?;
    }
    Ok(())
}
