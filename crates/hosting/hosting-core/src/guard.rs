//! The guard between the database and the hosts. It remembers each host's *part* of every project as it was last sent.
//! A project whose records would have an unconfirmed effect on a host is held: those parts take the place of its records
//! wherever a desired state is computed. Holds are derived, and only the parts and the confirmations are stored.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};

use host_proto::desired::Domain;
use host_proto::id::{FileId, HostId, ProjectId, ReplicaId, ServiceId};
use hosting_model::hosting::ingress::Domains;
use hosting_model::hosting::{Effect, MeshHost, Phase, ProjectSnapshot, Replica, Segment, VolumePlacement};
use hosting_store::Store;
use hosting_store::project_records::Import;
use hosting_store::sent::SentProject;
use model::RunningTime;
use scheduler::restore::users;
use scheduler::storage::{Effects, effects};
use server_base::{clock, error_chain, lock};
use store::StoreError;

use crate::live::LiveHosts;

/// Key of the setting with a copy of the manual domains, whose records are deleted with their service.
const SENT_DOMAINS: &str = "sent_domains";

type Parts = BTreeMap<HostId, Arc<ProjectSnapshot>>;

/// What hosts were last sent, and the projects that were last found to be held.
#[derive(Debug)]
pub struct Guard {
    store: Store,
    live: Arc<LiveHosts>,
    sent: Mutex<Sent>,
    held: Mutex<BTreeMap<ProjectId, RunningTime>>,
    /// False if no host is ahead of the database, which saves the controller a query.
    any_host_ahead: AtomicBool,
    /// Read while a state is computed and recorded, and written while an import replaces what hosts are known to have.
    pub(crate) importing: tokio::sync::RwLock<()>,
}

#[derive(Debug, Default)]
struct Sent {
    parts: BTreeMap<ProjectId, Parts>,
    /// Each host's projects, with the last snapshot that was found to have the host's part.
    by_host: BTreeMap<HostId, BTreeMap<ProjectId, Weak<ProjectSnapshot>>>,
}

impl Sent {
    /// Whether a host was sent its part of this snapshot.
    fn has(&mut self, host: &HostId, stored: &Arc<ProjectSnapshot>) -> bool {
        let id = &stored.project.id;
        let Some(matching) = self.by_host.get_mut(host).and_then(|it| it.get_mut(id)) else {
            return !stored.is_on(host);
        };
        if std::ptr::eq(matching.as_ptr(), Arc::as_ptr(stored)) {
            return true;
        }
        let part = self.parts.get(id).and_then(|it| it.get(host));
        let is_same = part.is_some_and(|it| stored.has_part(host, it));
        if is_same {
            *matching = Arc::downgrade(stored);
        }
        is_same
    }

    fn set(&mut self, host: &HostId, project: &ProjectId, part: Option<Arc<ProjectSnapshot>>) {
        let parts = self.parts.entry(project.clone()).or_default();
        let projects = self.by_host.entry(host.clone()).or_default();
        if let Some(part) = part {
            parts.insert(host.clone(), part);
            projects.insert(project.clone(), Weak::new());
            return;
        }
        parts.remove(host);
        projects.remove(project);
        if parts.is_empty() {
            self.parts.remove(project);
        }
    }
}

/// A host's part of a project, and the effects that the project's records would have on it.
struct Comparison {
    host: HostId,
    part: Arc<ProjectSnapshot>,
    effects: Effects,
}

/// A project that waits for a person.
#[derive(Debug, Clone)]
pub struct Held {
    /// The project as its hosts run it.
    pub running: ProjectSnapshot,
    /// The effects that nobody has confirmed.
    pub effects: Effects,
    pub since: RunningTime,
}

/// The projects that a host may be sent.
#[derive(Debug, Default)]
pub(crate) struct Admitted {
    pub(crate) projects: Vec<Arc<ProjectSnapshot>>,
    /// The parts that differ from those last sent.
    pub(crate) changes: Vec<SentProject>,
    /// Whether the changes must be recorded even if the desired state stays the same, as when a deployment ends.
    pub(crate) must_record: bool,
    /// Projects that are sent with confirmed effects.
    pub(crate) confirmed: Vec<ProjectId>,
    /// Projects that were not known to be held.
    pub(crate) newly_held: Vec<ProjectId>,
}

