//! The one verdict on a release: it works, it is broken, or that is not known yet. Deployments, rollbacks, moves,
//! restores, copies and conditions all ask for it, each with the [`Evidence`] that it has.
//!
//! A replica's `container` comes first. Then its `answers` and `ports` are compared with those of the release before,
//! and last what its `visitors` get. Nothing is done before the `entrances` that lead to it answer, whatever they did
//! before. [`limits`] says how long each may take.

mod answers;
mod container;
mod entrances;
pub mod limits;
mod neighbours;
mod ports;
mod report;
mod visitors;

use std::collections::BTreeSet;

pub(crate) use answers::is_still_starting;
pub use container::created;
pub use entrances::SiteVerdict;
use host_proto::id::HostId;
use hosting_model::hosting::traffic::Baselines;
use hosting_model::hosting::{Phase, ProjectSnapshot, Release, Replica, Service};
use model::RunningTime;
pub(crate) use ports::{published, used_ports};
pub(crate) use report::failure_reason;

use crate::traffic::ProjectTraffic;
use crate::traffic::probes::ProjectDomains;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    Works,
    Broken(Fault),
    Unknown(Wait),
}

/// Why something is broken.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    pub kind: FaultKind,
    /// A clause such as "it exited with code 1". Further lines are the container's output.
    pub evidence: String,
    pub since: RunningTime,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultKind {
    /// It exits, is unhealthy or does not start.
    Container,
    /// It runs, but a probe or a port does worse than before.
    Answer,
    /// Its visitors get more errors than before.
    Requests,
}

/// What an unknown verdict waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Wait {
    /// Continues "waiting for", as in "replica 1 to be ready".
    pub awaited: String,
    /// When to ask again, unless a report arrives earlier.
    pub until: RunningTime,
    /// Whether it is past a deadline that must not stop it. That is a reason to alert.
    pub is_overdue: bool,
}

impl Wait {
    pub(crate) fn new(until: RunningTime, awaited: impl Into<String>) -> Self {
        Self { awaited: awaited.into(), until, is_overdue: false }
    }
}

impl Verdict {
    pub(crate) fn unknown(awaited: impl Into<String>, until: RunningTime) -> Self {
        Self::Unknown(Wait::new(until, awaited))
    }

    /// Asks for the next verdict only if this one is good.
    #[must_use]
    pub fn and_then(self, next: impl FnOnce() -> Self) -> Self {
        if self == Self::Works { next() } else { self }
    }

    /// The verdict on parts that must all work.
    pub fn all(parts: impl IntoIterator<Item = Self>) -> Self {
        parts.into_iter().max_by_key(Self::severity).unwrap_or(Self::Works)
    }

    /// The verdict on parts of which one must work; `None` if there are none.
    pub fn any(parts: impl IntoIterator<Item = Self>) -> Option<Self> {
        parts.into_iter().min_by_key(|verdict| match verdict {
            Self::Unknown(wait) => (verdict.severity(), wait.until),
            Self::Works | Self::Broken(_) => (verdict.severity(), RunningTime(0)),
        })
    }

    const fn severity(&self) -> u8 {
        match self {
            Self::Works => 0,
            Self::Unknown(_) => 1,
            Self::Broken(_) => 2,
        }
    }
}

/// Which probes a project's hosts run.
#[derive(Debug, Clone)]
pub struct Probing<'a> {
    pub domains: ProjectDomains<'a>,
    /// The hosts that can be expected to report results and open ports.
    pub hosts: BTreeSet<&'a HostId>,
}

/// What is known about a project.
#[derive(Debug, Clone, Copy)]
pub struct Evidence<'a> {
    pub snapshot: &'a ProjectSnapshot,
    pub now: RunningTime,
    /// Earlier trouble has another explanation.
    pub from: RunningTime,
    /// How long a container must have stayed up. By default, that is only for one without a health check.
    pub uptime_ms: Option<u64>,
    /// Without it, only containers are judged.
    pub probing: Option<&'a Probing<'a>>,
    /// How things answered before. Without it, every failed probe counts.
    pub before: Option<&'a Baselines>,
    pub traffic: Option<&'a ProjectTraffic>,
}

impl<'a> Evidence<'a> {
    /// The hosts' reports of containers.
    pub const fn of(snapshot: &'a ProjectSnapshot, now: RunningTime) -> Self {
        let from = RunningTime(0);
        Self { snapshot, now, from, uptime_ms: None, probing: None, before: None, traffic: None }
    }

    /// Whether a replica works.
    pub fn replica(&self, replica: &'a Replica) -> Verdict {
        let Some(release) = self.release_of(replica) else {
            let evidence = "its release is no longer deployed".to_owned();
            return Verdict::Broken(Fault { kind: FaultKind::Container, evidence, since: self.now });
        };
        match replica.phase {
            Phase::Preparing => created(replica, release, self.now),
            Phase::Starting => self.starting(replica, release).and_then(|| self.answers(replica, release)),
            Phase::Serving | Phase::Draining | Phase::Removing => {
                self.started(replica, release).and_then(|| self.answers(replica, release))
            }
        }
    }

    /// Whether a new replica works. Its start counts as unfinished, even if it already serves.
    pub fn newcomer(&self, replica: &'a Replica) -> Verdict {
        let Some(release) = self.release_of(replica).filter(|_| replica.phase != Phase::Preparing) else {
            return self.replica(replica);
        };
        self.starting(replica, release).and_then(|| self.answers(replica, release))
    }

    /// Whether the container of a replica that gets requests works. A canary's does so before it serves.
    pub(crate) fn with_traffic(&self, replica: &Replica) -> Verdict {
        self.release_of(replica).map_or(Verdict::Works, |release| self.started(replica, release))
    }

    /// Whether a service works: one of its replicas does, and so do the proxies in front of it.
    pub fn service(&self, service: &'a Service) -> Verdict {
        let replicas = self.snapshot.replicas_of(&service.id);
        let started = replicas.filter(|replica| matches!(replica.phase, Phase::Starting | Phase::Serving));
        match Verdict::any(started.map(|replica| self.replica(replica))) {
            Some(verdict) => verdict.and_then(|| self.fronts(service, None)),
            None => Verdict::unknown("a replica to start", self.now.after(limits::RECHECK)),
        }
    }

    /// A release that takes over a container brings its own deadline.
    fn release_of(&self, replica: &Replica) -> Option<&'a Release> {
        let own = self.snapshot.release_of(replica)?;
        let desired =
            self.snapshot.service_of(replica).and_then(|service| self.snapshot.desired(service).release);
        Some(desired.filter(|desired| desired.container_hash == own.container_hash).unwrap_or(own))
    }
}
