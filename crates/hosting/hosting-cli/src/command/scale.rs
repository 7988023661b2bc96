//! `muster services scale|rollback|restart|stop|start|rm`: deployments that need no files.

use cli_base::args::Global;
use cli_base::failure::Failure;
use hosting_api::client::plans::Change;
use hosting_api::services::{Rollback, Scale};

use super::{deployments, plans, pluralize, split_project_name, wait_limit};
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
    let change =
        |project, name, replicas| Change::service(project, name, "scale").with_body(&Scale { replicas });
    let mut each = Vec::new();
    for &(project, name, count) in &targets {
        each.push(plans::fetch(&client, &change(project, name, count)).await?);
    }
    let plan = each.into_iter().reduce(plans::merge).unwrap_or_default();
    if !plans::confirm(args.confirmation, args.output.format, &plan, &plans::text(&plan))? {
        return Ok(());
    }
    for (project, name, count) in targets {
        let started = client.apply(&change(project, name, count)).await?;
        let replicas = pluralize(usize::try_from(count).unwrap_or(usize::MAX), "replica", "replicas");
        let unchanged_message = format!("{project}/{name} already has {replicas}");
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

pub(super) async fn rollback(args: ServicesRollback, global: &Global) -> Result<(), Failure> {
    let limit = wait_limit(&args.wait_args)?;
    let (project, name) = split_project_name(&args.service, "service")?;
    let client = client(&args.connection, global)?;
    let message = args.message.unwrap_or_default();
    let change =
        |to| Change::service(project, name, "rollback").with_body(&Rollback { to, message: message.clone() });
    let plan = plans::fetch(&client, &change(args.to)).await?;
    if !plans::confirm(args.confirmation, args.output.format, &plan, &plans::text(&plan))? {
        return Ok(());
    }
    // Another deployment may have changed the default target since the plan was shown.
    let target = plan.services.first().and_then(|it| it.release).or(args.to);
    let started = client.apply(&change(target)).await?;
    let unchanged_message = format!("{project}/{name} already runs that release");
    deployments::finish(&client, args.output.format, started, &unchanged_message, limit).await
}

pub(super) async fn restart(args: &ServicesRm, global: &Global) -> Result<(), Failure> {
    let change = |project: &str, name: &str| Change::service(project, name, "restart");
    run_action(args, global, change, "no replicas are running").await
}

pub(super) async fn stop(args: &ServicesRm, global: &Global) -> Result<(), Failure> {
    let change = |project: &str, name: &str| Change::service(project, name, "stop");
    run_action(args, global, change, &format!("{} is already stopped", args.service)).await
}

pub(super) async fn start(args: &ServicesRm, global: &Global) -> Result<(), Failure> {
    let change = |project: &str, name: &str| Change::service(project, name, "start");
    let unchanged_message =
        format!("{0} is not stopped; to replace its replicas: muster services restart {0}", args.service);
    run_action(args, global, change, &unchanged_message).await
}

pub(super) async fn rm(args: &ServicesRm, global: &Global) -> Result<(), Failure> {
    run_action(args, global, Change::remove_service, "no replicas are running").await
}

/// Confirms a change to one service and follows its deployment. `change` gets the names of the project and the service.
async fn run_action(
    args: &ServicesRm,
    global: &Global,
    change: impl FnOnce(&str, &str) -> Change,
    unchanged_message: &str,
) -> Result<(), Failure> {
    let limit = wait_limit(&args.wait_args)?;
    let (project, name) = split_project_name(&args.service, "service")?;
    let (client, change) = (client(&args.connection, global)?, change(project, name));
    if !plans::confirm_change(&client, &change, args.confirmation, args.output.format).await? {
        return Ok(());
    }
    let started = client.apply(&change).await?;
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
