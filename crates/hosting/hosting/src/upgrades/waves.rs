//! Pure upgrade logic: one host, then a tenth, then the rest in batches, stopping at the first failure.

use std::time::Duration;

use host_proto::upgrade::UpgradePhase::{Downloading, Failed, Upgraded};
use host_proto::upgrade::UpgradeStatus;
use hosting_model::states::UpgradeState;
use hosting_store::upgrades::HostState::{Pending, Skipped, Started};
use hosting_store::upgrades::{HostProgress, Plan};
use model::RunningTime;

/// How long a host may stay unresponsive beyond the upgrade's confirmation timeout.
const UNRESPONSIVE_GRACE: Duration = Duration::from_secs(120);
/// Interval at which an unchanged status is persisted.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(30);

/// Whether a host can receive an upgrade request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Readiness {
    Ready,
    /// The host is expected to reconnect.
    Reconnecting,
    Offline,
}

pub(super) fn is_active(host: &HostProgress) -> bool {
    matches!(host.state, Started(phase) if !phase.is_final())
}

/// The state of an upgrade that has ended. One that reached no host has failed.
pub(super) fn outcome(plan: &Plan, cancelled: bool) -> UpgradeState {
    if plan.hosts.iter().any(HostProgress::has_failed) {
        return UpgradeState::Failed;
    }
    if cancelled {
        return UpgradeState::Cancelled;
    }
    if plan.hosts.iter().all(|host| host.state == Skipped) {
        return UpgradeState::Failed;
    }
    UpgradeState::Done
}

/// Applies a host's status response, or the lack of one. Server downtime does not count towards the timeout.
pub(super) fn observe(
    host: &mut HostProgress,
    response: Option<UpgradeStatus>,
    timeout_s: u32,
    now: RunningTime,
    uptime: Duration,
) {
    if !is_active(host) {
        return;
    }
    let silence = now.since(host.heard_at);
    match response {
        Some(status) => {
            if silence >= HEARTBEAT_INTERVAL || host.state != Started(status.phase) {
                host.heard_at = now;
            }
            host.state = Started(status.phase);
            host.to_version = status.version;
            host.reason = status.error;
        }
        None if silence.min(uptime) > UNRESPONSIVE_GRACE + Duration::from_secs(timeout_s.into()) => {
            host.state = Started(Failed);
            host.reason = Some("the host stopped answering; check its version when it is back".to_owned());
        }
        None => {}
    }
}

/// Starts the next wave when the current one is over. Returns whether the upgrade has ended.
pub(super) fn step(
    plan: &mut Plan,
    cancelled: bool,
    now: RunningTime,
    readiness: impl Fn(&HostProgress) -> Readiness,
) -> bool {
    if plan.hosts.iter().any(is_active) {
        return false;
    }
    match outcome(plan, cancelled) {
        UpgradeState::Failed => skip_pending(plan, "the upgrade stopped at a failed host"),
        UpgradeState::Cancelled => skip_pending(plan, "the upgrade was cancelled"),
        _ => start_wave(plan, now, readiness),
    }
    !plan.hosts.iter().any(|host| host.state == Pending || is_active(host))
}

fn start_wave(plan: &mut Plan, now: RunningTime, readiness: impl Fn(&HostProgress) -> Readiness) {
    let mut remaining = wave_size(plan);
    let wave = plan.hosts.iter().filter_map(|host| host.wave).max().unwrap_or(0) + 1;
    for host in plan.hosts.iter_mut().filter(|host| host.state == Pending) {
        if remaining == 0 {
            break;
        }
        match readiness(host) {
            Readiness::Offline => skip(host, "offline"),
            Readiness::Reconnecting => {}
            Readiness::Ready => {
                host.state = Started(Downloading);
                host.wave = Some(wave);
                host.heard_at = now;
                remaining -= 1;
            }
        }
    }
}

fn wave_size(plan: &Plan) -> usize {
    // Only a host that switched binaries shows that the new one works.
    let upgraded = plan.hosts.iter().filter(|host| host.state == Started(Upgraded)).count();
    let size = match upgraded {
        0 => 1,
        1 => plan.hosts.iter().filter(|host| host.state != Skipped).count().div_ceil(10),
        _ => usize::MAX,
    };
    size.min(plan.batch_size as usize)
}

