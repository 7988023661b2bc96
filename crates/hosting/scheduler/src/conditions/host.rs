//! The conditions of a host, and the list of its problems. A host can be shared by several teams, so only the list names
//! containers, volumes and networks.

use std::time::Duration;

use host_proto::desired::Section;
use host_proto::mesh;
use host_proto::message::OrphanedVolume;
use host_proto::report::{ItemResult, ItemState};
use hosting_model::hosting::{Host, Phase, ProjectSnapshot, Replica};
use model::RunningTime;
use model::alert::Rule;
use model::condition::{Condition, Status};

use super::masked_by;
use super::memory::{self, MemoryPressure};
use super::replica::{HostPresence, SERVER_STARTING, has_finished};
use crate::Presence;

/// Maximum number of a host's failed or pending items that are listed individually.
const MAX_LISTED_ITEMS: usize = 100;
/// Clock skew above which a problem is reported (R9). It includes the delay of the hello, which is seconds on a host
/// that is booting.
const MAX_SKEW_MS: i64 = 30_000;

/// What the server knows about a host.
#[derive(Debug, Clone)]
pub struct HostFacts<'a> {
    pub host: &'a Host,
    pub presence: HostPresence,
    pub is_connected: bool,
    /// Whether it is connected, but has missed a ping.
    pub is_silent: bool,
    /// Whether its replicas stay where they are, because many hosts are silent at once.
    pub is_failover_held: bool,
    /// How long a host that is not connected still counts as online.
    pub offline_after: Duration,
    /// The projects that have something on it.
    pub projects: Vec<&'a ProjectSnapshot>,
    /// Recent incidents, such as a refused clone.
    pub incidents: Vec<String>,
    /// The items of its desired state that are not applied.
    pub items: Vec<ItemResult>,
    pub leftover_volumes: Vec<OrphanedVolume>,
    pub unknown_replicas: usize,
    pub disk_problems: Vec<String>,
    /// A sentence on what the trash holds on a disk that is filling.
    pub trash: Option<String>,
    /// Set while it is offline with data.
    pub data_at_risk: Option<DataAtRisk>,
    pub memory: Option<MemoryPressure>,
    pub is_stalled: bool,
    pub is_mesh_failed: bool,
    pub skew_ms: Option<i64>,
    /// The latest upgrade of agents, if it recently failed on this host.
    pub failed_upgrade: Option<u64>,
    pub now: RunningTime,
}

/// What the services of an offline host lose if they start elsewhere.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DataAtRisk {
    /// The longest time from a volume's latest backup to the host's last contact. `None` if no volume has a backup.
    pub max_loss: Option<Duration>,
    pub volumes_without_backup: usize,
    /// Whether no other host can take over.
    pub needs_new_machine: bool,
}

impl DataAtRisk {
    fn add_to(self, mut offline: Condition, host: &str) -> Condition {
        if let Some(loss) = self.max_loss {
            let loss = model::duration::describe_rounded_up(loss);
            offline.message =
                format!("{} Restoring its backups elsewhere loses up to {loss} of writes.", offline.message);
        }
        match self.volumes_without_backup {
            0 => {}
            1 => offline.message.push_str(" 1 volume on it has no backup."),
            count => offline.message = format!("{} {count} volumes on it have no backup.", offline.message),
        }
        if self.needs_new_machine {
            return offline.next_step(format!("muster hosts add --replace {host}"));
        }
        offline.next_step(format!("muster hosts recover {host}"))
    }
}

/// A fault of a host other than its connection and its disks.
struct Fault {
    reason: &'static str,
    /// Names nothing that belongs to a project.
    summary: String,
    /// Its entries in the list of problems.
    lines: Vec<String>,
    next_step: String,
}

impl Fault {
    fn new(reason: &'static str, summary: &str, next_step: String) -> Self {
        Self { reason, summary: summary.to_owned(), lines: Vec::new(), next_step }
    }

    fn listed_as(self, lines: Vec<String>) -> Self {
        Self { lines, ..self }
    }
}

