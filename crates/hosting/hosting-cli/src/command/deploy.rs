//! `muster deploy`, `adopt` and `diff`: plan and deploy Compose files.

use std::path::Path;

use api_base::ClientError;
use bundle::Blobs;
use cli_base::args::{ConfirmFlags, Format, Global};
use cli_base::failure::{Failure, Kind};
use cli_base::output;
use cli_base::output::sanitize;
use cli_base::runtime::runtime;
use compose::app::GENERATED_FILE;
use hosting_api::Client;
use hosting_api::adoption::Adopt;
use hosting_api::services::source::StoredChoices;
use hosting_api::services::{Deploy, Plan};
use hosting_model::hosting::RiskKind;

use super::{builds, deployments, plans, rehearsals, timeout, uploads, wait_limit};
use crate::args::deploy::{AdoptArgs, ComposeArgs, DeployArgs, DeployWaitArgs, DiffArgs};
use crate::client;

/// What Muster proposes for a directory without a Compose file. It heads the plan.
#[derive(Default)]
struct Preface {
    lines: Vec<String>,
    /// Whether it has a guess that nobody has confirmed.
    is_new: bool,
}

/// Deploys Compose files.
pub fn deploy(args: DeployArgs, global: &Global) -> Result<(), Failure> {
    runtime()?.block_on(deploy_files(args, None, global))
}

/// Deploys Compose files in place of the containers that Docker Compose runs from them.
pub fn adopt(args: AdoptArgs, global: &Global) -> Result<(), Failure> {
    let AdoptArgs { host, compose_project, directory, mut deploy } = args;
    deploy.compose.project.get_or_insert_with(|| compose_project.clone());
    let adopt = Adopt { host, project: compose_project, directory };
    runtime()?.block_on(deploy_files(deploy, Some(adopt), global))
}

/// Shows the plan for Compose files.
pub fn diff(args: DiffArgs, global: &Global) -> Result<(), Failure> {
    runtime()?.block_on(plan_files(&args, global))
}

async fn deploy_files(args: DeployArgs, adopt: Option<Adopt>, global: &Global) -> Result<(), Failure> {
    timeout(&args.wait_args)?;
    let client = client(&args.connection, global)?;
    let (project, (mut deploy, blobs), preface) = build_request(&client, &args.compose, adopt).await?;
    deploy.message = args.message.unwrap_or_default();
    if args.rehearse {
        return rehearse(&client, &project, (deploy, blobs), &args.wait_args, args.output.format).await;
    }
    let (request, format) = ((deploy, blobs), args.output.format);
    deploy_with_preface(&client, &project, request, &preface, args.confirmation, &args.wait_args, format)
        .await
}

/// Plans a request, asks for confirmation, uploads and builds what it needs, and follows its deployment.
pub(super) async fn plan_and_deploy(
    client: &Client,
    project: &str,
    request: (Deploy, Blobs),
    confirmation: ConfirmFlags,
    wait_args: &DeployWaitArgs,
    format: Format,
) -> Result<(), Failure> {
    deploy_with_preface(client, project, request, &Preface::default(), confirmation, wait_args, format).await
}

