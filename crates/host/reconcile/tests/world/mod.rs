//! An in-memory host that executes plans, with fault injection.

#![allow(dead_code, reason = "each test file uses its own part")]
#![allow(clippy::unwrap_used, reason = "these are tests, though no function here is one")]

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use host_proto::desired::{DesiredRun, File, MountSource, Network, ReplicaSpec, Volume};
use host_proto::id::ReplicaId;
use host_proto::inventory::{Storage, StorageMount};
use host_proto::report::HealthState;
use host_proto::{DesiredState, Moment, Secret};
use reconcile::{
    Action, Actual, AllowedActions, Container, ContainerState, EngineObjects, FileStatus, Item, Observed,
    Phase, Plan, RetryState, Run, Step, StepError, StepErrorKind, plan,
};
use serde_json::json;

/// A simulated host and its desired state.
#[derive(Debug)]
pub(crate) struct Simulation {
    pub(crate) desired: DesiredState,
    pub(crate) actual: Actual,
    pub(crate) retries: RetryState,
    pub(crate) fresh: bool,
    /// Replicas that the control plane does not list.
    pub(crate) unclaimed: BTreeSet<ReplicaId>,
    pub(crate) now: Moment,
    /// Every executed action, in order.
    pub(crate) executed: Vec<Action>,
    next_id: u32,
}

impl Simulation {
    pub(crate) fn new(desired: DesiredState) -> Self {
        Self {
            desired,
            actual: Actual::empty(),
            retries: RetryState::new(1),
            fresh: true,
            unclaimed: BTreeSet::new(),
            now: Moment(1_000_000),
            executed: Vec::new(),
            next_id: 0,
        }
    }

    /// Returns a host that has converged to `desired`.
    pub(crate) fn settled(desired: DesiredState) -> Self {
        let mut sim = Self::new(desired);
        sim.settle();
        sim
    }

    pub(crate) fn plan(&self) -> Plan {
        let unclaimed = self.unclaimed.clone();
        let allowed = AllowedActions { unclaimed, ..AllowedActions::for_state(&self.desired, self.fresh) };
        plan(&self.desired, &self.actual, &allowed, &self.retries, self.now)
    }

    /// Plans and executes until no steps are left.
    pub(crate) fn settle(&mut self) {
        for _ in 0..20 {
            let plan = self.plan();
            if plan.is_idle() {
                return;
            }
            self.execute(plan, &mut |_| None);
        }
        panic!("does not settle: {}", self.plan());
    }

    /// Executes a plan. `fault` selects the actions that fail.
    pub(crate) fn execute(&mut self, plan: Plan, fault: &mut dyn FnMut(&Action) -> Option<StepErrorKind>) {
        let mut run = Run::new(plan);
        for phase in Phase::ALL {
            while let Some(step) = run.next(phase, |_| true) {
                self.retries.begin(&step.item);
                let outcome = self.step(&step, fault);
                run.end(&step.item, outcome.is_ok());
                self.retries.end(self.now, &step.item, outcome);
            }
            assert!(run.is_finished(phase));
        }
        let plan = self.plan();
        self.retries.retain(|item| plan.mentions(item));
    }

    fn step(
        &mut self,
        step: &Step,
        fault: &mut dyn FnMut(&Action) -> Option<StepErrorKind>,
    ) -> Result<(), StepError> {
        for action in &step.actions {
            if let Some(kind) = fault(action) {
                return Err(StepError { text: format!("cannot {action}"), kind });
            }
            self.apply_action(action).map_err(|text| StepError { text, kind: StepErrorKind::Retry })?;
            self.executed.push(action.clone());
        }
        Ok(())
    }

    pub(crate) fn wait(&mut self, duration: Duration) {
        self.now = self.now + duration;
    }

    pub(crate) fn containers(&mut self) -> &mut Vec<Container> {
        match &mut self.actual.containers {
            Observed::Known(containers) => containers,
            Observed::Unknown(reason) => panic!("{reason}"),
        }
    }

    pub(crate) fn networks(&mut self) -> &mut EngineObjects {
        match &mut self.actual.networks {
            Observed::Known(objects) => objects,
            Observed::Unknown(reason) => panic!("{reason}"),
        }
    }

    pub(crate) fn volumes(&mut self) -> &mut EngineObjects {
        match &mut self.actual.volumes {
            Observed::Known(objects) => objects,
            Observed::Unknown(reason) => panic!("{reason}"),
        }
    }

    pub(crate) fn files(&mut self) -> &mut BTreeMap<host_proto::id::FileId, FileStatus> {
        match &mut self.actual.files {
            Observed::Known(files) => files,
            Observed::Unknown(reason) => panic!("{reason}"),
        }
    }

    pub(crate) fn container(&mut self, replica: &str) -> &mut Container {
        let found = self.containers().iter_mut().find(|entry| entry.replica_id.as_str() == replica);
        found.unwrap_or_else(|| panic!("{replica} has no container"))
    }

    /// The desired replica with this number.
    pub(crate) fn spec(&mut self, number: usize) -> &mut ReplicaSpec {
        &mut self.desired.replicas[number - 1]
    }

