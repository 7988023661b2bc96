//! The engine first runs a container's health check a whole interval after its start. The agent runs it sooner in two
//! cases, and only once the container listens: a check such as `pgrep` passes before the app serves.
//!
//! - Beside a healthy replica of the same release. A pass makes it healthy.
//! - While nothing of its service is ready on this host. A pass makes it ready, but it is reported as having no health
//!   check, so the control plane sends it traffic and still waits for it to stay up.
//!
//! Any other replica waits for the engine. A pass counts until the engine has a verdict of its own, and a failure
//! counts for nothing. `host-drivers` performs the I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use host_proto::id::ReplicaId;
use host_proto::probe::{is_own_listener, open_ports};
use host_proto::report::HealthState;

use crate::actual::{Actual, Container, ContainerState, Observed};

/// The least delay before the ports are read again.
const PORT_RETRY_DELAY: Duration = Duration::from_millis(25);
/// The least delay before a failed check runs again. It costs far more than reading the ports.
const CHECK_RETRY_DELAY: Duration = Duration::from_secs(1);
const MAX_PORT_RETRY_DELAY: Duration = Duration::from_secs(1);
const MAX_CHECK_RETRY_DELAY: Duration = Duration::from_secs(5);
/// Up to this interval, the engine's verdict comes about as soon as an unproven replica could show that it stays up.
const SHORT_INTERVAL: Duration = Duration::from_secs(5);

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
    /// A replica of the same release that the engine has found healthy, if there is one.
    pub proven: Option<ContainerRun>,
}

