//! Detects conflicts that prevent hosts from serving a new domain, for deployment plans and `POST /domains`.

use host_proto::id::ProjectId;
use hosting_model::hosting::ingress::Settings;
use hosting_model::service::{Protocol, ServiceSpec};
use hosting_store::Store;
use scheduler::published::UnservableDomain;
use store::StoreError;

use crate::live::LiveHosts;

/// Why the hosts cannot serve a domain.
#[derive(Debug, Clone, thiserror::Error)]
pub enum IngressConflict {
    #[error("no host can serve domains; add a host, or check the hosts' `ingress` labels")]
    NoIngressHost,
    #[error(
        "{service}: the ingress on {host} needs port {port}; publish another port, or label the host ingress=false"
    )]
    PublishedPort { service: String, host: String, port: u16 },
    #[error(
        "another program listens on port {port} of {host}; stop it and wait 30 s, or label the host ingress=false"
    )]
    ForeignPort { host: String, port: u16 },
    #[error("the service runs on {host}, whose agent is too old; see muster hosts upgrade")]
    OutdatedBackend { host: String },
    #[error("{0}")]
    Unservable(UnservableDomain),
}

/// The first port of the ingress that a service publishes.
pub(crate) fn ingress_port(spec: &ServiceSpec, settings: &Settings) -> Option<u16> {
    let mut ports = spec.ports.iter().filter(|port| port.protocol == Protocol::Tcp).map(|port| port.host);
    ports.find(|port| [settings.http_port, settings.https_port].contains(port))
}

/// Returns all conflicts on the ingress hosts. The caller must check the ports of the `replanned` project.
pub async fn host_conflicts(
    store: &Store,
    live: &LiveHosts,
    settings: &Settings,
    replanned: Option<&ProjectId>,
) -> Result<Vec<IngressConflict>, StoreError> {
    let all = store.host_profiles().await?;
    let ids: Vec<_> = scheduler::ingress::hosts(&all).iter().map(|host| host.id.clone()).collect();
    if ids.is_empty() {
        return Ok(vec![IngressConflict::NoIngressHost]);
    }
    let mut conflicts = Vec::new();
    for load in store.host_loads(Some(ids), true).await? {
        let host = &load.host.name;
        for other in load.ports.iter().filter(|other| Some(&other.project_id) != replanned) {
            if let Some(port) = ingress_port(&other.spec, settings) {
                conflicts.push(IngressConflict::PublishedPort {
                    service: other.service.clone(),
                    host: host.clone(),
                    port,
                });
            }
        }
        // The proxy would take over such a port when the other process next restarts.
        let Some(metrics) = live.status(&load.host.id).metrics else { continue };
        let mut ports = [settings.http_port, settings.https_port].into_iter();
        if let Some(port) = ports.find(|port| metrics.foreign_ports.contains(port)) {
            conflicts.push(IngressConflict::ForeignPort { host: host.clone(), port });
        }
    }
    Ok(conflicts)
}