impl Guard {
    pub(crate) async fn load(store: Store, live: Arc<LiveHosts>) -> Result<Arc<Self>, StoreError> {
        let guard = Self {
            store,
            live,
            sent: Mutex::default(),
            held: Mutex::default(),
            any_host_ahead: AtomicBool::new(true),
            importing: tokio::sync::RwLock::default(),
        };
        guard.read_parts(None).await?;
        // The controller checks the other projects when it starts.
        let existing: BTreeSet<_> = guard.store.project_ids().await?.into_iter().collect();
        guard.held_among(|part| !existing.contains(&part.project.id)).await?;
        Ok(Arc::new(guard))
    }

    async fn read_parts(&self, host: Option<&HostId>) -> Result<(), StoreError> {
        let rows = self.store.sent_projects(host.cloned()).await?;
        let mut sent = lock(&self.sent);
        if let Some(host) = host {
            for project in sent.by_host.remove(host).unwrap_or_default().into_keys() {
                sent.set(host, &project, None);
            }
        }
        for (host, part) in rows {
            match part {
                Ok(part) => sent.set(&host, &part.project.id.clone(), Some(Arc::new(part))),
                Err(error) => {
                    tracing::error!(error = %error_chain(&error), "cannot read what host {host} was sent")
                }
            }
        }
        Ok(())
    }

    /// Called when a host is found to be ahead of the database: drops what is cached about it from the lost history.
    pub(crate) async fn host_is_ahead(&self, host: &HostId) -> Result<(), StoreError> {
        self.any_host_ahead.store(true, Ordering::SeqCst);
        self.read_parts(Some(host)).await
    }

    /// Replaces a project by the newer record of a host. That is what runs, so it has no effects to confirm.
    pub(crate) async fn import(&self, import: Import) -> Result<(), StoreError> {
        let (_exclusive, id) = (self.importing.write().await, import.project.clone());
        self.store.import_record(import).await?;
        let mut sent = lock(&self.sent);
        for host in sent.parts.get(&id).cloned().unwrap_or_default().keys() {
            sent.set(host, &id, None);
        }
        Ok(())
    }

    /// Whether a project's deployment is from before a restore. Its hosts may have long finished it.
    pub(crate) async fn is_outdated(&self, project: &ProjectSnapshot) -> Result<bool, StoreError> {
        let Some(deployment) = &project.deployment else { return Ok(false) };
        if !self.any_host_ahead.swap(false, Ordering::SeqCst) {
            return Ok(false);
        }
        let holds = self.store.host_holds(None).await;
        self.any_host_ahead.fetch_or(!holds.as_ref().is_ok_and(Vec::is_empty), Ordering::SeqCst);
        Ok(holds?.iter().any(|it| it.deployments.contains(&deployment.id.0)))
    }

    fn part(&self, project: &ProjectId, host: &HostId) -> Option<Arc<ProjectSnapshot>> {
        lock(&self.sent).parts.get(project)?.get(host).cloned()
    }

    fn projects_on(&self, host: &HostId) -> BTreeSet<ProjectId> {
        lock(&self.sent).by_host.get(host).into_iter().flat_map(BTreeMap::keys).cloned().collect()
    }

    fn is_marked(&self, project: &ProjectId) -> bool {
        lock(&self.held).contains_key(project)
    }

    /// What each host has of a project, and the effects that its records would have there.
    fn compare(&self, id: &ProjectId, stored: Option<&ProjectSnapshot>) -> Vec<Comparison> {
        let mut parts = lock(&self.sent).parts.get(id).cloned().unwrap_or_default();
        let compare = |host: HostId, part: Arc<ProjectSnapshot>| {
            let effects = effects(&part, stored, Some(&host));
            Comparison { host, part, effects }
        };
        let mut all = Vec::new();
        if let Some(stored) = stored {
            for host in stored.hosts() {
                all.push(match parts.remove(host) {
                    Some(part) if stored.has_part(host, &part) => {
                        Comparison { host: host.clone(), part, effects: Effects::new() }
                    }
                    Some(part) => compare(host.clone(), part),
                    None => compare(host.clone(), Arc::new(reported_part(stored, host))),
                });
            }
        }
        all.extend(parts.into_iter().map(|(host, part)| compare(host, part)));
        all
    }

