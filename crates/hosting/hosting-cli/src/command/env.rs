//! `muster env`: the variables of a project. A change runs `projects redeploy`.

use cli_base::args::{Format, Global};
use cli_base::failure::{Failure, Kind};
use cli_base::output::{self, note, sanitize};
use cli_base::runtime::runtime;
use compose::variables::generated_variable;
use hosting_api::services::git::Source;
use hosting_api::services::source::ChangeVariables;
use hosting_model::states::{SourcePhase, SourceState};
use model::scope::preview_variables;

use super::projects::source::{self, redeploy};
use super::target::{has_project, project_or_local};
use crate::args::daily::{EnvArgs, EnvFlags, EnvVerb};
use crate::args::deploy::{ProjectsRedeploy, VariableArgs};
use crate::client;

/// Lists, sets and removes project variables.
pub fn env(args: EnvArgs, global: &Global) -> Result<(), Failure> {
    runtime()?.block_on(async {
        match args.verb {
            EnvVerb::List { project, project_flag, show_values, previews, output, connection } => {
                let project = project_name(project.or(project_flag).as_deref())?;
                let stored = preview_variables(&project);
                if previews && !has_project(&client(&connection, global)?, &stored).await? {
                    note(&format!(
                        "No variables yet. Set one: muster env set {} --previews NAME=VALUE",
                        sanitize(&project)
                    ));
                    return Ok(());
                }
                let project = if previews { stored } else { project };
                list(&client(&connection, global)?, &project, show_values, output.format).await
            }
            EnvVerb::Get { mut words, connection } => {
                let name = words.pop().unwrap_or_default();
                get(&client(&connection, global)?, &project_name(words.pop().as_deref())?, &name).await
            }
            EnvVerb::Set { mut words, set, unset, show_values, env_file, generate, mut flags } => {
                flags.project = flags.project.or_else(|| take_project(&mut words));
                words.extend(set);
                words.extend(generate.iter().map(|name| format!("{name}=${{{}}}", generated_variable(name))));
                change(VariableArgs { set: words, env_file, unset }, flags, show_values, global).await
            }
            EnvVerb::Unset { mut words, mut flags } => {
                flags.project = flags.project.or_else(|| take_project(&mut words));
                change(VariableArgs { unset: words, ..VariableArgs::default() }, flags, false, global).await
            }
        }
    })
}

async fn list(
    client: &hosting_api::Client,
    project: &str,
    show_values: bool,
    format: Format,
) -> Result<(), Failure> {
    let mut list = client.project_variables(project).await?;
    if !show_values {
        list.items.iter_mut().for_each(|it| it.value = None);
    }
    let table = || {
        if list.items.is_empty() {
            return sanitize(&format!(
                "{project} has no variables. Set one: muster env set {project} NAME=VALUE"
            ));
        }
        let rows = list.items.iter().map(|it| {
            let value = it.value.as_deref().map_or_else(|| "(hidden)".to_owned(), sanitize);
            vec![sanitize(&it.name), value, it.updated_at.clone(), sanitize(&it.updated_by)]
        });
        let header = ["name", "value", "set", "by"];
        if show_values { output::full_table(&header, rows) } else { output::table(&header, rows) }
    };
    output::value(format, &list, table, || list.items.iter().map(|it| it.name.clone()).collect())
}

async fn get(client: &hosting_api::Client, project: &str, name: &str) -> Result<(), Failure> {
    let all = client.project_variables(project).await?.items;
    match all.into_iter().find(|it| it.name == name).map(|it| it.value) {
        Some(Some(value)) => cli_base::output::line(&value),
        Some(None) => Err(Failure::new(Kind::Refused, "reading a value requires the operator role")),
        None => Err(Failure::new(
            Kind::NotFound,
            format!("{project} has no variable {name:?}; see `muster env list`"),
        )),
    }
}

