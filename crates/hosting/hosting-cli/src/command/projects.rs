//! `muster projects`: list, show and remove projects. Export and redeploy are in `source`.

pub(super) mod kind;
pub(super) mod source;

use std::collections::BTreeSet;

use cli_base::args::Global;
use cli_base::failure::{Failure, Kind};
use cli_base::output;
use cli_base::output::sanitize;
use cli_base::runtime::runtime;
use hosting_api::Client;
use hosting_api::adoption::Adoption;
use hosting_api::client::plans::Change;
use hosting_api::hosts::Host;
use hosting_api::services::{Deployment, Project, Service};
use tokio::time::Instant;

use super::deployments::{poll_interval, wait_for_deployment};
use super::services::service_row;
use super::{key_value_lines, plans, print_or_watch, trash, wait_limit};
use crate::args::deploy::{ProjectsArgs, ProjectsList, ProjectsRm, ProjectsShow, ProjectsVerb};
use crate::client;

/// Lists, shows and removes projects.
pub fn projects(args: ProjectsArgs, global: &Global) -> Result<(), Failure> {
    let runtime = runtime()?;
    match args.verb {
        ProjectsVerb::List(args) => runtime.block_on(list(&args, global)),
        ProjectsVerb::Show(args) => runtime.block_on(show(&args, global)),
        ProjectsVerb::Set(args) => runtime.block_on(kind::set(args, global)),
        ProjectsVerb::Add(args) => runtime.block_on(source::add(args, global)),
        ProjectsVerb::Export(args) => runtime.block_on(source::export(&args, global)),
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
            let head = ["name", "health", "services", "replicas", "deployment", "volumes", "created", "kind"];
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
        if project.in_trash {
            "in the trash".to_owned()
        } else if project.services.is_empty() {
            "-".to_owned()
        } else {
            cli_base::conditions::cell(&project.conditions)
        },
        project.services.len().to_string(),
        format!("{}/{}", sum(|service| service.ready), sum(|service| service.wanted)),
        deployment.map_or_else(|| "-".to_owned(), |one| format!("{} {}", one.id, one.state)),
        project.volumes.len().to_string(),
        project.created_at.clone(),
        sanitize(&project.kind),
    ]
}

async fn show(args: &ProjectsShow, global: &Global) -> Result<(), Failure> {
    let name = super::target::project_or_local(args.project.as_deref())?;
    let project = client(&args.connection, global)?.project(name).await?;
    output::value(args.output.format, &project, || details(&project), || vec![project.name.clone()])
}

fn details(project: &Project) -> String {
    let deployment = project.deployment.as_ref();
    let deployment = deployment.map_or_else(|| "-".to_owned(), |one| format!("{} is {}", one.id, one.state));
    let mut fields = vec![
        ("name", sanitize(&project.name)),
        ("created", project.created_at.clone()),
        ("deployment", deployment),
    ];
    if project.in_trash {
        fields.push(("state", format!("in the trash; muster trash restore {}", sanitize(&project.name))));
    }
    fields.extend(kind::fields(project));
    if let Some(origin) = &project.origin {
        fields.extend(origin.commit.iter().map(|it| ("source", sanitize(&it.to_string()))));
        fields.extend(origin.overrides.iter().map(|it| ("differs", sanitize(&it.text))));
    }
    if !project.without_backup.is_empty() {
        fields.push(("not backed up", sanitize(&project.without_backup.join(", "))));
    }
    let head = key_value_lines(&fields);
    let services = output::table(&super::services::COLUMNS, project.services.iter().map(service_row));
    let volumes = project.volumes.iter().map(|volume| {
        let used = if volume.used { "" } else { ", no service uses it" };
        format!("\n  {} on {}{used}", sanitize(&volume.name), sanitize(&volume.host))
    });
    let volumes: String = volumes.collect();
    let volumes = if volumes.is_empty() { volumes } else { format!("\n\nvolumes{volumes}") };
    format!("{head}\n\n{services}{}{volumes}", super::services::condition_lines(&project.conditions))
}

async fn rm(args: &ProjectsRm, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let limit = wait_limit(&args.wait_args)?;
    let project = client.project(&args.project).await?;
    let change = Change::remove_project(&project.name, args.volumes);
    if !trash::confirm_deletion(plans::fetch(&client, &change).await?, args.purge, args.confirmation)? {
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
            None => match removal_progress(&client, &project.name, args.volumes).await? {
                Removal::Kept(data) => kept_message(&name, &data),
                Removal::Gone | Removal::Pending(_) => {
                    format!("project/{name} removed; its hosts may still be cleaning up")
                }
            },
        };
        return output::line(&text);
    };
    let earlier = if args.volumes { trash::entries_named(&client, &project.name).await? } else { Vec::new() };
    output::line(&wait_for_removal(&client, &project.name, args.volumes, Instant::now() + limit).await?)?;
    if args.volumes {
        trash::after_deletion(&client, &project.name, &earlier, args.purge).await?;
    }
    Ok(())
}

