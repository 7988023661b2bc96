//! The part of a deployment that the updater works on. A service that waits for a rehearsal, data steps or a pre-deploy
//! job is outside it, and is kept running on its current release.

use std::collections::BTreeMap;

use host_proto::id::ServiceId;
use hosting_model::hosting::{DeploymentItem, ProjectSnapshot, Release, Service};

use super::running_deployment;
use crate::storage::current_release;

#[derive(Clone, Copy)]
pub(crate) struct Scope<'a> {
    pub(crate) snapshot: &'a ProjectSnapshot,
    /// The services that wait, and for what.
    pub(super) held: &'a BTreeMap<ServiceId, String>,
}

impl<'a> Scope<'a> {
    pub(crate) fn whole(snapshot: &'a ProjectSnapshot) -> Self {
        Self { snapshot, held: const { &BTreeMap::new() } }
    }

    /// The release that a service should run now.
    pub(crate) fn desired(self, service: &Service) -> Option<&'a Release> {
        if self.held.contains_key(&service.id) {
            return current_release(self.snapshot, service);
        }
        self.snapshot.desired(service).release
    }

    pub(super) fn items(self) -> impl Iterator<Item = &'a DeploymentItem> {
        let items = self.snapshot.deployment.iter().flat_map(|deployment| &deployment.items);
        items.filter(move |item| !self.held.contains_key(&item.service_id))
    }

    /// A service's item, unless the deployment is rolling back.
    pub(super) fn running_item(self, service: &ServiceId) -> Option<&'a DeploymentItem> {
        running_deployment(self.snapshot)?;
        self.items().find(|item| item.service_id == *service)
    }
}
