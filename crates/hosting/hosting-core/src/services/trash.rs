//! Puts projects and their volumes into the trash, and removes what is left of them.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use host_proto::id::{ReleaseId, ServiceId};
use hosting_model::hosting::ProjectSnapshot;
use hosting_store::trash::{Deletion, Entry, Item, TrashedProject};
use hosting_store::{Consent, ProjectWrite};
use scheduler::trash::{TrashedVolume, is_scratch, unused};
use server_base::clock;
use store::{AuditEntry, Expected, StoreError};

use super::Services;

/// How long the trash keeps an entry; `None` until it is purged. Displays as `for 48 h`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TrashRetention(pub Option<Duration>);

impl fmt::Display for TrashRetention {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(retention) = self.0 else { return f.write_str("until it is purged") };
        write!(f, "for {}", model::duration::describe(retention))
    }
}

/// Names what the trash keeps on a disk, for the message that it is filling. `may_name` selects the projects to name.
pub fn describe_usage(entries: &[Entry], noun: &str, may_name: impl Fn(&str) -> bool) -> Option<String> {
    const MAX_NAMES: usize = 5;
    let kept: Vec<_> = entries.iter().filter(|entry| is_restorable(entry)).collect();
    if kept.is_empty() {
        return None;
    }
    let mut names = BTreeSet::new();
    for entry in &kept {
        names.insert(if may_name(&entry.project) { display_name(entry) } else { entry.id.clone() });
    }
    let mut names = Vec::from_iter(names);
    if names.len() > MAX_NAMES {
        names.truncate(MAX_NAMES);
        names.push("and more".to_owned());
    }
    let count = if kept.len() == 1 { format!("1 {noun}") } else { format!("{} {noun}s", kept.len()) };
    let bytes = kept.iter().filter_map(|entry| entry.backup()?.size).reduce(u64::saturating_add);
    let size = bytes.map(|bytes| format!(" of {} MiB", bytes.div_ceil(1 << 20))).unwrap_or_default();
    Some(format!("The trash holds {count}{size} there: {}.", names.join(", ")))
}

fn display_name(entry: &Entry) -> String {
    match &entry.item {
        Item::Volume(volume) => format!("{}/{}", entry.project, volume.spec.name.base),
        Item::Backup(backup) => format!("{}/{}", entry.project, backup.volume),
        Item::Project(_) => entry.project.clone(),
    }
}

/// The volume that an entry holds.
pub fn volume(entry: &Entry) -> Option<TrashedVolume<'_>> {
    Some(TrashedVolume { project: &entry.project, placement: entry.volume()?, is_purging: entry.is_purging })
}

/// Whether an entry keeps something that a user may want back.
pub fn is_restorable(entry: &Entry) -> bool {
    !entry.is_purging && entry.volume().is_none_or(|volume| !is_scratch(&entry.project, volume))
}

impl Services {
    /// Puts a project and its volumes into the trash, before its services are removed. Records `entry` for each volume.
    /// A repeated call adds only what is new.
    pub async fn trash_project(
        &self,
        snapshot: &ProjectSnapshot,
        entry: &AuditEntry,
    ) -> Result<(), StoreError> {
        let project = &snapshot.project;
        let volumes: Vec<_> = snapshot.volumes.iter().filter(|volume| !volume.pending_deletion).collect();
        let releases = releases_to_keep(snapshot);
        let mut trashed = Box::<TrashedProject>::default();
        if let Some(Entry { item: Item::Project(earlier), .. }) =
            self.store.trash_entry(project.id.as_str()).await?
        {
            if volumes.is_empty() && releases.iter().all(|release| earlier.releases.contains(release)) {
                return Ok(());
            }
            trashed = earlier;
        }
        trashed.releases.retain(|(service, _)| releases.iter().all(|(updated, _)| updated != service));
        trashed.releases.extend(releases);

        // The request is for the project with all its volumes.
        let consent = Consent::default().delete(volumes.iter().map(|volume| &volume.id));
        let actor = &entry.actor.name;
        let deletion = Deletion::new(actor, "its project was removed").with_project();
        let mut writes = Vec::new();
        let mut entries = Vec::new();
        for volume in volumes {
            writes.push(ProjectWrite::TrashVolume(volume.id.clone(), deletion.clone()));
            entries.push(entry.with_object(format!("volume/{}/{}", project.name, volume.spec.name)));
            if !is_scratch(&project.name, volume) {
                trashed.volumes.insert(volume.spec.name.clone());
            }
        }
        writes.push(ProjectWrite::TrashProject(trashed, Deletion::new(actor, "removed with its volumes")));
        self.write_volumes(snapshot, &consent, writes, entries).await
    }