/// What is left of a project whose services have been removed.
enum Removal {
    Gone,
    /// The project stays on record because of this data, so that deploying it again finds the data.
    Kept(String),
    /// Hosts have yet to remove its containers or volumes, or to restore its Compose containers.
    Pending(BTreeSet<String>),
}

fn kept_message(project: &str, data: &str) -> String {
    format!("services of project/{project} removed; {data}")
}

async fn removal_progress(client: &Client, name: &str, deletes_volumes: bool) -> Result<Removal, Failure> {
    let project = match client.project(name).await {
        Err(error) if error.status() == Some(404) => return Ok(Removal::Gone),
        found => found?,
    };
    let adoption = match client.adoption(name).await {
        // The project has just been removed.
        Err(error) if error.status() == Some(404) => Adoption::default(),
        adoption => adoption?,
    };
    let replicas = || project.services.iter().flat_map(|it| &it.replicas);
    if !deletes_volumes && !project.volumes.is_empty() {
        let volumes: Vec<_> = project.volumes.iter().map(|it| sanitize(&it.name)).collect();
        return Ok(Removal::Kept(format!(
            "volumes kept: {}. See them with muster volumes list",
            volumes.join(", ")
        )));
    }
    if !deletes_volumes && !adoption.paths.is_empty() && replicas().next().is_none() {
        let paths = sanitize(&adoption.paths.join(", "));
        let forget = format!("muster projects rm {} --volumes", sanitize(name));
        return Ok(Removal::Kept(format!(
            "directories kept: {paths}. To forget the project and leave them in place: {forget}"
        )));
    }
    let hosts = replicas().map(|it| &it.host).chain(project.volumes.iter().map(|it| &it.host));
    let mut hosts: BTreeSet<String> = hosts.cloned().collect();
    if hosts.is_empty() {
        hosts.extend(adoption.host);
    }
    Ok(Removal::Pending(hosts))
}

/// Waits until the project is removed, or only its data is left. Returns the line to print.
async fn wait_for_removal(
    client: &Client,
    name: &str,
    volumes: bool,
    deadline: Instant,
) -> Result<String, Failure> {
    let removed = format!("project/{} removed", sanitize(name));
    let started = Instant::now();
    loop {
        match client.apply::<Option<Deployment>>(&Change::remove_project(name, volumes)).await {
            Err(error) if error.status() == Some(404) => return Ok(removed),
            Err(error) => return Err(error.into()),
            Ok(Some(deployment)) => {
                let (_, result) = wait_for_deployment(client, deployment, deadline).await?;
                let next =
                    "Its services are still stopping; run the command again to finish removing the project.";
                result.map_err(
                    |failure| if Instant::now() >= deadline { failure.hint(next) } else { failure },
                )?;
            }
            Ok(None) => match removal_progress(client, name, volumes).await? {
                Removal::Gone => return Ok(removed),
                Removal::Kept(data) => return Ok(kept_message(&sanitize(name), &data)),
                Removal::Pending(hosts) => {
                    match blocked_failure(name, &hosts, &client.hosts().await?.items) {
                        Some(failure) => return Err(failure),
                        None => tokio::time::sleep(poll_interval(started.elapsed())).await,
                    }
                }
            },
        }
        if Instant::now() >= deadline {
            return Err(Failure::new(Kind::TimedOut, format!("project {name} is not fully removed yet"))
                .hint("Its hosts are still cleaning up; run the command again to finish."));
        }
    }
}

/// Returns an error if none of the `remaining` hosts removes anything until a person acts, so waiting is pointless.
fn blocked_failure(project: &str, remaining: &BTreeSet<String>, hosts: &[Host]) -> Option<Failure> {
    let hosts: Vec<&Host> = hosts.iter().filter(|it| remaining.contains(&it.name)).collect();
    let is_offline = |host: &&Host| host.state == "offline";
    if hosts.is_empty() || !hosts.iter().all(|it| is_offline(it) || it.adopting) {
        return None;
    }
    let names: Vec<_> = hosts.iter().map(|it| sanitize(&it.name)).collect();
    let (kind, hint) = if hosts.iter().all(is_offline) {
        let commands: Vec<_> = names.iter().map(|name| format!("muster hosts rm {name}")).collect();
        let hint = format!(
            "Cleanup resumes when they reconnect. If they are permanently down: {}; then run this again.",
            commands.join(", ")
        );
        ("offline hosts", hint)
    } else {
        ("hosts whose removals are on hold", "See muster approve; then run this again.".to_owned())
    };
    let text = format!(
        "project {} is marked for removal, but still has resources on {kind}: {}",
        sanitize(project),
        names.join(", ")
    );
    Some(Failure::new(Kind::TimedOut, text).hint(hint))
}
