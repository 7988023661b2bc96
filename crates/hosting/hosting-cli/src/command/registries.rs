//! `muster registries`: the credentials that hosts use to pull images.

use cli_base::args::Global;
use cli_base::command::login::password;
use cli_base::confirmation::confirm_changes;
use cli_base::failure::{Failure, Kind};
use cli_base::output;
use cli_base::output::sanitize;
use cli_base::runtime::runtime;
use hosting_api::registry::{RegistryGrant, RegistryGrantChange};
use hosting_api::services::SetRegistry;

use crate::args::services::{
    RegistriesArgs, RegistriesGrant, RegistriesList, RegistriesRm, RegistriesSet, RegistriesVerb,
};
use crate::client;

/// Lists, sets and removes credentials for registries.
pub fn registries(args: RegistriesArgs, global: &Global) -> Result<(), Failure> {
    let runtime = runtime()?;
    match args.verb {
        RegistriesVerb::List(args) => runtime.block_on(list(&args, global)),
        RegistriesVerb::Set(args) => runtime.block_on(set(args, global)),
        RegistriesVerb::Grant(args) => runtime.block_on(grant(args, global)),
        RegistriesVerb::Rm(args) => runtime.block_on(rm(&args, global)),
    }
}

async fn list(args: &RegistriesList, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let list = client.registries().await?;
    let grants = client.registry_grants().await?.items;
    let table = || {
        if list.items.is_empty() {
            return "No registry credentials; hosts pull anonymously. Set one: muster registries set"
                .to_owned();
        }
        let rows = list.items.iter().map(|one| {
            let grant = grants.iter().find(|it| it.registry == one.registry);
            let [hosts, projects] = grant.map(subjects).unwrap_or_default();
            vec![
                sanitize(&one.registry),
                sanitize(&one.username),
                one.created_at.clone(),
                sanitize(&one.created_by),
                hosts,
                projects,
            ]
        });
        output::table(&["registry", "user", "set", "by", "hosts", "projects"], rows)
    };
    output::value(args.output.format, &list, table, || {
        list.items.iter().map(|one| one.registry.clone()).collect()
    })
}

async fn set(args: RegistriesSet, global: &Global) -> Result<(), Failure> {
    let RegistriesSet { registry, user, password_stdin, connection } = args;
    let client = client(&connection, global)?;
    let password = password(password_stdin, &user)?;
    let set = SetRegistry { registry, username: user, password };
    client.set_registry(&set).await?;
    let grants = client.registry_grants().await?.items;
    if let Some([hosts, projects]) = grants.iter().find(|it| it.registry == set.registry).map(subjects) {
        output::note(&format!(
            "Granted to hosts {hosts} and projects {projects}; see muster registries grant --help."
        ));
    }
    output::line(&format!(
        "registry/{} set: hosts now pull as {}",
        sanitize(&set.registry),
        sanitize(&set.username)
    ))
}

async fn grant(args: RegistriesGrant, global: &Global) -> Result<(), Failure> {
    let names =
        |list: Vec<String>| list.iter().map(|it| it.trim().to_owned()).filter(|it| !it.is_empty()).collect();
    let change = RegistryGrantChange { hosts: args.hosts.map(names), projects: args.projects.map(names) };
    let grant = client(&args.connection, global)?.change_registry_grant(&args.registry, &change).await?;
    let [hosts, projects] = subjects(&grant);
    output::line(&format!(
        "registry/{} granted to hosts {hosts} and projects {projects}",
        sanitize(&grant.registry)
    ))
}

/// Formats a grant's hosts and projects in the syntax of the command-line flags.
fn subjects(grant: &RegistryGrant) -> [String; 2] {
    [&grant.hosts, &grant.projects]
        .map(|it| if it.is_empty() { "(none)".to_owned() } else { sanitize(&it.join(",")) })
}

async fn rm(args: &RegistriesRm, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let list = client.registries().await?;
    let name = sanitize(&args.registry);
    if !list.items.iter().any(|one| one.registry == args.registry) {
        return Err(Failure::new(Kind::NotFound, format!("no credential found for {name}")));
    }
    let plan = format!("Remove the credential for {name}: hosts will pull without it.");
    if confirm_changes(args.confirmation, &plan)? {
        client.remove_registry(&args.registry).await?;
        output::line(&format!("registry/{name} removed"))?;
    }
    Ok(())
}
