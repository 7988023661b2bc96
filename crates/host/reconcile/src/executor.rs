//! Applies the reconciler's actions to an observed state, as an engine without processes would. Only tests and the
//! simulator use it.

use std::collections::{BTreeMap, BTreeSet};

use crate::{Action, Actual, Container, ContainerState, EngineObjects, FileStatus, Observed};
use host_proto::DesiredState;
use host_proto::desired::{MountSource, ReplicaSpec};
use host_proto::inventory::{Storage, StorageMount};
use host_proto::report::HealthState;

/// What an action reads and changes.
pub struct Executor<'a> {
    pub desired: &'a DesiredState,
    pub actual: &'a mut Actual,
    /// The number in the last container ID.
    pub next_id: &'a mut u32,
}

/// The value of an observation that must have succeeded.
pub fn known<T>(observed: &mut Observed<T>) -> &mut T {
    match observed {
        Observed::Known(value) => value,
        Observed::Unknown(reason) => panic!("{reason}"),
    }
}

impl Executor<'_> {
    /// Returns the engine's message if the action fails.
    pub fn apply(&mut self, action: &Action) -> Result<(), String> {
        match action {
            Action::SyncUploads { .. } => panic!("these states have no uploads"),
            Action::CreateNetwork { network, name } => {
                create_object(known(&mut self.actual.networks), network.as_str(), name)
            }
            Action::CreateVolume { volume, name } => {
                create_object(known(&mut self.actual.volumes), volume.as_str(), name)
            }
            Action::RemoveNetwork { name } => {
                if known(&mut self.actual.containers).iter().any(|entry| entry.networks.contains_key(name)) {
                    return Err("network has active endpoints".to_owned());
                }
                remove_object(known(&mut self.actual.networks), name)
            }
            Action::DeleteVolume { name } => {
                if known(&mut self.actual.containers).iter().any(|entry| entry.volumes.contains(name)) {
                    return Err("volume is in use".to_owned());
                }
                remove_object(known(&mut self.actual.volumes), name)
            }
            Action::WriteFile { file } => {
                known(&mut self.actual.files).insert(file.clone(), FileStatus::UpToDate);
                Ok(())
            }
            Action::RemoveFile { file } => {
                known(&mut self.actual.files).remove(file).map(|_| ()).ok_or("no such file".to_owned())
            }
            Action::PullImage { image } => {
                self.actual.images.insert(image.clone());
                Ok(())
            }
            Action::CreateContainer { replica, name } => self.create(replica.as_str(), name),
            Action::Connect { container, network, ip } => {
                let ip = *ip;
                self.find_container(container)?.networks.insert(network.clone(), Some(ip));
                Ok(())
            }
            Action::Start { container } => {
                let entry = self.find_container(container)?;
                entry.state = ContainerState::Running;
                Ok(())
            }
            Action::Stop { container, .. } | Action::Kill { container } => {
                let entry = self.find_container(container)?;
                entry.state = ContainerState::Exited;
                Ok(())
            }
            Action::Suspend { container } => self.set_foreign(container, "no", Some(false)),
            Action::Resume { container, restart, start } => {
                self.actual.resumed.extend(start.then(|| container.clone()));
                self.set_foreign(container, restart, start.then_some(true))
            }
            Action::RemoveContainer { container, force } => {
                let entry = self.find_container(container)?;
                if entry.is_active() && !force {
                    return Err("cannot remove a running container".to_owned());
                }
                let id = entry.id.clone();
                known(&mut self.actual.containers).retain(|entry| entry.id != id);
                Ok(())
            }
        }
    }

    fn set_foreign(&mut self, id: &str, restart: &str, running: Option<bool>) -> Result<(), String> {
        let entry =
            self.actual.foreign.iter_mut().find(|foreign| foreign.id == id).ok_or("no such container")?;
        restart.clone_into(&mut entry.compose.as_mut().ok_or("not a Compose container")?.restart);
        entry.running = running.unwrap_or(entry.running);
        Ok(())
    }

    fn find_container(&mut self, container: &str) -> Result<&mut Container, String> {
        let found = known(&mut self.actual.containers)
            .iter_mut()
            .find(|entry| entry.id == container || entry.name == container);
        found.ok_or_else(|| format!("no such container: {container}"))
    }

    fn create(&mut self, replica: &str, name: &str) -> Result<(), String> {
        if self.find_container(name).is_ok() {
            return Err(format!("the container name {name} is already in use"));
        }
        let spec = self.desired.replicas.iter().find(|spec| spec.replica_id.as_str() == replica);
        let spec = spec.ok_or("no such replica")?.clone();
        let image = crate::images::pull_name(&spec.image);
        if !self.actual.images.contains(&image) {
            return Err(format!("no such image: {image}"));
        }
        *self.next_id += 1;
        let mut container = container(&spec, &format!("c{}", self.next_id));
        for attachment in &spec.networks {
            let network = self
                .desired
                .networks
                .iter()
                .find(|entry| entry.id == attachment.network_id)
                .ok_or("no network")?;
            let name = network.name.clone();
            if !known(&mut self.actual.networks).managed.values().any(|entry| *entry == name) {
                return Err(format!("network {name} not found"));
            }
            container.networks.insert(name, Some(attachment.ip));
        }
        for mount in &spec.mounts {
            let storage = match &mount.source {
                MountSource::Volume { volume_id } => {
                    Storage::volume(&self.desired.volume(volume_id).ok_or("no such volume")?.name, None)
                }
                MountSource::HostPath { path } => Storage::host_path(path),
                MountSource::File { .. } | MountSource::Tmpfs { .. } => continue,
            };
            container.mounts.push(StorageMount {
                storage,
                target: mount.target.clone(),
                read_only: mount.read_only,
            });
        }
        known(&mut self.actual.containers).push(container);
        Ok(())
    }
}

fn create_object(objects: &mut EngineObjects, id: &str, name: &str) -> Result<(), String> {
    if objects.foreign.contains(name) || objects.managed.values().any(|entry| entry == name) {
        return Err(format!("{name} already exists"));
    }
    objects.managed.insert(id.to_owned(), name.to_owned());
    Ok(())
}

fn remove_object(objects: &mut EngineObjects, name: &str) -> Result<(), String> {
    assert!(!objects.foreign.contains(name), "{name} is not ours");
    let before = objects.managed.len();
    objects.managed.retain(|_, entry| entry != name);
    if objects.managed.len() < before { Ok(()) } else { Err(format!("{name} not found")) }
}

/// Returns a replica's container in the `Created` state.
pub fn container(spec: &ReplicaSpec, id: &str) -> Container {
    Container {
        id: id.to_owned(),
        name: spec.name.clone(),
        replica_id: spec.replica_id.clone(),
        service_id: spec.service_id.clone(),
        release_id: spec.release_id.clone(),
        project: spec.project.clone(),
        title: format!("{}/{}-{}", spec.project, spec.service, spec.number),
        spec_hash: spec.spec_hash.clone(),
        state: ContainerState::Created,
        health: HealthState::None,
        exit_code: None,
        image: "sha256:1".to_owned(),
        networks: BTreeMap::new(),
        volumes: BTreeSet::new(),
        mounts: Vec::new(),
        files: BTreeSet::new(),
        details: None,
        anonymous_volumes: Default::default(),
    }
}