/// A project's name has neither capitals nor `=`.
fn take_project(words: &mut Vec<String>) -> Option<String> {
    let is_project = !words.first()?.contains(|c: char| c == '=' || c.is_uppercase());
    is_project.then(|| words.remove(0))
}

fn project_name(given: Option<&str>) -> Result<String, Failure> {
    let name = project_or_local(given)?;
    let Some((project, _)) = name.split_once('/') else { return Ok(name.to_owned()) };
    note(&format!("Variables belong to the whole project {project}."));
    Ok(project.to_owned())
}

async fn change(
    changes: VariableArgs,
    flags: EnvFlags,
    show_values: bool,
    global: &Global,
) -> Result<(), Failure> {
    let EnvFlags { project, no_deploy, previews, confirmation, wait_args, output, connection } = flags;
    let project = project_name(project.as_deref())?;
    if changes.set.is_empty() && changes.unset.is_empty() && changes.env_file.is_none() {
        return Err(Failure::usage(format!("no variable is given for the project {project}"))
            .hint("If that is a variable, name the project with --project."));
    }
    if previews {
        return change_for_previews(&client(&connection, global)?, &project, &changes).await;
    }
    if no_deploy {
        let change = ChangeVariables { variables: source::changes(&changes)? };
        let client = client(&connection, global)?;
        if !change.variables.is_empty() {
            client.change_project_variables(&project, &change).await?;
            note(&sanitize(&format!("Saved. Apply the change with: muster projects redeploy {project}")));
        }
        return list(&client, &project, show_values, output.format).await;
    }
    let client = client(&connection, global)?;
    // Users with a scope do not see sources.
    let sources = client.sources().await.unwrap_or_default().items;
    let source = sources.into_iter().find(|source| source.settings.project.as_ref() == Some(&project));
    if source.is_none() && !has_project(&client, &project).await? {
        return Err(Failure::new(
            Kind::NotFound,
            format!("project {project:?} not found; see `muster projects list`"),
        )
        .hint("To set variables for its first deployment, add --no-deploy."));
    }
    let limit = super::wait_limit(&wait_args)?.filter(|_| output.format == Format::Table);
    let args = ProjectsRedeploy {
        project: Some(project),
        changes,
        reset: false,
        deployment: None,
        force: false,
        allow_host_access: false,
        rehearse: false,
        message: Some("change variables".to_owned()),
        confirmation,
        wait_args,
        output,
        connection,
    };
    let redeployed = redeploy(args, global).await;
    let Some(source) = source.filter(|_| !confirmation.dry_run) else { return redeployed };
    let source = client.source(&source.name).await?;
    if source.state != SourceState::Syncing.as_str() || source.phase == SourcePhase::WaitingForCi.as_str() {
        return redeployed;
    }
    redeployed?;
    let commit = source
        .commit
        .as_ref()
        .map_or_else(|| "its newest commit".to_owned(), |id| format!("commit {id:.12}"));
    note(&sanitize(&format!("source/{} deploys {commit} with these variables.", source.name)));
    match limit {
        Some(_) => super::sources::follow(&client, source, Format::Table, limit).await,
        None => Ok(()),
    }
}

/// Only a project with a Git source can have previews.
pub(super) async fn require_source(client: &hosting_api::Client, project: &str) -> Result<(), Failure> {
    let is_its_source = |source: &Source| source.settings.project.as_deref() == Some(project);
    if !client.sources().await?.items.iter().any(is_its_source) {
        return Err(Failure::new(
            Kind::NotFound,
            format!("no Git source deploys {project:?}; see `muster sources list`"),
        ));
    }
    Ok(())
}

async fn change_for_previews(
    client: &hosting_api::Client,
    project: &str,
    changes: &VariableArgs,
) -> Result<(), Failure> {
    let change = ChangeVariables { variables: source::changes(changes)? };
    require_source(client, project).await?;
    client.change_project_variables(&preview_variables(project), &change).await?;
    note(&format!(
        "Saved. The previews of {} are deployed again, apart from those whose commit waits.",
        sanitize(project)
    ));
    Ok(())
}
