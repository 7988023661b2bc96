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
use super::replica::{HostPresence, SERVER_STARTING, has_finished};
use crate::Presence;

/// Maximum number of a host's failed or pending items that are listed individually.
const MAX_LISTED_ITEMS: usize = 100;
/// Clock skew above which a problem is reported (R9).
const MAX_SKEW_MS: i64 = 5_000;

/// What the server knows about a host.
#[derive(Debug, Clone)]
pub struct HostFacts<'a> {
    pub host: &'a Host,
    pub presence: HostPresence,
    pub is_connected: bool,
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
    pub is_stalled: bool,
    pub is_mesh_failed: bool,
    pub skew_ms: Option<i64>,
    /// The latest upgrade of agents, if it recently failed on this host.
    pub failed_upgrade: Option<u64>,
    pub now: RunningTime,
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

/// Computes a host's conditions.
pub fn conditions(facts: &HostFacts<'_>) -> Vec<Condition> {
    let (name, connected) = (&facts.host.name, facts.connected());
    let masked = |rule| masked_by(&connected, rule, name);
    // A full disk is a common reason for an engine to fail.
    let disk = match facts.disk_problems.join(" and ") {
        _ if !facts.is_connected => masked(Rule::DiskFilling),
        problems if problems.is_empty() => Condition::met(Rule::DiskFilling),
        problems => {
            let (trash, next_step) = match &facts.trash {
                Some(trash) => (format!(" {trash}"), "muster trash list".to_owned()),
                None => (String::new(), facts.show()),
            };
            let message = format!("On host {name}, {problems}.{trash}");
            Condition::unmet(Rule::DiskFilling, "disk_full", message).next_step(next_step)
        }
    };
    let reconciled = if connected.status == Status::True {
        facts.reconciled()
    } else if facts.has_never_connected() {
        let message = format!("Host {name} joined but never connected; check that its agent is running.");
        let unmet = Condition::unmet(Rule::HostDegraded, "never_connected", message).next_step(facts.show());
        let masked = |rule| masked_by(&unmet, rule, name);
        return vec![masked(Rule::HostOffline), masked(Rule::DiskFilling), unmet];
    } else {
        masked(Rule::HostDegraded)
    };
    vec![connected, disk, reconciled]
}

