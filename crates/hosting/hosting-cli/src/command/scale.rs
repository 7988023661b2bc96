//! `muster services scale|rollback|restart|stop|start|rm`: deployments that need no files.

use api_base::ClientError;
use cli_base::args::Global;
use cli_base::confirmation::confirm_changes;
use cli_base::failure::{Failure, Kind};
use cli_base::output;
use cli_base::output::sanitize;
use hosting_api::Client;
use hosting_api::services::{Deployment, Release, Rollback, Scale, Service};

use super::services::full_name;
use super::{deployments, pluralize, split_project_name, wait_limit};
use crate::args::services::{ServicesRm, ServicesRollback, ServicesScale};
use crate::client;

pub(super) async fn scale(args: &ServicesScale, global: &Global) -> Result<(), Failure> {
    let limit = wait_limit(&args.wait_args)?;
    let targets = args.counts.iter().map(|text| parse_count(text)).collect::<Result<Vec<_>, _>>()?;
    if limit.is_none() && targets.len() > 1 {
        return Err(Failure::usage(
            "--no-wait cannot be used with several services, which are scaled one at a time",
        ));
    }
    let client = client(&args.connection, global)?;
    let mut plan = Vec::new();
    for (project, name, count) in &targets {
        let service = client.service(project, name).await?;
        plan.push(scale_plan(&service, *count));
        if let Some(warning) = shared_volume_warning(&service, *count) {
            output::warning(&warning);
        }
    }
    if !confirm_changes(args.confirmation, &plan.join("\n"))? {
        return Ok(());
    }
    for (project, name, count) in targets {
        let started = client.scale(project, name, Scale { replicas: count }).await?;
        let unchanged_message = format!("{project}/{name} already has {}", replicas(count));
        deployments::finish(&client, args.output.format, started, &unchanged_message, limit).await?;
    }
    Ok(())
}

/// Parses `PROJECT/SERVICE=COUNT`.
fn parse_count(text: &str) -> Result<(&str, &str, u32), Failure> {
    let invalid = || Failure::usage(format!("invalid replica count {text:?}; use PROJECT/SERVICE=COUNT"));
    let (service, count) = text.split_once('=').ok_or_else(invalid)?;
    let (project, name) = split_project_name(service, "service")?;
    Ok((project, name, count.parse().map_err(|_| invalid())?))
}

fn replicas(count: u32) -> String {
    pluralize(usize::try_from(count).unwrap_or(usize::MAX), "replica", "replicas")
}

fn scale_plan(service: &Service, count: u32) -> String {
    format!("Scale {} from {} to {}.", full_name(service), service.wanted, replicas(count))
}

/// Warns if scaling up makes replicas share volumes.
fn shared_volume_warning(service: &Service, count: u32) -> Option<String> {
    let volumes: Vec<&str> = service.volumes.iter().map(String::as_str).collect();
    let host = service.replicas.first().map(|replica| replica.host.as_str());
    let warning = hosting_model::service::shared_volumes_warning(count, &volumes, host)
        .filter(|_| count > service.wanted)?;
    Some(sanitize(&format!("{}: {warning}", full_name(service))))
}

pub(super) async fn rollback(args: ServicesRollback, global: &Global) -> Result<(), Failure> {
    let limit = wait_limit(&args.wait_args)?;
    let (project, name) = split_project_name(&args.service, "service")?;
    let client = client(&args.connection, global)?;
    let releases = client.releases(project, name).await?.items;
    let current = releases.iter().find(|release| release.current);
    let target = match args.to {
        Some(number) => releases.iter().find(|release| release.number == number),
        None => earlier(&releases).find(|release| release.served),
    };
    let target = target.ok_or_else(|| {
        let (subject, next) = match args.to {
            Some(number) => (format!("release {number}"), "lists them."),
            None => (
                "earlier successful release".to_owned(),
                "lists all releases; choose one with --to, or deploy different files.",
            ),
        };
        Failure::new(Kind::NotFound, format!("{project}/{name} has no {subject}"))
            .hint(format!("muster services releases {project}/{name} {next}"))
    })?;
    let from = current.map_or_else(String::new, |release| format!(" from {}", describe(release)));
    let plan = format!(
        "Roll {project}/{name} back{from} to {}{}.",
        describe(target),
        never_served_note(&releases, target)
    );
    if !confirm_changes(args.confirmation, &plan)? {
        return Ok(());
    }
    let request = Rollback { to: Some(target.number), message: args.message.unwrap_or_default() };
    let started = client.roll_back(project, name, &request).await?;
    let unchanged_message = format!("{project}/{name} already runs {}", describe(target));
    deployments::finish(&client, args.output.format, started, &unchanged_message, limit).await
}

