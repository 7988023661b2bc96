//! Operator intent as one in-memory value: assignments in evaluation order, rollout grants, overrides, labels, and
//! every revision that they reference, ready to be offered. Handling an agent's report never waits for the database.

pub mod baselines;
pub mod catalogue;
pub mod compose;
mod credential;
mod pairing;
pub mod profile;
pub mod secrets;
pub mod stack;
pub mod staged_secret;

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, OnceLock};

use agent_config::bridge::{self, Contents};
use agent_config::outline::Outline;
use agent_config::{ConfigFile, ConfigFiles, InvalidFiles, gate, layers, restore};
use baselines::Baselines;
use catalogue::Catalogue;
use compose::Compositions;
use fleet_model::assignment::desired::order;
use fleet_model::assignment::index::SelectorIndex;
use fleet_model::assignment::slot::{CONNECTION_PREFIX, PACKAGE_PREFIX};
use fleet_model::assignment::{Desired, desired};
use fleet_model::{Assignment, AssignmentState, Grant, Slot};
use fleet_store::{AssignmentChange, Override, RevisionRow, Store, StoredFile};
use model::{AssignmentId, Attributes, CredentialId, Labels, RevisionId, Selector, TokenHash};
use opamp_proto::InstanceUid;
use opamp_proto::server::ConfigOffer;
use opamp_proto::wire::{AgentConfigFile, AgentConfigMap};
use profile::Profile;
use secrets::Secrets;
use server_base::secrets::Sealer;
use store::StoreError;

pub use crate::credential::OfferedCredential;

/// A revision in use, loaded and ready to be offered.
#[derive(Debug)]
pub struct LoadedRevision {
    /// The name of its configuration.
    pub config: String,
    /// The revision number within its configuration.
    pub number: u32,
    payload: Payload,
    /// Its files, for drift detection.
    pub files: Option<ConfigFiles>,
    /// The classification of its files.
    pub contents: Option<Contents>,
    /// Whether it uses or sets variables.
    pub needs_rendering: bool,
    gate_effects: OnceLock<gate::Effects>,
    /// The guard asks for it several times for each offer, on every thread that serves agents.
    outline: OnceLock<Option<Arc<Outline>>>,
}

/// The part of a revision that is delivered to agents.
#[derive(Debug)]
enum Payload {
    Config(Arc<ConfigOffer>),
    /// A configuration that is rendered for each agent.
    Template,
    Connection(Box<Profile>),
    /// The version. Its builds are in the catalogue.
    Package(String),
}

impl LoadedRevision {
    /// Parsed once, because each new rollout asks for those of all other slots.
    pub fn gate_effects(&self) -> gate::Effects {
        *self.gate_effects.get_or_init(|| gate::Effects::of(self.files.as_ref()))
    }

    /// The offer, if this is a configuration without variables.
    pub const fn offer(&self) -> Option<&Arc<ConfigOffer>> {
        if let Payload::Config(offer) = &self.payload { Some(offer) } else { None }
    }

    /// The settings, if this is a connection profile.
    pub fn profile(&self) -> Option<&Profile> {
        if let Payload::Connection(profile) = &self.payload { Some(profile) } else { None }
    }

    /// Such as `base revision 4`, or a package with its version.
    pub fn title(&self) -> String {
        match self.version() {
            Some(version) => format!("{} {version}", self.config),
            None => format!("{} revision {}", self.config, self.number),
        }
    }

    /// The version, if this is a package.
    pub fn version(&self) -> Option<String> {
        if let Payload::Package(version) = &self.payload { Some(version.clone()) } else { None }
    }
}

type Grants = HashMap<InstanceUid, Grant>;