/// Computes a host's conditions.
pub fn conditions(facts: &HostFacts<'_>) -> Vec<Condition> {
    let name = &facts.host.name;
    if facts.has_never_connected() {
        let message = format!("Host {name} joined but never connected; check that its agent is running.");
        let unmet =
            Condition::unmet(Rule::HostDegraded, "never_connected", message).next_step(facts.show_command());
        return vec![
            masked_by(&unmet, Rule::HostOffline, name),
            masked_by(&unmet, Rule::DiskFilling, name),
            unmet,
        ];
    }
    let connected = facts.connected();
    // The disk is judged even while the engine is down, because a full disk is a common reason for that.
    let disk = if facts.is_connected { facts.disk() } else { masked_by(&connected, Rule::DiskFilling, name) };
    let reconciled = if connected.status == Status::True {
        facts.reconciled()
    } else {
        masked_by(&connected, Rule::HostDegraded, name)
    };
    let mut conditions = vec![connected, disk, reconciled];
    conditions.extend(memory::host_condition(name, facts.memory));
    conditions
}

/// Lists a host's problems, most severe first.
pub fn problems(facts: &HostFacts<'_>) -> Vec<String> {
    let mut problems = Vec::new();
    problems.extend(facts.connection_problem().map(str::to_owned));
    let has_disconnected = !facts.is_connected && facts.host.last_seen.is_some();
    let had_no_engine = has_disconnected && facts.host.facts.docker.is_none();
    if facts.presence.engine_down || had_no_engine {
        problems.push("the container engine is not responding; start it, or install Docker".to_owned());
    }
    problems.extend(facts.faults().into_iter().flat_map(|fault| fault.lines));
    let describe =
        |item: &ItemResult| format!("{}: {}", item.name, item.error.as_deref().unwrap_or("waiting"));
    problems.extend(facts.items.iter().take(MAX_LISTED_ITEMS).map(describe));
    if facts.items.len() > MAX_LISTED_ITEMS {
        problems.push(format!("{} more similar problems", facts.items.len() - MAX_LISTED_ITEMS));
    }
    problems.extend(facts.disk_problems.iter().cloned());
    match facts.down_replicas().filter(|replica| replica.phase == Phase::Serving).count() {
        0 => {}
        1 => problems.push("1 replica is failing".to_owned()),
        count => problems.push(format!("{count} replicas are failing")),
    }
    problems
}

