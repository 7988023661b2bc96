//! `muster rollback` for projects and services. It chooses among aborting a deployment, undoing one and returning
//! services to earlier releases. Only `--data` restores a backup.

use std::collections::BTreeMap;

use cli_base::args::Global;
use cli_base::failure::{Failure, Kind};
use cli_base::output::{self, sanitize};
use cli_base::runtime::runtime;
use hosting_api::Client;
use hosting_api::client::plans::Change;
use hosting_api::services::{Deployment, Rollback};

use super::scale::{self, Step};
use super::target::{self, Target};
use crate::args::daily::RollbackArgs;
use crate::args::deploy::DeploymentsAbort;
use crate::args::services::ServicesRollback;
use crate::client;

/// As far back as an undo reaches.
const HISTORY: u32 = 500;

/// How a project goes back.
#[derive(Debug, PartialEq)]
enum Way<'a> {
    /// Stop this deployment, which is under way.
    Abort(&'a str),
    /// Undo this deployment and all later ones.
    Undo(&'a str),
    /// Return these services to these releases, because an undo would restore data or be refused.
    Releases(BTreeMap<&'a str, u32>),
}

/// Whether the target belongs to a project that exists.
pub fn is_deployed(args: &RollbackArgs, global: &Global) -> Result<bool, Failure> {
    runtime()?.block_on(async {
        let client = client(&args.connection, global)?;
        target::has_project(&client, target::resolve(&client, args.target.as_deref()).await?.project).await
    })
}

/// Rolls back a project or a service.
pub fn rollback(args: RollbackArgs, global: &Global) -> Result<(), Failure> {
    runtime()?.block_on(run(args, global))
}

async fn run(args: RollbackArgs, global: &Global) -> Result<(), Failure> {
    let RollbackArgs { target, to, data, confirmation, wait_args, output, connection } = args;
    let client = client(&connection, global)?;
    let Target { project, service } = target::resolve(&client, target.as_deref()).await?;
    if let Some(name) = service {
        if data {
            return Err(Failure::usage(format!(
                "--data applies to a whole project: muster rollback {project} --data"
            )));
        }
        let service = format!("{project}/{name}");
        let args =
            ServicesRollback { service, to, message: None, confirmation, wait_args, output, connection };
        return scale::rollback(args, global).await;
    }
    let mut history = client.deployments(Some(project), Some(HISTORY)).await?.items;
    skip_restarts(&client, &mut history).await?;
    let way = choose(&history, to, data).map_err(|reason| {
        Failure::new(Kind::Conflict, format!("cannot roll back {project}: {reason}"))
            .hint(format!("See muster deployments list -p {project}."))
    })?;
    let steps: Vec<Step> = match way {
        Way::Abort(id) => {
            let args = DeploymentsAbort { id: id.to_owned(), confirmation, output, connection };
            return super::deployments::decide(&args, "abort", global).await;
        }
        Way::Undo(id) => vec![(Change::deployment(id, "undo"), String::new())],
        Way::Releases(releases) => {
            output::note("Data, variables and added or removed services stay as they are; see --data.");
            let step = |(name, release): (&str, u32)| {
                let body = Rollback { to: Some(release), message: "roll back".to_owned() };
                let unchanged_message = format!("{project}/{} already runs that release", sanitize(name));
                (Change::service(project, name, "rollback").with_body(&body), unchanged_message)
            };
            releases.into_iter().map(step).collect()
        }
    };
    scale::apply_steps(&client, &steps, confirmation, &wait_args, output.format).await
}

/// A restart makes a release that equals the one before it. Marks the latest restarts as having changed nothing.
async fn skip_restarts(client: &Client, history: &mut [Deployment]) -> Result<(), Failure> {
    for deployment in history.iter_mut().filter(|it| it.state != "rolled back") {
        let [service] = &mut deployment.services[..] else { break };
        if deployment.state != "done" || service.from.is_none() || service.to.is_none() {
            break;
        }
        let back = Rollback { to: service.from, message: String::new() };
        let change = Change::service(&deployment.project, &service.name, "rollback").with_body(&back);
        let plan = super::optional(client.plan_change(&change).await)?.flatten();
        if !plan
            .is_some_and(|it| it.refusals.is_empty() && it.services.iter().all(|one| one.changes.is_empty()))
        {
            break;
        }
        service.to = service.from;
    }
    Ok(())
}

/// `history` has the newest deployment first.
fn choose(history: &[Deployment], to: Option<u32>, data: bool) -> Result<Way<'_>, String> {
    if let Some(Deployment { id, state, .. }) = history.first().filter(|it| it.finished_at.is_none()) {
        let can_abort = state == "running" && to.is_none() && !data;
        return if can_abort { Ok(Way::Abort(id)) } else { Err(format!("deployment {id} is {state}")) };
    }
    // A migration's writes outlast the rollback of its deployment.
    let has_effect = |it: &Deployment| {
        (data && !it.backups.is_empty())
            || (it.state != "rolled back" && it.services.iter().any(|one| one.from != one.to))
    };
    let first = match to {
        Some(number) => {
            let kept = history.iter().position(|it| it.id == number.to_string() && it.state == "done");
            let kept = kept.ok_or_else(|| format!("it has no successful deployment {number}"))?;
            history[..kept].iter().rposition(has_effect).ok_or("nothing has changed since")?
        }
        None => history.iter().position(has_effect).ok_or("no deployment has taken effect")?,
    };
    let undone = &history[..=first];
    if data || (history[first].undoes.is_none() && undone.iter().all(|it| it.backups.is_empty())) {
        return Ok(Way::Undo(&history[first].id));
    }
    let changes = || undone.iter().filter(|it| it.state != "rolled back").flat_map(|it| &it.services);
    // The oldest change of a service comes last, and wins.
    let mut releases: BTreeMap<_, _> =
        changes().filter_map(|it| Some((it.name.as_str(), it.from?))).collect();
    // A service that was created again numbers its releases anew.
    releases.retain(|name, _| changes().all(|it| it.name != *name || (it.from.is_some() && it.to.is_some())));
    if releases.is_empty() {
        Err("no service has an earlier release".to_owned())
    } else {
        Ok(Way::Releases(releases))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Takes `web` from release `id - 1` to release `id`.
    fn deployment(id: u32, state: &str, has_backup: bool) -> Deployment {
        let web = json!({"name": "web", "from": id - 1, "to": id, "state": "done", "ready": 1, "wanted": 1, "old_ready": 0});
        let backups = Vec::from_iter(has_backup.then(|| json!({"service": "db", "volume": "data"})));
        let deployment = json!({
            "id": id.to_string(), "project": "shop", "state": state, "services": [web], "backups": backups,
            "created_by": "", "message": "", "created_at": "", "finished_at": (state != "running").then_some(""),
        });
        serde_json::from_value(deployment).unwrap()
    }

    #[test]
    fn data_returns_only_on_request() {
        let history = [
            deployment(4, "rolled back", true),
            deployment(3, "done", false),
            deployment(2, "done", false),
            deployment(1, "done", false),
        ];
        assert_eq!(choose(&history, None, false), Ok(Way::Releases([("web", 2)].into())));
        assert_eq!(choose(&history, Some(1), false), Ok(Way::Releases([("web", 1)].into())));
        assert_eq!(choose(&history, None, true), Ok(Way::Undo("4")));
        assert_eq!(choose(&history[1..], None, false), Ok(Way::Undo("3")));
        assert_eq!(choose(&history[1..], Some(1), false), Ok(Way::Undo("2")));
        for number in [3, 4, 9] {
            assert!(choose(&history, Some(number), false).is_err(), "{number}");
        }
    }

    #[test]
    fn a_running_deployment_is_aborted() {
        let history = [deployment(2, "running", false), deployment(1, "done", false)];
        assert_eq!(choose(&history, None, false), Ok(Way::Abort("2")));
        assert_eq!(choose(&history, None, true), Err("deployment 2 is running".to_owned()));
    }
}
