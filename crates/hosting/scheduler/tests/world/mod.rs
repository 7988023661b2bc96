//! A simulated host and control plane on a virtual clock. Scheduler decisions are applied as the store would apply
//! them.

pub(crate) mod canary;
pub(crate) mod cluster;
mod containers;
pub(crate) mod editor;
mod engine;
mod invariants;
pub(crate) mod site;
mod spec_builder;
mod stable;
mod watch;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use host_proto::DesiredState;
use host_proto::desired::Section;
use host_proto::id::{HostId, NetworkId, ProjectId, ReleaseId, ReplicaId, ServiceId};
use host_proto::message::{DockerFacts, Facts};
use host_proto::report::{ItemResult, ItemState, ReplicaState};
use hosting_model::hosting::{
    Address, Deployment, DeploymentId, DeploymentItem, DeploymentStage, DeploymentState, Host, HostMode,
    ItemOutcome, NetworkPlacement, Phase, Project, ProjectSnapshot, Release, Replica, Service,
};
use model::RunningTime;
use scheduler::jobs::JobStep;
use scheduler::traffic::ProjectTraffic;
use scheduler::{Change, Decision, HostInputs, HostSubnets, HostView, Observed, Presence, desired_state};
pub(crate) use spec_builder::{SpecBuilder, spec};
use spec_builder::{mount, network};

pub(crate) use self::containers::{Behavior, Fault};
use self::engine::Engine;
use crate::controller;

fn host(id: &HostId) -> Host {
    let facts = Facts { docker: Some(DockerFacts::default()), memory_bytes: 1 << 33, ..Facts::default() };
    Host {
        id: id.clone(),
        name: "h1".to_owned(),
        machine_id: String::new(),
        instance_id: String::new(),
        wg_public_key: String::new(),
        mesh_ip: Ipv4Addr::LOCALHOST,
        labels: BTreeMap::new(),
        facts: facts.into(),
        agent_version: String::new(),
        mode: HostMode::Normal,
        allowed_paths: Vec::new(),
        adopting: false,
        epoch: None,
        generation: 0,
        maintenance_since: None,
        joined_at: RunningTime(0),
        last_seen: None,
        version: 1,
    }
}

type Observer = Box<dyn Fn(&Sim)>;

pub(crate) struct Sim {
    now: i64,
    id_counter: u8,
    pub(crate) snapshot: ProjectSnapshot,
    host: HostView,
    behaviors: BTreeMap<String, Behavior>,
    observer: Option<Observer>,
    pub(crate) last_deployment: Option<Deployment>,
    acknowledges: bool,
    engine: Engine,
    pub(crate) traffic: canary::Traffic,
    /// Whether a backup is running.
    pub(crate) is_transferring: bool,
    jobs: JobStep,
    visitors: ProjectTraffic,
}

impl Sim {
    pub(crate) fn new() -> Self {
        let id = HostId::generate(1, [1; 10]);
        let host = host(&id);
        let project_id = ProjectId::generate(1, [1; 10]);
        let network = network(false);
        let snapshot = ProjectSnapshot {
            project: Project {
                classification: Default::default(),
                id: project_id.clone(),
                name: "shop".to_owned(),
                networks: vec![network.clone()],
                volumes: Vec::new(),
                created_at: RunningTime(0),
                version: 1,
            },
            services: Vec::new(),
            releases: BTreeMap::new(),
            replicas: Vec::new(),
            jobs: Vec::new(),
            networks: vec![NetworkPlacement {
                id: NetworkId::generate(1, [1; 10]),
                project_id,
                host_id: id,
                spec: network,
                subnet: "10.208.0.0/24".parse().unwrap(),
            }],
            volumes: Vec::new(),
            deployment: None,
            adoption: None,
        };
        let host = HostView {
            retires: false,
            host,
            presence: Presence::Online,
            engine_down: false,
            failed_over: false,
            mesh_failed: false,
            memory: None,
            replicas: 0,
            ports: BTreeMap::new(),
            foreign_ports: std::collections::BTreeSet::new(),
            unknown: 0,
            leftover_volumes: None,
            inventory: None,
            items: Vec::new(),
            subnets: HostSubnets::new("10.208.0.0/20".parse().unwrap()),
            routes: scheduler::Routes::new(),
            isolated: scheduler::IsolatedNetworks::new(),
            drained: scheduler::Drained::new(),
            idle: Default::default(),
        };
        Self {
            now: 1_000_000,
            id_counter: 0,
            snapshot,
            host,
            behaviors: BTreeMap::new(),
            observer: None,
            last_deployment: None,
            acknowledges: true,
            engine: Engine::default(),
            traffic: canary::Traffic::default(),
            is_transferring: false,
            jobs: JobStep::default(),
            visitors: ProjectTraffic::new(),
        }
    }

