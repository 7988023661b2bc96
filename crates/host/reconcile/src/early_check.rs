//! The engine first runs a container's health check a whole interval after its start. The first replica of a release
//! waits for that, which also shows that it stays up so long. A later one on the same host is checked by the agent, as
//! soon as it listens on the ports that a healthy one does: a check such as `pgrep` passes before the app serves.
//! A pass counts until the engine has a verdict of its own, and a failure counts for nothing. `host-drivers` performs
//! the I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use host_proto::id::ReplicaId;
use host_proto::probe::is_own_listener;
use host_proto::report::HealthState;

use crate::actual::{Actual, Container, ContainerState, Observed};

/// The least delay before the ports are read again.
const PORT_RETRY_DELAY: Duration = Duration::from_millis(25);
/// The least delay before a failed check runs again. It costs far more than reading the ports.
const CHECK_RETRY_DELAY: Duration = Duration::from_secs(1);

/// One run of a container.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ContainerRun {
    pub container_id: String,
    pub pid: u32,
}

impl ContainerRun {
    fn of(container: &Container) -> Option<Self> {
        let pid = container.details.as_ref()?.pid?;
        let is_running = container.state == ContainerState::Running;
        is_running.then(|| Self { container_id: container.id.clone(), pid })
    }
}

/// A replica to check ahead of the engine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EarlyCheck {
    pub replica_id: ReplicaId,
    pub run: ContainerRun,
    /// A replica of the same release that the engine has found healthy.
    pub proven: ContainerRun,
}

/// The containers on which the engine has no verdict yet, and whether each has passed an early check.
#[derive(Debug, Default)]
pub struct EarlyChecks {
    has_passed: BTreeMap<ContainerRun, bool>,
}

impl EarlyChecks {
    /// Takes the engine's view, and returns the checks to begin. A run is considered once, when it is first seen:
    /// replicas that start together get the engine's verdicts together.
    pub fn observe(&mut self, actual: &Actual) -> Vec<EarlyCheck> {
        let Some(containers) = actual.containers.known() else { return Vec::new() };
        let before = std::mem::take(&mut self.has_passed);
        let mut checks = Vec::new();
        for container in containers.iter().filter(|container| container.health == HealthState::Starting) {
            let Some(run) = ContainerRun::of(container) else { continue };
            let known = before.get(&run).copied();
            if known.is_none()
                && let Some(proven) = proven_sibling(container, containers)
            {
                checks.push(EarlyCheck {
                    replica_id: container.replica_id.clone(),
                    run: run.clone(),
                    proven,
                });
            }
            self.has_passed.insert(run, known.unwrap_or(false));
        }
        checks
    }

    /// Returns whether the pass still matters.
    pub fn record_pass(&mut self, run: &ContainerRun) -> bool {
        let Some(has_passed) = self.has_passed.get_mut(run) else { return false };
        *has_passed = true;
        true
    }

    /// Marks the containers that have passed as healthy, in the state that was last observed.
    pub fn apply(&self, actual: &mut Actual) {
        let Observed::Known(containers) = &mut actual.containers else { return };
        for container in containers {
            if ContainerRun::of(container).is_some_and(|run| self.has_passed.get(&run) == Some(&true)) {
                container.health = HealthState::Healthy;
            }
        }
    }
}

fn proven_sibling(container: &Container, containers: &[Container]) -> Option<ContainerRun> {
    // It has crashed, whatever the others do.
    if container.details.as_ref()?.restarts > 0 {
        return None;
    }
    // In a shared network namespace, the ports may be another program's.
    if container.networks.values().all(Option::is_none) {
        return None;
    }
    let siblings = containers.iter().filter(|other| other.release_id == container.release_id);
    siblings.filter(|other| other.health == HealthState::Healthy).find_map(ContainerRun::of)
}

/// Whether a container has opened the sockets of a proven one. Those on loopback count too, since a proxy may open its
/// port before the app behind it does.
pub fn listens_like(listeners: &BTreeSet<SocketAddr>, proven: &BTreeSet<SocketAddr>) -> bool {
    // Each replica has an address of its own.
    let ports = |sockets: &BTreeSet<SocketAddr>| -> BTreeSet<(bool, u16)> {
        let own = sockets.iter().copied().filter(is_own_listener);
        own.map(|socket| (socket.ip().is_loopback(), socket.port())).collect()
    };
    let required = ports(proven);
    // Without a port, nothing shows that a program has finished starting.
    !required.is_empty() && required.is_subset(&ports(listeners))
}

/// Why a replica has not passed yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Miss {
    PortClosed,
    CheckFailed,
}

