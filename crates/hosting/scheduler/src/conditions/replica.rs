//! Whether a replica works, is failing, or is down on purpose.

use std::collections::BTreeMap;
use std::time::Duration;

use host_proto::id::HostId;
use host_proto::report::{ReplicaReport, ReplicaState};
use hosting_model::hosting::{Host, Phase, ProjectSnapshot, Release, Replica, Task};
use hosting_model::service::StorageKind;
use hosting_model::states::ReplicaStatus;
use model::RunningTime;

use crate::desired::engine_volume_name;
use crate::migration::may_be_upgrading;
use crate::mobility::{is_stoppable, uses, uses_volume};
use crate::verdict::{Evidence, Verdict, limits};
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
    /// Where its published ports are reached.
    pub ip: Option<std::net::IpAddr>,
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
            ip: host.facts.public_ips.first().or(host.facts.private_ips.first()).copied(),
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
    let Some(release) = snapshot.release_of(replica) else { return false };
    replica.is_completed(release) && !release.spec.update.replaces_running
}

/// The displayed state of a replica.
pub fn status(
    snapshot: &ProjectSnapshot,
    replica: &Replica,
    hosts: &Hosts,
    now: RunningTime,
) -> ReplicaStatus {
    if has_finished(snapshot, replica) {
        return ReplicaStatus::Completed;
    }
    // The last report predates the outage of the host or its engine.
    if !has_current_report(replica, hosts) {
        let is_replaced = has_replacement(snapshot, replica, hosts);
        return if is_replaced { ReplicaStatus::Replaced } else { ReplicaStatus::Stranded };
    }
    match replica.state() {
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

fn has_current_report(replica: &Replica, hosts: &Hosts) -> bool {
    hosts.get(&replica.host_id).is_some_and(HostPresence::is_known)
}

fn has_replacement(snapshot: &ProjectSnapshot, replica: &Replica, hosts: &Hosts) -> bool {
    let mut same_number =
        snapshot.replicas_of(&replica.service_id).filter(|other| other.number == replica.number);
    same_number.any(|other| other.phase == Phase::Serving && has_current_report(other, hosts))
}

/// Whether a replica is in service and known to be ready or completed.
pub fn is_working(snapshot: &ProjectSnapshot, replica: &Replica, hosts: &Hosts, now: RunningTime) -> bool {
    use ReplicaStatus::{Completed, Healthy, Running};
    replica.phase == Phase::Serving
        && matches!(status(snapshot, replica, hosts, now), Healthy | Running | Completed)
}

/// Describes a replica's OOM kills, with their times and its limit.
pub fn oom_kills(snapshot: &ProjectSnapshot, replica: &Replica) -> Option<String> {
    if replica.history.oom_kills.is_empty() {
        return None;
    }
    let times = replica.history.oom_kills.join(", ");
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
        if !self.replica.is_active() {
            return self.replacement_outage();
        }
        if let Some(outage) = self.host_outage() {
            return Some(outage);
        }
        // Neither a move nor a backup explains a crash loop.
        if self.is_crash_looping() {
            return Some(self.failure());
        }
        if let Some(outage) = self.move_outage() {
            return Some(outage);
        }
        if self.is_stopped_by_backup() {
            let next_step = format!("muster backups list {}", self.snapshot.project.name);
            return Some(Outage::expected("backup", "a backup stopped a replica", next_step));
        }
        self.start_outage()
    }

    fn start_timeout(&self) -> Duration {
        limits::to_start(self.replica, self.release)
    }

    fn is_crash_looping(&self) -> bool {
        self.replica.crash_loop_since(self.now).is_some()
    }

    fn show_command(&self) -> String {
        format!("muster services show {}", self.subject)
    }

    /// A leaving replica explains a gap for as long as it may take to stop and its successor to start.
    fn replacement_outage(&self) -> Option<Outage> {
        let limit = limits::to_progress(self.release)
            + Duration::from_millis(self.release.spec.container.stop.grace_ms);
        let is_stopping = self.host.is_known() && is_within(self.replica.phase_since, limit, self.now);
        is_stopping.then(|| Outage::expected("replacing", "a replica is being replaced", self.show_command()))
    }

    fn host_outage(&self) -> Option<Outage> {
        let host = self.host;
        let name = &host.name;
        let show = format!("muster hosts show {name}");
        let undrain = format!("muster hosts undrain {name}");
        if host.presence == Presence::Awaited {
            return Some(Outage::expected(SERVER_STARTING, host.unknown_reason()?, show));
        }
        let is_stopped = host.maintenance_since.is_some() && is_stoppable(self.snapshot, self.replica);
        let is_down_with_host = is_stopped || !host.is_known();
        if is_down_with_host && host.is_in_maintenance(self.now) {
            return Some(Outage::expected("maintenance", format!("host {name} is in maintenance"), undrain));
        }
        if !host.is_known() {
            let outage = Outage::fault("host_unavailable", format!("host {name} is unavailable"), show);
            return Some(Outage { host: Some(name.clone()), ..outage });
        }
        if host.may_have_replaced(self.replica) {
            let text = format!("host {name} is ahead of the database, and may run another release");
            return Some(Outage::expected("host_held", text, "muster approve".to_owned()));
        }
        if is_stopped {
            let hours = MAINTENANCE_LIMIT.as_secs() / 3600;
            let text = format!("host {name} has been in maintenance for more than {hours} hours");
            return Some(Outage::fault("maintenance_overdue", text, undrain));
        }
        None
    }

    fn move_outage(&self) -> Option<Outage> {
        let service = self.snapshot.service_of(self.replica).map_or("", |service| &service.name);
        let next_step = format!("muster services moves {}", self.snapshot.project.name);
        if moves::moving(self.snapshot, service).is_some_and(|moving| moving.down.contains(service)) {
            return Some(Outage::fault("not_started", "it has not worked since before its move", next_step));
        }
        let stopped_at = moves::stopped_at(self.snapshot, service)?;
        if !is_within(stopped_at, BACKUP_LIMIT, self.now) {
            return None;
        }
        Some(Outage::expected("moving", "a replica is moving to another host", next_step))
    }

    fn start_outage(&self) -> Option<Outage> {
        let Self { snapshot, replica, now, .. } = *self;
        let starting = Outage::expected("starting", "a replica is starting", self.show_command());
        let is_recent = is_within(replica.state_since(), self.start_timeout(), now);
        if replica.phase == Phase::Serving && !self.was_started_on_purpose() {
            return Some(self.failure());
        }
        match Evidence::of(snapshot, now).replica(replica) {
            Verdict::Unknown(wait) if wait.is_overdue => Some(self.slow_upgrade()),
            // It runs, but its deployment still waits for its ports or its answers.
            Verdict::Works if !is_recent && may_be_upgrading(snapshot, replica) => Some(self.slow_upgrade()),
            // It has started, and waits for its turn.
            Verdict::Works if !is_recent => None,
            Verdict::Unknown(_) if replica.phase == Phase::Serving && !is_recent => Some(self.failure()),
            Verdict::Works | Verdict::Unknown(_) => Some(starting),
            Verdict::Broken(_) => Some(self.failure()),
        }
    }

    fn slow_upgrade(&self) -> Outage {
        let text =
            "its new image is still starting, and no deadline stops it, because it may be upgrading its data";
        Outage::fault("slow_upgrade", text, format!("muster logs {}", self.subject))
    }

    fn is_stopped_by_backup(&self) -> bool {
        let Some(down_since) = self.replica.down_since() else { return false };
        // The limit counts from when the replica went down, so a series of backups cannot extend it.
        if !is_within(down_since, BACKUP_LIMIT, self.now) {
            return false;
        }
        // A backup does not explain an outage that began before it.
        self.is_covered_by_backup(down_since) && self.is_covered_by_backup(self.now)
    }

    /// A backup covers the replicas that it stops, until they have had time to start again.
    fn is_covered_by_backup(&self, at: RunningTime) -> bool {
        self.backups.iter().filter(|backup| self.is_stopped_by(backup)).any(|backup| {
            let covers_until = backup.finished_at.map(|end| end.after(self.start_timeout()));
            backup.created_at <= at && covers_until.is_none_or(|until| at < until)
        })
    }

    /// Whether the replica mounts the volume or directory whose users a backup stops.
    fn is_stopped_by(&self, backup: &Task) -> bool {
        let Self { snapshot, replica, .. } = *self;
        let Some(stopped) = &backup.details.stops_volume else { return false };
        if backup.host_id.as_ref() != Some(&replica.host_id) {
            return false;
        }
        if StorageKind::of(stopped).is_bind_mount() && uses(snapshot, replica, stopped) {
            return true;
        }
        let mut local_volumes = snapshot.volumes.iter().filter(|volume| volume.host_id == replica.host_id);
        local_volumes.any(|volume| {
            uses_volume(snapshot, replica, &volume.spec.name)
                && engine_volume_name(snapshot, volume) == *stopped
        })
    }

    /// Whether it starts after a stop or a reboot, rather than after a crash.
    fn was_started_on_purpose(&self) -> bool {
        use ReplicaState::{Creating, Held, Starting};
        let is_starting = self.replica.starting_since().is_some();
        if !is_starting && !matches!(self.replica.state(), Creating | Held | Starting) {
            return false;
        }
        let Some(crashed_at) = self.replica.last_restart() else { return true };
        self.replica.down_since().is_some_and(|down_since| crashed_at < down_since)
    }

    fn failure(&self) -> Outage {
        let Some(report) = &self.replica.report else {
            return Outage::fault("not_started", "a replica has not started", self.show_command());
        };
        let kills = if report.oom_killed { oom_kills(self.snapshot, self.replica) } else { None };
        let detail = kills.or_else(|| report.last_error.clone()).or_else(|| report.held_reason.clone());
        Outage { detail, ..self.reported_fault(report) }
    }

    fn reported_fault(&self, report: &ReplicaReport) -> Outage {
        use ReplicaState::{Exited, Failed, Restarting, Unhealthy};
        let logs = format!("muster logs {}", self.subject);
        let exit = exit_suffix(report);
        if self.is_crash_looping() {
            return Outage::fault("crash_loop", format!("a replica keeps restarting{exit}"), logs);
        }
        match report.state {
            Exited if self.replica.is_completed(self.release) => {
                let text = "a replica exited with code 0; set restart: \"no\" if it is meant to run once";
                Outage::fault("exited", text, logs)
            }
            Unhealthy => Outage::fault("unhealthy", "a replica fails its health check", logs),
            Restarting | Exited => Outage::fault("exited", format!("a replica has stopped{exit}"), logs),
            Failed => Outage::fault("cannot_start", "a replica cannot be started", self.show_command()),
            _ => Outage::fault("not_ready", "a replica is not ready", self.show_command()),
        }
    }
}

fn exit_suffix(report: &ReplicaReport) -> String {
    if report.oom_killed {
        return " (out of memory)".to_owned();
    }
    report.exit_code.map(|code| format!(" (exit code {code})")).unwrap_or_default()
}

/// The reason while a host has not had time to reconnect.
pub(super) const SERVER_STARTING: &str = "server_starting";