    /// A host that is not online neither sends reports nor receives state.
    pub(crate) fn presence(&mut self, presence: Presence) {
        self.host.presence = presence;
    }

    /// Simulates a connected host agent whose engine is unreachable.
    pub(crate) fn engine_down(&mut self, is_down: bool) {
        self.host.engine_down = is_down;
    }

    /// Reports the host's available memory, and what each existing replica uses.
    pub(crate) fn sample_memory(&mut self, available_bytes: u64, used_bytes: u64) {
        let replica_bytes =
            self.snapshot.replicas.iter().map(|replica| (replica.id.clone(), used_bytes)).collect();
        self.host.memory = Some(scheduler::HostMemory { available_bytes, replica_bytes }.into());
    }

    /// Stops the host from removing anything, as after a restore.
    pub(crate) fn adopting(&mut self) {
        self.host.host.adopting = true;
    }

    /// Runs until the deployment ends, without waiting for the host to converge.
    pub(crate) fn end(&mut self) {
        self.run_until(|sim| sim.snapshot.deployment.is_none());
        self.observer = None;
    }

    /// Sets whether the host acknowledges its desired state.
    pub(crate) fn acknowledges(&mut self, enabled: bool) {
        self.acknowledges = enabled;
    }

    /// The routes that the host reported as applied.
    pub(crate) fn applied_routes(&self) -> scheduler::Routes {
        self.host.routes.clone()
    }

    /// Whether the desired route of a host port has any upstream.
    pub(crate) fn has_upstreams(&self, port: u16) -> bool {
        let routes = self.desired().routes;
        routes.iter().any(|route| route.listen_port == Some(port) && !route.upstreams.is_empty())
    }

    pub(crate) fn now(&self) -> i64 {
        self.now
    }

    /// Makes the host report that this port is already in use.
    pub(crate) fn occupy_port(&mut self, port: u16) {
        let routes = self.desired().routes;
        let on_port = routes.into_iter().filter(|route| route.listen_port == Some(port));
        self.host.items = on_port
            .map(|route| ItemResult {
                section: Section::Routes,
                id: route.id.to_string(),
                name: format!("port {port}/tcp"),
                state: ItemState::Failed,
                error: Some("address already in use".to_owned()),
                attempts: 1,
                retry_in_ms: None,
            })
            .collect();
    }

    pub(crate) fn set_behavior(&mut self, image: &str, behavior: Behavior) {
        self.behaviors.insert(image.to_owned(), behavior);
    }

    /// Sets a callback that runs after every step of the next deployment.
    pub(crate) fn watch(&mut self, watch: impl Fn(&Self) + 'static) {
        self.observer = Some(Box::new(watch));
    }

    fn random(&mut self) -> (u64, [u8; 10]) {
        self.id_counter += 1;
        (u64::try_from(self.now).unwrap() * 256 + u64::from(self.id_counter), [self.id_counter; 10])
    }

