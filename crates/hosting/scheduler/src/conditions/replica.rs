//! Whether a replica works, is failing, or is down on purpose.

use std::collections::BTreeMap;
use std::time::Duration;

use host_proto::id::HostId;
use host_proto::report::ReplicaState;
use hosting_model::hosting::{Host, Phase, ProjectSnapshot, Release, Replica, Task};
use hosting_model::service::bind::is_directory;
use hosting_model::states::ReplicaStatus;
use model::RunningTime;

use crate::desired::engine_volume_name;
use crate::mobility::{is_stoppable, uses};
use crate::readiness::{Verdict, deadline_ms, evaluate, evaluate_prepared};
use crate::{Presence, moves};

/// How long a host's maintenance suppresses alerts.
pub const MAINTENANCE_LIMIT: Duration = Duration::from_hours(6);
/// How long backups or a move may keep a replica down without an alert.
pub const BACKUP_LIMIT: Duration = Duration::from_mins(30);

/// A host's connection state, which decides whether the reports of its replicas are current.
#[derive(Debug, Clone)]
pub struct HostPresence {
    pub name: String,
    pub presence: Presence,
    /// The host is connected, but its container engine is unreachable.
    pub engine_down: bool,
    maintenance_since: Option<RunningTime>,
    is_held: bool,
}

/// The connection states of all hosts.
pub type Hosts = BTreeMap<HostId, HostPresence>;

impl HostPresence {
    pub fn new(host: &Host, presence: Presence, engine_down: bool) -> Self {
        Self {
            name: host.name.clone(),
            presence,
            engine_down,
            maintenance_since: host.maintenance_since,
            is_held: host.adopting,
        }
    }

    /// Explains why the state of the host's replicas is unknown; `None` if it is known.
    pub fn unknown_reason(&self) -> Option<String> {
        self.presence.unknown_reason(&self.name, self.engine_down)
    }

    /// Whether the state of the host's replicas is known.
    pub fn is_known(&self) -> bool {
        self.presence == Presence::Online && !self.engine_down
    }

    /// Whether changes that the database has lost may have replaced a replica, so that its absence is no outage.
    fn may_have_replaced(&self, replica: &Replica) -> bool {
        self.is_held && replica.phase == Phase::Serving && replica.state() == ReplicaState::Unknown
    }

    /// Whether the host is in maintenance, and that still suppresses alerts.
    pub(super) fn is_in_maintenance(&self, now: RunningTime) -> bool {
        self.maintenance_since.is_some_and(|since| is_within(since, MAINTENANCE_LIMIT, now))
    }
}

/// Whether less than `limit` has passed.
pub(super) fn is_within(since: RunningTime, limit: Duration, now: RunningTime) -> bool {
    now.since(since) < limit
}

/// Whether a replica has completed and was meant to. A release that replaced a running one must keep running.
pub(super) fn has_finished(snapshot: &ProjectSnapshot, replica: &Replica) -> bool {
    snapshot
        .release_of(replica)
        .is_some_and(|it| replica.is_completed(it) && !it.spec.update.replaces_running)
}

/// The displayed state of a replica.
pub fn status(
    snapshot: &ProjectSnapshot,
    replica: &Replica,
    hosts: &Hosts,
    now: RunningTime,
) -> ReplicaStatus {
    let is_known = |it: &Replica| hosts.get(&it.host_id).is_some_and(HostPresence::is_known);
    let replaces = |it: &Replica| it.number == replica.number && it.phase == Phase::Serving && is_known(it);
    match replica.state() {
        _ if has_finished(snapshot, replica) => ReplicaStatus::Completed,
        // The last report predates the outage of the host or its engine.
        _ if !is_known(replica) => match snapshot.replicas_of(&replica.service_id).any(replaces) {
            true => ReplicaStatus::Replaced,
            false => ReplicaStatus::Stranded,
        },
        ReplicaState::Exited | ReplicaState::Removed | ReplicaState::Removing => ReplicaStatus::Stopped,
        _ if replica.crash_loop_since(now).is_some() => ReplicaStatus::Failed,
        ReplicaState::Running if replica.is_ready() && !replica.has_health_check() => ReplicaStatus::Running,
        ReplicaState::Running if replica.is_ready() => ReplicaStatus::Healthy,
        ReplicaState::Unhealthy => ReplicaStatus::Unhealthy,
        ReplicaState::Restarting | ReplicaState::Failed | ReplicaState::Stuck => ReplicaStatus::Failed,
        ReplicaState::Unknown if replica.phase == Phase::Removing => ReplicaStatus::Stopped,
        ReplicaState::Creating
        | ReplicaState::Held
        | ReplicaState::Starting
        | ReplicaState::Running
        | ReplicaState::Unknown => ReplicaStatus::Starting,
    }
}

