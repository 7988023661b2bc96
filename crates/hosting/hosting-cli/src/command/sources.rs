//! `muster sources`: Git repositories that the server deploys from.

mod control;

use std::io::IsTerminal;
use std::path::PathBuf;
use std::time::Duration;

use api_base::scopes::Scope;
use cli_base::args::{ConfirmFlags, Format, Global};
use cli_base::confirmation::{confirm, confirm_changes};
use cli_base::failure::{Failure, Kind};
use cli_base::input::{self, duration};
use cli_base::output::sanitize;
use cli_base::runtime::runtime;
use cli_base::{conditions, output};
use hosting_api::Client;
use hosting_api::services::apps::App;
use hosting_api::services::git::{
    ApproveCommit, CommitCheck, ForgeSettings, SetSource, Source, SourcePause, SourceSettings,
};
use hosting_api::services::source::ChangeVariables;
use hosting_model::states::SourcePhase;
use tokio::time::Instant;

pub(super) use self::control::offer_pause;
use super::deployments::poll_interval;
use super::projects::source::changes;
use super::{key_value_lines, optional, or_dash, wait_limit};
use crate::args::apps::{AppFlags, BuildFlags};
use crate::args::deploy::VariableArgs;
use crate::args::sources::{ForgeFlags, NamedSource, SourcesArgs, SourcesSet, SourcesStage, SourcesVerb};
use crate::client;

const DEFAULT_BRANCH: &str = "main";

pub fn sources(args: SourcesArgs, global: &Global) -> Result<(), Failure> {
    runtime()?.block_on(run(args.verb, global))
}

async fn run(verb: SourcesVerb, global: &Global) -> Result<(), Failure> {
    match verb {
        SourcesVerb::List { output, connection } => {
            let list = client(&connection, global)?.sources().await?;
            let table = || match list.items.is_empty() {
                true => "No sources yet. Add one: muster sources set NAME URL".to_owned(),
                false => output::table(
                    &["name", "deploys", "branch", "state", "commit", "health"],
                    list.items.iter().map(row),
                ),
            };
            output::value(output.format, &list, table, || {
                list.items.iter().map(|it| it.name.clone()).collect()
            })
        }
        SourcesVerb::Show(NamedSource { name, output, connection }) => {
            show(output.format, &client(&connection, global)?.source(&name).await?)
        }
        SourcesVerb::Set(args) => set(*args, global).await,
        SourcesVerb::Stage(args) => stage(*args, global).await,
        SourcesVerb::Sync { source: NamedSource { name, output, connection }, wait_args } => {
            let (limit, client) = (wait_limit(&wait_args)?, client(&connection, global)?);
            follow(&client, client.sync_source(&name).await?, output.format, limit).await
        }
        SourcesVerb::Pause(args) => control::pause(args, global).await,
        SourcesVerb::Resume { source: NamedSource { name, output, connection }, wait_args } => {
            let (limit, client) = (wait_limit(&wait_args)?, client(&connection, global)?);
            let source = until_settled(&client, client.resume_source(&name).await?, limit).await?;
            // A rollback by hand outlasts the pause, as it should.
            match source.state.as_str() {
                "superseded" => show(output.format, &source),
                _ => report(&source, output.format, limit),
            }
        }
        SourcesVerb::Deploy(args) => control::deploy(args, global).await,
        SourcesVerb::Promote(args) => control::promote(args, global).await,
        SourcesVerb::Approve {
            source: NamedSource { name, output, connection },
            commit,
            confirmation,
            wait_args,
        } => {
            let (limit, client) = (wait_limit(&wait_args)?, client(&connection, global)?);
            match approve(&client, &name, commit.as_deref(), confirmation).await? {
                Some(source) => follow(&client, source, output.format, limit).await,
                None => Ok(()),
            }
        }
        SourcesVerb::Rm { name, confirmation, connection } => {
            let client = client(&connection, global)?;
            let name = sanitize(&client.source(&name).await?.name);
            if confirm_changes(
                confirmation,
                &format!("Remove source {name} and its credentials; what it deployed keeps running."),
            )? {
                client.remove_source(&name).await?;
                output::line(&format!("source/{name} removed"))?;
            }
            Ok(())
        }
    }
}