    pub(crate) fn deploy(&mut self, specs: &[(&str, SpecBuilder)]) {
        self.observer = None;
        let mut items = Vec::new();
        for (name, SpecBuilder(spec)) in specs {
            if self.snapshot.service(name).is_none() {
                let (ms, random) = self.random();
                let id = ServiceId::generate(ms, random);
                let project_id = self.snapshot.project.id.clone();
                let created_at = RunningTime(self.now);
                self.snapshot.services.push(Service {
                    id,
                    project_id,
                    name: (*name).to_owned(),
                    current: None,
                    created_at,
                });
            }
            let service = self.snapshot.service(name).unwrap().clone();
            let (ms, random) = self.random();
            let release = Release {
                id: ReleaseId::generate(ms, random),
                service_id: service.id.clone(),
                number: 0,
                container_hash: scheduler::hash::container_hash(&spec.container, &BTreeMap::new()).unwrap(),
                spec: spec.clone(),
                files: BTreeMap::new(),
                author: String::new(),
                message: String::new(),
                created_at: RunningTime(self.now),
            };
            let (from, to) = (service.current.clone(), Some(release.id.clone()));
            items.push(DeploymentItem {
                service_id: service.id,
                service_name: service.name,
                from,
                to,
                outcome: ItemOutcome::Waiting,
                canary: spec.canary.iter().flat_map(|it| it.pending_stages()).collect(),
                replaces: None,
            });
            self.snapshot.releases.insert(release.id.clone(), release);
        }
        for service in &self.snapshot.services {
            let exists = service.current.is_some() || self.snapshot.replicas_of(&service.id).next().is_some();
            if exists && !specs.iter().any(|(name, _)| *name == service.name) {
                let from = service.current.clone();
                items.push(DeploymentItem {
                    service_id: service.id.clone(),
                    service_name: service.name.clone(),
                    from,
                    to: None,
                    outcome: ItemOutcome::Waiting,
                    canary: Vec::new(),
                    replaces: None,
                });
            }
        }
        self.snapshot.deployment = Some(Deployment {
            id: DeploymentId(1),
            project_id: self.snapshot.project.id.clone(),
            state: DeploymentState::Running,
            stage: DeploymentStage::Updating,
            failure: None,
            items,
            created_by: String::new(),
            message: String::new(),
            created_at: RunningTime(self.now),
            finished_at: None,
            aborted: false,
            watch: Default::default(),
            data: Default::default(),
        });
    }

    /// Deploys one service, and leaves the others alone, as a restart does.
    pub(crate) fn deploy_only(&mut self, name: &str, spec: SpecBuilder) {
        self.deploy(&[(name, spec)]);
        self.snapshot.deployment.as_mut().unwrap().items.truncate(1);
    }

    /// Replaces the only service by one of another name.
    pub(crate) fn rename(&mut self, name: &str, spec: SpecBuilder) {
        self.deploy(&[(name, spec)]);
        let items = &mut self.snapshot.deployment.as_mut().unwrap().items;
        items[0].replaces = Some(items[1].service_id.clone());
    }

    /// The current specification of each service.
    pub(crate) fn current(&self) -> Vec<(&'static str, SpecBuilder)> {
        let named = |name: &str| ["a", "b", "c"].into_iter().find(|it| *it == name).unwrap();
        let release = |service: &Service| {
            let id = service.current.as_ref()?;
            Some((named(&service.name), SpecBuilder(self.snapshot.releases[id].spec.clone())))
        };
        self.snapshot.services.iter().filter_map(release).collect()
    }

