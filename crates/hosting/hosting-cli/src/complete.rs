//! Shell completion of hosting resources.

use api_base::ClientError;
use clap_complete::ArgValueCompleter;
use cli_base::complete::{Candidate, MAX_CANDIDATES, candidates, from_server};
use hosting_api::Client;

/// The kind of resource that an argument names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ResourceKind {
    Deployment,
    Host,
    JoinToken,
    Project,
    Registry,
    /// `PROJECT/NAME`
    Secret,
    /// `PROJECT/SERVICE`
    Service,
    /// `PROJECT/SERVICE=`
    ServiceCount,
    /// `PROJECT` or `PROJECT/SERVICE`
    ProjectOrService,
}

/// Completes the names of resources of this kind.
pub(crate) fn names(kind: ResourceKind) -> ArgValueCompleter {
    from_server(async move |client: api_base::Client, typed: &str| {
        fetch_candidates(&client.into(), kind, typed).await
    })
}

async fn fetch_candidates(
    client: &Client,
    kind: ResourceKind,
    typed: &str,
) -> Result<Vec<Candidate>, ClientError> {
    Ok(match kind {
        ResourceKind::Deployment => {
            candidates(client.deployments(None, Some(MAX_CANDIDATES)).await?.items, |it| {
                (it.id.to_string(), format!("{}, {}", it.project, it.state))
            })
        }
        ResourceKind::Host => candidates(client.hosts().await?.items, |it| (it.name, it.state)),
        ResourceKind::JoinToken => candidates(client.join_tokens().await?.items, |it| (it.id, it.host_name)),
        ResourceKind::Project => projects(client).await?,
        ResourceKind::Registry => {
            candidates(client.registries().await?.items, |it| (it.registry, it.username))
        }
        ResourceKind::Secret => match typed.split_once('/') {
            Some((project, _)) => candidates(client.secrets(project).await?.items, |it| {
                (format!("{project}/{}", it.name), format!("version {}", it.version))
            }),
            None => candidates(projects(client).await?, |(name, help)| (format!("{name}/"), help)),
        },
        ResourceKind::Service => services(client).await?,
        ResourceKind::ServiceCount => {
            candidates(services(client).await?, |(name, help)| (format!("{name}="), help))
        }
        ResourceKind::ProjectOrService => {
            let mut found = services(client).await?;
            let project =
                |(name, _): &Candidate| name.split('/').next().map(|it| (it.to_owned(), String::new()));
            found.extend(found.iter().filter_map(project).collect::<Vec<_>>());
            found
        }
    })
}

async fn projects(client: &Client) -> Result<Vec<Candidate>, ClientError> {
    let found = client.projects().await?.items;
    Ok(found.into_iter().map(|it| (it.name, String::new())).collect())
}

async fn services(client: &Client) -> Result<Vec<Candidate>, ClientError> {
    let found = client.services(None).await?.items;
    Ok(found.into_iter().map(|it| (format!("{}/{}", it.project, it.name), it.state)).collect())
}
