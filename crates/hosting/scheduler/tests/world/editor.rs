//! Simulates a user editing Compose files on two hosts with foreign containers and volumes. Runs the real plan review,
//! scheduler and reconciler over in-memory engines, and checks every container start against the files.

use std::collections::{BTreeMap, BTreeSet};

use host_proto::desired::VolumeOrigin;
use host_proto::id::{HostId, NetworkId, ProjectId, ReplicaId, VolumeId};
use host_proto::inventory::{ForeignContainer, Storage, StorageMount};
use host_proto::{DesiredState, Moment};
use hosting_model::hosting::{
    Address, DeploymentState, NetworkPlacement, Phase, ProjectSnapshot, Replica, VolumePlacement,
};
use hosting_model::service::{Attachment, Condition, NetworkSpec, Order, VolumeSpec};
use model::RunningTime;
use reconcile::report::{CrashLoopDetector, ReportContext, reports};
use reconcile::{Action, Container, StepErrorKind};
use scheduler::place::PlacementFailure;
use scheduler::storage::{Findings, Proposed, review};
use scheduler::{Change, HostInputs, HostView, desired_state, place};

use super::cluster::agent;
use super::{Sim, SpecBuilder, spec};
use crate::controller::next_changes;

/// A Compose file.
#[derive(Debug, Clone, Default)]
pub(crate) struct File {
    pub(crate) project: String,
    pub(crate) network: String,
    pub(crate) services: Vec<Service>,
    /// Maps each volume key to its `name:`.
    pub(crate) volumes: BTreeMap<String, Option<String>>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Service {
    pub(crate) name: String,
    /// An image called `missing` cannot be pulled.
    pub(crate) image: String,
    pub(crate) volumes: BTreeSet<String>,
    pub(crate) start_first: bool,
    /// Whether it depends on the service before it.
    pub(crate) dependent: bool,
}

impl File {
    fn specs(&self) -> Vec<(&str, SpecBuilder)> {
        let builder = |(index, service): (usize, &Service)| {
            let mut builder =
                service.volumes.iter().fold(spec(&service.image), |builder, key| builder.unknown_volume(key));
            if service.dependent && index > 0 {
                builder = builder.depends_on(&self.services[index - 1].name, Condition::Started);
            }
            let volume = |key: &String| VolumeSpec {
                engine_name: self.volumes[key].clone().map(|name| (VolumeOrigin::Named, name)),
                ..VolumeSpec::named(key)
            };
            builder.0.shared.volumes = service.volumes.iter().map(volume).collect();
            builder.0.shared.networks =
                vec![NetworkSpec { name: self.network.clone(), ..NetworkSpec::default() }];
            builder.0.container.networks = vec![
                serde_json::from_value::<Attachment>(serde_json::json!({"network": self.network})).unwrap(),
            ];
            let order = if service.start_first { Order::StartFirst } else { builder.0.default_order() };
            builder.order(order)
        };
        self.services
            .iter()
            .map(|it| it.name.as_str())
            .zip(self.services.iter().enumerate().map(builder))
            .collect()
    }
}

/// The safety rules that are enabled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rules {
    Both,
    /// Exclusive mounts are omitted from the desired state.
    WithoutOneWriter,
    /// Hosts do not report their volumes.
    WithoutInventory,
}

pub(crate) struct Editor {
    rules: Rules,
    projects: BTreeMap<String, Sim>,
    views: Vec<HostView>,
    hosts: Vec<agent::Simulation>,
    now: i64,
    serial: u64,
    /// Number of upcoming stops that fail.
    pub(crate) slow_stops: u8,
    /// The volumes that hold data, by host.
    data: BTreeSet<(usize, String)>,
    /// Pairs of services (`project/service`) that share a volume in one file, with the volume's name or `project-key`.
    shared: BTreeSet<(String, String, String)>,
    /// Volumes that a plan announced as starting empty, as `project-key`.
    announced: BTreeSet<String>,
    pub(crate) violations: Vec<String>,
}

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Plan {
    pub(crate) findings: Findings,
    unplaced: Vec<PlacementFailure>,
}