async fn deploy_with_preface(
    client: &Client,
    project: &str,
    (mut deploy, blobs): (Deploy, Blobs),
    preface: &Preface,
    confirmation: ConfirmFlags,
    wait_args: &DeployWaitArgs,
    format: Format,
) -> Result<(), Failure> {
    let (mut limit, timeout) = (wait_limit(wait_args)?, timeout(wait_args)?);
    let plan = fetch_plan(client, project, &deploy).await?;
    if !plan.refusals.is_empty() {
        if confirmation.dry_run {
            print_plan(format, &plan, preface)?;
        }
        return Err(refusal_failure(&plan));
    }
    // A script whose Compose file has gone missing did not mean to confirm this.
    let is_scripted = confirmation.yes && !confirmation.dry_run && deploy.redeploy.is_none();
    let replaced = match plan.risks.is_empty() {
        // A server that sends no kinds names the file.
        true => plan.destructive.iter().find(|it| it.contains(GENERATED_FILE)),
        false => plan.risks.iter().find(|it| it.kind == RiskKind::ReplacedFiles.as_str()).map(|it| &it.text),
    };
    if let Some(line) = replaced.filter(|_| is_scripted) {
        return Err(Failure::new(Kind::Conflict, sanitize(&format!("nothing was changed: {line}")))
            .hint("Restore the Compose file, write one with muster init, or deploy without --yes."));
    }
    let is_unchanged = plan.services.iter().all(|service| service.change == "unchanged");
    let sets_variables = deploy.redeploy.as_ref().is_some_and(|redeploy| !redeploy.variables.is_empty());
    // A variable may be what a broken project's next commit needs.
    if is_unchanged && !confirmation.dry_run && !sets_variables {
        ensure_services_up(client, project).await?;
    }
    // Without changes, the result says all that the plan would.
    let is_silent = is_unchanged && (confirmation.yes || sets_variables) && !confirmation.dry_run;
    let confirmation =
        cli_base::confirmation::unless_harmless(confirmation, plan.is_harmless && !preface.is_new);
    if !is_silent && !plans::confirm(confirmation, format, &plan, &plan_text(&plan, preface))? {
        return Ok(());
    }
    // A recovered server may lack the files of a project that has not changed.
    uploads::send(client, blobs).await?;
    if (deploy.build.is_some() || deploy.redeploy.is_some()) && !is_unchanged {
        let build_started = std::time::Instant::now();
        builds::build_images(client, project, &mut deploy, timeout).await?;
        limit = limit.map(|limit| timeout.map_or(limit, |it| it.saturating_sub(build_started.elapsed())));
    }
    if deploy.adopt.is_some() {
        output::note(&format!(
            "After the adoption, deploy with: muster deploy --project {}",
            sanitize(project)
        ));
    }
    let started = client.deploy(project, &deploy).await.map_err(server_failure)?;
    let outcome =
        if sets_variables { "the variables are saved, and change no service" } else { "nothing to do" };
    let unchanged_message = format!("project/{} is up to date: {outcome}", sanitize(project));
    deployments::finish(client, format, started, &unchanged_message, limit).await
}

/// Shows a request's plan, uploads and builds what it needs, and follows its rehearsal. Nothing needs confirming.
pub(super) async fn rehearse(
    client: &Client,
    project: &str,
    (mut deploy, blobs): (Deploy, Blobs),
    wait_args: &DeployWaitArgs,
    format: Format,
) -> Result<(), Failure> {
    let plan = fetch_plan(client, project, &deploy).await?;
    if !plan.refusals.is_empty() {
        return Err(refusal_failure(&plan));
    }
    let text = plan_text(&plan, &Preface::default());
    if plan.services.iter().all(|service| service.change == "unchanged") {
        return output::value(format, &None::<Plan>, || text, Vec::new);
    }
    // A rehearsal asks nothing, but the image that it builds is kept.
    if let Some(risk) = plan.risks.iter().find(|risk| risk.kind == RiskKind::SecretInImage.as_str()) {
        return Err(Failure::new(Kind::Conflict, sanitize(&risk.text))
            .hint("To accept that, deploy without --rehearse."));
    }
    output::note(&text);
    uploads::send(client, blobs).await?;
    if deploy.build.is_some() || deploy.redeploy.is_some() {
        builds::build_images(client, project, &mut deploy, timeout(wait_args)?).await?;
    }
    let rehearsal = client.rehearse(project, &deploy).await.map_err(server_failure)?;
    rehearsals::finish(client, format, rehearsal, wait_limit(wait_args)?).await
}

