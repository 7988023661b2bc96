//! Timers for unresponsive hosts: when their replicas leave routes and DNS (OFF-1), when they are started elsewhere
//! (OFF-2), and when so many hosts are silent that the server suspects its own network and waits (OFF-5).

use std::collections::BTreeMap;
use std::time::Duration;

use host_proto::Moment;
use host_proto::id::HostId;
pub use hosting_model::states::OutageStage as Stage;

/// A hold lasts this many failover delays once at least one host responds.
const HOLD_DELAYS: u32 = 5;

/// How long a host may be silent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timers {
    /// Silence after which a host is offline.
    pub offline_after: Duration,
    /// Time offline after which its stateless replicas are started elsewhere.
    pub failover_after: Duration,
}

impl Default for Timers {
    fn default() -> Self {
        Self { offline_after: Duration::from_secs(60), failover_after: Duration::from_secs(120) }
    }
}

/// An unresponsive host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Outage {
    pub stage: Stage,
    /// When its replicas will be started elsewhere, while that timer runs.
    pub failover_at: Option<Moment>,
}

/// The state of the hold on rescheduling in one tick.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Hold {
    Off,
    On,
    /// It ends with this tick, although the hosts are still silent.
    Expiring,
}

/// Tracks unresponsive hosts.
#[derive(Debug, Clone, Default)]
pub struct Monitor {
    timers: Timers,
    outages: BTreeMap<HostId, Outage>,
    held_until: Option<Moment>,
    /// Lower bound for the start of any timer: the server's start time (OFF-4), or the end of the last hold.
    earliest_start: Moment,
    is_paused: bool,
}

impl Monitor {
    /// A monitor for a server that started at `now`.
    pub fn new(timers: Timers, now: Moment) -> Self {
        Self { timers, earliest_start: now, ..Self::default() }
    }

    /// Counts silence only from `now`, as after a start.
    pub const fn restart_timers(&mut self, now: Moment) {
        self.earliest_start = now;
    }

    /// Marks a host as failed over until it responds again.
    pub fn fail_over(&mut self, host: HostId) {
        self.outages.insert(host, Outage { stage: Stage::FailedOver, failover_at: None });
    }

    /// While paused, hosts go offline but no timer fails them over.
    pub const fn set_paused(&mut self, is_paused: bool) {
        self.is_paused = is_paused;
    }

    /// The unresponsive hosts.
    pub const fn outages(&self) -> &BTreeMap<HostId, Outage> {
        &self.outages
    }

    /// The stage of a host; `None` if it responds.
    pub fn stage(&self, host: &HostId) -> Option<Stage> {
        self.outages.get(host).map(|outage| outage.stage)
    }

    /// Whether routes and DNS may point to a host.
    pub fn is_reachable(&self, host: &HostId) -> bool {
        !matches!(self.stage(host), Some(Stage::Offline | Stage::FailedOver))
    }

    /// Whether a host's stateless replicas run elsewhere.
    pub fn is_failed_over(&self, host: &HostId) -> bool {
        self.stage(host) == Some(Stage::FailedOver)
    }

    /// When the hold on rescheduling expires, if there is one.
    pub const fn held_until(&self) -> Option<Moment> {
        self.held_until
    }

    /// Advances the timers. `silent` maps unresponsive hosts to the time of their last activity, and `responsive`
    /// counts the others.
    pub fn tick(&mut self, now: Moment, silent: &BTreeMap<HostId, Moment>, responsive: usize) {
        let hold = self.update_hold(now, silent, responsive);
        self.outages =
            silent.iter().map(|(host, since)| (host.clone(), self.outage(host, *since, hold, now))).collect();
    }

    fn update_hold(&mut self, now: Moment, silent: &BTreeMap<HostId, Moment>, responsive: usize) -> Hold {
        if !self.should_hold(now, silent, responsive) {
            self.held_until = None;
            return Hold::Off;
        }
        self.earliest_start = now;
        let until = match self.held_until {
            Some(until) if responsive > 0 => until,
            // If no host responds, elapsed time proves nothing, so the hold starts again.
            _ => now + self.timers.failover_after * HOLD_DELAYS,
        };
        if now >= until {
            self.held_until = None;
            return Hold::Expiring;
        }
        self.held_until = Some(until);
        Hold::On
    }

    /// A hold begins when the first host of a mass outage would go offline, and ends with that outage.
    fn should_hold(&self, now: Moment, silent: &BTreeMap<HostId, Moment>, responsive: usize) -> bool {
        let mut suspects = silent.iter().filter(|(host, _)| !self.is_failed_over(host));
        if !is_mass_outage(suspects.clone().count(), responsive) {
            return false;
        }
        self.held_until.is_some() || suspects.any(|(_, since)| now >= self.offline_at(*since))
    }

    fn offline_at(&self, silent_since: Moment) -> Moment {
        self.earliest_start.max(silent_since) + self.timers.offline_after
    }

    fn outage(&self, host: &HostId, silent_since: Moment, hold: Hold, now: Moment) -> Outage {
        let stage = self.next_stage(host, silent_since, hold, now);
        let counts_down = hold == Hold::Off && !self.is_paused && stage != Stage::FailedOver;
        let failover_at = self.offline_at(silent_since) + self.timers.failover_after;
        Outage { stage, failover_at: counts_down.then_some(failover_at) }
    }

    fn next_stage(&self, host: &HostId, silent_since: Moment, hold: Hold, now: Moment) -> Stage {
        let previous = self.stage(host);
        if previous == Some(Stage::FailedOver) {
            return Stage::FailedOver;
        }
        let offline_at = match hold {
            // Once a hold has expired, the silence during it counts after all.
            Hold::Expiring => silent_since + self.timers.offline_after,
            Hold::On | Hold::Off => self.offline_at(silent_since),
        };
        if now >= offline_at + self.timers.failover_after && !self.is_paused {
            return Stage::FailedOver;
        }
        // A host that was offline before a hold does not return to the routes.
        if previous == Some(Stage::Offline) {
            return Stage::Offline;
        }
        if hold != Hold::Off {
            return Stage::Held;
        }
        if now >= offline_at { Stage::Offline } else { Stage::Silent }
    }
}

/// Whether at least three hosts and over a third of all are silent, or two that are the majority (R82).
const fn is_mass_outage(silent: usize, responsive: usize) -> bool {
    (silent >= 3 && silent * 2 > responsive) || (silent == 2 && responsive < 2)
}