impl Editor {
    pub(crate) fn new(rules: Rules) -> Self {
        let view = |number: u8| {
            let mut view = Sim::new().host;
            view.host.id = HostId::generate(1, [number; 10]);
            view.host.name = format!("h{number}");
            std::sync::Arc::make_mut(&mut view.host.facts).docker.as_mut().unwrap().host_access = Some(false);
            view
        };
        Self {
            rules,
            projects: BTreeMap::new(),
            views: vec![view(0), view(1)],
            hosts: (0..2).map(|_| agent::Simulation::new(DesiredState::empty("e", 0))).collect(),
            now: 1_000_000,
            serial: 0,
            slow_stops: 0,
            data: BTreeSet::new(),
            shared: BTreeSet::new(),
            announced: BTreeSet::new(),
            violations: Vec::new(),
        }
    }

    /// Creates a foreign volume with data, unless a host already has one of that name.
    pub(crate) fn foreign_volume(&mut self, host: usize, name: &str) {
        if self.data.iter().all(|(_, it)| it != name)
            && self.hosts.iter_mut().all(|it| !it.volumes().managed.values().any(|it| it == name))
        {
            self.hosts[host].volumes().foreign.insert(name.to_owned());
            self.data.insert((host, name.to_owned()));
        }
    }

    /// Starts a foreign container on one of the volumes that hold data.
    pub(crate) fn foreign_container(&mut self, choice: usize) {
        let Some((host, name)) = self.data.iter().nth(choice % self.data.len().max(1)) else { return };
        let mounts = vec![StorageMount { storage: Storage::volume(name, None), ..StorageMount::default() }];
        let container = ForeignContainer {
            name: "foreign".to_owned(),
            running: true,
            mounts,
            ..ForeignContainer::default()
        };
        self.hosts[*host].actual.foreign.push(container);
    }

    pub(crate) fn stop_foreign_containers(&mut self) {
        self.hosts.iter_mut().for_each(|it| it.actual.foreign.clear());
    }

    /// Plans a file and deploys it unless the plan is refused. With `stale`, the plan misses other writers, as if they
    /// had just started.
    pub(crate) fn deploy(&mut self, file: &File, stale: bool) -> Plan {
        self.tick();
        let neighbours: Vec<ProjectSnapshot> = self.projects.values().map(|it| it.snapshot.clone()).collect();
        let id = ProjectId::generate(1, self.random());
        let sim = self.projects.entry(file.project.clone()).or_insert_with(|| {
            let mut sim = Sim::new();
            sim.snapshot.project.id = id;
            sim.snapshot.project.name = file.project.clone();
            sim.snapshot.networks = Vec::new();

            sim
        });
        let before = sim.snapshot.clone();
        sim.now = self.now;
        sim.deploy(&file.specs());
        let snapshot = ProjectSnapshot { deployment: before.deployment.clone(), ..sim.snapshot.clone() };
        let (mut proposed, mut unplaced) = (Vec::new(), Vec::new());
        for item in &sim.snapshot.deployment.as_ref().unwrap().items {
            let (service, release) = (
                snapshot.service(&item.service_name).unwrap(),
                item.to.as_ref().map(|id| &snapshot.releases[id]),
            );
            let placement = release.map(|it| place(&snapshot, service, it, &self.views, &[]));
            unplaced.extend(
                placement.iter().filter(|it| it.host.is_none()).map(scheduler::PlacementResult::failure),
            );
            let host = placement.and_then(|it| it.host);
            proposed.push(Proposed {
                service,
                release,
                hosts: self.views.iter().filter(|it| Some(&it.host.id) == host.as_ref()).collect(),
            });
        }
        let mut findings = review(&snapshot, &proposed, &self.views, &neighbours);
        findings.refusals.retain(|_| !stale);
        match findings.refusals.is_empty() && unplaced.is_empty() {
            true => self.record_plan(file, &findings),
            false => sim.snapshot = before,
        }
        Plan { findings, unplaced }
    }

    fn record_plan(&mut self, file: &File, findings: &Findings) {
        for (key, name) in &file.volumes {
            let private = format!("{}-{key}", file.project);
            if findings
                .destructive
                .iter()
                .chain(&findings.new_volumes)
                .any(|it| it.text.contains(&format!("(`{key}`) starts on a new, empty volume")))
            {
                self.announced.insert(private.clone());
            }
            let users = file.services.iter().filter(|it| it.volumes.contains(key));
            let users: Vec<String> = users.map(|it| format!("{}/{}", file.project, it.name)).collect();
            for (a, b) in
                users.iter().flat_map(|a| users.iter().map(move |b| (a, b))).filter(|_| users.len() > 1)
            {
                self.shared.insert((a.clone(), b.clone(), name.clone().unwrap_or_else(|| private.clone())));
            }
        }
    }

