//! What the commits of a source last said about each service. With it, a service that an operator has stopped, scaled,
//! rolled back or removed stays that way until a commit changes it.

use std::collections::{BTreeMap, BTreeSet};

use hosting_api::services::{Deploy, Deployment, Project};
use hosting_core::services::deploy::ValidatedDeployment;
use hosting_model::hosting::{DeploymentState, Release};
use hosting_store::Store;
use model::UnixMillis;
use serde::{Deserialize, Serialize};
use server_base::clock;
use server_base::secrets::Sealer;
use store::StoreError;

use super::SyncError;
use super::calls::{LocalApi, temporary};

const SEALED_AS: &str = "git-source-variables";

type Variables = BTreeMap<String, String>;
/// The number of the release that each service runs or is moving to.
pub(super) type Releases = BTreeMap<String, u32>;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct AppliedServices {
    fingerprints: BTreeMap<String, String>,
    /// The releases that the source left the services with.
    releases: Releases,
    /// Services that someone else has changed since, even if they run those releases.
    overridden: BTreeSet<String>,
    /// The values that the fingerprints were made with, sealed, in hex.
    variables: String,
    /// The deployment that the last applied commit started.
    pub(super) deployment: Option<String>,
    applied_at: Option<UnixMillis>,
}

/// How a commit differs from the last applied one.
pub(super) struct Comparison {
    /// Unchanged services that someone else has changed since.
    pub(super) overridden: Vec<String>,
    pub(super) is_all_overridden: bool,
    /// Whether its files and the variables are the same as before.
    pub(super) is_same: bool,
}

impl AppliedServices {
    /// Describes a request that has been carried out. Its kept services stay overridden.
    pub(super) fn after(
        &self,
        sealer: &Sealer,
        (project, request): (&str, &Deploy),
        mut releases: Releases,
        started: Option<&Deployment>,
    ) -> Result<Self, SyncError> {
        started.iter().flat_map(|it| &it.services).for_each(|it| set(&mut releases, &it.name, it.to));
        for name in &request.keep_services {
            set(&mut releases, name, self.releases.get(name).copied());
        }
        let variables = serde_json::to_vec(&request.variables).map_err(temporary)?;
        Ok(Self {
            fingerprints: fingerprints(sealer, project, request),
            releases,
            overridden: request.keep_services.iter().cloned().collect(),
            variables: hex::encode(sealer.seal(SEALED_AS, &variables).map_err(temporary)?.ciphertext),
            deployment: started.map(|it| it.id.clone()),
            applied_at: Some(clock::now()),
        })
    }

    /// Takes back a deployment that was rolled back, so that its services do not count as overridden.
    pub(super) fn revert(&mut self, deployment: &Deployment) {
        deployment.services.iter().for_each(|it| set(&mut self.releases, &it.name, it.from));
    }

    /// Judges the services that others have deployed since. A restart, an image update, and a start after a stop override
    /// nothing. A rollback does, even to the source's own release.
    pub(super) async fn mark_deployed(&mut self, store: &Store, project: &str) -> Result<(), StoreError> {
        let Some(snapshot) = store.project(project).await? else { return Ok(()) };
        let mut since = store.deployments(Some(snapshot.project.id.clone()), i64::MAX, 100).await?;
        since.retain(|it| {
            self.applied_at.is_some_and(|at| it.created_at > at) && it.state != DeploymentState::RolledBack
        });
        for service in &snapshot.services {
            if !since.iter().flat_map(|it| &it.items).any(|it| it.service_id == service.id) {
                continue;
            }
            let (name, all) = (&service.name, store.releases(service.id.clone(), 100).await?);
            let own = all.iter().find(|it| self.releases.get(name) == Some(&it.number));
            let is_newest = |running: &&Release| all.iter().all(|it| it.number <= running.number);
            let running = snapshot.desired(service).release.filter(is_newest);
            if let Some(running) = running.filter(|it| own.is_some_and(|own| is_copy(it, own))) {
                self.overridden.remove(name);
                self.releases.insert(name.clone(), running.number);
            } else {
                self.overridden.insert(name.clone());
            }
        }
        Ok(())
    }

    /// `stored` are the project's variables. A new value among them is not a change by the commit.
    pub(super) fn compare(
        &self,
        sealer: &Sealer,
        (project, request): (&str, &Deploy),
        stored: &Variables,
        running: &Releases,
    ) -> Comparison {
        let current = fingerprints(sealer, project, request);
        let sealed = hex::decode(&self.variables).unwrap_or_default();
        let old = sealer.open_ciphertext(SEALED_AS, sealed).ok();
        let old: Variables = old.and_then(|it| serde_json::from_slice(&it).ok()).unwrap_or_default();
        let mut with_old_values = request.clone();
        with_old_values.variables.retain(|name, _| !stored.contains_key(name));
        with_old_values.variables.extend(old.into_iter().filter(|(name, _)| stored.contains_key(name)));
        let with_old_values = fingerprints(sealer, project, &with_old_values);
        let is_overridden = |name: &&String| {
            let Some(before) = self.fingerprints.get(*name) else { return false };
            [&current, &with_old_values].iter().any(|it| it.get(*name) == Some(before))
                && (self.overridden.contains(*name) || running.get(*name) != self.releases.get(*name))
        };
        let overridden: Vec<_> = current.keys().filter(is_overridden).cloned().collect();
        Comparison {
            is_all_overridden: !current.is_empty() && overridden.len() == current.len(),
            is_same: current == self.fingerprints,
            overridden,
        }
    }
}

pub(super) async fn running_releases(api: &LocalApi, project: &str) -> Result<Releases, SyncError> {
    let found: Option<Project> = api.get(&format!("/projects/{project}")).await?;
    let Some(Project { services, deployment, .. }) = found else { return Ok(Releases::new()) };
    let mut releases = services.into_iter().filter_map(|it| Some((it.name, it.release?))).collect();
    let running = deployment.filter(|it| DeploymentState::of(&it.state) == Some(DeploymentState::Running));
    running.iter().flat_map(|it| &it.services).for_each(|it| set(&mut releases, &it.name, it.to));
    Ok(releases)
}

/// Whether a release differs from another only in what a restart or an image update changes.
fn is_copy(release: &Release, original: &Release) -> bool {
    let mut spec = release.spec.clone();
    spec.image_pins.clone_from(&original.spec.image_pins);
    spec.image_updates.applied = original.spec.image_updates.applied;
    spec.update.replaces_running = original.spec.update.replaces_running;
    spec == original.spec && release.files == original.files
}

fn set(releases: &mut Releases, service: &str, number: Option<u32>) {
    releases.remove(service);
    releases.extend(number.map(|it| (service.to_owned(), it)));
}

/// Empty for an invalid request, whose errors the plan reports.
fn fingerprints(sealer: &Sealer, project: &str, request: &Deploy) -> BTreeMap<String, String> {
    let all = ValidatedDeployment::fingerprints(sealer, project, request).unwrap_or_default();
    all.into_iter().map(|(name, hash)| (name, hex::encode(hash))).collect()
}