/// Whether a replica is in service and known to be ready or completed.
pub fn is_working(snapshot: &ProjectSnapshot, replica: &Replica, hosts: &Hosts, now: RunningTime) -> bool {
    use ReplicaStatus::{Completed, Healthy, Running};
    replica.phase == Phase::Serving
        && matches!(status(snapshot, replica, hosts, now), Healthy | Running | Completed)
}

/// Describes a replica's OOM kills, with their times and its limit.
pub fn oom_kills(snapshot: &ProjectSnapshot, replica: &Replica) -> Option<String> {
    let times = Some(&replica.history.oom_kills).filter(|it| !it.is_empty())?.join(", ");
    let cause = match snapshot.release_of(replica)?.spec.container.resources.memory_bytes {
        Some(bytes) => format!("its limit is {} MiB", bytes >> 20),
        None => "it has no limit, so its host was full".to_owned(),
    };
    Some(format!(
        "replica {} ran out of memory ({cause}); the kernel killed a process at {times}",
        replica.number
    ))
}

/// Why a replica does not work.
#[derive(Debug, Clone)]
pub(super) struct Outage {
    pub(super) reason: &'static str,
    /// Goes to external channels, so it omits engine errors and logs.
    pub(super) text: String,
    pub(super) next_step: String,
    pub(super) detail: Option<String>,
    /// Whether it is deliberate and within its time limit.
    pub(super) is_expected: bool,
    /// The unavailable host that causes it.
    pub(super) host: Option<String>,
}

impl Outage {
    pub(super) fn fault(reason: &'static str, text: impl Into<String>, next_step: String) -> Self {
        Self { reason, text: text.into(), next_step, detail: None, is_expected: false, host: None }
    }

    pub(super) fn expected(reason: &'static str, text: impl Into<String>, next_step: String) -> Self {
        Self { is_expected: true, ..Self::fault(reason, text, next_step) }
    }
}

/// A replica that does not work, with what can explain that.
pub(super) struct DownReplica<'a> {
    pub(super) snapshot: &'a ProjectSnapshot,
    pub(super) replica: &'a Replica,
    pub(super) release: &'a Release,
    pub(super) host: &'a HostPresence,
    pub(super) backups: &'a [Task],
    /// Its service, as `project/service`.
    pub(super) subject: &'a str,
    pub(super) now: RunningTime,
}

