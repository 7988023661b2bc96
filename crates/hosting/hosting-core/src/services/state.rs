//! Builds a host's desired state from the projects that the guard admits. Its decrypted files and credentials are kept
//! only until it is sent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use host_proto::desired::RegistryAuth;
use host_proto::encoded::{EncodedState, StateCache};
use host_proto::generation::StateVersion;
use host_proto::id::{FileId, HostId, ReplicaId};
use host_proto::server::{Input, Plan};
use host_proto::{DesiredState, Secret};
use hosting_model::hosting::{FileKind, Phase, ProjectSnapshot, RegistryCredential, Replica};
use hosting_model::service::ServiceSpec;
use hosting_store::HostRows;
use hosting_store::host_holds::HostHold;
use hosting_store::lan_access::LanAccess;
use scheduler::desired::{HairpinCache, ProbeCache, ProjectCache, lan};
use scheduler::{FileContent, HostInputs};
use sha2::{Digest, Sha256};
use store::{SealedSecret, StoreError};

use super::{Services, files};
use crate::guard::Admitted;
use crate::live::DepartingReplicas;

/// Returns the specs of a project's replicas and job runs on a host.
pub fn specs_on<'a>(project: &'a ProjectSnapshot, host: &'a HostId) -> impl Iterator<Item = &'a ServiceSpec> {
    let local = project.containers().filter(move |replica| replica.host_id == *host);
    local.filter_map(|replica| project.release_of(replica)).map(|release| &release.spec)
}

fn containers_on<'a>(
    projects: &'a [Arc<ProjectSnapshot>],
    host: &'a HostId,
) -> impl Iterator<Item = &'a Replica> {
    projects.iter().flat_map(|project| project.containers()).filter(move |replica| replica.host_id == *host)
}

fn departing_replicas(projects: &[Arc<ProjectSnapshot>], host: &HostId) -> DepartingReplicas {
    let mut departing = DepartingReplicas::default();
    for replica in containers_on(projects, host) {
        match replica.phase {
            Phase::Removing => departing.removing.push(replica.id.clone()),
            Phase::Draining => {
                departing.draining.insert(replica.id.clone());
            }
            Phase::Preparing | Phase::Starting | Phase::Serving => {}
        }
    }
    departing
}

/// A new machine would create the volumes without claims, such as a global service's, which would then seem to have
/// survived. They are sent only once the project has a container there.
fn withhold_unclaimed_volumes(project: &mut ProjectSnapshot, host: &HostId) {
    if project.containers().any(|replica| replica.host_id == *host && replica.phase != Phase::Removing) {
        return;
    }
    project.volumes.retain(|volume| volume.host_id != *host || !volume.state.claims.is_empty());
}

/// A desired state that has passed the guard and is recorded as sent. Only [`Services::next_state`] builds one.
#[derive(Debug)]
pub struct GuardedState(Box<EncodedState>);

impl From<GuardedState> for Input {
    fn from(state: GuardedState) -> Self {
        Self::Desired(state.0)
    }
}

/// What a connection keeps of its last state, to compute the next one faster.
#[derive(Default)]
pub struct HostCache {
    projects: ProjectCache,
    probes: ProbeCache,
    hairpins: HairpinCache,
    lists: StateCache,
}

/// What a host's connection does next.
#[derive(Debug)]
pub enum NextState {
    Send(GuardedState),
    /// The state is unchanged, or the connection is obsolete.
    Nothing,
    /// The database lacks a state that the host was sent.
    HistoryLost,
}

/// What must be recorded about a desired state if it is sent.
pub(super) struct Pending {
    /// Without the lists that were already encoded.
    state: DesiredState,
    departing: DepartingReplicas,
    admitted: Admitted,
}