    /// Decides whether a project is held. `stored` is `None` if the database does not have it.
    pub async fn check(
        &self,
        id: &ProjectId,
        stored: Option<&ProjectSnapshot>,
    ) -> Result<Option<Held>, StoreError> {
        let mut hosts = self.compare(id, stored);
        let mut confirmed = Vec::new();
        if hosts.iter().any(|it| !it.effects.is_empty()) {
            confirmed = self.store.confirmed_effects(id.clone()).await?;
            for mut one in std::mem::take(&mut hosts) {
                one.effects.retain(|effect, _| !confirmed.iter().any(|it| it.covers(effect)));
                if one.effects.is_empty() || self.store.host(one.host.as_str()).await?.is_some() {
                    hosts.push(one);
                } else {
                    // The host was removed, and its stored parts with it.
                    lock(&self.sent).set(&one.host, id, None);
                }
            }
        }
        let effects: Effects = hosts.iter().flat_map(|it| it.effects.clone()).collect();
        let running = (!effects.is_empty()).then(|| merge(hosts, stored, &confirmed)).flatten();
        let Some(running) = running else {
            if lock(&self.held).remove(id).is_some() {
                self.wake_hosts();
            }
            return Ok(None);
        };
        let is_new = !self.is_marked(id);
        let since = *lock(&self.held).entry(id.clone()).or_insert_with(clock::now);
        if is_new {
            let project = &running.project.name;
            tracing::warn!(
                project,
                "a change to {project} is held, because nobody confirmed it; see muster holds"
            );
            self.wake_hosts();
        }
        Ok(Some(Held { running, effects, since }))
    }

    /// Any host may route to a project or resolve its names.
    fn wake_hosts(&self) {
        self.live.connected().iter().for_each(|host| self.live.state_changed(host));
    }

    /// Returns the projects that are held.
    pub async fn held(&self) -> Result<Vec<Held>, StoreError> {
        let marked = lock(&self.held).keys().cloned().collect();
        self.check_all(marked).await
    }

    /// Returns the held projects among those that have a matching part.
    async fn held_among(&self, matches: impl Fn(&ProjectSnapshot) -> bool) -> Result<Vec<Held>, StoreError> {
        let candidates = {
            let sent = lock(&self.sent);
            let matching = sent.parts.iter().filter(|(_, parts)| parts.values().any(|it| matches(it)));
            matching.map(|(id, _)| id.clone()).collect()
        };
        self.check_all(candidates).await
    }

    async fn check_all(&self, projects: Vec<ProjectId>) -> Result<Vec<Held>, StoreError> {
        let mut held = Vec::new();
        for id in projects {
            let stored = self.store.project(id.as_str()).await?;
            held.extend(self.check(&id, stored.as_ref()).await?);
        }
        Ok(held)
    }

    /// Loads projects of other hosts as they are to run them.
    pub(crate) async fn projects(
        &self,
        ids: Vec<ProjectId>,
    ) -> Result<Vec<Arc<ProjectSnapshot>>, StoreError> {
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        let mut found = self.store.shared_projects(ids.clone()).await?.into_iter().peekable();
        let mut projects = Vec::new();
        for id in ids {
            let stored = found.next_if(|it| it.project.id == id);
            let held = if self.is_marked(&id) { self.check(&id, stored.as_deref()).await? } else { None };
            projects.extend(held.map(|it| Arc::new(it.running)).or(stored));
        }
        Ok(projects)
    }