async fn plan_files(args: &DiffArgs, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let (project, (deploy, _), preface) = build_request(&client, &args.compose, None).await?;
    let plan = fetch_plan(&client, &project, &deploy).await?;
    print_plan(args.output.format, &plan, &preface)?;
    if plan.refusals.is_empty() { Ok(()) } else { Err(refusal_failure(&plan)) }
}

/// Returns the project's name, the deploy request with the blobs that it references, and any proposal.
async fn build_request(
    client: &Client,
    args: &ComposeArgs,
    adopt: Option<Adopt>,
) -> Result<(String, (Deploy, Blobs), Preface), Failure> {
    let ComposeArgs { files, project, env_file, profile, no_upload, build, no_build, .. } = args.clone();
    let build_settings = args.build_flags.clone().settings(args.path.clone());
    let app = compose::app::Settings { build: build_settings, ..Default::default() };
    let options = bundle::Options {
        files,
        project,
        env_file,
        profile,
        no_upload,
        build,
        no_build,
        app,
        is_preview: false,
    };
    let origin = bundle::Origin::Local(|text| output::warning(&sanitize(text)));
    let sources = read_sources(client, &origin, &options, adopt.is_some()).await?;
    sources.warnings.iter().for_each(|it| output::warning(&sanitize(it)));
    let preface = sources.proposal.as_ref().map(|it| Preface { lines: it.text.clone(), is_new: it.is_new });
    let project = sources.project.clone();
    // Absent for a new project.
    let adoption = match sources.binds.is_empty() || adopt.is_some() {
        true => None,
        false => super::optional(client.adoption(&project).await)?,
    };
    let in_place = match &adoption {
        _ if adopt.is_some() => sources.binds.iter().cloned().collect(),
        Some(adoption) => sources.in_place(&adoption.paths),
        None => Vec::new(),
    };
    if let Some(host) = adoption.as_ref().and_then(|it| it.host.as_ref()).filter(|_| !in_place.is_empty()) {
        output::note(&sanitize(&format!(
            "Not uploaded, because {host} uses them in place: {}",
            in_place.join(", ")
        )));
    }
    let (mut request, blobs) = sources.pack(&origin, &options, &in_place).map_err(bundle_failure)?;
    if adoption.is_none() {
        request.upload_files.clear();
    }
    if preface.as_ref().is_some_and(|it| it.lines.is_empty()) {
        output::note(
            "No Compose file: using the Dockerfile. To change its settings, write one with muster init.",
        );
    }
    request.adopt = adopt;
    request.force = args.force;
    request.allow_host_access = args.allow_host_access;
    if let Some(inputs) = &mut request.build {
        inputs.no_cache = args.no_cache;
        inputs.pull = args.pull;
    }
    Ok((project, (request, blobs), preface.unwrap_or_default()))
}

/// Reads this directory, with what the server has stored for its project.
async fn read_sources(
    client: &Client,
    origin: &bundle::Origin,
    options: &bundle::Options,
    is_adoption: bool,
) -> Result<bundle::Sources, Failure> {
    let opened = bundle::Project::open(origin, Path::new("."), options).map_err(bundle_failure)?;
    let name = opened.name();
    // A new project has no stored variables. Any other error recurs when planning, after errors in
    // the files are reported.
    let mut stored = match &name {
        Some(name) => super::optional(client.project_variables(name).await),
        None => Ok(None),
    };
    let mut choices = StoredChoices::default();
    if let Some(name) = name.as_ref().filter(|_| opened.may_propose()) {
        // A proposal without these would lack what the project runs.
        stored = Ok(stored?);
        choices = super::optional(client.stored_choices(name).await)?.unwrap_or_default();
    }
    choices.is_deployed |= is_adoption;
    let stored = stored.unwrap_or_default().unwrap_or_default().items;
    let variables = stored.into_iter().filter_map(|it| Some((it.name, it.value?))).collect();
    opened.with_choices(choices).read(variables).map_err(bundle_failure)
}

