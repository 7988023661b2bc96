//! `muster deploy`, `adopt` and `diff`: what Compose files would do, and doing it.

use std::path::Path;

use api::adoption::Adopt;
use api::uploads::{DeployPlan as Plan, DeployRequest};
use api::{Client, ClientError};
use bundle::Blobs;

use super::{builds, deployments, limit, timeout, uploads};
use crate::cli::{AdoptArgs, Attending, ComposeArgs, Consent, DeployArgs, DiffArgs, Format, Global};
use crate::command::consent::agree_as;
use crate::command::runtime;
use crate::context::client;
use crate::failure::{Failure, Kind};
use crate::output::{self, safe};

/// Deploys Compose files.
pub(crate) fn deploy(args: DeployArgs, global: &Global) -> Result<(), Failure> {
    runtime()?.block_on(deploy_files(args, None, global))
}

/// Deploys Compose files in place of the containers that Docker Compose runs from them.
pub(crate) fn adopt(args: AdoptArgs, global: &Global) -> Result<(), Failure> {
    let AdoptArgs { host, compose_project, directory, mut deploy } = args;
    deploy.compose.project.get_or_insert_with(|| compose_project.clone());
    let mut adopt = Adopt::default();
    (adopt.host, adopt.project, adopt.directory) = (host, compose_project, directory);
    runtime()?.block_on(deploy_files(deploy, Some(adopt), global))
}

/// Shows what deploying them would do.
pub(crate) fn diff(args: DiffArgs, global: &Global) -> Result<(), Failure> {
    runtime()?.block_on(plan_files(&args, global))
}

async fn deploy_files(args: DeployArgs, adopt: Option<Adopt>, global: &Global) -> Result<(), Failure> {
    timeout(&args.attending)?;
    let client = client(&args.connection, global)?;
    let (project, mut deploy, blobs) = request(&client, &args.compose, adopt).await?;
    deploy.message = args.message.unwrap_or_default();
    carry_out(&client, &project, (deploy, blobs), args.consent, &args.attending, args.output.format).await
}

/// Plans a request, asks for consent, uploads and builds what it needs, and follows its deployment.
pub(super) async fn carry_out(
    client: &Client,
    project: &str,
    (mut deploy, blobs): (DeployRequest, Blobs),
    consent: Consent,
    attending: &Attending,
    format: Format,
) -> Result<(), Failure> {
    let (mut limit, timeout) = (limit(attending)?, timeout(attending)?);
    let plan = planned(client, project, &deploy).await?;
    if !plan.refusals.is_empty() {
        if consent.dry_run {
            show(format, &plan)?;
        }
        return Err(refused(&plan));
    }
    if plan.services.iter().all(|service| service.change == "unchanged") && !consent.dry_run {
        require_working(client, project).await?;
    }
    if !agree_as(consent, format, &plan, &text(&plan))? {
        return Ok(());
    }
    if consent.yes {
        plan.destructive.iter().for_each(|line| output::note(&format!("! {}", safe(line))));
    }
    let is_unchanged = plan.services.iter().all(|service| service.change == "unchanged");
    if !is_unchanged {
        uploads::send(client, blobs).await?;
    }
    if (deploy.build.is_some() || deploy.redeploy.is_some()) && !is_unchanged {
        let began = std::time::Instant::now();
        builds::build_images(client, project, &mut deploy, timeout).await?;
        limit = limit.map(|limit| timeout.map_or(limit, |it| it.saturating_sub(began.elapsed())));
    }
    if deploy.adopt.is_some() {
        output::note(&format!("After the adoption, deploy with: muster deploy --project {}", safe(project)));
    }
    let begun = client.deploy_request(project, &deploy).await.map_err(of_files)?;
    let nothing = format!("project/{} is up to date: nothing to do", safe(project));
    deployments::finish(client, format, begun, &nothing, limit).await
}

async fn plan_files(args: &DiffArgs, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let (project, deploy, _) = request(&client, &args.compose, None).await?;
    let plan = planned(&client, &project, &deploy).await?;
    show(args.output.format, &plan)?;
    if plan.refusals.is_empty() { Ok(()) } else { Err(refused(&plan)) }
}