    /// Checks the projects that the database has on a host, and those that it no longer has there.
    pub(crate) async fn admit(
        &self,
        host: &HostId,
        projects: Vec<Arc<ProjectSnapshot>>,
    ) -> Result<Admitted, StoreError> {
        let (mut admitted, mut missing) = (Admitted::default(), self.projects_on(host));
        for stored in projects {
            let id = stored.project.id.clone();
            missing.remove(&id);
            let is_unchanged = lock(&self.sent).has(host, &stored);
            if is_unchanged && !self.is_marked(&id) {
                admitted.projects.push(stored);
            } else if self.admit_change(host, &id, Some(&*stored), &mut admitted).await? {
                if !is_unchanged {
                    admitted.must_record |=
                        self.part(&id, host).is_none_or(|it| it.services != stored.services);
                    let part = stored.is_on(host).then(|| stored.part_on(host));
                    admitted.changes.push(self.change(host, id, part));
                }
                admitted.projects.push(stored);
            }
        }
        for id in missing {
            let stored = self.store.project(id.as_str()).await?;
            if self.admit_change(host, &id, stored.as_ref(), &mut admitted).await? {
                admitted.must_record = true;
                admitted.changes.push(self.change(host, id, None));
            }
        }
        Ok(admitted)
    }

    /// Returns whether a host may be sent a project's records. If not, adds the project as it runs.
    async fn admit_change(
        &self,
        host: &HostId,
        id: &ProjectId,
        stored: Option<&ProjectSnapshot>,
        admitted: &mut Admitted,
    ) -> Result<bool, StoreError> {
        let part = self.part(id, host).or_else(|| stored.map(|it| Arc::new(reported_part(it, host))));
        let has_effects = part.is_some_and(|it| !effects(&it, stored, Some(host)).is_empty());
        let was_held = self.is_marked(id);
        if !has_effects && !was_held {
            return Ok(true);
        }
        let Some(held) = self.check(id, stored).await? else {
            admitted.must_record = true;
            admitted.confirmed.push(id.clone());
            return Ok(true);
        };
        admitted.newly_held.extend((!was_held).then(|| id.clone()));
        admitted.projects.push(Arc::new(held.running));
        Ok(false)
    }

    fn change(&self, host: &HostId, project_id: ProjectId, part: Option<ProjectSnapshot>) -> SentProject {
        let part = part.map(Arc::new);
        let has_other_files = files(self.part(&project_id, host).iter()) != files(part.iter());
        let files = has_other_files.then(|| {
            let sent = lock(&self.sent);
            let others = sent.parts.get(&project_id).into_iter().flatten().filter(|(id, _)| *id != host);
            files(others.map(|(_, it)| it).chain(&part))
        });
        SentProject { project_id, part, files }
    }

    /// Stores a host's new parts. With `above`, it also returns the host's next generation.
    pub(crate) async fn record(
        &self,
        host: &HostId,
        changes: Vec<SentProject>,
        above: Option<u64>,
    ) -> Result<Option<u64>, StoreError> {
        let generation = match (changes.is_empty(), above) {
            (true, None) => None,
            (true, Some(above)) => Some(self.store.raise_generation(host.clone(), above).await?),
            (false, _) => self.store.record_sent(host.clone(), changes.clone(), above).await?,
        };
        let mut sent = lock(&self.sent);
        changes.into_iter().for_each(|it| sent.set(host, &it.project_id, it.part));
        Ok(generation)
    }

    /// Records that containers are gone from a host that was never told to remove them.
    pub(crate) async fn containers_gone(&self, host: &HostId, gone: &[ReplicaId]) -> Result<(), StoreError> {
        let is_gone = |it: &Replica| it.phase != Phase::Removing && gone.contains(&it.id);
        let mut changes = Vec::new();
        for project in self.projects_on(host) {
            let Some(part) = self.part(&project, host).filter(|it| it.containers().any(is_gone)) else {
                continue;
            };
            let mut part = Arc::unwrap_or_clone(part);
            part.replicas.retain(|it| !is_gone(it));
            part.jobs.retain(|it| !is_gone(&it.replica));
            changes.push(self.change(host, project, Some(part)));
        }
        self.record(host, changes, None).await.map(drop)
    }

