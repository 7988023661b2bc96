//! `muster services scale|rollback|restart|stop|start|rm`: deployments that need no files.

use cli_base::args::{ConfirmFlags, Format, Global};
use cli_base::confirmation::unless_harmless;
use cli_base::failure::Failure;
use hosting_api::Client;
use hosting_api::client::plans::Change;
use hosting_api::services::{Rollback, Scale};

use super::{deployments, plans, pluralize, split_project_name, target, wait_limit};
use crate::args::deploy::DeployWaitArgs;
use crate::args::services::{ServicesAction, ServicesRm, ServicesRollback, ServicesScale};
use crate::client;

/// A change, and what to say if it changes nothing.
pub(super) type Step = (Change, String);

/// Confirms the steps as one plan, then deploys them in order until one fails.
pub(super) async fn apply_steps(
    client: &Client,
    steps: &[Step],
    confirmation: ConfirmFlags,
    wait_args: &DeployWaitArgs,
    format: Format,
) -> Result<(), Failure> {
    let limit = wait_limit(wait_args)?;
    if limit.is_none() && steps.len() > 1 {
        return Err(Failure::usage(
            "--no-wait cannot be used with several services, which change one at a time",
        ));
    }
    let mut each = Vec::new();
    for (change, _) in steps {
        each.push(plans::fetch(client, change).await?);
    }
    let plan = each.into_iter().reduce(plans::merge).unwrap_or_default();
    if !plans::confirm(unless_harmless(confirmation, plan.is_harmless), format, &plan, &plans::text(&plan))? {
        return Ok(());
    }
    for (change, unchanged_message) in steps {
        deployments::finish(client, format, client.apply(change).await?, unchanged_message, limit).await?;
    }
    Ok(())
}

pub(super) async fn scale(args: &ServicesScale, global: &Global) -> Result<(), Failure> {
    let counts = match &args.counts[..] {
        [service, count] if !service.contains('=') && !count.contains('=') => {
            vec![format!("{service}={count}")]
        }
        counts => counts.to_vec(),
    };
    let mut steps = Vec::new();
    for text in &counts {
        let (project, name, replicas) = parse_count(text)?;
        let change = Change::service(project, name, "scale").with_body(&Scale { replicas });
        steps.push((
            change,
            format!("{project}/{name} already has {}", pluralize(replicas, "replica", "replicas")),
        ));
    }
    let client = client(&args.connection, global)?;
    apply_steps(&client, &steps, args.confirmation, &args.wait_args, args.output.format).await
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
    let started: Option<_> = client.apply(&change(target)).await?;
    if args.pause || started.is_some() {
        super::sources::offer_pause(&client, project, args.pause, args.confirmation).await?;
    }
    let unchanged_message = format!("{project}/{name} already runs that release");
    deployments::finish(&client, args.output.format, started, &unchanged_message, limit).await
}

pub(super) async fn restart(args: &ServicesAction, global: &Global) -> Result<(), Failure> {
    run_action(args, global, "restart", |_| "no replicas are running".to_owned()).await
}

pub(super) async fn stop(args: &ServicesAction, global: &Global) -> Result<(), Failure> {
    run_action(args, global, "stop", |name| format!("{name} is already stopped")).await
}

pub(super) async fn start(args: &ServicesAction, global: &Global) -> Result<(), Failure> {
    let unchanged = |name: &str| {
        format!("{name} is not stopped; to replace its replicas: muster services restart {name}")
    };
    run_action(args, global, "start", unchanged).await
}

pub(super) async fn rm(args: &ServicesRm, global: &Global) -> Result<(), Failure> {
    let (project, name) = split_project_name(&args.service, "service")?;
    let step = (Change::remove_service(project, name), "no replicas are running".to_owned());
    let client = client(&args.connection, global)?;
    apply_steps(&client, &[step], args.confirmation, &args.wait_args, args.output.format).await
}

async fn run_action(
    args: &ServicesAction,
    global: &Global,
    action: &str,
    unchanged_message: fn(&str) -> String,
) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let target::Target { project, service } = target::resolve(&client, args.target.as_deref()).await?;
    let step = match service {
        Some(name) => {
            (Change::service(project, name, action), unchanged_message(&format!("{project}/{name}")))
        }
        None => (Change::project(project, action), format!("{project} has no service to {action}")),
    };
    apply_steps(&client, &[step], args.confirmation, &args.wait_args, args.output.format).await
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