/// Returns `None` after a dry run.
async fn approve(
    client: &Client,
    name: &str,
    prefix: Option<&str>,
    confirmation: ConfirmFlags,
) -> Result<Option<Source>, Failure> {
    let source = client.source(name).await?;
    let is_named =
        |commit: &String| prefix.is_some_and(|prefix| prefix.len() >= 7 && commit.starts_with(prefix));
    let is_waiting = source.state == "waiting" || source.phase == SourcePhase::WaitingForCi.as_str();
    let (commit, plan) = match (&source.commit, &source.newest_commit) {
        (_, Some(newest)) if is_named(newest) => {
            (newest, format!("Deploy {}, which has not passed CI.", short_commit(Some(newest.as_str()))))
        }
        (Some(commit), _) if is_waiting && (prefix.is_none() || is_named(commit)) => {
            let effects: Vec<_> = source.reasons.iter().map(|it| format!("  ! {}", sanitize(it))).collect();
            (commit, format!("Deploy {}:\n{}", commit_summary(&source), effects.join("\n")))
        }
        _ => {
            let text = format!(
                "nothing was approved: source/{name} is {} at {}",
                source.state,
                commit_summary(&source)
            );
            return Err(Failure::new(Kind::Conflict, sanitize(&text)));
        }
    };
    if !confirm_changes(confirmation, &plan)? {
        return Ok(None);
    }
    Ok(Some(client.approve_commit(name, &ApproveCommit { commit: commit.clone() }).await?))
}

async fn set(args: SourcesSet, global: &Global) -> Result<(), Failure> {
    let client = client(&args.source.connection, global)?;
    let old = optional(client.source(&args.source.name).await)?;
    if let Some(text) = old.as_ref().and_then(|old| describe_omitted(&old.settings, &args)) {
        // A script states all its settings, and omits one to reset it.
        if std::io::stdin().is_terminal() {
            confirm(&text)?;
        } else {
            output::warning(&text);
        }
    }
    let (mut new, NamedSource { name, output, .. }) = (SetSource::default(), args.source);
    let settings = &mut new.settings;
    settings.url = args.repository;
    settings.branch = args.branch.unwrap_or_else(|| DEFAULT_BRANCH.to_owned());
    settings.path = args.path.unwrap_or_default();
    settings.project = args.project;
    settings.files = args.files;
    settings.profiles = args.profile;
    settings.username = args.git_user;
    let kept = old.as_ref().map(|old| &old.settings).filter(|old| old.url == settings.url);
    let kept_ca = kept.and_then(|old| old.ca.clone());
    settings.ca = read(args.git_ca)?.or(kept_ca).filter(|ca| !ca.trim().is_empty());
    settings.known_hosts = read(args.known_hosts)?.or_else(|| kept.and_then(|old| old.known_hosts.clone()));

    if args.configs {
        "configs".clone_into(&mut settings.kind);
    }
    settings.poll_seconds = match args.poll.as_str() {
        "off" => 0,
        text => u32::try_from(duration("poll", text)?.as_secs()).unwrap_or(u32::MAX),
    };
    new.token = read(args.git_token_file)?;
    new.ssh_key = read(args.ssh_key)?;
    new.new_hook_secret = args.new_hook_secret;
    let scope = Scope {
        projects: args.scope_project,
        hosts: args.host_selector,
        agents: args.selector,
        configs: args.config,
        ..Scope::default()
    };
    new.scope = Some(scope).filter(|it| *it != Scope::default());
    new.unscoped = args.unscoped;
    new.previews = super::previews::changed_settings(args.preview_flags, old.as_ref())?;
    let same_repository = old.as_ref().filter(|old| old.settings.url == new.settings.url);
    let mut forge = old.as_ref().and_then(|old| old.forge.clone()).unwrap_or_default();
    if same_repository.is_none() {
        forge = ForgeSettings { kind: None, url: None, ..forge };
    }
    new.forge_token = read(args.forge_flags.forge_token_file.clone())?;
    if args.forge_flags != ForgeFlags::default() {
        new.forge = Some(changed_forge(forge, args.forge_flags));
    }
    if args.app != AppFlags::default() || args.build != BuildFlags::default() {
        let project = new.settings.project.as_ref().unwrap_or(&name);
        let old = old.filter(|it| it.settings.project.as_ref() == Some(project));
        let volumes = old.as_ref().map(|old| old.volumes.clone()).unwrap_or_default();
        new.volumes = (!args.app.volume.is_empty()).then(|| changed_list(volumes, &args.app.volume));
        new.app = Some(changed_app(old.and_then(|it| it.app).unwrap_or_default(), args.app, args.build));
    }
    save(&client, &name, &new, output.format).await
}