    /// Deletes the confirmations that every host has been sent, so that they cannot cover a later change.
    pub(crate) async fn expire_confirmations(
        &self,
        id: &ProjectId,
        stored: Option<&ProjectSnapshot>,
    ) -> Result<(), StoreError> {
        if stored.is_some_and(|it| it.deployment.is_some()) {
            return Ok(());
        }
        let mut confirmed = self.store.confirmed_effects(id.clone()).await?;
        if !confirmed.is_empty() {
            let pending: Effects = self.compare(id, stored).into_iter().flat_map(|it| it.effects).collect();
            confirmed.retain(|it| !pending.keys().any(|effect| it.covers(effect)));
        }
        if confirmed.is_empty() {
            return Ok(());
        }
        self.store
            .delete_confirmations(id.clone(), stored.map_or(0, |it| it.project.version), confirmed)
            .await
    }

    /// Adds the networks of held projects to the mesh.
    pub(crate) async fn keep_networks(&self, hosts: &mut [MeshHost]) -> Result<(), StoreError> {
        let known: BTreeSet<_> =
            hosts.iter().flat_map(|it| &it.segments).map(|it| it.network.id.clone()).collect();
        for Held { running, .. } in
            self.held_among(|it| it.networks.iter().any(|it| !known.contains(&it.id))).await?
        {
            for network in running.networks.iter().filter(|it| !known.contains(&it.id)) {
                let Some(host) = hosts.iter_mut().find(|it| it.host.id == network.host_id) else { continue };
                let name = network.global_name(&running.project);
                host.segments.push(Segment { name, network: network.clone(), alias: None });
            }
        }
        Ok(())
    }

    /// Returns the manual domains as they were last sent, with the text of their setting.
    async fn sent_domains(&self) -> Result<(Vec<(ServiceId, Domain)>, Option<String>), StoreError> {
        let text = self.store.setting(SENT_DOMAINS).await?;
        Ok((text.as_deref().and_then(|it| serde_json::from_str(it).ok()).unwrap_or_default(), text))
    }

    /// Replaces held projects by what they run, so that their domains stay in service.
    pub(crate) async fn keep_domains(&self, domains: &mut Domains) -> Result<(), StoreError> {
        let (sent, text) = self.sent_domains().await?;
        let marked: BTreeSet<ProjectId> = lock(&self.held).keys().cloned().collect();
        let has_forgotten_replica = |part: &ProjectSnapshot| {
            let at = domains.projects.binary_search_by(|it| it.project.id.cmp(&part.project.id));
            let is_stored = |it: &Replica| at.is_ok_and(|at| domains.projects[at].replica(&it.id).is_some());
            part.replicas.iter().any(|it| it.is_active() && !is_stored(it))
        };
        let may_be_held = |part: &ProjectSnapshot| {
            (marked.contains(&part.project.id) || has_forgotten_replica(part))
                && (part.releases.values().any(|it| !it.spec.domains.is_empty())
                    || sent.iter().any(|(service, _)| has_service(part, service)))
        };
        let held = self.held_among(may_be_held).await?;
        for Held { running, .. } in held {
            for entry in sent.iter().filter(|(service, _)| has_service(&running, service)) {
                // A domain that was removed from an existing service stays removed.
                let is_forgotten = !domains.projects.iter().any(|it| has_service(it, &entry.0));
                if is_forgotten && domains.manual.iter().all(|(_, it)| it.key() != entry.1.key()) {
                    domains.manual.push(entry.clone());
                }
            }
            domains.projects.retain(|it| it.project.id != running.project.id);
            domains.projects.push(Arc::new(running));
        }
        if domains.manual != sent {
            let new = serde_json::to_string(&domains.manual).map_err(|_| StoreError::Corrupt("domain"))?;
            self.store.swap_setting(SENT_DOMAINS, text, new, None).await?;
        }
        Ok(())
    }

    /// Drops a held change: the project's records become what its hosts run.
    pub(crate) async fn discard(&self, held: Held) -> Result<(), StoreError> {
        let (mut domains, _) = self.sent_domains().await?;
        domains.retain(|(service, _)| has_service(&held.running, service));
        self.store.revert_to_sent(held.running, domains, clock::now()).await
    }
}

fn has_service(project: &ProjectSnapshot, service: &ServiceId) -> bool {
    project.services.iter().any(|it| it.id == *service)
}

/// What a host that has no recorded part has of a project: the containers that it has reported.
fn reported_part(stored: &ProjectSnapshot, host: &HostId) -> ProjectSnapshot {
    let mut part = stored.part_on(host);
    part.replicas.retain(Replica::has_container);
    part.jobs.retain(|it| it.replica.has_container());
    part
}

