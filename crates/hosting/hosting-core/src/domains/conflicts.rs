//! Detects conflicts that prevent hosts from serving a new domain, for deployment plans and `POST /domains`.

use host_proto::id::ProjectId;
use hosting_model::hosting::ingress::Settings;
use hosting_model::service::{Protocol, ServiceSpec};
use hosting_store::Store;
use store::StoreError;

use crate::live::LiveHosts;

/// Returns an error message if a service publishes an ingress port on an ingress host.
pub(crate) fn port_conflict(
    service: &str,
    spec: &ServiceSpec,
    host: &str,
    settings: &Settings,
) -> Option<String> {
    let mut ports = spec.ports.iter().filter(|it| it.protocol == Protocol::Tcp).map(|it| it.host);
    let port = ports.find(|it| [settings.http_port, settings.https_port].contains(it))?;
    Some(format!(
        "{service}: the ingress on {host} needs port {port}; publish another port, or label the host ingress=false"
    ))
}

/// Returns all conflicts on the ingress hosts. The caller must check the ports of the `replanned` project.
pub async fn host_conflicts(
    store: &Store,
    live: &LiveHosts,
    settings: &Settings,
    replanned: Option<&ProjectId>,
) -> Result<Vec<String>, StoreError> {
    let all = store.host_profiles().await?;
    let hosts = scheduler::ingress::hosts(&all);
    if hosts.is_empty() {
        return Ok(vec![
            "no host can serve domains; upgrade a host agent, or check the hosts' `ingress` labels"
                .to_owned(),
        ]);
    }
    let mut refusals = Vec::new();
    for load in store.host_loads(Some(hosts.iter().map(|it| it.id.clone()).collect()), true).await? {
        let host = &load.host.name;
        let others = load.ports.iter().filter(|it| Some(&it.project_id) != replanned);
        refusals.extend(others.filter_map(|it| port_conflict(&it.service, &it.spec, host, settings)));
        // The proxy would take over such a port when the other process next restarts.
        let foreign_ports =
            live.status(&load.host.id).metrics.map(|it| it.foreign_ports.clone()).unwrap_or_default();
        let port =
            [settings.http_port, settings.https_port].into_iter().find(|it| foreign_ports.contains(it));
        refusals.extend(port.map(|port| {
            format!("another program listens on port {port} of {host}; stop it and wait 30 s, or label the host ingress=false")
        }));
    }
    Ok(refusals)
}
