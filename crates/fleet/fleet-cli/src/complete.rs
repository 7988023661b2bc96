//! Shell completion of fleet resources.

use api_base::ClientError;
use clap_complete::ArgValueCompleter;
use cli_base::complete::{Candidate, MAX_CANDIDATES, candidates, from_server};
use fleet_api::Client;
use fleet_api::agents::AgentQuery;
use fleet_api::assignments::AssignmentQuery;
use fleet_api::configs::ConfigQuery;

/// The kind of resource that an argument names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Noun {
    Agent,
    Assignment,
    Config,
    ConfigSecret,
    Connection,
    EnrolmentToken,
    Package,
    View,
}

/// Completes the names of resources of this kind.
pub(crate) fn names(noun: Noun) -> ArgValueCompleter {
    from_server(async move |client: api_base::Client, typed: &str| {
        fetch_candidates(&client.into(), noun, typed).await
    })
}

async fn fetch_candidates(client: &Client, noun: Noun, typed: &str) -> Result<Vec<Candidate>, ClientError> {
    Ok(match noun {
        Noun::Agent => agents(client, typed).await?,
        Noun::Assignment => {
            let query = AssignmentQuery { limit: Some(MAX_CANDIDATES), ..AssignmentQuery::default() };
            let page = client.assignments(&query).await?.items;
            // Offer the ID only if the configuration name is ambiguous.
            let is_unique = |config: &str| page.iter().filter(|it| it.config == config).count() == 1;
            let name = |it: &fleet_api::assignments::Assignment| {
                let selector = if it.selector.is_empty() { "all agents" } else { &it.selector };
                match is_unique(&it.config) {
                    true => (it.config.clone(), selector.to_owned()),
                    false => (it.id.clone(), format!("{}, {selector}", it.config)),
                }
            };
            page.iter().map(name).collect()
        }
        Noun::Config => {
            let query = ConfigQuery { limit: Some(MAX_CANDIDATES), ..ConfigQuery::default() };
            candidates(client.configs(&query).await?.items, |it| (it.name, it.description))
        }
        Noun::ConfigSecret => candidates(client.config_secrets().await?.items, |it| {
            (it.name, format!("version {}", it.version))
        }),
        Noun::Connection => candidates(client.connections().await?.items, |it| (it.name, it.kind)),
        Noun::EnrolmentToken => candidates(client.tokens().await?.items, |it| (it.id, it.label)),
        Noun::Package => candidates(client.packages().await?.items, |it| (it.name, it.r#type)),
        Noun::View => {
            candidates(client.views().await?.items, |it| (it.name, it.query.selector.unwrap_or_default()))
        }
    })
}

/// Offers agents by name if it is unique, otherwise by `instance_uid`. Filters on the server by the typed text, for
/// large fleets.
async fn agents(client: &Client, typed: &str) -> Result<Vec<Candidate>, ClientError> {
    let text = (!typed.is_empty()).then(|| typed.to_owned());
    let query = AgentQuery { q: text, limit: Some(MAX_CANDIDATES), ..AgentQuery::default() };
    let found = client.agents(&query).await?.items;
    let mut names = Vec::new();
    for agent in &found {
        let name = agent.name.clone().unwrap_or_default();
        let is_unique = found.iter().filter(|it| it.name == agent.name).count() == 1;
        if is_unique && !name.is_empty() {
            names.push((name.clone(), format!("{}, {}", agent.instance_uid, agent.state)));
        } else {
            names.push((agent.instance_uid.clone(), format!("{name} {}", agent.state).trim().to_owned()));
        }
        if !typed.is_empty() && agent.instance_uid.starts_with(typed) {
            names.push((agent.instance_uid.clone(), format!("{name} {}", agent.state).trim().to_owned()));
        }
    }
    Ok(names)
}