/// The desired state of the fleet. Cheap to clone, since the large parts are shared.
#[derive(Debug, Clone)]
pub struct Plan {
    assignments: Arc<[Assignment]>,
    /// Index of each assignment in `assignments`.
    indexes: Arc<HashMap<AssignmentId, usize>>,
    selectors: Arc<SelectorIndex>,
    /// The indexes of the assignments that are in progress.
    in_progress: Vec<usize>,
    /// Assignments whose first rollout was rolled back. They come last, so the others get their agents back.
    pub withdrawn: Vec<AssignmentId>,
    grants: HashMap<AssignmentId, Arc<Grants>>,
    overrides: Arc<HashMap<InstanceUid, Override>>,
    labels: Arc<HashMap<InstanceUid, Arc<Labels>>>,
    revisions: HashMap<RevisionId, Arc<LoadedRevision>>,
    pub baselines: Arc<Baselines>,
    pub empty: Arc<ConfigOffer>,
    /// The offer that lets a supervised Collector run its local files alone.
    pub local_only: Arc<ConfigOffer>,
    pub compositions: Arc<Compositions>,
    has_layers: bool,
    has_variables: bool,
    pub telemetry_off: Arc<Profile>,
    /// The own telemetry of a Collector to which no assignment gives any.
    pub gate_metrics: Arc<Profile>,
    /// The slots that have assignments, except those of the configuration.
    offer_slots: Vec<Slot>,
    pub catalogue: Arc<Catalogue>,
    /// The successors of enrolment tokens that are being rotated.
    pub rotations: Arc<HashMap<TokenHash, OfferedCredential>>,
    /// The old and the new token of each of those rotations.
    pub rotated_tokens: Arc<[(CredentialId, CredentialId)]>,
    pub secrets: Arc<Secrets>,
}

impl Plan {
    /// Loads the plan from the store.
    pub async fn load(store: &Store, sealer: Sealer) -> Result<Self, StoreError> {
        let mut plan = Self {
            assignments: Arc::new([]),
            indexes: Arc::default(),
            selectors: Arc::default(),
            in_progress: Vec::new(),
            withdrawn: Vec::new(),
            grants: HashMap::new(),
            overrides: Arc::default(),
            labels: Arc::default(),
            revisions: HashMap::new(),
            baselines: Arc::default(),
            empty: ConfigOffer::new(AgentConfigMap::default()),
            local_only: ConfigOffer::new(
                restore::local_only().map(|files| files.to_wire()).unwrap_or_default(),
            ),
            compositions: Arc::default(),
            has_layers: false,
            has_variables: false,
            telemetry_off: Arc::new(Profile::telemetry_off()),
            gate_metrics: Arc::new(Profile::gate_metrics()),
            offer_slots: Vec::new(),
            catalogue: Arc::default(),
            rotations: Arc::default(),
            rotated_tokens: Arc::default(),
            secrets: Arc::new(Secrets::load(store, sealer).await?),
        };
        let mut grants: HashMap<AssignmentId, Grants> = HashMap::new();
        for (id, uid, grant) in store.grants().await? {
            grants.entry(id).or_default().insert(uid, grant);
        }
        plan.grants = grants.into_iter().map(|(id, grants)| (id, Arc::new(grants))).collect();
        plan.overrides = Arc::new(store.overrides().await?.into_iter().map(|one| (one.uid, one)).collect());
        let labels = store.labels_all().await?.into_iter();
        plan.labels = Arc::new(labels.map(|(uid, labels)| (uid, Arc::new(labels))).collect());
        plan.set_assignments(store.assignments().await?);
        plan.load_revisions(store).await?;
        plan.reload(store).await?;
        Ok(plan)
    }

    /// Reads the packages and token rotations.
    pub async fn reload(&mut self, store: &Store) -> Result<(), StoreError> {
        let sealer = &self.secrets.sealer;
        let mut rotations = HashMap::new();
        let mut rotated_tokens = Vec::new();
        for rotation in store.token_rotations().await? {
            let Some(sealed) = &rotation.sealed else { continue };
            let token = sealer.open(&fleet_store::TokenRotation::sealed_as(rotation.old), sealed);
            let token = token.map_err(|_| StoreError::Corrupt("rotated token"))?;
            let authorization = Some(format!("Bearer {}", String::from_utf8_lossy(&token)));
            rotations.insert(rotation.old_hash, OfferedCredential { authorization, ..Default::default() });
            rotated_tokens.push((rotation.old, rotation.new));
        }
        self.rotations = Arc::new(rotations);
        self.rotated_tokens = rotated_tokens.into();
        self.catalogue = Arc::new(Catalogue::load(store, sealer).await?);
        Ok(())
    }

    fn set_assignments(&mut self, mut assignments: Vec<Assignment>) {
        order(&mut assignments);
        assignments.sort_by_key(|one| self.ranks_last(one));
        let slots: HashSet<_> = assignments.iter().map(|one| one.slot).collect();
        self.has_layers = slots.iter().any(|slot| slot.is_layer());
        self.offer_slots = slots.into_iter().filter(|slot| !slot.is_config()).collect();
        self.indexes = Arc::new(assignments.iter().enumerate().map(|(index, one)| (one.id, index)).collect());
        self.selectors = Arc::new(SelectorIndex::new(assignments.iter().map(|one| &one.selector)));
        self.in_progress =
            (0..assignments.len()).filter(|index| assignments[*index].is_in_progress()).collect();
        self.assignments = assignments.into();
    }