/// The delay before the next attempt; `None` if the engine's first check, after `interval`, comes sooner.
pub fn retry_delay(miss: Miss, elapsed: Duration, interval: Duration) -> Option<Duration> {
    let least = match miss {
        Miss::PortClosed => PORT_RETRY_DELAY,
        Miss::CheckFailed => CHECK_RETRY_DELAY,
    };
    let delay = least.max(elapsed / 4);
    (elapsed + delay < interval).then_some(delay)
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use HealthState::{Healthy, Starting, Unhealthy};

    use super::*;
    use crate::actual::Details;

    fn container(number: u32, release: &str, health: HealthState) -> Container {
        let spec = serde_json::json!({
            "replica_id": format!("rep_{number}"), "service_id": "svc_web", "release_id": release,
            "project": "shop", "service": "web", "number": number, "name": format!("shop-web-{number}"),
            "spec_hash": "h1", "image": {"ref": "nginx:1"},
        });
        Container {
            state: ContainerState::Running,
            health,
            networks: BTreeMap::from([("shop".to_owned(), Some(Ipv4Addr::new(10, 208, 0, 2)))]),
            details: Some(Details { pid: Some(number), ..Details::default() }),
            ..crate::executor::container(&serde_json::from_value(spec).unwrap(), &format!("c{number}"))
        }
    }

    fn host(containers: Vec<Container>) -> Actual {
        Actual { containers: Observed::Known(containers), ..Actual::empty() }
    }

    /// A healthy replica, and `later`.
    fn beside_proven(later: Container) -> Actual {
        host(vec![container(1, "rel_2", Healthy), later])
    }

    fn reported_health(checks: &mut EarlyChecks, later: Container) -> HealthState {
        let mut actual = beside_proven(later);
        checks.observe(&actual);
        checks.apply(&mut actual);
        actual.containers.known().unwrap()[1].health
    }

    #[test]
    fn later_replica_of_a_proven_release_is_checked_once() {
        let mut checks = EarlyChecks::default();
        let actual = beside_proven(container(2, "rel_2", Starting));
        let due = checks.observe(&actual);
        let pids: Vec<_> = due.iter().map(|check| (check.run.pid, check.proven.pid)).collect();
        assert_eq!(pids, [(2, 1)]);
        assert!(checks.observe(&actual).is_empty());
    }

    #[test]
    fn unproven_crashed_and_shared_replicas_wait_for_the_engine() {
        let later = || container(2, "rel_2", Starting);
        let crashed = Some(Details { pid: Some(2), restarts: 1, ..Details::default() });
        let on_host_network = BTreeMap::from([("host".to_owned(), None)]);
        for (case, actual) in [
            ("the first of its release", beside_proven(container(2, "rel_3", Starting))),
            ("an unhealthy sibling", host(vec![container(1, "rel_2", Unhealthy), later()])),
            ("crashed", beside_proven(Container { details: crashed, ..later() })),
            ("the host's network", beside_proven(Container { networks: on_host_network, ..later() })),
            ("exited", beside_proven(Container { state: ContainerState::Exited, ..later() })),
        ] {
            assert!(EarlyChecks::default().observe(&actual).is_empty(), "{case}");
        }
    }

    #[test]
    fn replicas_that_start_together_wait_for_the_engine() {
        let mut checks = EarlyChecks::default();
        for first in [Starting, Healthy] {
            let actual = host(vec![container(1, "rel_2", first), container(2, "rel_2", Starting)]);
            assert!(checks.observe(&actual).is_empty());
        }
    }

    #[test]
    fn pass_counts_until_a_restart_or_the_engines_verdict() {
        let later = |health| container(2, "rel_2", health);
        let restarted = Some(Details { pid: Some(9), restarts: 1, ..Details::default() });
        for (next, expected) in
            [(later(Unhealthy), Unhealthy), (Container { details: restarted, ..later(Starting) }, Starting)]
        {
            let mut checks = EarlyChecks::default();
            let run = checks.observe(&beside_proven(later(Starting))).remove(0).run;
            assert_eq!(reported_health(&mut checks, later(Starting)), Starting);
            assert!(checks.record_pass(&run));
            checks.observe(&Actual::unknown("the engine is slow"));
            assert_eq!(reported_health(&mut checks, later(Starting)), Healthy);
            assert_eq!(reported_health(&mut checks, next), expected);
            assert!(!checks.record_pass(&run), "a late pass changes nothing");
        }
    }

    #[test]
    fn replica_must_open_every_port_of_the_proven_one() {
        let sockets = |text: &str| -> BTreeSet<SocketAddr> {
            text.split(' ').map(|socket| socket.parse().unwrap()).collect()
        };
        for (own, proven, expected) in [
            ("[::]:80 127.0.0.11:4001", "[::]:80 127.0.0.11:4002", true),
            ("10.208.0.3:80", "10.208.0.2:80", true),
            ("127.0.0.11:4001", "0.0.0.0:80", false),
            ("127.0.0.1:80", "0.0.0.0:80", false),
            ("0.0.0.0:80", "0.0.0.0:80 127.0.0.1:9000", false),
            ("127.0.0.11:4001", "127.0.0.11:4002", false),
        ] {
            assert_eq!(listens_like(&sockets(own), &sockets(proven)), expected, "{own} beside {proven}");
        }
    }

    #[test]
    fn attempts_slow_down_and_end_before_the_engines_first_check() {
        let seconds = Duration::from_secs;
        assert_eq!(retry_delay(Miss::PortClosed, seconds(0), seconds(1)), Some(PORT_RETRY_DELAY));
        assert_eq!(retry_delay(Miss::CheckFailed, seconds(0), seconds(1)), None);
        assert_eq!(retry_delay(Miss::CheckFailed, seconds(0), seconds(30)), Some(seconds(1)));
        assert_eq!(retry_delay(Miss::CheckFailed, seconds(20), seconds(30)), Some(seconds(5)));
        assert_eq!(retry_delay(Miss::PortClosed, seconds(24), seconds(30)), None);
    }
}
