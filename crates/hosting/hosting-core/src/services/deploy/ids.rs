//! Gives the rows that a plan creates their IDs and creation time. The caller supplies both time and randomness.

use std::collections::BTreeMap;

use host_proto::id::{FileId, HostId, ProjectId, ReleaseId, ServiceId, VolumeId};
use hosting_model::hosting::{PlacementState, Project, ProjectSnapshot, Release, Service, VolumePlacement};
use hosting_model::service::{ServiceSpec, VolumeSpec};
use model::RunningTime;
use scheduler::hash::container_hash;
use store::StoreError;

use super::request::Files;

type Random = Box<dyn FnMut() -> Result<[u8; 10], StoreError> + Send>;

pub(crate) struct IdGenerator {
    pub(crate) now: RunningTime,
    /// The part of an ID that sorts it by age.
    pub(crate) time_prefix: u64,
    pub(crate) random: Random,
}

impl IdGenerator {
    pub(crate) fn file_id(&mut self) -> Result<FileId, StoreError> {
        Ok(FileId::generate(self.time_prefix, (self.random)()?))
    }

    pub(crate) fn project_id(&mut self) -> Result<ProjectId, StoreError> {
        Ok(ProjectId::generate(self.time_prefix, (self.random)()?))
    }

    pub(crate) fn adoption_id(&mut self) -> Result<String, StoreError> {
        Ok(hex::encode(&(self.random)()?[..8]))
    }

    pub(crate) fn new_project(&mut self, name: &str) -> Result<ProjectSnapshot, StoreError> {
        Ok(ProjectSnapshot {
            project: Project {
                id: self.project_id()?,
                name: name.to_owned(),
                networks: Vec::new(),
                volumes: Vec::new(),
                created_at: self.now,
                version: 0,
                classification: Default::default(),
            },
            services: Vec::new(),
            releases: BTreeMap::new(),
            replicas: Vec::new(),
            jobs: Vec::new(),
            networks: Vec::new(),
            volumes: Vec::new(),
            deployment: None,
            adoption: None,
        })
    }

    pub(crate) fn new_service(&mut self, project: &ProjectId, name: &str) -> Result<Service, StoreError> {
        Ok(Service {
            id: ServiceId::generate(self.time_prefix, (self.random)()?),
            project_id: project.clone(),
            name: name.to_owned(),
            current: None,
            created_at: self.now,
        })
    }

    pub(crate) fn new_release(
        &mut self,
        service: &ServiceId,
        spec: ServiceSpec,
        files: Files,
    ) -> Result<Release, StoreError> {
        let hash = container_hash(&spec.container, &files).map_err(|_| StoreError::Corrupt("release"))?;
        Ok(Release {
            id: ReleaseId::generate(self.time_prefix, (self.random)()?),
            service_id: service.clone(),
            number: 0,
            spec,
            files,
            container_hash: hash,
            author: String::new(),
            message: String::new(),
            created_at: self.now,
        })
    }

    /// The same release under a new ID.
    pub(crate) fn copy_release(&mut self, release: &Release) -> Result<Release, StoreError> {
        let id = ReleaseId::generate(self.time_prefix, (self.random)()?);
        Ok(Release { id, created_at: self.now, ..release.clone() })
    }

    pub(crate) fn new_volume(
        &mut self,
        project: &ProjectId,
        host: &HostId,
        spec: VolumeSpec,
    ) -> Result<VolumePlacement, StoreError> {
        Ok(VolumePlacement {
            id: VolumeId::generate(self.time_prefix, (self.random)()?),
            project_id: project.clone(),
            host_id: host.clone(),
            spec,
            pending_deletion: false,
            state: PlacementState::default(),
            created_at: self.now,
        })
    }
}