impl Services {
    /// Computes the state to send on connection `number`. `last` is the latest version that this connection has seen
    /// in the database.
    pub async fn next_state(
        &self,
        id: &HostId,
        number: u64,
        plan: Plan,
        last: &mut Option<StateVersion>,
        cache: &mut HostCache,
        would_send: impl Fn(&EncodedState) -> bool,
    ) -> Result<NextState, StoreError> {
        let _no_import = self.guard.importing.read().await;
        let Some((mut encoded, Pending { mut state, departing, admitted })) =
            self.load_desired_state(id, cache).await?
        else {
            return Ok(NextState::Nothing);
        };
        let is_current_connection = self.live.with_current_connection(id, number, |_| ()).is_some();
        if !is_current_connection {
            return Ok(NextState::Nothing);
        }
        if last.as_ref().is_some_and(|seen| seen.epoch != state.epoch || seen.generation > state.generation) {
            return Ok(NextState::HistoryLost);
        }
        let sends = plan.first || would_send(&encoded);
        let changes = if sends || admitted.must_record { admitted.changes } else { Vec::new() };
        let is_deploying = !changes.is_empty()
            && changes
                .iter()
                .all(|change| change.part.as_ref().is_some_and(|part| part.deployment.is_some()));
        // A generation is committed before it is sent.
        let generation = self.guard.record(id, changes, sends.then_some(plan.above)).await?;
        // Their confirmations may be used up.
        for project in admitted.confirmed {
            self.enqueue_reconcile(project);
        }
        let Some(generation) = generation else {
            self.handle_unchanged_state(id, number, departing).await?;
            return Ok(NextState::Nothing);
        };
        state.generation = generation;
        encoded.generation = generation;
        *last = Some(StateVersion::new(state.epoch.clone(), generation));
        // A project's record waits for the end of its deployment.
        if !is_deploying {
            self.records_due.notify_one();
        }
        let is_newest = self.live.record_sent(id, number, &state, departing);
        Ok(if is_newest { NextState::Send(GuardedState(Box::new(encoded))) } else { NextState::Nothing })
    }

    /// Returns a host's desired state with its stored generation, or `None` if the host does not exist.
    pub(super) async fn load_desired_state(
        &self,
        id: &HostId,
        cache: &mut HostCache,
    ) -> Result<Option<(EncodedState, Pending)>, StoreError> {
        let Some(HostRows { host, projects, trash, registries, lan_access }) =
            self.store.host_rows(id.clone()).await?
        else {
            return Ok(None);
        };
        let mut admitted = self.guard.admit(id, projects).await?;
        let mut projects = std::mem::take(&mut admitted.projects);
        for project in admitted.newly_held.drain(..) {
            self.ingress.invalidate();
            self.enqueue_reconcile(project);
        }
        if !admitted.confirmed.is_empty() {
            // Forgotten containers count towards the removal budget.
            self.recount_unknown_replicas(id).await?;
        }
        let files = self.decrypt_files(id, &projects).await?;
        let registries = self.granted_credentials(id, &projects, registries).await?;
        let departing = departing_replicas(&projects, id);
        let retired =
            if host.adopting { self.withhold_replicas(id, &mut projects).await? } else { Vec::new() };
        let ingress = self.ingress.snapshot().await?;
        let topology = self.topology.get();
        let remote = self.remote_projects(&topology, id, &projects).await?;
        let inputs = HostInputs {
            host: &host,
            epoch: self.epoch_of(&host),
            generation: host.generation,
            projects: &projects,
            files: &files,
            registries: &registries,
            unknown: self.live.unknown_replica_count(id),
        };
        let (mut state, mut shared) =
            cache.projects.state(&inputs, &remote, &topology, |host| self.live.is_reachable(host));
        let is_closed = |project: &str| lan_access.get(project) == Some(&LanAccess::Closed);
        lan::close(&mut state, &host, projects.iter().map(Arc::as_ref), is_closed, self.networks);
        state.retired_replica_ids = retired;
        for project in &projects {
            state.ready_ports.extend(scheduler::readiness::ready_ports(&ingress.domains_of(project), id));
            scheduler::exposure::confine(
                &mut state.routes,
                &ingress.closed_ports(project),
                !host.facts.published_format,
            );
        }
        if self.ingress.may_probe(id) {
            shared.probes = Some(cache.probes.encode(&projects, &ingress.revision, |project| {
                let local = project.replicas.iter().filter(|replica| replica.host_id == *id);
                local.flat_map(|replica| ingress.domains_of(project).probes(replica)).collect()
            }));
        }
        scheduler::trash::add_to_state(&mut state, trash.iter().filter_map(super::trash::volume));
        ingress.add_to_desired_state(id, &self.sealer, &topology, &mut state, &mut shared);
        if let Some(proxy) = &state.ingress {
            shared.ingress_rules = cache.hairpins.encode(&state.networks, proxy);
        }
        Ok(Some((
            EncodedState::new(&state, shared, &mut cache.lists),
            Pending { state, departing, admitted },
        )))
    }

