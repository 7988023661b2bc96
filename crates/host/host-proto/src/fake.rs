//! What a host without a container engine says: its containers run as soon as they are desired. The server's tests, the
//! benchmarks and the demo put it on their own connections, and override the fields that they are about.

use std::collections::BTreeMap;

use crate::desired::{DesiredState, HealthCheck, ReplicaSpec, Section};
use crate::join::JoinRequest;
use crate::message::{
    AgentBuild, Facts, Foreign, Hello, Identity, ProtocolVersion, SectionResult, StateApplied,
};
use crate::records::{RecordsRequest, RecordsResult};
use crate::report::{HealthState, ItemResult, Outcome, ReplicaReport, ReplicaState};
use crate::secret::Secret;

/// Derives all identifiers from `name`, so different names give different machines.
pub fn identity(name: &str) -> Identity {
    Identity {
        machine_id: format!("machine-of-{name}"),
        instance_id: format!("instance-of-{name}"),
        boot_id: format!("first-boot-of-{name}"),
        wg_public_key: format!("key-of-{name}"),
        session_secret_prev: None,
    }
}

pub fn join_request(identity: Identity, facts: Facts, token: &str) -> JoinRequest {
    JoinRequest {
        join_token: Secret::new(token),
        machine_id: identity.machine_id,
        instance_id: identity.instance_id,
        wg_public_key: identity.wg_public_key,
        wg_endpoints: Vec::new(),
        facts,
        requested_name: None,
        previous: None,
    }
}

/// The hello of a host of this release that runs nothing and has no optional features.
pub fn hello(identity: Identity, facts: Facts) -> Hello {
    Hello {
        protocol: ProtocolVersion::CURRENT,
        features: Vec::new(),
        agent: AgentBuild { version: env!("CARGO_PKG_VERSION").to_owned(), ..AgentBuild::default() },
        identity,
        // It has no clock, so the server measures no skew.
        time_at: String::new(),
        facts,
        epoch: None,
        generation: 0,
        section_hashes: BTreeMap::new(),
        from_cache: false,
        cache_age_ms: None,
        replicas: Vec::new(),
        replicas_known: true,
        foreign: Foreign::default(),
    }
}

/// The report of a replica that runs and passes its health check.
pub fn running(spec: &ReplicaSpec) -> ReplicaReport {
    let ids = (spec.replica_id.clone(), spec.service_id.clone(), spec.release_id.clone());
    ReplicaReport {
        container_id: Some("c0ffee".to_owned()),
        health: match spec.health.check {
            HealthCheck::None | HealthCheck::Disabled => HealthState::None,
            _ => HealthState::Healthy,
        },
        ..ReplicaReport::new(ids, &spec.spec_hash, ReplicaState::Running)
    }
}

/// The result of applying `state`, in which only the `failed` items have failed.
pub fn applied(state: &DesiredState, replicas: Vec<ReplicaReport>, failed: Vec<ItemResult>) -> StateApplied {
    StateApplied {
        epoch: state.epoch.clone(),
        generation: state.generation,
        result: if failed.is_empty() { Outcome::Applied } else { Outcome::Partial },
        refused_reason: None,
        sections: sections(state, &failed),
        items: failed,
        replicas,
        removed: Vec::new(),
        idle: Vec::new(),
        net_selftest: None,
        blocks: None,
        left_volumes: None,
        inventory: None,
        duration_ms: 1,
    }
}

/// Per-section results: successful unless `items` has an entry for the section.
fn sections(state: &DesiredState, items: &[ItemResult]) -> BTreeMap<Section, SectionResult> {
    let result = |section: &Section| SectionResult {
        ok: !items.iter().any(|item| item.section == *section),
        hash: state.section_hashes.get(section).cloned().unwrap_or_default(),
        error: None,
    };
    Section::ALL.iter().map(|section| (*section, result(section))).collect()
}

/// The records that a host keeps for the server, by name.
#[derive(Debug, Clone, Default)]
pub struct Records(pub BTreeMap<String, String>);

impl Records {
    pub fn answer(&mut self, request: RecordsRequest) -> RecordsResult {
        self.0.extend(request.write.map(|it| (it.name, it.content)));
        self.0.retain(|name, _| !request.delete.contains(name));
        RecordsResult {
            request_id: request.request_id,
            names: self.0.keys().cloned().collect(),
            content: request.read.and_then(|name| self.0.get(&name).cloned()),
            ..RecordsResult::default()
        }
    }
}

/// The status of an ingress that has all routes of a state, and no requests.
pub fn ingress_status(state: &crate::DesiredState) -> crate::message::IngressStatus {
    let mut status = crate::message::IngressStatus {
        access_rules: true,
        holds_requests: true,
        canaries: Some([].into()),
        ..Default::default()
    };
    let routes = status.routes.insert([].into());
    for route in state.ingress.iter().flat_map(|ingress| &ingress.routes) {
        for upstream in route.upstreams.iter().chain(route.canary.iter().flat_map(|split| &split.upstreams)) {
            status.backends.insert(upstream.replica_id.clone());
            routes.insert(crate::probe::route_key(&route.domain, upstream.port));
        }
    }
    status
}
