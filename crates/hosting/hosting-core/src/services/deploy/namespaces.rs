//! Resolves `network_mode`, `pid` and `ipc` values of `container:NAME` that refer to another project's container.
//! Muster generates container names, so the release refers to the service instead, as `container:PROJECT/SERVICE`, and
//! runs on that service's host.

use host_proto::desired::{EngineOverrides, NAMESPACE_MODES};
use host_proto::id::HostId;
use hosting_model::hosting::ProjectSnapshot;

use super::planner::has_failed;
use super::{DeployError, Services};
use crate::services::views::HostViewQuery;

impl Services {
    /// Rewrites the container names that belong to services of other projects.
    pub(super) async fn resolve_containers(
        &self,
        snapshot: &ProjectSnapshot,
        services: &mut [compose::Service],
    ) -> Result<(), DeployError> {
        let joins = |it: &compose::Service| {
            NAMESPACE_MODES.iter().any(|field| container(&it.spec.container.engine, field).is_some())
        };
        if !services.iter().any(joins) {
            return Ok(());
        }
        let hosts = self.host_views(&HostViewQuery::project_hosts(snapshot, false).all_hosts()).await?;
        let mut others = Vec::new();
        for id in self.store.project_ids().await?.into_iter().filter(|it| *it != snapshot.project.id) {
            others.extend(self.store.project(id.as_str()).await?);
        }
        let foreign = || hosts.iter().flat_map(|it| &it.inventory).flat_map(|it| &it.containers);
        for service in services {
            let known = snapshot.service(&service.name).filter(|it| !has_failed(snapshot, it));
            let current = known.and_then(|it| snapshot.releases.get(it.current.as_ref()?));
            for field in NAMESPACE_MODES {
                let Some(name) = container(&service.spec.container.engine, field).map(str::to_owned) else {
                    continue;
                };
                // The inventory omits some foreign containers, so a name that already works is left unchanged.
                let works =
                    current.is_some_and(|it| container(&it.spec.container.engine, field) == Some(&name));
                if foreign().filter(|it| it.name == name).map(|it| it.running).max().unwrap_or(works) {
                    continue;
                }
                let refused = |reason: String| {
                    DeployError::Refused(vec![format!("{}: container:{name} {reason}", service.name)])
                };
                let found: Vec<_> = others.iter().flat_map(|it| owners(it, &name)).collect();
                let (owner, host) = match found.as_slice() {
                    [] => continue,
                    [one] => one,
                    [(one, _), (other, _), ..] => {
                        return Err(refused(format!(
                            "matches {one} and {other}; write container:PROJECT-SERVICE-1"
                        )));
                    }
                };
                let Some(host) = hosts.iter().find(|it| it.host.id == **host).map(|it| &it.host.name) else {
                    continue;
                };
                if service.spec.placement.host.get_or_insert_with(|| host.clone()) != host {
                    return Err(refused(format!("runs on {host}; place this service there too")));
                }
                service
                    .spec
                    .container
                    .engine
                    .host_config
                    .insert(field.to_owned(), format!("container:{owner}").into());
            }
        }
        Ok(())
    }
}

fn container<'a>(engine: &'a EngineOverrides, field: &str) -> Option<&'a str> {
    engine.host_config.get(field)?.as_str()?.strip_prefix("container:")
}

/// Returns the project's services that match a container name, as `PROJECT/SERVICE`, with the host of their first
/// replica. A release lists its `container_name` among its aliases, unless that equals the service name.
fn owners<'a>(project: &'a ProjectSnapshot, name: &'a str) -> impl Iterator<Item = (String, &'a HostId)> {
    project.services.iter().filter_map(move |service| {
        let first =
            project.replicas_of(&service.id).filter(|it| it.is_active()).min_by_key(|it| it.number)?;
        let mut aliases =
            project.release_of(first)?.spec.container.networks.iter().flat_map(|it| &it.aliases);
        let prefixes = std::iter::once(&project.project.name)
            .chain(project.adoption.iter().map(|it| &it.compose_project));
        let matches = service.name == name
            || aliases.any(|it| it.eq_ignore_ascii_case(name))
            || prefixes.map(|it| format!("{it}-{}-1", service.name)).any(|it| it == name);
        matches.then(|| (format!("{}/{}", project.project.name, service.name), &first.host_id))
    })
}