impl HostFacts<'_> {
    /// The replicas that should run on the host.
    pub fn replicas(&self) -> impl Iterator<Item = &Replica> {
        self.projects.iter().flat_map(move |project| {
            let replicas = project.replicas.iter();
            replicas.filter(move |replica| {
                replica.host_id == self.host.id && replica.is_active() && !has_finished(project, replica)
            })
        })
    }

    /// The number of replicas that are known to serve.
    pub fn ready(&self) -> usize {
        if !self.presence.is_known() {
            return 0;
        }
        self.replicas().filter(|replica| replica.phase == Phase::Serving && self.is_up(replica)).count()
    }

    fn is_up(&self, replica: &Replica) -> bool {
        replica.is_ready() && replica.crash_loop_since(self.now).is_none()
    }

    fn down_replicas(&self) -> impl Iterator<Item = &Replica> {
        self.replicas().filter(|replica| !self.is_up(replica))
    }

    fn show_command(&self) -> String {
        format!("muster hosts show {}", self.host.name)
    }

    fn has_never_connected(&self) -> bool {
        !self.is_connected
            && self.host.last_seen.is_none()
            && self.now.since(self.host.joined_at) >= self.offline_after
    }

    fn connection_problem(&self) -> Option<&'static str> {
        if self.has_never_connected() {
            return Some("joined but never connected; check that its agent is running, and the agent log");
        }
        let is_joining = self.host.last_seen.is_none();
        if self.is_connected || is_joining {
            return None;
        }
        Some(match self.presence.presence {
            Presence::Online => "disconnected less than a minute ago; its containers keep running",
            Presence::Awaited | Presence::Offline => "not connected; its containers keep running unchanged",
        })
    }

    fn connected(&self) -> Condition {
        if self.is_connected && !self.is_silent && !self.presence.engine_down {
            return Condition::met(Rule::HostOffline);
        }
        let mut outage = self.outage().next_step(self.show_command());
        if self.is_failover_held {
            outage.message.push_str(
                " Failover is on hold, because many hosts are silent at once; see muster hosts failover.",
            );
        }
        match self.data_at_risk {
            Some(data) if outage.status == Status::False => data.add_to(outage, &self.host.name),
            _ => outage,
        }
    }

    /// The condition of a host that is disconnected or silent, or whose engine is down.
    fn outage(&self) -> Condition {
        let rule = Rule::HostOffline;
        let name = &self.host.name;
        let unknown = |reason, text: &str| Condition::unknown(rule, reason, format!("Host {name} {text}."));
        if self.presence.is_in_maintenance(self.now) {
            return unknown("maintenance", "is down for maintenance").expected();
        }
        if self.is_silent {
            return unknown("disconnected", "has stopped answering");
        }
        if self.is_connected {
            return Condition::unmet(
                rule,
                "engine_down",
                format!("Docker on host {name} is not responding."),
            );
        }
        let Some(last_seen) = self.host.last_seen else {
            return unknown("joining", "has joined, and has not connected yet").expected();
        };
        match self.presence.presence {
            Presence::Awaited => {
                unknown(SERVER_STARTING, "has not connected since the server started").expected()
            }
            Presence::Online => unknown("disconnected", "has just disconnected").since(last_seen),
            Presence::Offline => {
                let offline_at = last_seen.after(self.offline_after);
                Condition::unmet(rule, "offline", format!("Host {name} is offline."))
                    .since((offline_at <= self.now).then_some(offline_at))
            }
        }
    }

    fn disk(&self) -> Condition {
        let rule = Rule::DiskFilling;
        if self.disk_problems.is_empty() {
            return Condition::met(rule);
        }
        let message = format!("On host {}, {}.", self.host.name, self.disk_problems.join(" and "));
        match &self.trash {
            Some(trash) => Condition::unmet(rule, "disk_full", format!("{message} {trash}"))
                .next_step("muster trash list"),
            None => Condition::unmet(rule, "disk_full", message).next_step(self.show_command()),
        }
    }

    fn reconciled(&self) -> Condition {
        let rule = Rule::HostDegraded;
        let name = &self.host.name;
        if let Some(fault) = self.faults().into_iter().next() {
            let message = format!("Host {name} {}.", fault.summary);
            let cause = self.host.adopting.then(|| (Rule::ChangeHeld, format!("host:{name}")));
            return Condition {
                cause,
                ..Condition::unmet(rule, fault.reason, message).next_step(fault.next_step)
            };
        }
        // What a held item waits for has its own condition if it fails.
        if self.own_items().next().is_some() {
            let message = format!("Host {name} is applying its desired state.");
            return Condition::unknown(rule, "applying", message).expected().next_step(self.show_command());
        }
        Condition::met(rule)
    }

    /// The unapplied items, except the images and containers of replicas that are down: their services report those.
    fn own_items(&self) -> impl Iterator<Item = &ItemResult> {
        let has_down_replica = self.down_replicas().next().is_some();
        self.items.iter().filter(move |item| !(has_down_replica && item.section == Section::Replicas))
    }

    /// Most severe first.
    fn faults(&self) -> Vec<Fault> {
        let name = &self.host.name;
        let mut faults = Vec::new();
        if self.host.adopting {
            let next_step = format!("muster hosts set {name} --adopting=false");
            let line = self.describe_adoption(&next_step);
            let summary = "removes nothing, because the server's data is older than its state";
            faults.push(Fault::new("adopting", summary, next_step).listed_as(vec![line]));
        }
        if self.host.has_outdated_agent() {
            let summary = "runs an agent that is too old, so it gets no new containers, jobs or backups";
            let version = &self.host.agent_version;
            let line = format!("its agent {version} is too old for this server; see muster hosts upgrade");
            let next_step = "muster hosts upgrade --help".to_owned();
            faults.push(Fault::new("agent_outdated", summary, next_step).listed_as(vec![line]));
        }
        if !self.incidents.is_empty() {
            let summary = "had an incident in the last hour";
            faults
                .push(Fault::new("incident", summary, self.show_command()).listed_as(self.incidents.clone()));
        }
        if self.is_stalled {
            let next_step = format!("muster hosts log {name}");
            let line = "connected, but reconciliation is stalled; check the agent log".to_owned();
            faults.push(Fault::new("stalled", "has stopped reconciling", next_step).listed_as(vec![line]));
        }
        if self.items.iter().any(|item| item.id == mesh::FORWARDING) {
            let summary = format!(
                "has a firewall in the way of the mesh; let it forward from and to {}",
                mesh::INTERFACE
            );
            faults.push(Fault::new("mesh_blocked", &summary, self.show_command()));
        }
        if self.own_items().any(|item| item.state != ItemState::Held) {
            faults.push(Fault::new(
                "apply_failed",
                "cannot apply part of its desired state",
                self.show_command(),
            ));
        }
        if self.is_mesh_failed {
            let next_step = "muster mesh status".to_owned();
            faults.push(Fault::new("mesh_failed", "reaches no other host through the mesh", next_step));
        }
        if let Some(id) = self.failed_upgrade {
            let next_step = format!("muster hosts upgrades show {id}");
            faults.push(Fault::new("upgrade_failed", "could not upgrade its agent", next_step));
        }
        faults.extend(self.clock_skew());
        let volumes: Vec<_> = self.unknown_volumes().into_iter().chain(self.shadowed_volumes()).collect();
        if !volumes.is_empty() {
            let summary = "has volumes that this server does not know";
            faults.push(Fault::new("unknown_volumes", summary, self.show_command()).listed_as(volumes));
        }
        faults
    }

    fn clock_skew(&self) -> Option<Fault> {
        let offset = describe_skew(self.skew_ms?)?;
        let summary = format!("connected with its clock {offset}; correct the clock and restart its agent");
        Some(
            Fault::new("clock_skew", &summary, self.show_command())
                .listed_as(vec![format!("its clock is {offset}")]),
        )
    }

    fn describe_adoption(&self, command: &str) -> String {
        // The count is known only while the host is connected.
        let unknown = match self.is_connected.then_some(self.unknown_replicas) {
            None => String::new(),
            Some(1) => " (1 unknown container)".to_owned(),
            Some(count) => format!(" ({count} unknown containers)"),
        };
        format!(
            "removals are suspended because the server's data is older than the host's state{unknown}; \
             allow them with {command}"
        )
    }

    /// Describes leftover volumes that this server does not know.
    fn unknown_volumes(&self) -> Option<String> {
        let unowned: Vec<&str> = self
            .leftover_volumes
            .iter()
            .filter(|volume| volume.host_id.is_none())
            .map(|volume| volume.name.as_str())
            .collect();
        let named = match unowned.split_first()? {
            (first, []) => format!("the volume {first}"),
            (first, [second]) => format!("the volumes {first} and {second}"),
            (first, more) => format!("the volume {first} and {} more", more.len()),
        };
        Some(format!(
            "it has {named}, unknown to this server; redeploy a project to adopt its volumes, or remove \
             unused ones with docker volume rm"
        ))
    }

    /// Describes project volumes that have a same-named leftover volume, created when this machine was a different host.
    fn shadowed_volumes(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if self.leftover_volumes.is_empty() {
            return lines;
        }
        for snapshot in &self.projects {
            let project = &snapshot.project.name;
            let local = snapshot.volumes.iter().filter(|volume| volume.host_id == self.host.id);
            for volume in local.filter(|volume| !volume.pending_deletion) {
                let name = volume.spec.name.to_string();
                if let Some(other) = crate::leftover::from_other_host(project, &name, &self.leftover_volumes)
                {
                    lines.push(format!(
                        "volume {name} of {project} was created empty; the data may be in {}, created when \
                         this machine was a different host",
                        other.name
                    ));
                }
            }
        }
        lines
    }
}

/// `None` if it is no problem.
fn describe_skew(skew_ms: i64) -> Option<String> {
    let direction = if skew_ms > 0 { "ahead" } else { "behind" };
    (skew_ms.abs() > MAX_SKEW_MS).then(|| format!("{} s {direction}", skew_ms.abs() / 1000))
}

#[cfg(test)]
mod tests {
    use super::describe_skew;

    #[test]
    fn delayed_hello_is_no_wrong_clock() {
        assert_eq!(describe_skew(-5_150), None);
        assert_eq!(describe_skew(-31_000).as_deref(), Some("31 s behind"));
        assert_eq!(describe_skew(3_600_000).as_deref(), Some("3600 s ahead"));
    }
}
