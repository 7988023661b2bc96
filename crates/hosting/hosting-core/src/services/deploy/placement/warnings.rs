//! Warnings about the hosts that were chosen for a service, and about its volumes there.

use std::collections::BTreeSet;

use hosting_model::hosting::{ProjectSnapshot, Release};
use hosting_model::service::VolumeSpec;
use scheduler::blocks::existing_network;
use scheduler::leftover::{self, Leftover};
use scheduler::place::{foreign_port, matches_placement};
use scheduler::{HostView, anonymous};

use super::view_of;
use crate::services::deploy::draft::volumes::docker_name;
use crate::services::deploy::{DeploymentPlan, HostWarning, PlanWarning, ServicePlan};

pub(super) struct PlacedService<'a> {
    pub(super) snapshot: &'a ProjectSnapshot,
    pub(super) planned: &'a ServicePlan,
    pub(super) release: &'a Release,
    pub(super) hosts: &'a [HostView],
    /// One entry per new replica.
    pub(super) chosen: &'a [&'a HostView],
}

impl PlacedService<'_> {
    pub(super) fn warn(&self, warnings: &mut Vec<PlanWarning>) {
        let service = &self.planned.service.name;
        for warning in self.host_warnings() {
            warnings.push(PlanWarning::Host { service: service.clone(), warning });
        }
        for volume in leftover::new_volumes(self.snapshot, self.release) {
            warnings.extend(self.leftover_warning(volume));
        }
        let shared = self.release.spec.shared_data_volumes();
        if self.planned.after() > 1 && !shared.is_empty() {
            warnings.push(PlanWarning::SharedVolumes {
                service: service.clone(),
                replicas: self.planned.after(),
                volumes: shared.into_iter().map(str::to_owned).collect(),
                host: self.planned.hosts.first().cloned(),
            });
        }
        for declared in &self.release.spec.shared.volumes {
            // A volume with data is never recreated.
            if self
                .existing(declared)
                .any(|spec| spec.options != declared.options || spec.driver != declared.driver)
            {
                warnings.push(PlanWarning::VolumeKeepsOptions {
                    service: service.clone(),
                    volume: declared.name.base.clone(),
                });
            }
        }
    }

    /// In alphabetical order.
    fn host_warnings(&self) -> Vec<HostWarning> {
        let Self { snapshot, release, .. } = *self;
        let service = &self.planned.service;
        let mut warnings = Vec::new();
        for view in self.chosen {
            self.warn_about_host(view, &mut warnings);
        }
        for declared in &release.spec.shared.volumes {
            // An adopted volume keeps the name that Docker Compose gave it.
            if snapshot.adoption.is_some() && declared.engine_name.is_none() {
                continue;
            }
            // A restored or moved volume differs from its definition on purpose, so only a changed one counts.
            if !self.changes_docker_name(declared) {
                continue;
            }
            if self.existing(declared).any(|spec| docker_name(spec) != docker_name(declared)) {
                warnings.push(HostWarning::KeepsDockerVolume { volume: declared.name.base.clone() });
            }
        }
        for replica in snapshot.replicas_of(&service.id) {
            let Some(host) = anonymous::required_host(snapshot, service, replica.number, release) else {
                continue;
            };
            let Some(view) = view_of(self.hosts, host) else { continue };
            if !matches_placement(release, view) {
                warnings.push(HostWarning::LeavesAnonymousVolumes { host: view.host.name.clone() });
            }
        }
        warnings.sort_by_cached_key(ToString::to_string);
        warnings.dedup();
        warnings
    }

    fn changes_docker_name(&self, declared: &VolumeSpec) -> bool {
        let current = self.planned.service.current.as_ref().and_then(|id| self.snapshot.releases.get(id));
        let mut previous = current.into_iter().flat_map(|release| &release.spec.shared.volumes);
        let same = previous.find(|spec| spec.name == declared.name);
        same.is_none_or(|spec| docker_name(spec) != docker_name(declared))
    }

    fn warn_about_host(&self, view: &HostView, warnings: &mut Vec<HostWarning>) {
        let Self { snapshot, release, .. } = *self;
        let host = &view.host.name;
        let has_replica =
            snapshot.replicas_of(&self.planned.service.id).any(|replica| replica.host_id == view.host.id);
        if view.host.facts.published_format && has_replica {
            warnings.push(HostWarning::KeepsOnlyNamedVolumes { host: host.clone() });
        }
        if let Some(port) = foreign_port(snapshot, release, view) {
            warnings.push(HostWarning::PortInUse { host: host.clone(), port });
        }
        for external in release.spec.shared.networks.iter().filter(|network| network.external) {
            let network = external.global_name(&snapshot.project.name);
            let exists = view.subnets.shared.contains_key(&network)
                || existing_network(snapshot, &view.host.id, &external.name).is_some();
            if !exists {
                warnings.push(HostWarning::CreatesExternalNetwork { host: host.clone(), network });
            }
        }
    }

    /// Warns when a new volume adopts existing data, or starts empty although a similar volume exists.
    fn leftover_warning(&self, volume: &str) -> Option<PlanWarning> {
        let service = &self.planned.service.name;
        match leftover::find_leftover(self.snapshot, volume, self.hosts) {
            Leftover::Found(view, found) => Some(PlanWarning::AdoptsLeftover {
                service: service.clone(),
                volume: volume.to_owned(),
                docker_volume: found.name.clone(),
                host: view.host.name.clone(),
            }),
            Leftover::Blocked(_) => None,
            Leftover::Absent => self.chosen.iter().find_map(|view| {
                let leftovers = view.leftover_volumes.as_deref()?;
                let similar = leftover::from_other_host(&self.snapshot.project.name, volume, leftovers)?;
                Some(PlanWarning::IgnoresLeftover {
                    service: service.clone(),
                    volume: volume.to_owned(),
                    docker_volume: similar.name.clone(),
                    host: view.host.name.clone(),
                })
            }),
        }
    }

    /// A declared volume as it was created on each host.
    fn existing(&self, declared: &VolumeSpec) -> impl Iterator<Item = &VolumeSpec> {
        let placements = self.snapshot.volumes.iter().filter(|placement| !placement.pending_deletion);
        placements.map(|placement| &placement.spec).filter(|spec| spec.name == declared.name)
    }
}

/// Warns about hosts that the project's other hosts, or the server, cannot reach.
pub(super) fn about_unreachable_hosts(
    plan: &mut DeploymentPlan,
    snapshot: &ProjectSnapshot,
    hosts: &[HostView],
) {
    let used: BTreeSet<&String> = plan.planned.iter().flat_map(|planned| &planned.hosts).collect();
    for view in hosts {
        let needs_mesh = used.len() > 1 && used.contains(&view.host.name);
        let is_in_mesh = view.host.facts.wg.is_some() && !view.mesh_failed;
        if needs_mesh && !is_in_mesh {
            plan.warnings.push(PlanWarning::NotInMesh { host: view.host.name.clone() });
        }
    }
    for view in hosts {
        let HostView { presence, engine_down, .. } = *view;
        if presence.unknown_reason(&view.host.name, engine_down).is_none() {
            continue;
        }
        if snapshot.replicas.iter().any(|replica| replica.host_id == view.host.id && replica.is_active()) {
            plan.warnings.push(PlanWarning::UnknownState {
                host: view.host.name.clone(),
                presence,
                engine_down,
            });
        }
    }
}
