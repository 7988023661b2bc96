//! `muster projects`: list, show and remove projects. Export, variables and redeploy are in `source`.

mod source;

use std::collections::BTreeSet;
use std::time::Duration;

use cli_base::args::{Format, Global};
use cli_base::failure::{Failure, Kind};
use cli_base::output;
use cli_base::output::sanitize;
use cli_base::runtime::runtime;
use hosting_api::Client;
use hosting_api::client::plans::Change;
use hosting_api::services::{Deployment, Project, Service};
use tokio::time::Instant;

use super::deployments::wait_for_deployment;
use super::services::service_row;
use super::{key_value_lines, plans, print_or_watch, wait_limit};
use crate::args::deploy::{ProjectsArgs, ProjectsList, ProjectsRm, ProjectsShow, ProjectsVerb};
use crate::client;

/// Polling interval while hosts remove volumes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Lists, shows and removes projects.
pub fn projects(args: ProjectsArgs, global: &Global) -> Result<(), Failure> {
    let runtime = runtime()?;
    match args.verb {
        ProjectsVerb::List(args) => runtime.block_on(list(&args, global)),
        ProjectsVerb::Show(args) => runtime.block_on(show(&args, global)),
        ProjectsVerb::Export(args) => runtime.block_on(source::export(&args, global)),
        ProjectsVerb::Variables(args) => runtime.block_on(source::variables(&args, global)),
        ProjectsVerb::Redeploy(args) => runtime.block_on(source::redeploy(args, global)),
        ProjectsVerb::Rm(args) => runtime.block_on(rm(&args, global)),
    }
}

async fn list(args: &ProjectsList, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    print_or_watch(&client, args.watch, async || {
        let list = client.projects().await?;
        let table = || {
            if list.items.is_empty() {
                return "No projects yet. Deploy one: muster deploy --file compose.yaml".to_owned();
            }
            let head = ["name", "services", "replicas", "deployment", "volumes", "created"];
            output::table(&head, list.items.iter().map(row))
        };
        output::value(args.output.format, &list, table, || {
            list.items.iter().map(|one| one.name.clone()).collect()
        })
    })
    .await
}

fn row(project: &Project) -> Vec<String> {
    let sum = |count: fn(&Service) -> u32| {
        project.services.iter().map(|service| u64::from(count(service))).sum::<u64>()
    };
    let deployment = project.deployment.as_ref();
    vec![
        sanitize(&project.name),
        project.services.len().to_string(),
        format!("{}/{}", sum(|service| service.ready), sum(|service| service.wanted)),
        deployment.map_or_else(|| "-".to_owned(), |one| format!("{} {}", one.id, one.state)),
        project.volumes.len().to_string(),
        project.created_at.clone(),
    ]
}

async fn show(args: &ProjectsShow, global: &Global) -> Result<(), Failure> {
    let project = client(&args.connection, global)?.project(&args.project).await?;
    output::value(args.output.format, &project, || details(&project), || vec![project.name.clone()])
}

fn details(project: &Project) -> String {
    let deployment = project.deployment.as_ref();
    let deployment = deployment.map_or_else(|| "-".to_owned(), |one| format!("{} is {}", one.id, one.state));
    let head = key_value_lines(&[
        ("name", sanitize(&project.name)),
        ("created", project.created_at.clone()),
        ("deployment", deployment),
    ]);
    let services = output::table(&super::services::COLUMNS, project.services.iter().map(service_row));
    let volumes = project.volumes.iter().map(|volume| {
        let used = if volume.used { "" } else { ", no service uses it" };
        format!("\n  {} on {}{used}", sanitize(&volume.name), sanitize(&volume.host))
    });
    let volumes: String = volumes.collect();
    let volumes = if volumes.is_empty() { volumes } else { format!("\n\nvolumes{volumes}") };
    format!("{head}\n\n{services}{volumes}")
}