/// Lists a host's problems, most severe first.
pub fn problems(facts: &HostFacts<'_>) -> Vec<String> {
    let has_connected = facts.is_connected || facts.host.last_seen.is_some();
    let connection = match facts.presence.presence {
        _ if facts.is_connected => None,
        _ if facts.has_never_connected() => {
            Some("joined but never connected; check that its agent is running, and the agent log")
        }
        _ if !has_connected => None,
        Presence::Online => Some("disconnected less than a minute ago; its containers keep running"),
        Presence::Awaited | Presence::Offline => Some("not connected; its containers keep running unchanged"),
    };
    let had_no_engine = has_connected && !facts.is_connected && facts.host.facts.docker.is_none();
    let engine = (facts.presence.engine_down || had_no_engine)
        .then_some("the container engine is not responding; start it, or install Docker");
    let mut problems: Vec<String> = connection.into_iter().chain(engine).map(str::to_owned).collect();
    problems.extend(facts.faults().into_iter().flat_map(|it| it.lines));
    let describe = |it: &ItemResult| format!("{}: {}", it.name, it.error.as_deref().unwrap_or("waiting"));
    problems.extend(facts.items.iter().take(MAX_LISTED_ITEMS).map(describe));
    if facts.items.len() > MAX_LISTED_ITEMS {
        problems.push(format!("{} more similar problems", facts.items.len() - MAX_LISTED_ITEMS));
    }
    problems.extend(facts.disk_problems.iter().cloned());
    match facts.down_replicas().filter(|it| it.phase == Phase::Serving).count() {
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
            replicas
                .filter(move |it| it.host_id == self.host.id && it.is_active() && !has_finished(project, it))
        })
    }

    /// The number of replicas that are known to serve.
    pub fn ready(&self) -> usize {
        let is_serving = |it: &&Replica| it.phase == Phase::Serving && self.is_up(it);
        if self.presence.is_known() { self.replicas().filter(is_serving).count() } else { 0 }
    }

    fn is_up(&self, replica: &Replica) -> bool {
        replica.is_ready() && replica.crash_loop_since(self.now).is_none()
    }

    fn down_replicas(&self) -> impl Iterator<Item = &Replica> {
        self.replicas().filter(|it| !self.is_up(it))
    }

    fn show(&self) -> String {
        format!("muster hosts show {}", self.host.name)
    }

    fn has_never_connected(&self) -> bool {
        !self.is_connected
            && self.host.last_seen.is_none()
            && self.now.since(self.host.joined_at) >= self.offline_after
    }

    fn connected(&self) -> Condition {
        let (rule, name) = (Rule::HostOffline, &self.host.name);
        let unknown = |reason, text: &str| Condition::unknown(rule, reason, format!("Host {name} {text}."));
        let condition = match (self.presence.presence, self.host.last_seen) {
            _ if self.is_connected && !self.presence.engine_down => return Condition::met(rule),
            _ if self.presence.is_in_maintenance(self.now) => {
                unknown("maintenance", "is down for maintenance").expected()
            }
            _ if self.is_connected => {
                Condition::unmet(rule, "engine_down", format!("Docker on host {name} is not responding."))
            }
            (_, None) => unknown("joining", "has joined, and has not connected yet").expected(),
            (Presence::Awaited, _) => {
                unknown(SERVER_STARTING, "has not connected since the server started").expected()
            }
            (Presence::Online, at) => unknown("disconnected", "has just disconnected").since(at),
            (Presence::Offline, Some(at)) => {
                Condition::unmet(rule, "offline", format!("Host {name} is offline."))
                    .since(Some(at.after(self.offline_after)).filter(|since| *since <= self.now))
            }
        };
        condition.next_step(self.show())
    }

    fn reconciled(&self) -> Condition {
        let (rule, name) = (Rule::HostDegraded, &self.host.name);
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
            return Condition::unknown(rule, "applying", message).expected().next_step(self.show());
        }
        Condition::met(rule)
    }

    /// The unapplied items, except the images and containers of replicas that are down: their services report those.
    fn own_items(&self) -> impl Iterator<Item = &ItemResult> {
        let has_down_replica = self.down_replicas().next().is_some();
        self.items.iter().filter(move |it| !(has_down_replica && it.section == Section::Replicas))
    }

    /// Most severe first.
    fn faults(&self) -> Vec<Fault> {
        let name = &self.host.name;
        let mut faults = Vec::new();
        let mut add = |reason, summary: &str, lines: Vec<String>, next_step: String| {
            faults.push(Fault { reason, summary: summary.to_owned(), lines, next_step });
        };
        if self.host.adopting {
            let next_step = format!("muster hosts set {name} --adopting=false");
            let summary = "removes nothing, because the server's data is older than its state";
            add("adopting", summary, vec![self.describe_adoption(&next_step)], next_step);
        }
        if !self.incidents.is_empty() {
            add("incident", "had an incident in the last hour", self.incidents.clone(), self.show());
        }
        if self.is_stalled {
            let line = "connected, but reconciliation is stalled; check the agent log".to_owned();
            add("stalled", "has stopped reconciling", vec![line], format!("muster hosts log {name}"));
        }
        if self.items.iter().any(|it| it.id == mesh::FORWARDING) {
            let summary = format!(
                "has a firewall in the way of the mesh; let it forward from and to {}",
                mesh::INTERFACE
            );
            add("mesh_blocked", &summary, Vec::new(), self.show());
        }
        if self.own_items().any(|it| it.state != ItemState::Held) {
            add("apply_failed", "cannot apply part of its desired state", Vec::new(), self.show());
        }
        if self.is_mesh_failed {
            add(
                "mesh_failed",
                "reaches no other host through the mesh",
                Vec::new(),
                "muster mesh status".to_owned(),
            );
        }
        if let Some(id) = self.failed_upgrade {
            add(
                "upgrade_failed",
                "could not upgrade its agent",
                Vec::new(),
                format!("muster hosts upgrades show {id}"),
            );
        }
        if let Some(skew) = self.skew_ms.filter(|skew| skew.abs() > MAX_SKEW_MS) {
            let offset = format!("{} s {}", skew.abs() / 1000, if skew > 0 { "ahead" } else { "behind" });
            let summary =
                format!("connected with its clock {offset}; correct the clock and restart its agent");
            add("clock_skew", &summary, vec![format!("its clock is {offset}")], self.show());
        }
        let volumes: Vec<_> = self.unknown_volumes().into_iter().chain(self.shadowed_volumes()).collect();
        if !volumes.is_empty() {
            add("unknown_volumes", "has volumes that this server does not know", volumes, self.show());
        }
        faults
    }

    fn describe_adoption(&self, command: &str) -> String {
        // The count is known only while the host is connected.
        let unknown = match self.unknown_replicas {
            _ if !self.is_connected => String::new(),
            1 => " (1 unknown container)".to_owned(),
            count => format!(" ({count} unknown containers)"),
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
            .filter(|it| it.host_id.is_none())
            .map(|it| it.name.as_str())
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
        for snapshot in &self.projects {
            let project = &snapshot.project.name;
            let local =
                snapshot.volumes.iter().filter(|it| it.host_id == self.host.id && !it.pending_deletion);
            lines.extend(local.filter_map(|it| {
                let other = crate::leftover::from_other_host(project, &it.spec.name, &self.leftover_volumes)?;
                Some(format!(
                    "volume {} of {project} was created empty; the data may be in {}, created when this machine \
                     was a different host",
                    it.spec.name, other.name
                ))
            }));
        }
        lines
    }
}