    fn apply_action(&mut self, action: &Action) -> Result<(), String> {
        match action {
            Action::SyncUploads { .. } => panic!("these states have no uploads"),
            Action::CreateNetwork { network, name } => create_object(self.networks(), network.as_str(), name),
            Action::CreateVolume { volume, name } => create_object(self.volumes(), volume.as_str(), name),
            Action::RemoveNetwork { name } => {
                if self.containers().iter().any(|entry| entry.networks.contains_key(name)) {
                    return Err("network has active endpoints".to_owned());
                }
                remove_object(self.networks(), name)
            }
            Action::DeleteVolume { name } => {
                if self.containers().iter().any(|entry| entry.volumes.contains(name)) {
                    return Err("volume is in use".to_owned());
                }
                remove_object(self.volumes(), name)
            }
            Action::WriteFile { file } => {
                self.files().insert(file.clone(), FileStatus::UpToDate);
                Ok(())
            }
            Action::RemoveFile { file } => {
                self.files().remove(file).map(|_| ()).ok_or("no such file".to_owned())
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
                self.containers().retain(|entry| entry.id != id);
                Ok(())
            }
        }
    }

    fn set_foreign(&mut self, id: &str, restart: &str, running: Option<bool>) -> Result<(), String> {
        let entry = self.actual.foreign.iter_mut().find(|it| it.id == id).ok_or("no such container")?;
        restart.clone_into(&mut entry.compose.as_mut().unwrap().restart);
        entry.running = running.unwrap_or(entry.running);
        Ok(())
    }

    fn find_container(&mut self, container: &str) -> Result<&mut Container, String> {
        let found =
            self.containers().iter_mut().find(|entry| entry.id == container || entry.name == container);
        found.ok_or_else(|| format!("no such container: {container}"))
    }

    fn create(&mut self, replica: &str, name: &str) -> Result<(), String> {
        if self.find_container(name).is_ok() {
            return Err(format!("the container name {name} is already in use"));
        }
        let spec = self.desired.replicas.iter().find(|spec| spec.replica_id.as_str() == replica);
        let spec = spec.ok_or("no such replica")?.clone();
        let image = reconcile::images::pull_name(&spec.image);
        if !self.actual.images.contains(&image) {
            return Err(format!("no such image: {image}"));
        }
        self.next_id += 1;
        let mut container = container(&spec, &format!("c{}", self.next_id));
        for attachment in &spec.networks {
            let network = self
                .desired
                .networks
                .iter()
                .find(|entry| entry.id == attachment.network_id)
                .ok_or("no network")?;
            let name = network.name.clone();
            if !self.networks().managed.values().any(|entry| *entry == name) {
                return Err(format!("network {name} not found"));
            }
            container.networks.insert(name, Some(attachment.ip));
        }
        for mount in &spec.mounts {
            let storage = match &mount.source {
                MountSource::Volume { volume_id } => {
                    Storage::volume(&self.desired.volume(volume_id).unwrap().name, None)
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
        self.containers().push(container);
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
pub(crate) fn container(spec: &ReplicaSpec, id: &str) -> Container {
    Container {
        id: id.to_owned(),
        name: spec.name.clone(),
        replica_id: spec.replica_id.clone(),
        service_id: spec.service_id.clone(),
        release_id: spec.release_id.clone(),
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

/// A replica of service `web` in the network `net_1`.
pub(crate) fn replica(number: u32) -> ReplicaSpec {
    serde_json::from_value(json!({
        "replica_id": format!("rep_{number}"), "service_id": "svc_web", "release_id": "rel_1", "project": "shop",
        "service": "web", "number": number, "name": format!("shop-web-{number}"), "spec_hash": "h1",
        "image": {"ref": "nginx:1"},
        "networks": [{"network_id": "net_1", "ip": format!("10.208.4.{}", number + 1)}],
    }))
    .unwrap()
}

pub(crate) fn network(number: u32) -> Network {
    serde_json::from_value(json!({
        "id": format!("net_{number}"), "name": format!("muster-shop-{number}"), "bridge": format!("mst{number}"),
        "project_id": "prj_1", "project": "shop", "subnet": format!("10.208.{number}.0/24"),
        "gateway": format!("10.208.{number}.1"),
    }))
    .unwrap()
}

pub(crate) fn volume(number: u32) -> Volume {
    let (id, name) = (format!("vol_{number}"), format!("muster-data-{number}"));
    serde_json::from_value(json!({"id": id, "name": name})).unwrap()
}

pub(crate) fn file(number: u32) -> File {
    let id = format!("fil_{number}");
    let mut file: File = serde_json::from_value(json!({"id": id, "sha256": "00", "size_bytes": 0})).unwrap();
    file.inline_b64 = Some(Secret::new(""));
    file
}

/// Returns a state with `replicas` replicas of one service in one network.
pub(crate) fn state(replicas: u32) -> DesiredState {
    let mut state = DesiredState::empty("epoch", 1);
    state.networks.push(network(1));
    state.replicas = (1..=replicas).map(replica).collect();
    state
}

/// Replicas that should run.
pub(crate) fn running(state: &DesiredState) -> BTreeSet<Item> {
    let desired_replicas = state.replicas.iter().filter(|spec| spec.desired == DesiredRun::Running);
    desired_replicas.map(|spec| Item::Replica(spec.replica_id.clone())).collect()
}

/// Asserts that the printed plan equals `expected`, ignoring indentation.
pub(crate) fn assert_plan(sim: &Simulation, expected: &str) {
    let rendered = sim.plan().to_string();
    let rendered: Vec<&str> = rendered.lines().map(str::trim).collect();
    let expected: Vec<&str> = expected.trim().lines().map(str::trim).collect();
    assert_eq!(rendered, expected, "\n{}", sim.plan());
}