/// The releases before the current one, newest first.
fn earlier(releases: &[Release]) -> impl Iterator<Item = &Release> {
    let current = releases.iter().find(|release| release.current).map_or(u32::MAX, |release| release.number);
    releases.iter().filter(move |release| release.number < current)
}

/// Notes the releases that are skipped because they never served, or that the target itself never served.
fn never_served_note(releases: &[Release], target: &Release) -> String {
    if !target.served {
        return ", which never served".to_owned();
    }
    let skipped = earlier(releases).filter(|it| it.number > target.number && !it.served);
    let numbers: Vec<_> = skipped.map(|release| release.number.to_string()).collect();
    match numbers.len() {
        0 => String::new(),
        1 => format!("; release {} never served", numbers.join("")),
        _ => format!("; releases {} never served", numbers.join(", ")),
    }
}

fn describe(release: &Release) -> String {
    let (image, replicas) = (sanitize(&release.image), replicas(release.replicas));
    format!("release {} ({image}, {replicas}, {})", release.number, release.created_at)
}

pub(super) async fn restart(args: &ServicesRm, global: &Global) -> Result<(), Failure> {
    let plan = |name, replicas| {
        format!("Restart {name}: its {replicas} will be replaced one at a time; its volumes are kept.")
    };
    run_action(args, global, plan, Client::restart_service, "no replicas are running").await
}

pub(super) async fn stop(args: &ServicesRm, global: &Global) -> Result<(), Failure> {
    let plan = |name, replicas| {
        format!(
            "Stop {name}: its {replicas} will be removed; its volumes are kept. The next deployment of the \
             project starts it again."
        )
    };
    run_action(args, global, plan, Client::stop_service, &format!("{} is already stopped", args.service))
        .await
}

pub(super) async fn start(args: &ServicesRm, global: &Global) -> Result<(), Failure> {
    let plan = |name, _| format!("Start {name} with as many replicas as it last had.");
    let unchanged_message =
        format!("{0} is not stopped; to replace its replicas: muster services restart {0}", args.service);
    run_action(args, global, plan, Client::start_service, &unchanged_message).await
}

pub(super) async fn rm(args: &ServicesRm, global: &Global) -> Result<(), Failure> {
    let plan = |name, replicas| {
        format!(
            "Remove {name}: its {replicas} will stop; its volumes are kept. The next deployment recreates it if it \
             is still in the Compose files."
        )
    };
    run_action(args, global, plan, Client::remove_service, "no replicas are running").await
}

/// Confirms an action on one service and follows its deployment. `plan` gets the service's name and replica count.
async fn run_action(
    args: &ServicesRm,
    global: &Global,
    plan: impl FnOnce(String, String) -> String,
    start_action: impl AsyncFnOnce(&Client, &str, &str) -> Result<Option<Deployment>, ClientError>,
    unchanged_message: &str,
) -> Result<(), Failure> {
    let limit = wait_limit(&args.wait_args)?;
    let (project, name) = split_project_name(&args.service, "service")?;
    let client = client(&args.connection, global)?;
    let service = client.service(project, name).await?;
    if !confirm_changes(args.confirmation, &plan(full_name(&service), replicas(service.wanted)))? {
        return Ok(());
    }
    let started = start_action(&client, project, name).await?;
    deployments::finish(&client, args.output.format, started, unchanged_message, limit).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replica_count_requires_project_and_service() {
        assert_eq!(parse_count("shop/web=3"), Ok(("shop", "web", 3)));
        for text in ["shop/web", "web=3", "shop/web=", "shop/web=-1", "shop/web=many"] {
            let failure = parse_count(text).unwrap_err().to_string();
            assert!(failure.contains("PROJECT/SERVICE"), "{text}: {failure}");
        }
    }
}