fn files<'a>(parts: impl Iterator<Item = &'a Arc<ProjectSnapshot>>) -> BTreeSet<FileId> {
    parts.flat_map(|it| it.releases.values()).flat_map(|it| it.files.values().cloned()).collect()
}

/// A part without what was removed on purpose since it was sent, as when its host is offline or fenced.
fn without_confirmed(
    part: &ProjectSnapshot,
    stored: Option<&ProjectSnapshot>,
    confirmed: &[Effect],
) -> ProjectSnapshot {
    let mut part = part.clone();
    let is_kept = |it: &Replica| !confirmed.contains(&Effect::ContainerForgotten(it.id.clone()));
    part.replicas.retain(is_kept);
    part.jobs.retain(|it| is_kept(&it.replica));
    for service in &mut part.services {
        let mut records = stored.into_iter().flat_map(|it| &it.services);
        let is_gone = !records.any(|it| it.id == service.id && it.current.is_some());
        if is_gone && confirmed.contains(&Effect::ServiceRemoved(service.id.clone())) {
            service.current = None;
            part.replicas
                .iter_mut()
                .filter(|it| it.service_id == service.id)
                .for_each(|it| it.phase = Phase::Removing);
        }
    }
    let is_abandoned = |it: &&VolumePlacement| {
        confirmed.contains(&Effect::VolumeDetached(it.id.clone())) && users(&part, it).next().is_none()
    };
    let volumes = part.volumes.iter().filter(|it| !is_abandoned(it)).cloned().collect();
    ProjectSnapshot { volumes, ..part }
}

/// Joins a project's parts, with the latest reports of its replicas. A host that the held change does not affect may
/// have been sent it, so a service is taken from a host that runs it: an affected one if there is one, then the one
/// with the newest part.
fn merge(
    mut hosts: Vec<Comparison>,
    stored: Option<&ProjectSnapshot>,
    confirmed: &[Effect],
) -> Option<ProjectSnapshot> {
    hosts.sort_by_key(|it| (it.effects.is_empty(), std::cmp::Reverse(it.part.project.version)));
    let parts: Vec<_> = hosts.iter().map(|it| without_confirmed(&it.part, stored, confirmed)).collect();
    let (first, others) = parts.split_first()?;
    let mut all = first.clone();
    let runs =
        |it: &ProjectSnapshot, service: &ServiceId| it.containers().any(|it| it.service_id == *service);
    for part in others {
        let services = part.services.iter().filter(|it| runs(part, &it.id) && !runs(&all, &it.id));
        let services: Vec<_> = services.cloned().collect();
        for (id, release) in &part.releases {
            let is_missing = has_service(&all, &release.service_id) && !all.releases.contains_key(id);
            if is_missing || services.iter().any(|it| it.id == release.service_id) {
                all.releases.insert(id.clone(), release.clone());
            }
        }
        all.services.retain(|old| services.iter().all(|it| it.id != old.id));
        all.services.extend(services);
        all.replicas.extend_from_slice(&part.replicas);
        all.jobs.extend_from_slice(&part.jobs);
        all.networks.extend_from_slice(&part.networks);
        all.volumes.extend_from_slice(&part.volumes);
    }
    for replica in &mut all.replicas {
        if let Some(latest) = stored.and_then(|it| it.replica(&replica.id)) {
            replica.report.clone_from(&latest.report);
        }
    }
    // A service that runs nowhere keeps its record. Without one, it was removed, unless the whole project was.
    if let Some(stored) = stored {
        let is_idle = |id: &ServiceId| !runs(&all, id) && !has_service(stored, id);
        let removed: Vec<_> = all.services.iter().map(|it| it.id.clone()).filter(is_idle).collect();
        all.services.retain(|it| !removed.contains(&it.id));
        all.releases.retain(|_, it| !removed.contains(&it.service_id));
    }
    all.services.sort_by(|a, b| a.name.cmp(&b.name));
    all.replicas.sort_by(|a, b| a.id.cmp(&b.id));
    Some(all)
}
