//! The conditions of a project's volumes: `Present`, `SingleWriter`, `BackedUp` and `Restorable`.

mod backups;
mod present;

use std::collections::BTreeMap;

pub use backups::{BackupRun, ScheduledBackups};
use host_proto::id::VolumeId;
use host_proto::inventory::Inventory;
use hosting_model::hosting::{Host, HostMode, ProjectSnapshot, Replica, VolumePlacement};
use hosting_model::service::StorageKind;
use model::RunningTime;
use model::alert::{Owner, Rule};
use model::condition::{Condition, Status, Subject};

use super::data_sets::LatestBackup;
use super::directories::with_directories;
use super::restore_tests::TestedBackups;
use super::schedules::all_mounts;
use super::writers::{self, Conflict};
use super::{copies_of, database_in, primary_copy};
use crate::Presence;
use crate::restore::users;

/// What the server knows about the storage of a host.
#[derive(Debug, Clone)]
pub struct VolumeHost {
    pub host: Host,
    pub presence: Presence,
    pub engine_down: bool,
    pub inventory: Option<Inventory>,
}

impl VolumeHost {
    /// An unknown condition about `data`, if the host's last report may be out of date.
    pub(super) fn unreachable(&self, rule: Rule, data: &str) -> Option<Condition> {
        let name = &self.host.name;
        let cause = self.presence.unknown_reason(name, self.engine_down)?;
        let condition =
            Condition::unknown(rule, "host_unreachable", format!("The state of {data} is unknown: {cause}."))
                .next_step(format!("muster hosts show {name}"))
                .caused_by(Rule::HostOffline, name);
        let is_expected = self.presence == Presence::Awaited || self.host.mode == HostMode::Maintenance;
        Some(if is_expected { condition.expected() } else { condition })
    }

    fn unreported(&self, rule: Rule, data: &str) -> Condition {
        // A new machine is held until its first report.
        if self.host.adopting {
            let name = &self.host.name;
            let message = format!("The state of {data} is unknown: {name} has not listed its volumes.");
            return Condition::unknown(rule, "not_reported", message)
                .next_step(format!("muster hosts show {name}"));
        }
        if self.host.facts.published_format {
            let name = &self.host.name;
            let message =
                format!("The state of {data} is unknown: the wire format of {name} has no report for it.");
            let condition = Condition::unknown(rule, "not_reported", message);
            return condition.next_step(format!("muster hosts show {name}")).expected();
        }
        let message = format!(
            "The state of {data} is unknown: the agent on {} is too old to report it.",
            self.host.name
        );
        Condition::unknown(rule, "not_reported", message).next_step("muster hosts upgrade --help")
    }
}

/// A volume with its conditions.
#[derive(Debug, Clone)]
pub struct VolumeConditions {
    /// `None` for a host directory with a second writer, and for a schedule whose volume is deleted.
    pub id: Option<VolumeId>,
    pub subject: Subject,
}

/// Every volume of a project with its conditions.
pub fn conditions(
    snapshot: &ProjectSnapshot,
    hosts: &[VolumeHost],
    schedules: &[ScheduledBackups],
    tested: impl Fn(&str) -> TestedBackups,
    latest_backup: impl Fn(&VolumePlacement) -> Option<LatestBackup>,
    now: RunningTime,
) -> Vec<VolumeConditions> {
    let project = &snapshot.project.name;
    let conflicts = writers::conflicts(snapshot, hosts);
    // Alerts evaluate every project every few seconds, so one without data must be cheap.
    if snapshot.volumes.is_empty() && schedules.is_empty() && all_mounts(snapshot).is_empty() {
        return contested_directories(snapshot, &conflicts);
    }
    let snapshot = &with_directories(snapshot);
    let mut backed_up = backups::by_volume(snapshot, schedules, now);
    let mut volumes = Vec::new();
    for volume in &snapshot.volumes {
        if !volume.storage().can_be_lost() {
            continue;
        }
        let Some(host) = hosts.iter().find(|view| view.host.id == volume.host_id) else { continue };
        let name = volume.spec.name.base.as_str();
        // Hosts do not report directories, so a directory is listed only for its backups.
        let is_directory = volume.spec.name.is_live() && StorageKind::of(name).is_bind_mount();
        if is_directory && !backed_up.contains_key(name) && tested(name).backups.is_empty() {
            continue;
        }
        let mut conditions = Vec::new();
        if is_directory {
            conditions.extend(present::of_directory(snapshot, volume, host));
        } else {
            conditions.push(present::condition(snapshot, volume, host, &latest_backup, now));
            conditions.extend(single_writer(snapshot, volume, host, &conflicts));
        }
        let subject = if goes_by_name(snapshot, volume) {
            let backup = backed_up.remove(name).map(|condition| with_cause(snapshot, name, host, condition));
            let test = tested(name).condition(&format!("{project}/{name}"), now);
            conditions.extend(
                backup.into_iter().chain(test).map(|condition| unless_lost(snapshot, name, condition)),
            );
            subject(project, name, conditions)
        } else {
            subject(project, volume.id.as_str(), conditions)
        };
        volumes.push(VolumeConditions { id: Some(volume.id.clone()), subject });
    }
    for (name, condition) in backed_up {
        volumes.push(VolumeConditions { id: None, subject: subject(project, &name, vec![condition]) });
    }
    volumes.extend(contested_directories(snapshot, &conflicts));
    volumes
}