    /// What the controller would have loaded. Only the latest deployment is watched.
    fn observed(&self) -> Observed<'_> {
        let mut observed = Observed {
            hosts: std::slice::from_ref(&self.host),
            jobs: self.jobs.clone(),
            traffic: self.visitors.clone(),
            is_transferring: self.is_transferring,
            ..Observed::default()
        };
        if !self.is_deploying() {
            observed.watched = Some((self.last_deployment.as_slice(), &self.snapshot));
        }
        let mut ingress = controller::no_ingress(&self.snapshot);
        ingress.canaries = self.canary_reports();
        observed.ingress = Some(ingress);
        observed
    }

    /// Asserts that the project's own hosts give the same decision as all hosts, unless it asks for those.
    fn decide<T>(&self, read: impl FnOnce(Decision<'_>) -> T) -> T {
        let now = RunningTime(self.now);
        let mut other = self.host.clone();
        other.host.id = HostId::generate(1, [2; 10]);
        other.host.name = "h2".to_owned();
        other.presence = Presence::Offline;
        let all = [self.host.clone(), other];
        let hosts_project = |view: &&HostView| self.snapshot.hosts().contains(&view.host.id);
        let project_hosts: Vec<HostView> = all.iter().filter(hosts_project).cloned().collect();
        let observed = Observed { hosts: &project_hosts, ..self.observed() };
        let with_all_hosts = Observed { all_hosts: Some(all.to_vec()), ..observed.clone() };
        let [lazy, eager] =
            [observed, with_all_hosts].map(|it| controller::decide(&self.snapshot, it, &all, now));
        assert_eq!(lazy, eager);
        read(eager)
    }

    /// Runs one controller pass and advances the host by 250 ms.
    fn tick(&mut self) {
        for _ in 0..16 {
            self.host.subnets.managed = self.snapshot.networks.iter().map(|it| it.subnet).collect();
            let changes = self.decide(controller::changes_of);
            if changes.is_empty() {
                break;
            }
            changes.into_iter().for_each(|change| self.apply(change));
            if let Some(watch) = &self.observer {
                watch(self);
            }
        }
        self.now += 250;
        self.simulate_requests();
        self.advance_containers();
        if let Some(watch) = &self.observer {
            watch(self);
        }
    }

    fn apply(&mut self, change: Change) {
        let now = RunningTime(self.now);
        match change {
            Change::Add { service_id, release_id, number, host_id, phase } => {
                let (ms, random) = self.random();
                let placement = self.place_network();
                let [a, b, c, _] = placement.subnet.base().octets();
                self.snapshot.replicas.push(Replica {
                    id: ReplicaId::generate(ms, random),
                    service_id,
                    release_id,
                    host_id,
                    number,
                    phase,
                    phase_since: now,
                    addresses: vec![Address {
                        network_id: placement.id,
                        ip: Ipv4Addr::new(a, b, c, self.id_counter),
                    }],
                    created_at: now,
                    report: None,
                    reported_since: None,
                    history: Default::default(),
                });
            }
            Change::Phase { replica_id, phase } => {
                let state = self.snapshot.deployment.as_ref().map(|deployment| deployment.state);
                let is_rolling_back = state == Some(DeploymentState::RollingBack);
                let replica = self.snapshot.replicas.iter_mut().find(|it| it.id == replica_id).unwrap();
                let returns = is_rolling_back && (replica.phase, phase) == (Phase::Draining, Phase::Serving);
                assert!(phase > replica.phase || returns, "a phase goes back");
                if phase == Phase::Starting {
                    // The container already exists and starts now.
                    replica.created_at = now;
                }
                replica.phase = phase;
                replica.phase_since = now;
            }
            Change::Adopt { replica_id, release_id } => {
                self.snapshot.replicas.iter_mut().find(|it| it.id == replica_id).unwrap().release_id =
                    release_id;
            }
            Change::ReleaseSubnet { network_id, .. } => {
                let released = self.snapshot.networks.iter().find(|it| it.id == network_id).unwrap();
                self.host.subnets.refused.push(released.subnet);
                self.snapshot.networks.retain(|it| it.id != network_id);
            }
            Change::PinImage { .. } | Change::RecordVolume { .. } => panic!("this host reports neither"),
            Change::EndAdoption { .. } => panic!("this host has nothing to adopt"),
            Change::Forget(id) => self.snapshot.replicas.retain(|it| it.id != id),
            Change::Item { service_id, outcome } => {
                let deployment = self.latest_deployment();
                deployment.items.iter_mut().find(|it| it.service_id == service_id).unwrap().outcome = outcome;
            }
            Change::Canary { service_id, stages } => {
                let deployment = self.latest_deployment();
                deployment.items.iter_mut().find(|it| it.service_id == service_id).unwrap().canary = stages;
            }
            Change::Watch(watch) => self.latest_deployment().watch = watch,
            Change::Stage(stage) => self.latest_deployment().stage = stage,
            Change::Data(data) => {
                let deployment = self.latest_deployment();
                if deployment.stage == DeploymentStage::Data && !data.is_pending() {
                    deployment.stage = DeploymentStage::Updating;
                }
                deployment.data = *data;
            }
            Change::Keep { service_id, release_id } => {
                self.snapshot.services.iter_mut().find(|it| it.id == service_id).unwrap().current =
                    release_id;
            }
            Change::Deployment { state, failure } => self.transition(state, failure),
        }
    }

    pub(crate) fn steps(&mut self, count: u32) {
        (0..count).for_each(|_| self.tick());
    }

    pub(crate) fn run_until(&mut self, done: impl Fn(&Self) -> bool) {
        for _ in 0..4000 {
            if done(self) {
                return;
            }
            self.tick();
        }
        panic!("it does not come to an end: {:#?}", self.snapshot);
    }

    pub(crate) fn finish(&mut self) {
        self.run_until(|sim| sim.snapshot.deployment.is_none());
        self.observer = None;
        self.run_until(|sim| sim.snapshot.replicas.iter().all(|it| it.phase == Phase::Serving));
        self.steps(40);
    }

    pub(crate) fn state(&self) -> DeploymentState {
        self.last_deployment.as_ref().unwrap().state
    }

    pub(crate) fn reason(&self) -> String {
        self.last_deployment.as_ref().unwrap().failure.as_ref().map(ToString::to_string).unwrap_or_default()
    }

    fn replicas_of(&self, service: &str) -> impl Iterator<Item = &Replica> {
        let id = self.snapshot.service(service).map(|it| it.id.clone());
        self.snapshot.replicas.iter().filter(move |it| Some(&it.service_id) == id.as_ref())
    }

    /// Counts replicas whose container is running or should be.
    pub(crate) fn count(&self, service: &str) -> usize {
        let is_preparing = |it: &Replica| it.phase == Phase::Preparing;
        self.replicas_of(service)
            .filter(|it| it.state() != ReplicaState::Removed && !is_preparing(it))
            .count()
    }

    /// Counts replicas of an image that have a container in any state.
    pub(crate) fn created(&self, service: &str, image: &str) -> usize {
        let has_image =
            |it: &&Replica| self.snapshot.releases[&it.release_id].spec.container.image.short() == image;
        self.replicas_of(service).filter(has_image).filter(|it| it.has_container()).count()
    }

    pub(crate) fn serving(&self, service: &str) -> usize {
        self.replicas_of(service).filter(|it| it.phase == Phase::Serving && it.is_ready()).count()
    }

    pub(crate) fn ids(&self, service: &str) -> Vec<ReplicaId> {
        self.replicas_of(service).map(|it| it.id.clone()).collect()
    }

    pub(crate) fn images(&self, service: &str) -> Vec<String> {
        self.replicas_of(service)
            .map(|it| self.snapshot.releases[&it.release_id].spec.container.image.short())
            .collect()
    }

    /// The images of replicas in a phase.
    pub(crate) fn images_in(&self, service: &str, phase: Phase) -> Vec<String> {
        let image = |it: &Replica| self.snapshot.releases[&it.release_id].spec.container.image.short();
        self.replicas_of(service).filter(|it| it.phase == phase).map(image).collect()
    }

    pub(crate) fn is_deploying(&self) -> bool {
        self.snapshot.deployment.is_some()
    }

    /// Adds a mount of an unplaced volume to the service's releases.
    pub(crate) fn mount_unplaced_volume(&mut self, service: &str, volume: &str) {
        let id = self.snapshot.service(service).unwrap().id.clone();
        for release in self.snapshot.releases.values_mut().filter(|it| it.service_id == id) {
            release.spec.container.mounts.push(mount(volume));
        }
    }

    pub(crate) fn phase(&self, id: &ReplicaId) -> Phase {
        self.snapshot.replica(id).unwrap().phase
    }

    pub(crate) fn in_phase(&self, phase: Phase) -> usize {
        self.snapshot.replicas.iter().filter(|it| it.phase == phase).count()
    }

    pub(crate) fn desired(&self) -> DesiredState {
        desired_state(&HostInputs {
            host: &self.host.host,
            epoch: "e",
            generation: 1,
            projects: std::slice::from_ref(&self.snapshot),
            files: &BTreeMap::new(),
            registries: &[],
            unknown: 0,
        })
    }

    pub(crate) fn assert_converged(&self) {
        for service in &self.snapshot.services {
            let release = service.current.as_ref().map(|id| &self.snapshot.releases[id]);
            let expected = release.map_or(0, |it| it.spec.scale.count());
            assert_eq!(self.replicas_of(&service.name).count(), expected as usize, "{}", service.name);
            for replica in self.replicas_of(&service.name) {
                let actual = &self.snapshot.releases[&replica.release_id];
                assert_eq!(Some(&actual.container_hash), release.map(|it| &it.container_hash));
            }
        }
    }
}