impl EarlyCheck {
    /// Whether it gains anything on an engine that checks at this interval.
    pub fn is_worthwhile(&self, interval: Duration) -> bool {
        self.proven.is_some() || interval > SHORT_INTERVAL
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Progress {
    LeftToEngine,
    Checking { is_proven: bool },
    Passed { is_proven: bool },
    Lapsed,
}

/// The containers on which the engine has no verdict yet, and how far each one's early check has come.
#[derive(Debug, Default)]
pub struct EarlyChecks {
    runs: BTreeMap<ContainerRun, Progress>,
}

impl EarlyChecks {
    /// Takes the engine's view, and returns the checks to begin. A sibling counts as proof only when a run is first
    /// seen: replicas that start together get the engine's verdicts together.
    pub fn observe(&mut self, actual: &Actual) -> Vec<EarlyCheck> {
        let Some(containers) = actual.containers.known() else { return Vec::new() };
        let before = std::mem::take(&mut self.runs);
        let mut checks = Vec::new();
        for container in containers.iter().filter(|container| container.health == HealthState::Starting) {
            let Some(run) = ContainerRun::of(container) else { continue };
            let known = before.get(&run).copied();
            let mut progress = known.unwrap_or(Progress::LeftToEngine);
            // In a shared network namespace, the ports may be another program's.
            let has_own_ports = container.networks.values().any(Option::is_some);
            if progress == Progress::LeftToEngine && has_own_ports {
                let proven = if known.is_none() { proven_sibling(container, containers) } else { None };
                if proven.is_some() || is_service_down(container, containers) {
                    progress = Progress::Checking { is_proven: proven.is_some() };
                    checks.push(EarlyCheck {
                        replica_id: container.replica_id.clone(),
                        run: run.clone(),
                        proven,
                    });
                }
            }
            self.runs.insert(run, progress);
        }
        checks
    }

    /// Whether a run still lacks the engine's verdict.
    pub fn is_undecided(&self, run: &ContainerRun) -> bool {
        self.runs.contains_key(run)
    }

    /// Returns whether the pass still matters.
    pub fn record_pass(&mut self, run: &ContainerRun) -> bool {
        let Some(progress) = self.runs.get_mut(run) else { return false };
        let Progress::Checking { is_proven } = *progress else { return false };
        *progress = Progress::Passed { is_proven };
        true
    }

    /// Records that a pass has outlived [`pass_lifetime`]. Returns whether that still matters.
    pub fn record_lapse(&mut self, run: &ContainerRun) -> bool {
        let Some(progress) = self.runs.get_mut(run) else { return false };
        *progress = Progress::Lapsed;
        true
    }

    /// Sets the health of the containers that have passed, in the state that was last observed.
    pub fn apply(&self, actual: &mut Actual) {
        let Observed::Known(containers) = &mut actual.containers else { return };
        for container in containers {
            container.health = match ContainerRun::of(container).and_then(|run| self.runs.get(&run).copied())
            {
                Some(Progress::Passed { is_proven: true }) => HealthState::Healthy,
                Some(Progress::Passed { is_proven: false }) => HealthState::None,
                Some(Progress::Lapsed) => HealthState::Unhealthy,
                Some(Progress::LeftToEngine | Progress::Checking { .. }) | None => continue,
            };
        }
    }
}

fn is_service_down(container: &Container, containers: &[Container]) -> bool {
    !containers.iter().any(|other| {
        other.service_id == container.service_id
            && other.state == ContainerState::Running
            && matches!(other.health, HealthState::None | HealthState::Healthy)
    })
}

fn proven_sibling(container: &Container, containers: &[Container]) -> Option<ContainerRun> {
    // It has crashed, whatever the others do.
    if container.details.as_ref()?.restarts > 0 {
        return None;
    }
    let siblings = containers.iter().filter(|other| other.release_id == container.release_id);
    siblings.filter(|other| other.health == HealthState::Healthy).find_map(ContainerRun::of)
}

/// Whether a container listens as one that has started does. `proven` has the sockets of its proven sibling.
pub fn is_listening(listeners: &BTreeSet<SocketAddr>, proven: Option<&BTreeSet<SocketAddr>>) -> bool {
    // The temporary server that initializes a database passes its check, but only on loopback or a Unix socket.
    proven.map_or_else(|| !open_ports(listeners).is_empty(), |proven| listens_like(listeners, proven))
}

/// Whether a container has opened the sockets of a proven one. Those on loopback count too, since a proxy may open its
/// port before the app behind it does.
fn listens_like(listeners: &BTreeSet<SocketAddr>, proven: &BTreeSet<SocketAddr>) -> bool {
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

/// The delay before the next attempt; `None` if the engine, which checks at `interval`, is as quick.
pub fn retry_delay(miss: Miss, elapsed: Duration, interval: Duration) -> Option<Duration> {
    let delay = match miss {
        Miss::PortClosed => (elapsed / 4).clamp(PORT_RETRY_DELAY, MAX_PORT_RETRY_DELAY),
        Miss::CheckFailed => (elapsed / 4).clamp(CHECK_RETRY_DELAY, MAX_CHECK_RETRY_DELAY),
    };
    (delay < interval).then_some(delay)
}

/// How long a pass counts. In a start period, the engine ignores failures until it has seen a pass itself. If it has no
/// verdict after this time, `retries` of its checks in a row have failed.
pub const fn pass_lifetime(interval: Duration, timeout: Duration, retries: u32) -> Duration {
    interval.saturating_add(timeout).saturating_mul(retries)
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
        let pids: Vec<_> =
            due.iter().map(|check| (check.run.pid, check.proven.as_ref().unwrap().pid)).collect();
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
            ("beside one without a check", host(vec![container(1, "rel_1", HealthState::None), later()])),
            (
                "alone on the host's network",
                host(vec![Container { networks: on_host_network.clone(), ..later() }]),
            ),
            ("crashed", beside_proven(Container { details: crashed, ..later() })),
            ("the host's network", beside_proven(Container { networks: on_host_network, ..later() })),
            ("exited", beside_proven(Container { state: ContainerState::Exited, ..later() })),
        ] {
            assert!(EarlyChecks::default().observe(&actual).is_empty(), "{case}");
        }
    }

    #[test]
    fn replicas_that_start_together_beside_an_old_one_wait_for_the_engine() {
        let mut checks = EarlyChecks::default();
        for first in [Starting, Healthy] {
            let old = container(3, "rel_1", Healthy);
            let actual = host(vec![container(1, "rel_2", first), container(2, "rel_2", Starting), old]);
            assert!(checks.observe(&actual).is_empty());
        }
    }

    #[test]
    fn replica_of_a_service_that_is_down_is_ready_after_a_pass_but_not_yet_healthy() {
        let new = || container(2, "rel_2", Starting);
        let old = |health| container(1, "rel_1", health);
        let crashed = Some(Details { pid: Some(2), restarts: 1, ..Details::default() });
        for (case, containers) in [
            ("alone", vec![new()]),
            ("crashed", vec![Container { details: crashed, ..new() }]),
            (
                "a stopped predecessor",
                vec![new(), Container { state: ContainerState::Exited, ..old(HealthState::None) }],
            ),
            ("an unhealthy sibling", vec![new(), container(1, "rel_2", Unhealthy)]),
            (
                "another service",
                vec![new(), Container { service_id: "svc_db".parse().unwrap(), ..old(Healthy) }],
            ),
        ] {
            let (mut checks, mut actual) = (EarlyChecks::default(), host(containers));
            let check = checks.observe(&actual).remove(0);
            assert_eq!((check.run.pid, &check.proven), (2, &None), "{case}");
            assert!(checks.record_pass(&check.run), "{case}");
            assert!(checks.observe(&actual).is_empty(), "{case}");
            checks.apply(&mut actual);
            assert_eq!(actual.containers.known().unwrap()[0].health, HealthState::None, "{case}");
        }
    }

    #[test]
    fn waiting_replica_is_checked_once_the_last_ready_one_is_gone() {
        let mut checks = EarlyChecks::default();
        let new = || container(2, "rel_3", Starting);
        assert!(checks.observe(&beside_proven(new())).is_empty());
        let check = checks.observe(&host(vec![new()])).remove(0);
        assert!(check.is_worthwhile(Duration::from_secs(30)));
        assert!(!check.is_worthwhile(SHORT_INTERVAL));
    }

    #[test]
    fn pass_that_the_engine_never_confirms_lapses() {
        let seconds = Duration::from_secs;
        assert_eq!(pass_lifetime(seconds(30), seconds(5), 3), seconds(105));
        let later = |health| container(2, "rel_2", health);
        let mut checks = EarlyChecks::default();
        let run = checks.observe(&beside_proven(later(Starting))).remove(0).run;
        assert!(checks.record_pass(&run));
        assert!(checks.record_lapse(&run));
        assert_eq!(reported_health(&mut checks, later(Starting)), Unhealthy);
        assert_eq!(reported_health(&mut checks, later(Healthy)), Healthy);
        assert!(!checks.is_undecided(&run));
    }

    #[test]
    fn temporary_server_of_a_database_does_not_count_as_listening() {
        for (socket, expected) in [
            ("127.0.0.11:4001", false),
            ("127.0.0.1:27017", false),
            ("[::1]:5432", false),
            ("0.0.0.0:5432", true),
        ] {
            assert_eq!(is_listening(&BTreeSet::from([socket.parse().unwrap()]), None), expected, "{socket}");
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
    fn attempts_slow_down_and_end_if_the_engine_is_as_quick() {
        let seconds = Duration::from_secs;
        assert_eq!(retry_delay(Miss::PortClosed, seconds(0), seconds(1)), Some(PORT_RETRY_DELAY));
        assert_eq!(retry_delay(Miss::CheckFailed, seconds(0), seconds(1)), None);
        assert_eq!(retry_delay(Miss::CheckFailed, seconds(0), seconds(30)), Some(seconds(1)));
        assert_eq!(retry_delay(Miss::CheckFailed, seconds(20), seconds(30)), Some(seconds(5)));
        assert_eq!(retry_delay(Miss::PortClosed, seconds(40), seconds(30)), Some(seconds(1)));
        assert_eq!(retry_delay(Miss::PortClosed, seconds(4), seconds(1)), None);
    }
}
