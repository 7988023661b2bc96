//! Decides which containers are probed and when, and explains ports that nothing listens on. `host-drivers` performs
//! the I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use host_proto::DesiredState;
use host_proto::desired::{DesiredRun, HealthCheck, ReplicaSpec, RouteKind};
use host_proto::id::ReplicaId;
use host_proto::probe::{DomainProbe, ProbeResult, describe_closed_port, open_ports};

use crate::actual::{Actual, ContainerState};

/// The time between probes that are answered.
pub const INTERVAL: Duration = Duration::from_secs(30);
const FIRST_RETRY: Duration = Duration::from_millis(500);
/// Consecutive failures after which a replica that has answered counts as failing.
const FAILURE_THRESHOLD: u32 = 3;

/// One run of a container, and what to ask it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    pub container_id: String,
    /// Its main process, once it has been inspected. A restart changes it, which discards the findings.
    pub pid: Option<u32>,
    pub ip: Ipv4Addr,
    pub probes: Vec<DomainProbe>,
}

/// What is known about a [`Target`].
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Findings {
    pub probes: Vec<ProbeResult>,
    pub listeners: BTreeSet<SocketAddr>,
}

/// Returns the running replicas that have an address. Only the ready ones have probes.
pub fn targets(desired: &DesiredState, actual: &Actual) -> BTreeMap<ReplicaId, Target> {
    let specs: BTreeMap<_, _> = desired.replicas.iter().map(|spec| (&spec.replica_id, spec)).collect();
    let mut targets = BTreeMap::new();
    for container in actual.containers.known().into_iter().flatten() {
        let id = &container.replica_id;
        let Some(spec) = specs.get(id).filter(|spec| spec.desired == DesiredRun::Running) else { continue };
        let Some(attachment) = spec.networks.first() else { continue };
        // A paused container is reported as running, so only a probe shows that it does not answer.
        let is_paused = container.state == ContainerState::Paused;
        if container.state != ContainerState::Running && !is_paused {
            continue;
        }
        let is_ready = container.is_ready(&spec.health.check) && !actual.closed_ports.contains_key(id);
        let own_probes = desired.probes.iter().filter(|probe| probe.replica_id == *id);
        let target = Target {
            container_id: container.id.clone(),
            pid: container.details.as_ref().and_then(|details| details.pid),
            ip: attachment.ip,
            probes: if is_ready || is_paused { own_probes.cloned().collect() } else { Vec::new() },
        };
        targets.insert(id.clone(), target);
    }
    targets
}

/// The attempts of one probe.
#[derive(Debug, Default)]
pub struct Attempts {
    last_answer: Option<ProbeResult>,
    failures: u32,
    rejections: u32,
}

impl Attempts {
    /// Records an attempt, and returns the result to report.
    pub fn record(&mut self, result: ProbeResult) -> ProbeResult {
        if !result.has_failed() {
            let rejections = if result.is_rejected() { self.rejections.saturating_add(1) } else { 0 };
            *self = Self { last_answer: Some(result.clone()), failures: 0, rejections };
            return result;
        }
        self.failures = self.failures.saturating_add(1);
        self.last_answer.clone().filter(|_| self.failures < FAILURE_THRESHOLD).unwrap_or(result)
    }

    /// The time until the next attempt. Retries begin quickly, because a deployment may be waiting.
    pub fn delay(&self) -> Duration {
        if self.failures > 0 {
            return FIRST_RETRY.saturating_mul(self.failures).min(INTERVAL);
        }
        // Some servers answer 404 until their app has loaded. Others do so for good, and get only a few retries.
        if self.rejections > 0 {
            return FIRST_RETRY.saturating_mul(2u32.saturating_pow(self.rejections)).min(INTERVAL);
        }
        INTERVAL
    }
}

/// Explains a `tcp` or `http` health check whose port is not among those that the container listens on.
pub(crate) fn health_port_error(spec: &ReplicaSpec, listeners: &BTreeSet<SocketAddr>) -> Option<String> {
    let (HealthCheck::Tcp { port } | HealthCheck::Http { port, .. }) = &spec.health.check else {
        return None;
    };
    if listeners.is_empty() || open_ports(listeners).contains(port) {
        return None;
    }
    Some(format!("its health check's {}", describe_closed_port(*port, Some(listeners))))
}

/// Warns about a container that listens, but on none of its published ports. One unused port among several is common.
pub(crate) fn published_port_warning(
    desired: &DesiredState,
    id: &ReplicaId,
    listeners: &BTreeSet<SocketAddr>,
) -> Option<String> {
    let routes = desired.routes.iter().filter(|route| route.kind == RouteKind::Tcp);
    let upstreams = routes.flat_map(|route| &route.upstreams).filter(|upstream| upstream.replica_id == *id);
    let published: BTreeSet<u16> = upstreams.map(|upstream| upstream.port).collect();
    if listeners.is_empty() || !published.is_disjoint(&open_ports(listeners)) {
        return None;
    }
    Some(format!("its published {}", describe_closed_port(*published.first()?, Some(listeners))))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(attempts: &mut Attempts, status: u16) -> u16 {
        let replica_id = "rep_1".parse().unwrap();
        let probe = DomainProbe {
            replica_id,
            domain: String::new(),
            port: 80,
            path: None,
            https: false,
            round: None,
        };
        attempts.record(probe.response(status)).status.unwrap()
    }

    #[test]
    fn a_replica_that_has_answered_fails_only_after_three_attempts() {
        let mut attempts = Attempts::default();
        let reported = [500, 200, 500, 500, 500].map(|status| answer(&mut attempts, status));
        assert_eq!(reported, [500, 200, 200, 200, 500]);
        assert!(attempts.delay() < INTERVAL);
        assert_eq!(answer(&mut attempts, 200), 200);
        assert_eq!(attempts.delay(), INTERVAL);
    }

    #[test]
    fn a_rejected_probe_is_retried_a_few_times() {
        let mut attempts = Attempts::default();
        let delays = [404; 7].map(|status| {
            answer(&mut attempts, status);
            attempts.delay().as_secs()
        });
        assert_eq!(delays, [1, 2, 4, 8, 16, 30, 30]);
    }
}