async fn stage(args: SourcesStage, global: &Global) -> Result<(), Failure> {
    let NamedSource { name: production, output, connection } = args.source;
    let client = client(&connection, global)?;
    let source = client.source(&production).await?;
    if source.settings.project.is_none() {
        return Err(Failure::usage(format!(
            "source/{} deploys configurations, not a project",
            sanitize(&production)
        )));
    }
    let name = args.staging.unwrap_or_else(|| format!("{production}-staging"));
    let old = optional(client.source(&name).await)?;
    if old.as_ref().is_some_and(|old| old.staging_of.as_ref() != Some(&production)) {
        let text =
            format!("source/{} exists, and is not a staging of {}", sanitize(&name), sanitize(&production));
        return Err(Failure::new(Kind::Conflict, text).hint("Choose another name with --as."));
    }
    let variables = changes(&VariableArgs { set: args.set, env_file: args.env_file, unset: Vec::new() })?;
    if !variables.is_empty() {
        client.change_project_variables(&name, &ChangeVariables { variables }).await?;
    }
    let (app, own) =
        (source.app.unwrap_or_default(), old.as_ref().and_then(|old| old.app.clone()).unwrap_or_default());
    let new = SetSource {
        settings: SourceSettings { branch: args.branch, project: Some(name.clone()), ..source.settings },
        app: Some(App {
            domain: args.domain.or(own.domain),
            service: args.service.or(own.service).or(app.service),
            databases: changed_list(own.databases, &app.databases),
            ..app
        }),
        volumes: Some(changed_list(old.map(|old| old.volumes).unwrap_or_default(), &source.volumes)),
        forge: source.forge,
        staging_of: Some(production),
        ..SetSource::default()
    };
    save(&client, &name, &new, output.format).await
}

async fn save(client: &Client, name: &str, new: &SetSource, format: Format) -> Result<(), Failure> {
    let saved = client.set_source(name, new).await?;
    for warning in &saved.source.warnings {
        output::warning(&sanitize(warning));
    }
    let text = || {
        let hook = saved.secret.as_deref().map(|secret| {
            let (url, secret) = (sanitize(&saved.source.hook_url), sanitize(secret));
            let caveat = saved.source.hook_warning.as_deref().map(|text| format!("\nNote: {}.", sanitize(text)));
            format!(
                "\nTo deploy on push, add this webhook to the repository. The secret is shown once.\n  URL     {url}\n  Secret  {secret}{}",
                caveat.unwrap_or_default()
            )
        });
        format!("source/{name} set and syncing; see muster sources show {name}{}", hook.unwrap_or_default())
    };
    output::value(format, &saved, text, || vec![name.to_owned()])
}

/// Names the flags that chose what a source deploys, and that a new command lacks.
fn describe_omitted(old: &SourceSettings, args: &SourcesSet) -> Option<String> {
    let mut flags = Vec::new();
    if args.branch.is_none() && old.branch != DEFAULT_BRANCH {
        flags.push(format!("--branch {}", old.branch));
    }
    if args.path.is_none() && !old.path.is_empty() {
        flags.push(format!("--path {}", old.path));
    }
    if args.project.is_none() && !args.configs {
        match &old.project {
            Some(project) if *project == args.source.name => {}
            Some(project) => flags.push(format!("--project {project}")),
            None => flags.push("--configs".to_owned()),
        }
    }
    if args.files.is_empty() {
        flags.extend(old.files.iter().map(|file| format!("--file {file}")));
    }
    if args.profile.is_empty() {
        flags.extend(old.profiles.iter().map(|profile| format!("--profile {profile}")));
    }
    let name = &args.source.name;
    let flags = sanitize(&flags.join(" "));
    (!flags.is_empty())
        .then(|| format!("source/{name} will deploy without {flags}; repeat what it should keep"))
}

fn changed_forge(old: ForgeSettings, flags: ForgeFlags) -> ForgeSettings {
    let names_checks = !flags.require_check.is_empty();
    let resets_checks = flags.wait_for_ci || flags.no_wait_for_ci || names_checks;
    ForgeSettings {
        kind: flags.forge.or(old.kind),
        url: flags.forge_url.or(old.url),
        wait_for_ci: !flags.no_wait_for_ci && (flags.wait_for_ci || names_checks || old.wait_for_ci),
        required_checks: if resets_checks { flags.require_check } else { old.required_checks },
    }
}

