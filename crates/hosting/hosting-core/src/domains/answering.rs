//! Collects the inputs for the two decisions about whether domains answer: the gate of a deployment, and each domain's
//! condition.

use std::collections::BTreeMap;
use std::sync::Arc;

use host_proto::canary::Comparison;
use host_proto::desired::HttpRoute;
use host_proto::id::{HostId, ReplicaId};
use host_proto::probe;
use hosting_model::hosting::ingress::Claim;
use hosting_model::hosting::{DeploymentState, Host, Phase, ProjectSnapshot, Replica};
use model::condition::Condition;
use scheduler::access::only_redirects;
use scheduler::canary::{Canary, StageTraffic};
use scheduler::conditions::answering::{self, AnsweringFacts, Blockage, Entrance};
use scheduler::ingress::gate::{IngressFacts, IngressView, has_route};
use scheduler::mesh::Topology;
use scheduler::traffic::probes::ProjectDomains;
use scheduler::verdict::Probing;
use server_base::{clock, lock};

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

    /// What the ingress hosts have reported about a project.
    pub(crate) fn facts<'a>(
        &self,
        snapshot: &'a Snapshot,
        project: &'a ProjectSnapshot,
        topology: &Topology,
    ) -> IngressFacts<'a> {
        let canaries = project.services.iter().filter_map(|service| Canary::of(project, &service.id));
        IngressFacts {
            probing: self.probing(snapshot, project),
            hosts: self.awaited_routes(snapshot, project, topology),
            undrained: self.undrained(snapshot, project),
            holds_requests: self.holds_requests(snapshot),
            canaries: canaries.map(|it| (it.id(), self.canary_traffic(snapshot, &it.id()))).collect(),
        }
    }

    /// What the ingress hosts have reported about a canary's stage. They keep the counters across a server restart.
    pub fn canary_traffic(&self, snapshot: &Snapshot, id: &str) -> StageTraffic {
        let reports = lock(&self.reports);
        let mut traffic = StageTraffic { requests: Comparison::default(), is_complete: true };
        for host in snapshot.hosts.iter() {
            let Some(report) = reports.get(&host.id) else {
                // An unreachable host is not awaited.
                if snapshot.is_reachable(&host.id) {
                    traffic.is_complete = false;
                }
                continue;
            };
            if let Some(requests) = report.canaries.as_ref().and_then(|stages| stages.get(id)) {
                traffic.requests.add(requests);
            }
        }
        traffic
    }

    fn holds_requests(&self, snapshot: &Snapshot) -> bool {
        let reports = lock(&self.reports);
        let mut reachable = snapshot.hosts.iter().filter(|host| snapshot.is_reachable(&host.id));
        reachable.all(|host| reports.get(&host.id).is_some_and(|status| status.holds_requests))
    }

    /// The draining replicas that a reachable host still routes to. A host that has not reported may use any replica.
    fn undrained<'a>(
        &self,
        snapshot: &'a Snapshot,
        project: &'a ProjectSnapshot,
    ) -> BTreeMap<&'a ReplicaId, &'a str> {
        let routes = snapshot.routes_of(&project.project.id);
        let reports = lock(&self.reports);
        let draining = project.replicas.iter().filter(|replica| replica.phase == Phase::Draining);
        let used = draining.filter_map(|replica| {
            let routed = || routes.iter().any(|it| it.service_id == replica.service_id);
            let uses =
                |host: &HostId| reports.get(host).map_or_else(routed, |it| it.backends.contains(&replica.id));
            let host = snapshot.hosts.iter().find(|it| snapshot.is_reachable(&it.id) && uses(&it.id))?;
            Some((&replica.id, host.name.as_str()))
        });
        used.collect()
    }

    /// The ingress hosts that must have a deployment's routes.
    fn awaited_routes<'a>(
        &self,
        snapshot: &'a Snapshot,
        project: &ProjectSnapshot,
        topology: &Topology,
    ) -> Vec<IngressView<'a>> {
        let Some(deployment) = &project.deployment else { return Vec::new() };
        let domains = snapshot.rows.domains.of_project(&Arc::new(project.clone()));
        if domains.claims().is_empty() {
            return Vec::new();
        }
        // A host that is held after a restore keeps routes that the server does not know.
        let current =
            Vec::from_iter(snapshot.hosts.iter().filter(|it| !it.adopting && self.may_probe(&it.id)));
        // An offline host is awaited only if no other can serve the domain. Its outage is often the very cause of a rollback.
        let awaits_offline = snapshot.primary.is_none() && deployment.state != DeploymentState::RollingBack;
        let reports = lock(&self.reports);
        let mut views = Vec::new();
        for host in current.into_iter().filter(|host| awaits_offline || snapshot.is_reachable(&host.id)) {
            let is_up = |it: &Replica| it.host_id == host.id || snapshot.is_reachable(&it.host_id);
            let address = |it: &Replica| if is_up(it) { topology.replica_ip(&host.id, it) } else { None };
            let routes = scheduler::ingress::routes(&domains, address).into_iter().map(|(_, route)| {
                let is_live = has_route(reports.get(&host.id), &route);
                (route, is_live)
            });
            views.push(IngressView { name: &host.name, routes: routes.collect() });
        }
        views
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