    /// Returns a copy whose offers use the given secrets.
    pub async fn with_secrets(&self, secrets: Secrets, store: &Store) -> Result<Self, StoreError> {
        let (secrets, compositions) = (Arc::new(secrets), Arc::default());
        let mut next = Self { secrets, compositions, revisions: HashMap::new(), ..self.clone() };
        next.load_revisions(store).await?;
        Ok(next)
    }

    /// The revisions that are ready to be offered.
    pub fn revisions(&self) -> impl Iterator<Item = &Arc<LoadedRevision>> {
        self.revisions.values()
    }

    /// Returns the revisions referenced by assignments, pairings, grants and overrides.
    pub fn revisions_in_use(&self) -> HashSet<RevisionId> {
        let from_assignments = self.assignments.iter().flat_map(|one| [one.settled, one.target]).flatten();
        let from_grants = self.grants.values().flat_map(|grants| grants.values());
        let from_grants =
            from_grants.flat_map(|grant| [Some(grant.revision), grant.previous.revision()]).flatten();
        let from_overrides = self.overrides.values().map(|one| one.revision);
        let pairings = self.assignments.iter().filter_map(|one| one.pairing.as_ref());
        let from_pairings = pairings.flat_map(|pairing| pairing.revisions());
        from_assignments.chain(from_pairings).chain(from_grants).chain(from_overrides).collect()
    }

    /// Loads newly referenced revisions and drops unreferenced ones. Also reloads baselines and recomputes `withdrawn`.
    pub async fn load_revisions(&mut self, store: &Store) -> Result<(), StoreError> {
        let referenced = self.revisions_in_use();
        self.revisions.retain(|id, _| referenced.contains(id));
        self.compositions = Arc::new(self.compositions.retained(|id| referenced.contains(id)));
        for id in referenced {
            if self.revisions.contains_key(&id) {
                continue;
            }
            // A revision that the database references cannot have been deleted.
            let (config, row, files) =
                store.revision_by_id(id).await?.ok_or(StoreError::Missing("a revision"))?;
            self.add_revision(config, row, files)?;
        }
        self.has_variables = self.revisions.values().any(|loaded| loaded.needs_rendering);
        self.baselines = Arc::new(Baselines::load(store, &self.secrets.sealer).await?);
        let withdrawn: Vec<_> =
            self.assignments.iter().filter(|one| self.is_withdrawn(one)).map(|one| one.id).collect();
        if withdrawn != self.withdrawn {
            self.withdrawn = withdrawn;
            self.set_assignments(self.assignments.to_vec());
        }
        Ok(())
    }

    /// Prepares a revision for offers. [`Self::load_revisions`] drops it again unless something refers to it.
    pub fn add_revision(
        &mut self,
        config: String,
        row: RevisionRow,
        files: Vec<StoredFile>,
    ) -> Result<(), StoreError> {
        let readable = to_config_files(&files).ok();
        let payload = if config.starts_with(PACKAGE_PREFIX) {
            Payload::Package(row.message)
        } else if config.starts_with(CONNECTION_PREFIX) {
            let profile = readable.as_ref().and_then(|files| Profile::load(files, &self.secrets));
            Payload::Connection(Box::new(profile.ok_or(StoreError::Corrupt("connection profile"))?))
        } else if readable.as_ref().is_some_and(layers::needs_rendering) {
            Payload::Template
        } else {
            // Only a revision assigned before schema 7 can fail to render. Its agents keep getting it as written.
            let offer = readable.as_ref().and_then(|files| self.secrets.offer(files).ok());
            Payload::Config(offer.unwrap_or_else(|| ConfigOffer::new(config_map(files))))
        };
        let (number, needs_rendering) = (row.number, matches!(payload, Payload::Template));
        let (contents, gate_effects) = (readable.as_ref().map(contents), OnceLock::new());
        let loaded = LoadedRevision {
            config,
            number,
            payload,
            files: readable,
            contents,
            needs_rendering,
            gate_effects,
            outline: OnceLock::new(),
        };
        self.revisions.insert(row.id, Arc::new(loaded));
        Ok(())
    }