/// Items add up, so that only `none` removes a database or a volume.
fn changed_list(mut list: Vec<String>, items: &[String]) -> Vec<String> {
    for item in items {
        if item == "none" {
            list.clear();
        } else if !list.contains(item) {
            list.push(item.clone());
        }
    }
    list
}

/// An omitted flag keeps its value.
fn changed_app(app: App, flags: AppFlags, build: BuildFlags) -> App {
    let changed = |given: Option<String>, old: Option<String>| given.or(old).filter(|it| it != "none");
    App {
        service: flags.service.or(app.service),
        port: flags.port.or(app.port),
        domain: changed(flags.domain, app.domain),
        databases: changed_list(app.databases, &flags.database),
        backup_target: flags.backup_target.or(app.backup_target),
        database_clients: app.database_clients,
        runtime_version: changed(build.runtime_version, app.runtime_version),
        build_command: changed(build.build_command, app.build_command),
        start_command: changed(build.start_command, app.start_command),
    }
}

fn read(path: Option<PathBuf>) -> Result<Option<String>, Failure> {
    let Some(path) = path else { return Ok(None) };
    let name = sanitize(&path.display().to_string());
    if name == "-" {
        return input::text(std::io::stdin(), "standard input").map(Some);
    }
    let file = std::fs::File::open(&path).map_err(|error| Failure::of(&error).at(&name))?;
    input::text(file, &name).map(Some)
}

/// Waits for the outcome of a sync. If `limit` is `None`, prints the source without waiting.
pub(super) async fn follow(
    client: &Client,
    source: Source,
    format: Format,
    limit: Option<Duration>,
) -> Result<(), Failure> {
    report(&until_settled(client, source, limit).await?, format, limit)
}

async fn until_settled(
    client: &Client,
    mut source: Source,
    limit: Option<Duration>,
) -> Result<Source, Failure> {
    let Some(limit) = limit else { return Ok(source) };
    let started = Instant::now();
    let mut shown = String::new();
    while matches!(source.state.as_str(), "syncing" | "deploying") && started.elapsed() < limit {
        if shown != source.phase {
            shown.clone_from(&source.phase);
            output::note(&sanitize(&format!("source/{}: {shown}", source.name)));
        }
        tokio::time::sleep(poll_interval(started.elapsed())).await;
        source = client.source(&source.name).await?;
    }
    Ok(source)
}

/// Prints the source. After a wait, anything but a synced commit is a failure.
fn report(source: &Source, format: Format, limit: Option<Duration>) -> Result<(), Failure> {
    show(format, source)?;
    if limit.is_none() {
        return Ok(());
    }
    let name = sanitize(&source.name);
    let failure = |kind, status: &str| Failure::new(kind, format!("source/{name} {status}"));
    match source.state.as_str() {
        "synced" => Ok(()),
        "syncing" | "deploying" => Err(failure(Kind::TimedOut, "has not finished; it continues")),
        "waiting" => {
            Err(failure(Kind::Conflict, "needs approval").hint(format!("muster sources approve {name}")))
        }
        "superseded" if source.phase == SourcePhase::Paused.as_str() => {
            Err(failure(Kind::Conflict, "is paused").hint(format!("muster sources resume {name}")))
        }
        "superseded" => Err(failure(Kind::Conflict, "was superseded by another change")),
        _ => Err(failure(Kind::Failed, "failed")),
    }
}

fn describe_forge(forge: &ForgeSettings) -> String {
    let waits = match (forge.wait_for_ci, forge.required_checks.as_slice()) {
        (false, _) => "does not wait for CI".to_owned(),
        (true, []) => "waits for all checks".to_owned(),
        (true, names) => format!("waits for {}", names.join(", ")),
    };
    sanitize(&format!("{}; {waits}", forge.kind.as_deref().unwrap_or_default()))
}

fn describe_pause(pause: &SourcePause) -> String {
    let commit = pause.commit.as_ref().map(|commit| format!(", at commit {commit:.12}")).unwrap_or_default();
    let origin = pause.promoted_from.as_ref().map(|staging| format!(" from {staging}")).unwrap_or_default();
    sanitize(&format!("by {} since {}{commit}{origin}", pause.by, pause.since))
}

fn short_commit(commit: Option<&str>) -> String {
    or_dash(commit.map(|it| it.get(..12).unwrap_or(it)))
}