/// The project's name, the request, and the blobs that it refers to.
async fn request(
    client: &Client,
    args: &ComposeArgs,
    adopt: Option<Adopt>,
) -> Result<(String, DeployRequest, Blobs), Failure> {
    let ComposeArgs { files, project, env_file, profile, no_upload, build, no_build, .. } = args.clone();
    let options = bundle::Options { files, project, env_file, profile, no_upload, build, no_build };
    let origin = bundle::Origin::Local(|text| output::warning(&safe(text)));
    let opened = bundle::Project::open(&origin, Path::new("."), &options)?;
    // A new project and an older server have none. Any other error recurs with the plan, after those in the files.
    let stored = match opened.name() {
        Some(name) => client.project_variables(&name).await.unwrap_or_default().items,
        None => Vec::new(),
    };
    let sources = opened.read(stored.into_iter().filter_map(|it| Some((it.name, it.value?))).collect())?;
    let project = sources.project.clone();
    // Absent for a new project, and on a server that predates adoption.
    let known = match sources.binds.is_empty() || adopt.is_some() {
        true => None,
        false => super::optional(client.adoption(&project).await)?,
    };
    let in_place = match &known {
        _ if adopt.is_some() => sources.binds.iter().cloned().collect(),
        Some(known) => sources.in_place(&known.paths),
        None => Vec::new(),
    };
    if let Some(host) = known.as_ref().and_then(|it| it.host.as_ref()).filter(|_| !in_place.is_empty()) {
        output::note(&safe(&format!(
            "Not uploaded, because {host} uses them in place: {}",
            in_place.join(", ")
        )));
    }
    let (mut request, blobs) = sources.pack(&origin, &options, &in_place)?;
    if known.is_none() {
        request.upload_files.clear();
    }
    (request.adopt, request.force, request.allow_host_access) = (adopt, args.force, args.allow_host_access);
    if let Some(inputs) = &mut request.build {
        (inputs.no_cache, inputs.pull) = (args.no_cache, args.pull);
    }
    Ok((project, request, blobs))
}

/// Problems in the Compose files go to standard error, as compilers write them.
impl From<bundle::Error> for Failure {
    fn from(error: bundle::Error) -> Self {
        if !error.problems.is_empty() {
            error.problems.iter().for_each(|problem| output::note(&safe(&problem.to_string())));
            return wrong(error.problems.iter().filter(|it| it.severity == compose::Severity::Error).count());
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
            .fold(Self::new(kind, safe(&error.message)), |failure, hint| failure.hint(safe(hint)))
    }
}

/// The failure after problems that were told.
fn wrong(count: usize) -> Failure {
    let errors = super::counted(count, "error", "errors");
    Failure::new(Kind::Content, format!("the Compose files have {errors}: nothing was changed"))
}

/// Unchanged files are no success while a service of theirs is down.
async fn require_working(client: &Client, project: &str) -> Result<(), Failure> {
    let services = client.project(project).await?.services;
    let down = services.iter().filter(|it| matches!(it.state.as_str(), "failed" | "stranded"));
    let down: Vec<String> = down.map(|it| format!("{} is {}", it.name, it.state)).collect();
    if down.is_empty() {
        return Ok(());
    }
    Err(Failure::new(
        Kind::Conflict,
        safe(&format!("project/{project} is unchanged, but {}", down.join(", "))),
    )
    .hint(safe(&format!("See why with muster projects show {project}. --force replaces the replicas."))))
}

/// The server's plan; its warnings are told beside it.
async fn planned(client: &Client, project: &str, deploy: &DeployRequest) -> Result<Plan, Failure> {
    let plan = client.deploy_plan(project, deploy).await.map_err(of_files)?;
    plan.warnings.iter().for_each(|warning| {
        // Those about a place in a file have the word already.
        match warning.contains(": warning: ") {
            true => output::note(&safe(warning)),
            false => output::warning(&safe(warning)),
        }
    });
    Ok(plan)
}

fn show(format: Format, plan: &Plan) -> Result<(), Failure> {
    // What is refused as a whole has no plan to show.
    if format == Format::Table && plan.text.is_empty() && !plan.refusals.is_empty() {
        return Ok(());
    }
    let changed = plan.services.iter().filter(|service| service.change != "unchanged");
    output::value(format, plan, || text(plan), || changed.map(|service| service.name.clone()).collect())
}

fn text(plan: &Plan) -> String {
    let is_nothing = plan.services.iter().all(|service| service.change == "unchanged");
    if is_nothing && plan.refusals.is_empty() {
        return format!("project/{} is up to date: nothing to do", safe(&plan.project));
    }
    let head = format!("project/{}:", safe(&plan.project));
    let lines = plan.text.iter().map(|line| format!("  {}", safe(line)));
    std::iter::once(head).chain(lines).collect::<Vec<_>>().join("\n")
}

fn refused(plan: &Plan) -> Failure {
    let reasons: Vec<_> =
        plan.refusals.iter().map(|reason| reason.lines().map(safe).collect::<Vec<_>>().join("\n")).collect();
    Failure::new(
        Kind::Conflict,
        format!("{} cannot be deployed: {}", safe(&plan.project), reasons.join("; ")),
    )
}

/// What a server finds in files that are right here: it is newer, or older.
fn of_files(error: ClientError) -> Failure {
    match &error {
        ClientError::Problem(problem) if !problem.problems.is_empty() => {
            problem.problems.iter().for_each(|one| output::note(&output::problem(one)));
            wrong(problem.problems.iter().filter(|one| one.severity == "error").count())
        }
        _ => error.into(),
    }
}