impl DownReplica<'_> {
    /// Returns `None` for a replica that is not meant to serve: it is leaving, or ready and waiting for its turn.
    pub(super) fn outage(&self) -> Option<Outage> {
        let Self { replica, release, host, now, .. } = *self;
        let show = format!("muster services show {}", self.subject);
        if !replica.is_active() {
            let limit = self.start_time() + Duration::from_millis(release.spec.container.stop.grace_ms);
            let is_stopping = host.is_known() && is_within(replica.phase_since, limit, now);
            return is_stopping.then(|| Outage::expected("replacing", "a replica is being replaced", show));
        }
        if let Some(outage) = self.host_outage() {
            return Some(outage);
        }
        if replica.crash_loop_since(now).is_some() {
            return Some(self.failure());
        }
        let service = self.snapshot.service_of(replica).map_or("", |it| &it.name);
        let next_step = format!("muster services moves {}", self.snapshot.project.name);
        if moves::moving(self.snapshot, service).is_some_and(|it| it.down.contains(service)) {
            return Some(Outage::fault("not_started", "it has not worked since before its move", next_step));
        }
        if moves::stopped_at(self.snapshot, service).is_some_and(|at| is_within(at, BACKUP_LIMIT, now)) {
            return Some(Outage::expected("moving", "a replica is moving to another host", next_step));
        }
        if self.is_stopped_by_backup() {
            let next_step = format!("muster volumes backups {}", self.snapshot.project.name);
            return Some(Outage::expected("backup", "a backup stopped a replica", next_step));
        }
        let is_recent = is_within(replica.state_since(), self.start_time(), now);
        let is_starting = match replica.phase {
            Phase::Serving => is_recent && self.was_started_on_purpose(),
            phase => {
                let judge = if phase == Phase::Preparing { evaluate_prepared } else { evaluate };
                match judge(replica, release, now) {
                    Verdict::Ready if !is_recent => return None,
                    verdict => !matches!(verdict, Verdict::Failed(_)),
                }
            }
        };
        Some(if is_starting {
            Outage::expected("starting", "a replica is starting", show)
        } else {
            self.failure()
        })
    }

    fn start_time(&self) -> Duration {
        Duration::from_millis(deadline_ms(self.release))
    }

    fn host_outage(&self) -> Option<Outage> {
        let (host, name) = (self.host, &self.host.name);
        let (show, undrain) = (format!("muster hosts show {name}"), format!("muster hosts undrain {name}"));
        let is_stopped = host.maintenance_since.is_some() && is_stoppable(self.snapshot, self.replica);
        if host.presence == Presence::Awaited {
            Some(Outage::expected(SERVER_STARTING, host.unknown_reason()?, show))
        } else if host.is_in_maintenance(self.now) && (is_stopped || !host.is_known()) {
            Some(Outage::expected("maintenance", format!("host {name} is in maintenance"), undrain))
        } else if !host.is_known() {
            let outage = Outage::fault("host_unavailable", format!("host {name} is unavailable"), show);
            Some(Outage { host: Some(name.clone()), ..outage })
        } else if host.may_have_replaced(self.replica) {
            let text = format!("host {name} is ahead of the database, and may run another release");
            Some(Outage::expected("host_held", text, "muster holds".to_owned()))
        } else if is_stopped {
            let hours = MAINTENANCE_LIMIT.as_secs() / 3600;
            let text = format!("host {name} has been in maintenance for more than {hours} hours");
            Some(Outage::fault("maintenance_overdue", text, undrain))
        } else {
            None
        }
    }

    /// A backup covers the replicas that mount its volume, until they have had time to start again. The limit counts
    /// from when the replica went down, so a series of backups cannot extend it.
    fn is_stopped_by_backup(&self) -> bool {
        let Self { snapshot, replica, .. } = *self;
        let stops_replica = |backup: &&Task| {
            let stops_directory = backup
                .details
                .stops_volume
                .as_ref()
                .is_some_and(|it| is_directory(it) && uses(snapshot, replica, it));
            backup.host_id.as_ref() == Some(&replica.host_id)
                && (stops_directory
                    || snapshot.volumes.iter().any(|volume| {
                        volume.host_id == replica.host_id
                            && uses(snapshot, replica, &volume.spec.name)
                            && backup.details.stops_volume == Some(engine_volume_name(snapshot, volume))
                    }))
        };
        let is_covered = |at: RunningTime| {
            self.backups.iter().filter(stops_replica).any(|backup| {
                backup.created_at <= at
                    && backup.finished_at.is_none_or(|end| at < end.after(self.start_time()))
            })
        };
        let since = replica.down_since().filter(|since| is_within(*since, BACKUP_LIMIT, self.now));
        since.is_some_and(is_covered) && is_covered(self.now)
    }

    /// Whether it starts after a stop or a reboot, rather than after a crash.
    fn was_started_on_purpose(&self) -> bool {
        use ReplicaState::{Creating, Held, Starting};
        let replica = self.replica;
        matches!(replica.state(), Creating | Held | Starting)
            && replica.last_restart().is_none_or(|at| Some(at) < replica.down_since())
    }

    fn failure(&self) -> Outage {
        use ReplicaState::{Exited, Failed, Restarting, Unhealthy};
        let (logs, show) =
            (format!("muster logs {}", self.subject), format!("muster services show {}", self.subject));
        let Some(report) = &self.replica.report else {
            return Outage::fault("not_started", "a replica has not started", show);
        };
        let exit = match report.exit_code {
            _ if report.oom_killed => " (out of memory)".to_owned(),
            Some(code) => format!(" (exit code {code})"),
            None => String::new(),
        };
        let outage = match report.state {
            _ if self.replica.crash_loop_since(self.now).is_some() => {
                Outage::fault("crash_loop", format!("a replica keeps restarting{exit}"), logs)
            }
            Exited if self.replica.is_completed(self.release) => {
                let text = "a replica exited with code 0; set restart: \"no\" if it is meant to run once";
                Outage::fault("exited", text, logs)
            }
            Unhealthy => Outage::fault("unhealthy", "a replica fails its health check", logs),
            Restarting | Exited => Outage::fault("exited", format!("a replica has stopped{exit}"), logs),
            Failed => Outage::fault("cannot_start", "a replica cannot be started", show),
            _ => Outage::fault("not_ready", "a replica is not ready", show),
        };
        let kills = oom_kills(self.snapshot, self.replica).filter(|_| report.oom_killed);
        let detail = kills.or_else(|| report.last_error.clone()).or_else(|| report.held_reason.clone());
        Outage { detail, ..outage }
    }
}

/// The reason while a host has not had time to reconnect.
pub(super) const SERVER_STARTING: &str = "server_starting";