pub(super) fn commit_summary(source: &Source) -> String {
    format!(
        "{} {}",
        short_commit(source.commit.as_deref()),
        sanitize(source.subject.as_deref().unwrap_or_default())
    )
}

fn target(source: &Source) -> String {
    source
        .settings
        .project
        .as_ref()
        .map_or_else(|| "configs".to_owned(), |it| format!("project/{}", sanitize(it)))
}

fn row(source: &Source) -> Vec<String> {
    vec![
        sanitize(&source.name),
        target(source),
        sanitize(&source.settings.branch),
        sanitize(&source.phase),
        commit_summary(source),
        conditions::cell(&source.conditions),
    ]
}

fn show(format: Format, source: &Source) -> Result<(), Failure> {
    let text = || {
        let mut lines = vec![
            ("name", sanitize(&source.name)),
            ("repository", sanitize(&source.settings.url)),
            ("branch", sanitize(&source.settings.branch)),
            ("path", or_dash(Some(&source.settings.path))),
            ("deploys", target(source)),
            ("owner", or_dash(source.owner.as_deref())),
            (
                "scope",
                source.scope.as_ref().map_or_else(|| "everywhere".to_owned(), |it| sanitize(&it.to_string())),
            ),
            ("state", sanitize(&source.phase)),
            ("commit", commit_summary(source)),
            ("last synced", short_commit(source.synced_commit.as_deref())),
            ("last checked", or_dash(source.checked_at.as_deref())),
            ("hook", sanitize(&source.hook_url)),
        ];
        lines.extend(source.pause.iter().map(|pause| ("paused", describe_pause(pause))));
        lines
            .extend(source.newest_commit.as_deref().map(|commit| ("branch tip", short_commit(Some(commit)))));
        lines.extend(source.app.iter().flat_map(|it| &it.domain).map(|it| ("domain", sanitize(it))));
        lines.extend(source.app.iter().flat_map(|it| &it.databases).map(|it| ("database", sanitize(it))));
        lines.extend(source.volumes.iter().map(|path| ("volume", sanitize(path))));
        lines.extend(source.staging_of.iter().map(|name| ("staging of", sanitize(name))));
        lines.extend(
            source.previews.iter().map(|previews| ("previews", super::previews::describe_settings(previews))),
        );
        lines.extend(source.forge.iter().map(|forge| ("forge", describe_forge(forge))));
        lines.extend(source.forge_token_expires_at.iter().map(|at| ("token expires", sanitize(at))));
        let check = |check: &CommitCheck| ("check", sanitize(&format!("{}: {}", check.name, check.state)));
        lines.extend(source.checks.iter().map(check));
        lines.extend(source.deployment.iter().map(|it| ("deployment", sanitize(it))));
        lines.extend(source.assignments.iter().map(|it| ("assignment", sanitize(it))));
        lines.extend(source.reasons.iter().map(|it| ("reason", sanitize(it))));
        lines.extend(source.warnings.iter().map(|it| ("warning", sanitize(it))));
        let proposal = source.proposal.iter().map(|line| sanitize(line)).collect();
        let own = format!("muster sources show {}", source.name);
        let instead = match &source.deployment {
            Some(id) => format!("muster deployments show {id}"),
            None => format!("muster sources sync {}", source.name),
        };
        let shown = conditions::shown_by(&source.conditions, &own, &instead);
        [vec![key_value_lines(&lines)], proposal, conditions::lines(&shown)].concat().join("\n")
    };
    output::value(format, source, text, || vec![source.name.clone()])
}

#[cfg(test)]
mod tests {
    use clap::{Args, Command, FromArgMatches};

    use super::*;

    #[test]
    fn rotating_a_key_names_the_settings_that_it_would_reset() {
        let old = SourceSettings {
            project: Some("shop".to_owned()),
            branch: "production".to_owned(),
            files: vec!["prod.yaml".to_owned()],
            ..SourceSettings::default()
        };
        let describe = |flags: &str| {
            let line = format!("set shop git@git.test:shop {flags}");
            let matches = SourcesSet::augment_args(Command::new("set")).get_matches_from(line.split(' '));
            describe_omitted(&old, &SourcesSet::from_arg_matches(&matches).unwrap())
        };
        let text = describe("--ssh-key new").unwrap();
        assert!(text.contains("without --branch production --file prod.yaml;"), "{text}");
        assert_eq!(describe("--branch main -f compose.yaml"), None);
    }
}