    /// Takes the marked volumes that no container needs out of a project. Returns whether to load the project again.
    pub async fn release_volumes(&self, snapshot: &ProjectSnapshot) -> Result<bool, StoreError> {
        let mut writes = Vec::new();
        for volume in unused(snapshot) {
            let is_scratch = is_scratch(&snapshot.project.name, volume);
            writes.push(ProjectWrite::ReleaseVolume { id: volume.id.clone(), is_scratch });
        }
        if writes.is_empty() {
            return Ok(false);
        }
        match self.write_volumes(snapshot, &consent_to_release(snapshot), writes, Vec::new()).await {
            Ok(()) | Err(StoreError::Changed(_)) => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Writes changes to a project's volumes, unless the project has changed.
    pub async fn write_volumes(
        &self,
        snapshot: &ProjectSnapshot,
        consent: &Consent,
        writes: Vec<ProjectWrite>,
        entries: Vec<AuditEntry>,
    ) -> Result<(), StoreError> {
        let project = &snapshot.project;
        let expected = Expected::OneOf(vec![project.version]);
        let writes = consent.confirm(writes);
        self.store.write_steps(project.id.clone(), expected, writes, entries, clock::now()).await?;
        snapshot.hosts().into_iter().for_each(|host| self.live.state_changed(host));
        self.enqueue_reconcile(project.id.clone());
        self.hub.projects_changed([project.name.clone()]);
        Ok(())
    }

    /// Removes a project if nothing is left of it on any host.
    pub async fn remove_if_empty(
        &self,
        snapshot: &ProjectSnapshot,
        with_data: bool,
        entry: AuditEntry,
    ) -> Result<(), StoreError> {
        if !is_empty(snapshot, with_data) {
            return Ok(());
        }
        self.store.remove_project(snapshot.project.id.clone(), entry).await?;
        self.topology.invalidate();
        self.ingress.invalidate();
        self.hub.projects_changed([snapshot.project.name.clone()]);
        Ok(())
    }
}

/// The release that each service runs, or else the one that it is about to run.
fn releases_to_keep(snapshot: &ProjectSnapshot) -> Vec<(ServiceId, ReleaseId)> {
    let mut releases = Vec::new();
    for service in &snapshot.services {
        let desired = snapshot.desired(service).release.map(|release| &release.id);
        if let Some(release) = service.current.as_ref().or(desired) {
            releases.push((service.id.clone(), release.clone()));
        }
    }
    releases
}

/// Leaving its project is the second half of a volume's deletion.
fn consent_to_release(snapshot: &ProjectSnapshot) -> Consent {
    let deleted = snapshot.volumes.iter().filter(|volume| volume.pending_deletion);
    Consent::default().detach(deleted.map(|volume| &volume.id))
}

fn is_empty(snapshot: &ProjectSnapshot, with_data: bool) -> bool {
    if let Some(adoption) = &snapshot.adoption {
        // Its original containers are not restored yet.
        if adoption.pending.is_some() {
            return false;
        }
        // Its directories count as data.
        if !with_data && !adoption.paths.is_empty() {
            return false;
        }
    }
    let has_services =
        snapshot.deployment.is_some() || snapshot.services.iter().any(|service| service.current.is_some());
    !has_services && snapshot.containers().next().is_none() && snapshot.volumes.is_empty()
}
