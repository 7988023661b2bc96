//! Builds a host's desired state from the store. It contains decrypted secrets, so it is kept only until it is sent.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use host_proto::desired::RegistryAuth;
use host_proto::id::{FileId, HostId};
use host_proto::{DesiredState, Secret};
use hosting_model::hosting::{FileKind, Phase, ProjectSnapshot, RegistryCredential};
use hosting_model::service::ServiceSpec;
use hosting_store::HostRows;
use scheduler::{FileContent, HostInputs, desired_state};
use sha2::{Digest, Sha256};
use store::{SealedSecret, StoreError};

use super::{Services, files};
use crate::live::DepartingReplicas;

/// Returns the specs of a project's replicas and job runs on a host.
pub fn specs_on<'a>(project: &'a ProjectSnapshot, host: &'a HostId) -> impl Iterator<Item = &'a ServiceSpec> {
    let local = project.containers().filter(move |it| it.host_id == *host);
    local.filter_map(|it| project.release_of(it)).map(|release| &release.spec)
}

impl Services {
    /// Returns a host's desired state and its departing replicas, or `None` if the host does not exist. The caller sets
    /// the generation, and the session sets the hashes that it uses for comparison.
    pub async fn load_desired_state(
        &self,
        id: &HostId,
    ) -> Result<Option<(DesiredState, DepartingReplicas)>, StoreError> {
        let Some(HostRows { host, projects, registries }) = self.store.host_rows(id.clone()).await? else {
            return Ok(None);
        };
        let files = self.decrypt_files(id, &projects).await?;
        let mut registries = self.credentials(registries);
        if !registries.is_empty() {
            let grants = self.store.registry_grants_for(id.clone()).await?;
            registries.retain(|auth| {
                let mut granted =
                    projects.iter().filter(|it| grants.allows(&auth.registry, id, &it.project.name));
                granted.any(|it| specs_on(it, id).any(|spec| auth.is_for(spec.container.image.registry())))
            });
        }
        let local = projects.iter().flat_map(ProjectSnapshot::containers).filter(|it| it.host_id == *id);
        let mut departing = DepartingReplicas::default();
        for replica in local {
            match replica.phase {
                Phase::Removing => departing.removing.push(replica.id.clone()),
                Phase::Draining => drop(departing.draining.insert(replica.id.clone())),
                Phase::Preparing | Phase::Starting | Phase::Serving => {}
            }
        }
        let mut state = desired_state(&HostInputs {
            host: &host,
            epoch: self.epoch_of(&host),
            generation: host.generation,
            projects: &projects,
            files: &files,
            registries: &registries,
            unknown: self.live.unknown_replica_count(id),
        });
        self.ingress.snapshot().await?.add_to_desired_state(
            id,
            &self.sealer,
            &self.topology.get(),
            &mut state,
        );
        self.add_mesh(&mut state, id, &projects).await?;
        Ok(Some((state, departing)))
    }

    /// Decrypts the files that the replicas on a host mount.
    async fn decrypt_files(
        &self,
        host: &HostId,
        projects: &[ProjectSnapshot],
    ) -> Result<BTreeMap<FileId, FileContent>, StoreError> {
        let mut file_ids = BTreeSet::new();
        for project in projects {
            for replica in project.containers().filter(|it| it.host_id == *host) {
                file_ids.extend(
                    project.release_of(replica).into_iter().flat_map(|it| it.files.values().cloned()),
                );
            }
        }
        if file_ids.is_empty() {
            return Ok(BTreeMap::new());
        }
        let mut contents = BTreeMap::new();
        for (id, kind, sealed) in self.store.file_contents(file_ids).await? {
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
                    let (registry, error): (_, &dyn std::error::Error) = (&credential.registry, &error);
                    tracing::error!(error, registry, "cannot decrypt the credential for {registry}");
                }
            }
        }
        all
    }
}