    /// Whether all others take precedence. A layer's removal can wait long for a disconnected agent.
    pub fn ranks_last(&self, assignment: &Assignment) -> bool {
        let is_leaving = assignment.slot.is_layer() && assignment.state == AssignmentState::Clearing;
        is_leaving || self.withdrawn.contains(&assignment.id)
    }

    /// Whether a rollback has left no agent with any revision of the assignment's resource.
    fn is_withdrawn(&self, assignment: &Assignment) -> bool {
        let name = |id: Option<RevisionId>| Some(&self.revision(id?)?.config);
        assignment.state == AssignmentState::RolledBack
            && assignment.settled.is_none()
            && self.grants(assignment.id).all(|(_, grant)| {
                grant.reverted && name(grant.previous.revision()) != name(assignment.target)
            })
    }

    /// Whether there are no assignments or overrides.
    pub fn is_empty(&self) -> bool {
        self.assignments.is_empty() && self.overrides.is_empty()
    }

    /// The assignments that may match an agent, in order of precedence.
    fn candidates(&self, uid: InstanceUid, attributes: &Attributes) -> impl Iterator<Item = &Assignment> {
        let indexes = self.selectors.candidates(attributes, self.labels(uid));
        indexes.into_iter().map(move |index| &self.assignments[index])
    }

    /// Returns the highest-priority assignment that matches an agent. A pin takes precedence over it.
    pub fn winner(&self, slot: Slot, uid: InstanceUid, attributes: &Attributes) -> Option<AssignmentId> {
        let matches = |one: &&Assignment| self.matches(&one.selector, uid, attributes);
        self.candidates(uid, attributes).filter(|one| one.slot == slot).find(matches).map(|one| one.id)
    }

    /// Whether any agent may have layers or variables.
    pub const fn has_stacks(&self) -> bool {
        self.has_layers || self.has_variables
    }

    /// An agent's layers in merge order: by priority, then by name. A pinned agent has none.
    pub fn layers(&self, uid: InstanceUid, attributes: &Attributes) -> Vec<(Slot, Desired)> {
        if !self.has_layers || self.overrides.contains_key(&uid) {
            return Vec::new();
        }
        let mut winners: Vec<&Assignment> = Vec::new();
        for assignment in self.candidates(uid, attributes).filter(|assignment| assignment.slot.is_layer()) {
            if winners.iter().all(|won| won.slot != assignment.slot)
                && self.matches(&assignment.selector, uid, attributes)
            {
                winners.push(assignment);
            }
        }
        winners.sort_by_key(|assignment| {
            (assignment.priority, assignment.goal().and_then(|id| Some(&self.revision(id)?.config)))
        });
        let layers = winners
            .into_iter()
            .map(|assignment| (assignment.slot, self.desired(assignment.slot, uid, Some(assignment.id))));
        layers.filter(|(_, desired)| *desired != Desired::Unmanaged).collect()
    }

    pub fn labels(&self, uid: InstanceUid) -> Option<&Labels> {
        self.labels.get(&uid).map(|labels| &**labels)
    }

    /// The values of a label on all agents, with repetitions.
    pub fn label_values(&self, key: &str) -> impl Iterator<Item = &String> {
        self.labels.values().filter_map(move |labels| labels.get(key))
    }

    /// A copy in which every rollout in progress has finished.
    pub fn finished(&self) -> Self {
        let (mut next, mut all) = (self.clone(), self.assignments.to_vec());
        for one in all.iter_mut().filter(|one| one.is_open()) {
            one.settled = one.goal();
            one.target = None;
            one.state = AssignmentState::Done;
            next.grants.remove(&one.id);
        }
        next.set_assignments(all);
        next
    }

    /// Whether an agent with these attributes, and its labels, matches a selector.
    pub fn matches(&self, selector: &Selector, uid: InstanceUid, attributes: &Attributes) -> bool {
        match self.labels.get(&uid) {
            Some(labels) => selector.matches_labelled(attributes, labels),
            None => selector.matches(attributes),
        }
    }

    /// Returns the revision that an agent would get, and could accept, if this assignment did not exist.
    pub fn shadowed(
        &self,
        assignment: &Assignment,
        uid: InstanceUid,
        attributes: &Attributes,
    ) -> Option<RevisionId> {
        let others = self
            .candidates(uid, attributes)
            .filter(|one| one.slot == assignment.slot && one.id != assignment.id);
        let mut matching = others.filter(|one| self.matches(&one.selector, uid, attributes));
        let is_refused = |id: &RevisionId| {
            let contents = self.revision(*id).and_then(|loaded| loaded.contents.as_ref());
            assignment.slot == Slot::Config
                && contents.is_some_and(|it| it.rejection_reason(bridge::is_bridge(attributes)).is_some())
        };
        matching
            .find_map(|one| self.desired(assignment.slot, uid, Some(one.id)).revision())
            .filter(|id| !is_refused(id))
    }

