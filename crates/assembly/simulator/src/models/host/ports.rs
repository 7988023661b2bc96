//! The ports of model containers, and what they answer. They are open, unless a container's environment binds them to
//! loopback, or it runs an app that has its own habits.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use host_proto::DesiredState;
use host_proto::desired::ReplicaSpec;
use host_proto::id::ReplicaId;
use host_proto::probe::ProbeOutcome;
use reconcile::Actual;
use reconcile::domain_probes::{self, Findings};
use reconcile::ready_ports::{self, ClosedPort};

use super::app::{APP_PORT, Page, UPSTREAM};
use super::engine::{Engine, Process};

/// A container with this variable passes its health check, but refuses connections from outside.
pub const LOOPBACK_ONLY: &str = "LOOPBACK_ONLY";
const BAD_GATEWAY: u16 = 502;

pub fn refuses_connections(spec: &ReplicaSpec) -> bool {
    spec.env.contains_key(LOOPBACK_ONLY)
}

/// A host's containers, as its network connects them.
pub(super) struct Network<'a> {
    pub(super) state: &'a DesiredState,
    pub(super) engine: &'a Engine,
}

impl Network<'_> {
    fn process(&self, id: &ReplicaId) -> Option<&Process> {
        self.engine.running().find(|process| process.spec.replica_id == *id)
    }

    /// The status of a replica's answer; `None` if it refuses the connection.
    fn ask(&self, id: &ReplicaId, port: u16, page: Page) -> Option<u16> {
        let process = self.process(id).filter(|process| !refuses_connections(&process.spec))?;
        if let Some(app) = &process.app {
            return app
                .status(page, process.is_working)
                .filter(|_| app.port(process.is_working) == Some(port));
        }
        let Some(upstream) = process.spec.env.get(UPSTREAM) else { return Some(200) };
        let answer = self.resolve(upstream.expose()).and_then(|behind| self.ask(behind, APP_PORT, page));
        Some(answer.unwrap_or(BAD_GATEWAY))
    }

    fn resolve(&self, name: &str) -> Option<&ReplicaId> {
        let ip = self.state.dns.records.iter().find(|record| record.name == name)?.values.first()?.ip;
        let has_address = |spec: &&ReplicaSpec| spec.networks.iter().any(|it| IpAddr::from(it.ip) == ip);
        Some(&self.state.replicas.iter().find(has_address)?.replica_id)
    }

    /// The status that a visitor of the host's first domain gets.
    pub(super) fn visit(&self, page: Page) -> Option<u16> {
        let route = self.state.ingress.as_ref()?.routes.first()?;
        let answer =
            route.upstreams.iter().find_map(|upstream| self.ask(&upstream.replica_id, upstream.port, page));
        Some(answer.unwrap_or(BAD_GATEWAY))
    }

    /// Adds what the agent's port checks and probes find.
    pub(super) fn observe(&self, actual: &mut Actual) {
        for (id, check) in ready_ports::checks(self.state, actual) {
            if let Some(&port) = check.ports.iter().find(|port| self.ask(&id, **port, Page::Root).is_none()) {
                actual.closed_ports.insert(id, ClosedPort { port, listeners: None });
            }
        }
        for (id, target) in domain_probes::targets(self.state, actual) {
            let probes = target.probes.iter().map(|probe| match self.ask(&id, probe.port, Page::Root) {
                Some(status) => probe.response(status),
                None => probe.result(ProbeOutcome::Refused),
            });
            let ports: Vec<u16> = match self.process(&id) {
                Some(Process { app: Some(app), is_working, .. }) => {
                    app.port(*is_working).into_iter().collect()
                }
                Some(process) if !refuses_connections(&process.spec) => {
                    vec![if process.is_database() { 5432 } else { 80 }]
                }
                _ => Vec::new(),
            };
            let listeners =
                ports.into_iter().map(|port| SocketAddr::from((Ipv4Addr::UNSPECIFIED, port))).collect();
            let findings = Findings { probes: probes.collect(), listeners };
            actual.probed.insert(id, findings);
        }
    }
}