async fn rm(args: &ProjectsRm, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let limit = wait_limit(&args.wait_args)?;
    let project = client.project(&args.project).await?;
    let change = Change::remove_project(&project.name, args.volumes);
    if !plans::confirm_change(&client, &change, args.confirmation, Format::Table).await? {
        return Ok(());
    }
    let name = sanitize(&project.name);
    let Some(limit) = limit else {
        let started: Option<Deployment> = client.apply(&change).await?;
        let text = match started {
            Some(one) => format!(
                "deployment/{} is stopping the services of {name}; run this again when it finishes",
                one.id
            ),
            None => format!("project/{name} removed; its hosts may still be cleaning up"),
        };
        return output::line(&text);
    };
    let remaining = wait_for_removal(&client, &project.name, args.volumes, Instant::now() + limit).await?;
    match remaining.as_slice() {
        [] => output::line(&format!("project/{name} removed")),
        volumes => output::line(&format!(
            "services of project/{name} removed; volumes kept: {}. See them with muster volumes list",
            volumes.join(", ")
        )),
    }
}

/// Waits until the project is removed. Returns the names of the volumes that are kept.
async fn wait_for_removal(
    client: &Client,
    name: &str,
    volumes: bool,
    deadline: Instant,
) -> Result<Vec<String>, Failure> {
    loop {
        match client.apply::<Option<Deployment>>(&Change::remove_project(name, volumes)).await {
            Err(error) if error.status() == Some(404) => return Ok(Vec::new()),
            Err(error) => return Err(error.into()),
            Ok(Some(deployment)) => {
                let (_, result) = wait_for_deployment(client, deployment, deadline).await?;
                let next =
                    "Its services are still stopping; run the command again to finish removing the project.";
                result.map_err(
                    |failure| if Instant::now() >= deadline { failure.hint(next) } else { failure },
                )?;
            }
            Ok(None) => match client.project(name).await {
                Err(error) if error.status() == Some(404) => return Ok(Vec::new()),
                Err(error) => return Err(error.into()),
                Ok(remaining) if !volumes && !remaining.volumes.is_empty() => {
                    return Ok(remaining.volumes.iter().map(|volume| sanitize(&volume.name)).collect());
                }
                Ok(remaining) => match offline_failure(client, &remaining).await? {
                    Some(failure) => return Err(failure),
                    None => tokio::time::sleep(POLL_INTERVAL).await,
                },
            },
        }
        if Instant::now() >= deadline {
            return Err(Failure::new(Kind::TimedOut, format!("project {name} is not fully removed yet"))
                .hint("Its hosts are still cleaning up; run the command again to finish."));
        }
    }
}

/// Returns an error if everything that remains is on offline hosts, so waiting is pointless.
async fn offline_failure(client: &Client, remaining: &Project) -> Result<Option<Failure>, Failure> {
    let replicas = remaining.services.iter().flat_map(|it| &it.replicas).map(|it| it.host.as_str());
    let host_names: BTreeSet<&str> =
        replicas.chain(remaining.volumes.iter().map(|it| it.host.as_str())).collect();
    let hosts = client.hosts().await?.items;
    let is_offline = |name: &&str| hosts.iter().any(|host| host.name == **name && host.state == "offline");
    if host_names.is_empty() || !host_names.iter().all(is_offline) {
        return Ok(None);
    }
    let names = host_names.into_iter().map(sanitize).collect::<Vec<_>>();
    let text = format!(
        "project {} is marked for removal, but still has resources on offline hosts: {}",
        sanitize(&remaining.name),
        names.join(", ")
    );
    let remove_commands: Vec<_> = names.iter().map(|name| format!("muster hosts rm {name}")).collect();
    Ok(Some(Failure::new(Kind::TimedOut, text).hint(format!(
        "Cleanup resumes when they reconnect. If they are permanently down: {}; then run this again.",
        remove_commands.join(", ")
    ))))
}