/// Problems in the Compose files go to standard error, as compilers write them.
pub(super) fn bundle_failure(error: bundle::Error) -> Failure {
    if !error.problems.is_empty() {
        error.problems.iter().for_each(|problem| output::note(&sanitize(&problem.to_string())));
        return compose_failure(
            error.problems.iter().filter(|it| it.severity == compose::Severity::Error).count(),
        );
    }
    let kind = match error.kind {
        bundle::Kind::Usage => Kind::Usage,
        bundle::Kind::NotFound => Kind::NotFound,
        bundle::Kind::Failed => Kind::Failed,
        bundle::Kind::Content => Kind::Content,
    };
    error
        .hint
        .iter()
        .fold(Failure::new(kind, sanitize(&error.message)), |failure, hint| failure.hint(sanitize(hint)))
}

/// The failure to return once the problems have been printed.
fn compose_failure(count: usize) -> Failure {
    let errors = super::pluralize(count, "error", "errors");
    Failure::new(Kind::Content, format!("the Compose files have {errors}: nothing was changed"))
}

/// Fails if a service is down or runs a failed release, so that deploying unchanged files does not report success.
async fn ensure_services_up(client: &Client, project: &str) -> Result<(), Failure> {
    let services = client.project(project).await?.services;
    let down = services.iter().filter(|it| matches!(it.state.as_str(), "failed" | "stranded"));
    let mut down: Vec<String> = down.map(|it| format!("{} is {}", it.name, it.state)).collect();
    if down.is_empty() {
        let failed = services
            .iter()
            .filter(|it| it.conditions.iter().any(|it| it.reason == "failed_after_deployment"));
        down.extend(failed.map(|it| format!("the deployment of {} has failed", it.name)));
    }
    if down.is_empty() {
        return Ok(());
    }
    Err(Failure::new(
        Kind::Conflict,
        sanitize(&format!("project/{project} is unchanged, but {}", down.join(", "))),
    )
    .hint(sanitize(&format!("See why with muster projects show {project}. --force replaces the replicas."))))
}

/// Fetches the server's plan and prints its warnings.
async fn fetch_plan(client: &Client, project: &str, deploy: &Deploy) -> Result<Plan, Failure> {
    let plan = client.plan(project, deploy).await.map_err(server_failure)?;
    plans::print_warnings(&plan);
    Ok(plan)
}

fn print_plan(format: Format, plan: &Plan, preface: &Preface) -> Result<(), Failure> {
    // A request that is rejected outright has no plan to show.
    if format == Format::Table && plan.text.is_empty() && !plan.refusals.is_empty() {
        return Ok(());
    }
    let changed = plan.services.iter().filter(|service| service.change != "unchanged");
    output::value(
        format,
        plan,
        || plan_text(plan, preface),
        || changed.map(|service| service.name.clone()).collect(),
    )
}

fn plan_text(plan: &Plan, preface: &Preface) -> String {
    let is_unchanged = plan.services.iter().all(|service| service.change == "unchanged");
    if is_unchanged && plan.refusals.is_empty() {
        return format!("project/{} is up to date: nothing to do", sanitize(&plan.project));
    }
    let lines = preface.lines.iter().map(|line| sanitize(line));
    lines.chain([plans::text(plan)]).collect::<Vec<_>>().join("\n")
}

fn refusal_failure(plan: &Plan) -> Failure {
    Failure::new(
        Kind::Conflict,
        format!("{} cannot be deployed: {}", sanitize(&plan.project), plans::refusals(plan)),
    )
}

/// Prints the server's problems with files that passed local validation, which happens when the versions differ.
fn server_failure(error: ClientError) -> Failure {
    match &error {
        ClientError::Problem(problem) if !problem.problems.is_empty() => {
            problem.problems.iter().for_each(|item| output::note(&output::problem(item)));
            compose_failure(problem.problems.iter().filter(|item| item.severity == "error").count())
        }
        _ => error.into(),
    }
}