fn skip_pending(plan: &mut Plan, reason: &str) {
    for host in plan.hosts.iter_mut().filter(|host| host.state == Pending) {
        skip(host, reason);
    }
}

fn skip(host: &mut HostProgress, reason: &str) {
    host.state = Skipped;
    host.reason = Some(reason.to_owned());
}

#[cfg(test)]
mod tests {
    use host_proto::upgrade::UpgradePhase::{self, RolledBack, Unchanged};

    use super::*;

    fn plan(hosts: usize, batch_size: u32) -> Plan {
        let host = |number| HostProgress {
            id: format!("hst_{number}").parse().unwrap(),
            name: format!("h{number}"),
            arch: String::new(),
            state: Pending,
            wave: None,
            heard_at: RunningTime(0),
            from_version: String::new(),
            to_version: None,
            reason: None,
        };
        Plan { binaries: Vec::new(), batch_size, timeout_seconds: 60, hosts: (1..=hosts).map(host).collect() }
    }

    /// Runs an upgrade in which each host ends in the phase that `result` returns, and returns the wave sizes.
    fn waves(plan: &mut Plan, result: impl Fn(&str) -> UpgradePhase) -> Vec<usize> {
        let readiness =
            |host: &HostProgress| if host.name == "h40" { Readiness::Offline } else { Readiness::Ready };
        let mut sizes = Vec::new();
        while !step(plan, false, RunningTime(0), readiness) {
            let waiting = plan.clone();
            assert!(
                !step(plan, false, RunningTime(0), readiness) && *plan == waiting,
                "a wave waits for the one before"
            );
            let active = plan.hosts.iter_mut().filter(|it| is_active(it));
            sizes.push(active.map(|host| host.state = Started(result(&host.name))).count());
        }
        sizes
    }

    #[test]
    fn waves_are_one_host_then_a_tenth_then_batches() {
        assert_eq!(waves(&mut plan(30, 50), |_| Upgraded), [1, 3, 26]);
        assert_eq!(waves(&mut plan(30, 10), |_| Upgraded), [1, 3, 10, 10, 6]);
        assert_eq!(waves(&mut plan(40, 50), |_| Upgraded), [1, 4, 34], "h40 is offline");
        assert_eq!(
            waves(&mut plan(30, 50), |name| if name == "h1" { Unchanged } else { Upgraded }),
            [1, 1, 3, 25]
        );
    }

    #[test]
    fn h49_the_first_rollback_stops_the_upgrade() {
        let mut plan = plan(30, 50);
        assert_eq!(waves(&mut plan, |name| if name == "h3" { RolledBack } else { Upgraded }), [1, 3]);
        assert_eq!(outcome(&plan, false).as_str(), "failed");
        assert_eq!(plan.hosts.iter().filter(|it| it.state == Skipped).count(), 26);
    }

    #[test]
    fn an_upgrade_that_reached_no_host_has_failed() {
        let mut plan = plan(3, 50);
        assert!(step(&mut plan, false, RunningTime(0), |_| Readiness::Offline));
        assert_eq!(outcome(&plan, false).as_str(), "failed");
    }

    #[test]
    fn a_cancelled_upgrade_finishes_its_wave() {
        let mut plan = plan(3, 50);
        step(&mut plan, false, RunningTime(0), |_| Readiness::Ready);
        assert!(!step(&mut plan, true, RunningTime(0), |_| Readiness::Ready));
        plan.hosts[0].state = Started(Upgraded);
        assert!(step(&mut plan, true, RunningTime(0), |_| Readiness::Ready));
        assert_eq!((plan.hosts[2].state, outcome(&plan, true).as_str()), (Skipped, "cancelled"));
    }

    #[test]
    fn unresponsive_host_fails_excluding_server_downtime() {
        let mut plan = plan(1, 50);
        step(&mut plan, false, RunningTime(0), |_| Readiness::Ready);
        let (host, later) = (&mut plan.hosts[0], RunningTime(3_600_000));
        observe(host, None, 60, later, Duration::from_secs(180));
        assert!(is_active(host));
        observe(host, None, 60, later, Duration::from_secs(181));
        assert_eq!(host.state, Started(Failed));
    }
}