    pub(crate) fn abort(&mut self, project: &str) {
        if let Some(sim) = self.projects.get_mut(project) {
            sim.abort();
        }
    }

    /// Runs until all deployments finish and returns the final state of the project's last one.
    pub(crate) fn settle(&mut self, project: &str) -> Option<DeploymentState> {
        for _ in 0..200 {
            if self.projects.values().all(|it| it.snapshot.deployment.is_none()) {
                return self.projects.get(project)?.last_deployment.as_ref().map(|it| it.state);
            }
            self.tick();
        }
        panic!(
            "a deployment does not end: {:#?}",
            self.projects.values().map(|it| &it.snapshot.replicas).collect::<Vec<_>>()
        );
    }

    /// The running containers of all hosts, as `host project/service`.
    pub(crate) fn running(&mut self) -> Vec<String> {
        let on_host = |(host, agent): (usize, &mut agent::Simulation)| {
            agent
                .containers()
                .iter()
                .filter(|it| it.is_active())
                .map(|it| format!("h{host} {}", service(it)))
                .collect::<Vec<_>>()
        };
        self.hosts.iter_mut().enumerate().flat_map(on_host).collect()
    }

    pub(crate) fn tick(&mut self) {
        self.now += 5_000;
        (0..self.hosts.len()).for_each(|host| self.reconcile_host(host));
        for name in self.projects.keys().cloned().collect::<Vec<_>>() {
            for round in 0.. {
                let changes =
                    next_changes(&self.projects[&name].snapshot, &self.views, RunningTime(self.now));
                if changes.is_empty() {
                    break;
                }
                assert!(round < 16, "the scheduler keeps changing its mind: {changes:?}");
                changes.into_iter().for_each(|change| self.apply(&name, change));
            }
        }
    }

    fn random(&mut self) -> [u8; 10] {
        self.serial += 1;
        let mut random = [0; 10];
        random[2..].copy_from_slice(&self.serial.to_be_bytes());
        random
    }

    fn apply(&mut self, project: &str, change: Change) {
        let randoms: Vec<[u8; 10]> = (0..4).map(|_| self.random()).collect();
        let sim = self.projects.get_mut(project).unwrap();
        sim.now = self.now;
        let Change::Add { service_id, release_id, number, host_id, phase } = change else {
            return sim.apply(change);
        };
        let (now, snapshot) = (RunningTime(self.now), &mut sim.snapshot);
        let (shared, project_id) = (&snapshot.releases[&release_id].spec.shared, &snapshot.project.id);
        for (spec, random) in shared.volumes.iter().zip(&randoms) {
            if !snapshot.volumes.iter().any(|it| it.spec.name == spec.name && it.host_id == host_id) {
                let (id, project_id, host_id) =
                    (VolumeId::generate(1, *random), project_id.clone(), host_id.clone());
                snapshot.volumes.push(VolumePlacement {
                    id,
                    project_id,
                    host_id,
                    spec: spec.clone(),
                    state: Default::default(),
                    pending_deletion: false,
                    created_at: now,
                });
            }
        }
        let is_match = |it: &&NetworkPlacement| it.spec == shared.networks[0] && it.host_id == host_id;
        if !snapshot.networks.iter().any(|it| is_match(&it)) {
            snapshot.networks.push(NetworkPlacement {
                id: NetworkId::generate(1, randoms[0]),
                project_id: project_id.clone(),
                host_id: host_id.clone(),
                spec: shared.networks[0].clone(),
                subnet: format!("10.{}.{}.0/24", 208 + self.serial / 256, self.serial % 256).parse().unwrap(),
            });
        }
        let network = snapshot.networks.iter().find(is_match).unwrap();
        let mut free = (network.subnet.first() + 2..)
            .map(|ip| Address { network_id: network.id.clone(), ip: ip.into() });
        let addresses = vec![
            free.find(|address| snapshot.replicas.iter().all(|it| it.addresses[0] != *address)).unwrap(),
        ];
        let id = ReplicaId::generate(1, randoms[0]);
        let (phase_since, created_at, report, reported_since) = (now, now, None, None);
        snapshot.replicas.push(Replica {
            id,
            service_id,
            release_id,
            host_id,
            number,
            phase,
            phase_since,
            addresses,
            created_at,
            report,
            reported_since,
            history: Default::default(),
        });
    }

