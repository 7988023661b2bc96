//! `muster deploy`, `adopt` and `diff`: what Compose files would do, and doing it.

use api::adoption::Adopt;
use api::uploads::{DeployPlan as Plan, DeployRequest};
use api::{Client, ClientError};
use model::service::bind;

use super::sources::{self, Sources, wrong};
use super::{build_context, builds, deployments, limit, timeout, uploads};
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
    (mut deploy, blobs): (DeployRequest, uploads::Blobs),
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
) -> Result<(String, DeployRequest, uploads::Blobs), Failure> {
    let Sources { project, deploy, directory, binds, builds } = sources::read(args)?;
    // Absent for a new project, and on a server that predates adoption.
    let known = match binds.is_empty() || adopt.is_some() {
        true => None,
        false => super::optional(client.adoption(&project).await)?,
    };
    let overlaps = |path: &str| {
        known
            .iter()
            .flat_map(|it| &it.paths)
            .any(|it| bind::overlaps(&bind::subpath(it), &bind::subpath(path)))
    };
    let in_place: Vec<String> = binds.iter().filter(|it| adopt.is_some() || overlaps(it)).cloned().collect();
    if let Some(host) = known.as_ref().and_then(|it| it.host.as_ref()).filter(|_| !in_place.is_empty()) {
        output::note(&safe(&format!(
            "Not uploaded, because {host} uses them in place: {}",
            in_place.join(", ")
        )));
    }
    let excluded = [args.no_upload.as_slice(), &in_place].concat();
    let uploads::Packed { uploads, files, mut blobs } = uploads::pack(&directory, &binds, &excluded)?;
    let mut request = DeployRequest::from(deploy);
    (request.adopt, request.upload_files) = (adopt, known.map(|_| files).unwrap_or_default());
    (request.uploads, request.allow_host_access) = (uploads, args.allow_host_access);
    let mut packer = build_context::Packer::default();
    for (service, build) in builds {
        let files = packer.add(&directory, &build).map_err(|error| {
            Failure::new(Kind::Content, safe(&format!("cannot read the build context of {service}: {error}")))
        })?;
        let inputs = request.build.get_or_insert_default();
        inputs.services.insert(service, files);
        (inputs.always, inputs.never, inputs.no_cache, inputs.pull) =
            (args.build, args.no_build, args.no_cache, args.pull);
    }
    blobs.append(&mut packer.blobs);
    Ok((project, request, blobs))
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