/// A log stands still while its host or its database is down, and their alerts already say so.
fn with_cause(
    snapshot: &ProjectSnapshot,
    volume: &str,
    host: &VolumeHost,
    backed_up: Condition,
) -> Condition {
    if backed_up.rule != Rule::BackupLagging || backed_up.status != Status::False {
        return backed_up;
    }
    if host.presence == Presence::Offline || host.engine_down {
        return backed_up.caused_by(Rule::HostOffline, &host.host.name);
    }
    let Some(database) = database_in(snapshot, volume) else { return backed_up };
    if snapshot.replicas_of(&database.service.id).any(Replica::is_ready) {
        return backed_up;
    }
    backed_up.caused_by(Rule::ServiceDown, format!("{}/{}", snapshot.project.name, database.service.name))
}

/// Nothing can be done about the backups of lost data, until it is restored or given up.
fn unless_lost(snapshot: &ProjectSnapshot, name: &str, condition: Condition) -> Condition {
    let mut copies =
        snapshot.volumes.iter().filter(|copy| copy.spec.name.base == name && !copy.pending_deletion);
    match copies.find(|copy| copy.state.lost) {
        Some(lost) if condition.status != Status::True => {
            condition.restating(Rule::VolumeMissing, subject_name(snapshot, lost))
        }
        _ => condition,
    }
}

/// A volume's name in alerts and in the status.
pub(crate) fn subject_name(snapshot: &ProjectSnapshot, volume: &VolumePlacement) -> String {
    let name =
        if goes_by_name(snapshot, volume) { volume.spec.name.base.as_str() } else { volume.id.as_str() };
    format!("{}/{name}", snapshot.project.name)
}

fn subject(project: &str, name: &str, conditions: Vec<Condition>) -> Subject {
    let path = format!("/volumes?project={project}");
    Subject::new(format!("{project}/{name}"), Owner::Project(project.to_owned()), path, conditions)
}

/// One copy of a volume has its name. The others go by their IDs, as they do in commands.
fn goes_by_name(snapshot: &ProjectSnapshot, volume: &VolumePlacement) -> bool {
    let Some(name) = volume.spec.name.as_live() else { return false };
    let named = primary_copy(snapshot, name).or_else(|| copies_of(snapshot, name).next());
    named.is_some_and(|copy| copy.id == volume.id)
}

/// The host directories that have a second writer.
fn contested_directories(snapshot: &ProjectSnapshot, conflicts: &[Conflict<'_>]) -> Vec<VolumeConditions> {
    let project = &snapshot.project.name;
    let mut by_directory = BTreeMap::<_, Vec<_>>::new();
    for conflict in conflicts.iter().filter(|conflict| conflict.volume.is_none()) {
        let name = format!("{}:{}", conflict.host.host.name, conflict.storage.path);
        by_directory.entry(name).or_default().push(conflict);
    }
    let mut directories = Vec::new();
    for (name, conflicts) in by_directory {
        let Some(first) = conflicts.first() else { continue };
        let path = format!("/services/{project}/{}", first.service.name);
        let conditions = Vec::from_iter(writers::condition(snapshot, &conflicts));
        let subject = Subject { path, ..subject(project, &name, conditions) };
        directories.push(VolumeConditions { id: None, subject });
    }
    directories
}

fn title(snapshot: &ProjectSnapshot, volume: &VolumePlacement) -> String {
    let replaced = if volume.spec.name.is_replaced() && !volume.state.lost { "the replaced " } else { "" };
    format!("{replaced}volume {}/{}", snapshot.project.name, volume.spec.name.base)
}

/// `None` for a volume that no container mounts.
fn single_writer(
    snapshot: &ProjectSnapshot,
    volume: &VolumePlacement,
    host: &VolumeHost,
    conflicts: &[Conflict<'_>],
) -> Option<Condition> {
    let name = volume.spec.name.as_live()?;
    let on_host = conflicts.iter().filter(|conflict| conflict.host.host.id == volume.host_id);
    let own: Vec<_> = on_host.filter(|conflict| conflict.volume.as_deref() == Some(name)).collect();
    if let Some(condition) = writers::condition(snapshot, &own) {
        return Some(condition);
    }
    if !users(snapshot, volume).any(Replica::has_container) {
        return None;
    }
    let rule = Rule::VolumeShared;
    let data = title(snapshot, volume);
    // `Present` already says that the host cannot be reached.
    if host.unreachable(rule, &data).is_some() {
        return None;
    }
    if host.inventory.is_none() {
        return Some(host.unreported(rule, &data));
    }
    Some(Condition::met(rule))
}