    /// Runs one reconcile pass on a host and applies its report.
    fn reconcile_host(&mut self, host: usize) {
        let (agent, view) = (&mut self.hosts[host], &mut self.views[host]);
        let on_host =
            self.projects.values().map(|it| &it.snapshot).filter(|it| it.hosts().contains(&view.host.id));
        let projects: Vec<ProjectSnapshot> = on_host.cloned().collect();
        let files = &BTreeMap::new();
        agent.desired = desired_state(&HostInputs {
            host: &view.host,
            epoch: "e",
            generation: 1,
            projects: &projects,
            files,
            registries: &[],
            unknown: 0,
        });
        if self.rules == Rules::WithoutOneWriter {
            agent.desired.replicas.iter_mut().for_each(|it| it.sole_writer.clear());
        }
        agent.now = Moment(self.now.cast_unsigned());
        let (before, mut plan) = (agent.containers().clone(), agent.plan());
        if !plan.is_idle() {
            agent.execute(plan, &mut |action| match action {
                Action::PullImage { image } if image.contains("missing") => Some(StepErrorKind::Retry),
                Action::Stop { .. } | Action::Kill { .. } if self.slow_stops > 0 => {
                    self.slow_stops -= 1;
                    Some(StepErrorKind::Retry)
                }
                _ => None,
            });
            plan = agent.plan();
        }
        view.inventory = reconcile::takeover::inventory(&agent.desired, &agent.actual)
            .filter(|_| self.rules != Rules::WithoutInventory);
        let (desired, crashes) = (Some(&agent.desired), &CrashLoopDetector::default());
        let reports = reports(&ReportContext {
            desired,
            actual: &agent.actual,
            plan: &plan,
            retries: &agent.retries,
            crashes,
            now: agent.now,
        })
        .unwrap();
        for sim in self.projects.values_mut() {
            super::containers::confirm(&mut sim.snapshot, &view.host.id, self.now);
            sim.snapshot.replicas.retain_mut(|replica| {
                let report = reports.iter().find(|it| it.replica_id == replica.id);
                if let Some(report) = report.filter(|it| replica.report.as_ref() != Some(it)) {
                    replica.history.record(replica.report.as_ref(), report, RunningTime(self.now));
                    replica.report = Some(report.clone());
                    replica.reported_since = Some(RunningTime(self.now));
                }
                replica.host_id != view.host.id || report.is_some() || replica.phase != Phase::Removing
            });
        }
        self.replay(host, before);
    }

    /// Replays the actions of a pass and checks each start against the containers running at that moment.
    fn replay(&mut self, host: usize, mut active: Vec<Container>) {
        active.retain(Container::is_active);
        for action in std::mem::take(&mut self.hosts[host].executed) {
            match action {
                Action::Stop { container, .. }
                | Action::Kill { container }
                | Action::RemoveContainer { container, .. } => {
                    active.retain(|it| it.id != container);
                }
                Action::Start { container } => {
                    let started = self.hosts[host]
                        .containers()
                        .iter()
                        .find(|it| it.id == container || it.name == container)
                        .unwrap()
                        .clone();
                    started.mounts.iter().for_each(|mount| self.check_start(host, &started, mount, &active));
                    active.push(started);
                }
                _ => {}
            }
        }
    }

    fn check_start(&mut self, host: usize, started: &Container, mount: &StorageMount, active: &[Container]) {
        let (name, title) = (mount.storage.volume.clone().unwrap(), service(started));
        let key = format!("{}-{}", title.split('/').next().unwrap(), &mount.target[1..]);
        let volume = if name.starts_with("muster-") { &key } else { &name };
        let uses = |mounts: &[StorageMount]| mounts.iter().any(|it| it.storage == mount.storage);
        let managed = active.iter().filter(|it| uses(&it.mounts)).map(service);
        let managed =
            managed.filter(|other| !self.shared.contains(&(title.clone(), other.clone(), volume.clone())));
        let foreign =
            self.hosts[host].actual.foreign.iter().filter(|it| uses(&it.mounts)).map(|it| it.name.clone());
        self.violations.extend(
            managed.chain(foreign).map(|other| format!("second writer: {title} beside {other} on {name}")),
        );
        if self.data.insert((host, name.clone()))
            && (!self.announced.contains(&key) || self.data.contains(&(1 - host, name.clone())))
        {
            self.violations.push(format!("empty volume: {title} on {name}"));
        }
    }
}

/// `project/service`.
fn service(container: &Container) -> String {
    container.title.rsplit_once('-').unwrap().0.to_owned()
}