    /// Decrypts the registry credentials that a project on the host both needs and may use.
    async fn granted_credentials(
        &self,
        host: &HostId,
        projects: &[Arc<ProjectSnapshot>],
        sealed: Vec<(RegistryCredential, SealedSecret)>,
    ) -> Result<Vec<RegistryAuth>, StoreError> {
        let mut credentials = self.credentials(sealed);
        if credentials.is_empty() {
            return Ok(credentials);
        }
        let grants = self.store.registry_grants_for(host.clone()).await?;
        credentials.retain(|auth| {
            let granted = projects
                .iter()
                .filter(|snapshot| grants.allows(&auth.registry, host, &snapshot.project.name));
            let mut specs = granted.flat_map(|snapshot| specs_on(snapshot, host));
            specs.any(|spec| auth.is_for(spec.container.image.registry()))
        });
        Ok(credentials)
    }

    /// A replica that is being removed is left out of the state but keeps its networks, and an adopting host removes
    /// only those that this returns.
    async fn withhold_replicas(
        &self,
        id: &HostId,
        projects: &mut [Arc<ProjectSnapshot>],
    ) -> Result<Vec<ReplicaId>, StoreError> {
        let hold = match self.store.host_holds(Some(id.clone())).await?.pop() {
            Some(hold) => hold,
            // The hold has ended since the projects were read, so they may list replicas that must not start.
            None => HostHold {
                host_id: id.clone(),
                since: None,
                discarded: false,
                replicas: containers_on(projects, id).map(|replica| replica.id.clone()).collect(),
                deployments: BTreeSet::new(),
                is_new_machine: false,
            },
        };
        let mut retired = Vec::new();
        if let Some(since) = self.retires_since(&hold) {
            for replica in containers_on(projects, id) {
                if replica.phase == Phase::Removing && replica.phase_since > since {
                    retired.push(replica.id.clone());
                }
            }
        }
        let withheld = self.withheld_replicas(&hold, &*projects);
        for project in projects.iter_mut().map(Arc::make_mut) {
            let jobs = project.jobs.iter_mut().map(|job| &mut job.replica);
            for replica in project.replicas.iter_mut().chain(jobs) {
                if withheld.contains(&replica.id) {
                    replica.phase = Phase::Removing;
                }
            }
            if hold.is_new_machine {
                withhold_unclaimed_volumes(project, id);
            }
        }
        Ok(retired)
    }

    /// Decrypts the files that the replicas on a host mount.
    async fn decrypt_files(
        &self,
        host: &HostId,
        projects: &[Arc<ProjectSnapshot>],
    ) -> Result<BTreeMap<FileId, FileContent>, StoreError> {
        let mut file_ids = BTreeSet::new();
        for project in projects {
            for replica in project.containers().filter(|replica| replica.host_id == *host) {
                if let Some(release) = project.release_of(replica) {
                    file_ids.extend(release.files.values().cloned());
                }
            }
        }
        if file_ids.is_empty() {
            return Ok(BTreeMap::new());
        }
        let mut found = self.store.file_contents(file_ids.clone()).await?;
        if found.len() < file_ids.len() {
            // The database has forgotten a held project.
            found.extend(self.store.sent_files(file_ids).await?);
        }
        let mut contents = BTreeMap::new();
        for (id, kind, sealed) in found {
            match self.sealer.open(&files::sealed_as(&id), &sealed) {
                Ok(bytes) => {
                    let content = FileContent {
                        sha256: hex::encode(Sha256::digest(bytes.as_slice())),
                        size_bytes: u64::try_from(bytes.len()).unwrap_or(u64::MAX),
                        b64: Secret::new(STANDARD.encode(bytes.as_slice())),
                        secret: kind == FileKind::Secret,
                    };
                    contents.insert(id, content);
                }
                Err(error) => {
                    let error: &dyn std::error::Error = &error;
                    tracing::error!(error, file = %id, "cannot decrypt project file {id}");
                }
            }
        }
        Ok(contents)
    }

    pub fn credentials(&self, sealed: Vec<(RegistryCredential, SealedSecret)>) -> Vec<RegistryAuth> {
        let mut all = Vec::new();
        for (credential, sealed) in sealed {
            let opened = self.sealer.open(&files::registry_sealed_as(&credential.registry), &sealed);
            match opened.map(|bytes| String::from_utf8_lossy(bytes.as_slice()).into_owned()) {
                Ok(password) => all.push(RegistryAuth {
                    registry: credential.registry,
                    username: credential.username,
                    password: Secret::new(password),
                }),
                Err(error) => {
                    let registry = &credential.registry;
                    let error: &dyn std::error::Error = &error;
                    tracing::error!(error, registry, "cannot decrypt the credential for {registry}");
                }
            }
        }
        all
    }
}