    /// Whether this is the hash of the empty configuration.
    pub fn is_empty_config(&self, hash: &[u8]) -> bool {
        self.empty.hash() == hash
    }

    /// Returns an agent's desired state in a slot, given the winning assignment.
    pub fn desired(&self, slot: Slot, uid: InstanceUid, winner: Option<AssignmentId>) -> Desired {
        let pinned = self.overrides.get(&uid).filter(|_| slot == Slot::Config).map(|one| one.revision);
        let winner = winner.and_then(|id| self.assignment(id));
        desired(pinned, winner.into_iter(), |id| self.grant(id, uid).map(Grant::content))
    }

    /// Returns the offer for a desired state.
    pub fn offer(&self, uid: InstanceUid, desired: Desired) -> Option<&Arc<ConfigOffer>> {
        match desired {
            Desired::Unmanaged | Desired::Waiting(_) => None,
            Desired::Revision(_, id) => self.revisions.get(&id)?.offer(),
            Desired::Clear(id) => {
                let baseline = self.baselines.configs(uid).iter().find(|(of, _)| *of == id);
                Some(baseline.map_or(&self.empty, |(_, offer)| offer))
            }
        }
    }

    /// Whether a revision is offered with this hash.
    pub fn has_hash(&self, id: RevisionId, hash: &[u8]) -> bool {
        self.revision(id).and_then(|loaded| loaded.offer()).is_some_and(|offer| offer.hash() == hash)
    }

    /// The baseline of an agent that still holds a rolled-back revision, for when nothing else is offered to it.
    pub fn orphaned_baseline(&self, uid: InstanceUid, reported_hash: &[u8]) -> Option<Arc<ConfigOffer>> {
        let holds = |id| {
            self.grant(id, uid).is_some_and(|it| it.reverted && self.has_hash(it.revision, reported_hash))
        };
        self.baselines.configs(uid).iter().find(|(id, _)| holds(*id)).map(|(_, offer)| offer.clone())
    }

    /// The revisions that an agent may have from an assignment.
    pub fn delivered_revisions(
        &self,
        id: AssignmentId,
        uid: InstanceUid,
    ) -> impl Iterator<Item = RevisionId> {
        let granted = self.grant(id, uid).filter(|grant| !grant.reverted).map(|grant| grant.revision);
        granted.into_iter().chain(self.assignment(id).and_then(|one| one.settled))
    }

    /// Returns the connection settings for a desired state.
    pub fn profile(&self, desired: Desired) -> Option<&Profile> {
        match desired {
            Desired::Clear(_) => Some(&self.telemetry_off),
            other => self.revision(other.revision()?)?.profile(),
        }
    }

    /// The slots of packages and connection settings that have assignments.
    pub fn offer_slots(&self) -> &[Slot] {
        &self.offer_slots
    }

    /// Whether any agent may need a package or connection settings offer.
    pub fn has_offers(&self) -> bool {
        !self.offer_slots.is_empty() || !self.rotations.is_empty()
    }

    /// Returns the assignments in order of precedence.
    pub fn assignments(&self) -> &[Assignment] {
        &self.assignments
    }

    /// Returns the assignments that are in progress, in order of precedence.
    pub fn in_progress(&self) -> impl Iterator<Item = &Assignment> {
        self.in_progress.iter().map(move |index| &self.assignments[*index])
    }

    pub fn assignment(&self, id: AssignmentId) -> Option<&Assignment> {
        self.assignments.get(*self.indexes.get(&id)?)
    }

    /// Returns a revision that is in use.
    pub fn revision(&self, id: RevisionId) -> Option<&Arc<LoadedRevision>> {
        self.revisions.get(&id)
    }

    /// Returns an agent's grant.
    pub fn grant(&self, id: AssignmentId, uid: InstanceUid) -> Option<&Grant> {
        self.grants.get(&id)?.get(&uid)
    }

    /// Returns all grants of an assignment.
    pub fn grants(&self, id: AssignmentId) -> impl Iterator<Item = (InstanceUid, &Grant)> {
        self.grants.get(&id).into_iter().flat_map(|grants| grants.iter().map(|(uid, grant)| (*uid, grant)))
    }

