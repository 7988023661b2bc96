//! Collects the inputs for the two decisions about whether domains answer: the gate of a deployment, and each domain's
//! condition.

use std::sync::Arc;

use host_proto::desired::HttpRoute;
use host_proto::id::HostId;
use host_proto::probe;
use hosting_model::hosting::ingress::Claim;
use hosting_model::hosting::{DeploymentState, Host, ProjectSnapshot, Replica};
use model::RunningTime;
use model::condition::Condition;
use scheduler::access::only_redirects;
use scheduler::conditions::answering::{self, AnsweringFacts, Blockage, Entrance};
use scheduler::ingress::gate::{Gate, IngressView, is_gated};
use scheduler::mesh::Topology;
use scheduler::traffic::probes::ProjectDomains;
use scheduler::verdict::Probing;
use scheduler::{HostView, Step};
use server_base::{clock, lock};
use store::StoreError;

use super::{Ingress, Snapshot};

/// What keeps visitors from the ports of a reachable ingress host.
struct PublicPorts<'a> {
    host: &'a Host,
    http: Option<Blockage>,
    https: Option<Blockage>,
}

impl Snapshot {
    pub(crate) fn domains_of<'a>(&'a self, project: &'a ProjectSnapshot) -> ProjectDomains<'a> {
        ProjectDomains { project, manual: &self.rows.domains.manual, rules: &self.rows.rules }
    }
}

impl Ingress {
    /// False for a host that is known to be too old. One that is reconnecting has not said yet.
    pub(crate) fn may_probe(&self, host: &HostId) -> bool {
        self.live.has_feature(host, probe::FEATURE) != Some(false)
    }

    /// The probes whose results can be expected for a project.
    pub fn probing<'a>(&self, snapshot: &'a Snapshot, project: &'a ProjectSnapshot) -> Probing<'a> {
        let hosts = project.replicas.iter().map(|replica| &replica.host_id);
        let hosts = hosts.filter(|id| self.live.is_reachable(id) && self.may_probe(id)).collect();
        Probing { domains: snapshot.domains_of(project), hosts }
    }

    /// Applies `scheduler::ingress::gate` to a step.
    pub(crate) async fn gate_step(
        &self,
        step: &mut Step,
        project: &ProjectSnapshot,
        hosts: &[HostView],
        topology: &Topology,
        now: RunningTime,
    ) -> Result<(), StoreError> {
        let Some(deployment) = &project.deployment else { return Ok(()) };
        if !step.changes.iter().any(|change| is_gated(deployment, change)) {
            return Ok(());
        }
        let snapshot = self.snapshot().await?;
        let probing = self.probing(&snapshot, project);
        let domains = snapshot.rows.domains.of_project(&Arc::new(project.clone()));
        let has_domains = !domains.claims().is_empty();
        let mut awaited = if has_domains { self.awaited_hosts(&snapshot) } else { Vec::new() };
        // The outage of a host is often the very cause of a rollback.
        if deployment.state == DeploymentState::RollingBack {
            awaited.retain(|host| snapshot.is_reachable(&host.id));
        }
        let traffic = &self.traffic_of(project);
        let reports = lock(&self.reports);
        let mut ingress = Vec::new();
        for host in awaited {
            let is_up =
                |replica: &Replica| replica.host_id == host.id || snapshot.is_reachable(&replica.host_id);
            let address =
                |replica: &Replica| topology.replica_ip(&host.id, replica).filter(|_| is_up(replica));
            let routes = scheduler::ingress::routes(&domains, address).into_iter().map(|(_, route)| route);
            ingress.push(IngressView {
                name: &host.name,
                routes: routes.collect(),
                status: reports.get(&host.id),
            });
        }
        Gate { probing, deployment, hosts, traffic, ingress, now }.apply(step);
        Ok(())
    }

    /// The ingress hosts that must have a deployment's routes.
    fn awaited_hosts<'a>(&self, snapshot: &'a Snapshot) -> Vec<&'a Host> {
        // A host that is held after a restore keeps routes that the server does not know.
        let current = snapshot.hosts.iter().filter(|host| !host.adopting && self.may_probe(&host.id));
        // An offline host is awaited only if no other can serve the domain.
        current.filter(|host| snapshot.is_reachable(&host.id) || snapshot.primary.is_none()).collect()
    }

    /// The condition `Answering` of each route, in their order.
    pub fn answering(
        &self,
        snapshot: &Snapshot,
        routes: &[(Claim<'_>, HttpRoute)],
    ) -> Vec<Option<Condition>> {
        let reachable = snapshot.hosts.iter().filter(|host| snapshot.is_reachable(&host.id));
        let ports: Vec<_> = reachable.map(|host| self.public_ports(snapshot, host)).collect();
        routes.iter().map(|(claim, route)| self.judge_route(snapshot, &ports, *claim, route)).collect()
    }

    fn public_ports<'a>(&self, snapshot: &Snapshot, host: &'a Host) -> PublicPorts<'a> {
        let settings = &snapshot.rows.settings;
        let items = self.live.status(&host.id).items;
        let not_listening = |port: u16| {
            let item = items.iter().find(|item| item.id == format!("ingress-{port}"))?;
            item.error.clone().map(Blockage::NotListening)
        };
        let reports = lock(&self.reports);
        // Behind another proxy or a tunnel, visitors need not pass the host's firewall.
        let status = reports.get(&host.id).filter(|_| settings.trusted_proxies.is_empty());
        PublicPorts {
            host,
            http: not_listening(settings.http_port)
                .or_else(|| status?.http_blocked_by.map(Blockage::Firewall)),
            https: not_listening(settings.https_port)
                .or_else(|| status?.https_blocked_by.map(Blockage::Firewall)),
        }
    }

    fn judge_route(
        &self,
        snapshot: &Snapshot,
        ports: &[PublicPorts<'_>],
        claim: Claim<'_>,
        route: &HttpRoute,
    ) -> Option<Condition> {
        let Claim { project, service, domain, .. } = claim;
        let settings = &snapshot.rows.settings;
        let name = domain.to_string();
        let routed = route.upstreams.iter().filter_map(|upstream| project.replica(&upstream.replica_id));
        let backends: Vec<&Replica> = routed.filter(|replica| replica.is_ready()).collect();
        let probing = backends.iter().find(|replica| self.live.supports(&replica.host_id, probe::FEATURE));
        let probes = probing.map(|replica| snapshot.domains_of(project).probes(replica)).unwrap_or_default();
        let entrances = ports.iter().map(|ports| Entrance {
            host: &ports.host.name,
            blockage: if domain.https { ports.https.clone() } else { ports.http.clone() },
            has_visitors: self.has_visitors(&ports.host.id, &service.id),
        });
        let history = self.history_of(&service.id, &name);
        answering::condition(&AnsweringFacts {
            claim,
            public_port: if domain.https { settings.https_port } else { settings.http_port },
            entrances: entrances.collect(),
            only_redirects: only_redirects(&project.project.name, domain, &snapshot.rows.rules),
            backends,
            is_probed: probes.iter().any(|probe| probe.domain == name),
            history: history.as_ref(),
            now: clock::now(),
        })
    }
}