    /// The grants that the rollback of an assignment's target reverted.
    pub fn reverted(&self, assignment: &Assignment) -> impl Iterator<Item = (InstanceUid, &Grant)> {
        self.grants(assignment.id)
            .filter(|(_, grant)| grant.reverted && Some(grant.revision) == assignment.target)
    }

    /// The override of an agent.
    pub fn pinned(&self, uid: InstanceUid) -> Option<&Override> {
        self.overrides.get(&uid)
    }

    /// Inserts or replaces an assignment.
    pub fn put(&mut self, assignment: Assignment) {
        let others = self.assignments.iter().filter(|one| one.id != assignment.id).cloned();
        self.set_assignments(others.chain([assignment.clone()]).collect());
    }

    /// Applies a committed change.
    pub fn apply(&mut self, change: &AssignmentChange, updated: Assignment) {
        let id = updated.id;
        self.put(updated);
        if change.settle {
            self.grants.remove(&id);
        }
        let AssignmentChange { grant, ignore_failures: forgive, revoke, failed, revert, .. } = change;
        if grant.is_empty() && forgive.is_empty() && revoke.is_empty() && failed.is_empty() && !revert {
            return;
        }
        let grants = Arc::make_mut(self.grants.entry(id).or_default());
        for uid in revoke {
            grants.remove(uid);
        }
        grants.extend(grant.iter().copied());
        let Some(target) = change.assignment.target else { return };
        let new = Grant::new(target, 1, true, change.assignment.updated_at);
        failed.iter().for_each(|(uid, kind)| grants.entry(*uid).or_insert(new).failure = Some(*kind));
        forgive.iter().for_each(|uid| grants.entry(*uid).or_insert(new).forgiven = true);
        if *revert {
            grants.values_mut().for_each(|grant| grant.reverted |= grant.revision == target);
        }
    }

    /// Removes an assignment and its grants.
    pub fn remove(&mut self, id: AssignmentId) {
        self.set_assignments(self.assignments.iter().filter(|one| one.id != id).cloned().collect());
        self.grants.remove(&id);
    }

    /// Pins or unpins an agent.
    pub fn pin(&mut self, uid: InstanceUid, pin: Option<Override>) {
        let overrides = Arc::make_mut(&mut self.overrides);
        match pin {
            Some(pin) => drop(overrides.insert(uid, pin)),
            None => drop(overrides.remove(&uid)),
        }
    }

    /// Whether any of these agents has labels.
    pub fn has_labels(&self, uids: &[InstanceUid]) -> bool {
        uids.iter().any(|uid| self.labels.contains_key(uid))
    }

    /// Sets agents' labels. An empty set removes the entry.
    pub fn label(&mut self, labelled: impl IntoIterator<Item = (InstanceUid, Labels)>) {
        let all = Arc::make_mut(&mut self.labels);
        for (uid, labels) in labelled {
            match labels.is_empty() {
                true => drop(all.remove(&uid)),
                false => drop(all.insert(uid, Arc::new(labels))),
            }
        }
    }

    pub fn contents(&self, revision: RevisionId) -> Option<&Contents> {
        self.revision(revision)?.contents.as_ref()
    }

    /// The contents of the revisions that an agent may have from an assignment.
    pub fn delivered_contents(&self, id: AssignmentId, uid: InstanceUid) -> impl Iterator<Item = &Contents> {
        self.delivered_revisions(id, uid).filter_map(|id| self.contents(id))
    }
}

/// Classifies the files that a revision delivers to agents.
fn contents(files: &ConfigFiles) -> Contents {
    layers::delivered(files).map(|files| Contents::of(&files)).unwrap_or_default()
}

/// Converts stored files, which were validated on write, to `ConfigFiles`.
pub fn to_config_files(files: &[StoredFile]) -> Result<ConfigFiles, InvalidFiles> {
    ConfigFiles::try_new(files.iter().map(|file| {
        let body = String::from_utf8_lossy(&file.body).into_owned();
        ConfigFile::new(file.name.as_str(), Some(file.content_type.clone()), body)
    }))
}

/// Converts stored files to an OpAMP config map.
pub fn config_map(files: Vec<StoredFile>) -> AgentConfigMap {
    let files = files.into_iter().map(|StoredFile { name, content_type, body }| {
        (name, AgentConfigFile { body: body.into(), content_type, ..AgentConfigFile::default() })
    });
    AgentConfigMap { config_map: files.collect() }
}
