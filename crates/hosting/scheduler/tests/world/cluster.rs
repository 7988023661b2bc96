//! Several hosts on a virtual clock: the real failover monitor, scheduler and reconciler over in-memory engines.
//! Safety is asserted after every pass of every host.

#[path = "../../../../host/reconcile/tests/planner/world/mod.rs"]
pub(super) mod agent;

use std::collections::{BTreeMap, BTreeSet};

use host_proto::id::{HostId, NetworkId, ReplicaId, VolumeId};
use host_proto::{DesiredState, Moment};
use hosting_model::hosting::{Address, HostMode, NetworkPlacement, Phase, Replica, VolumePlacement};
use hosting_model::service::Scale;
use model::RunningTime;
use reconcile::report::{CrashLoopDetector, ReportContext, reports};
use reconcile::{ContainerState, Observed, StepErrorKind};
use scheduler::failover::{Monitor, Timers};
use scheduler::mobility::{StatefulReplicas, check_fence};
use scheduler::{Change, HostInputs, HostView, Presence, desired_state};

use super::Sim;
use crate::controller::next_changes;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Link {
    Up,
    Cut,
    PoweredOff,
}

struct Machine {
    agent: agent::Simulation,
    link: Link,
    last_seen: Option<Moment>,
    started: BTreeMap<ReplicaId, i64>,
    /// The project version that its last idle pass saw.
    settled: Option<u64>,
    failing_passes: u8,
}

pub(crate) struct Cluster {
    pub(crate) sim: Sim,
    pub(crate) views: Vec<HostView>,
    machines: Vec<Machine>,
    monitor: Monitor,
    server_started: Moment,
    /// Services in the order in which their containers were stopped.
    pub(crate) stops: Vec<String>,
}

impl Cluster {
    pub(crate) fn new(hosts: u8) -> Self {
        let mut sim = Sim::new();
        std::sync::Arc::make_mut(&mut sim.host.host.facts).docker.as_mut().unwrap().host_access = Some(false);
        let network = sim.snapshot.networks.remove(0);
        let (mut views, mut machines) = (Vec::new(), Vec::new());
        for number in 0..hosts {
            let mut view = sim.host.clone();
            view.host.id = HostId::generate(1, [number; 10]);
            view.host.name = format!("h{number}");
            sim.snapshot.networks.push(NetworkPlacement {
                id: NetworkId::generate(1, [number; 10]),
                host_id: view.host.id.clone(),
                subnet: format!("10.208.{number}.0/24").parse().unwrap(),
                ..network.clone()
            });
            views.push(view);
            machines.push(Machine {
                agent: agent::Simulation::new(DesiredState::empty("e", 0)),
                link: Link::Up,
                last_seen: None,
                started: BTreeMap::new(),
                settled: None,
                failing_passes: 0,
            });
        }
        Self {
            sim,
            views,
            machines,
            monitor: Monitor::default(),
            server_started: Moment(0),
            stops: Vec::new(),
        }
    }

    fn now(&self) -> Moment {
        Moment(self.sim.now.cast_unsigned())
    }

    pub(crate) fn link(&mut self, host: usize, link: Link) {
        let machine = &mut self.machines[host];
        machine.link = link;
        machine.settled = None;
        if link == Link::PoweredOff {
            machine.started.clear();
            for container in machine.agent.containers().iter_mut().filter(|it| it.is_active()) {
                container.state = ContainerState::Exited;
            }
        }
    }

    pub(crate) fn mode(&mut self, host: usize, mode: HostMode) {
        self.views[host].host.mode = mode;
        self.machines[host].settled = None;
    }

    /// Fails the next `passes` reconcile passes that have work to do.
    pub(crate) fn fail_engine(&mut self, host: usize, passes: u8) {
        self.machines[host].failing_passes = passes;
    }

    /// Restarts the server; only stored state survives.
    pub(crate) fn restart_server(&mut self) {
        self.server_started = self.now();
        self.monitor = Monitor::new(Timers::default(), self.now());
        self.views
            .iter()
            .filter(|it| it.failed_over)
            .for_each(|it| self.monitor.fail_over(it.host.id.clone()));
        self.machines.iter_mut().for_each(|it| it.last_seen = None);
    }

    pub(crate) fn check_fence(&self, host: usize) -> Result<(), String> {
        let host = &self.views[host].host;
        check_fence(&self.sim.snapshot, host, StatefulReplicas::StartEmpty, &self.views)
            .map_err(|refusal| refusal.to_string())
    }

    pub(crate) fn is_reachable(&self, host: usize) -> bool {
        self.monitor.is_reachable(&self.views[host].host.id)
    }

    /// The running containers of a service, with their hosts.
    pub(crate) fn running(&self, service: &str) -> Vec<(usize, ReplicaId)> {
        let id = &self.sim.snapshot.service(service).unwrap().id;
        let mut running = Vec::new();
        for (host, machine) in self.machines.iter().enumerate() {
            let Observed::Known(containers) = &machine.agent.actual.containers else { continue };
            let active = containers.iter().filter(|it| it.is_active() && it.service_id == *id);
            running.extend(active.map(|it| (host, it.replica_id.clone())));
        }
        running
    }

    pub(crate) fn hosts_of(&self, service: &str) -> Vec<usize> {
        self.running(service).into_iter().map(|(host, _)| host).collect()
    }

    pub(crate) fn is_converged(&self) -> bool {
        let snapshot = &self.sim.snapshot;
        snapshot.deployment.is_none()
            && snapshot.replicas.iter().all(|it| snapshot.is_working(it))
            && snapshot
                .services
                .iter()
                .all(|it| self.running(&it.name).len() == snapshot.desired(it).count as usize)
    }

    pub(crate) fn converge(&mut self) {
        for _ in 0..300 {
            self.tick(5);
            if self.is_converged() {
                return self.sim.assert_converged();
            }
        }
        let replicas = self.sim.snapshot.replicas.iter();
        let replicas: Vec<_> =
            replicas.map(|it| (&it.service_id, it.number, it.phase, it.state(), &it.host_id)).collect();
        panic!("did not converge: {replicas:?}");
    }

    pub(crate) fn run(&mut self, seconds: u32) {
        (0..seconds).for_each(|_| self.tick(1));
    }

    pub(crate) fn tick(&mut self, seconds: i64) {
        self.sim.now += seconds * 1000;
        (0..self.machines.len()).for_each(|host| self.reconcile_host(host));
        self.update_presence();
        for _ in 0..16 {
            let changes = next_changes(&self.sim.snapshot, &self.views, RunningTime(self.sim.now));
            if changes.is_empty() {
                return;
            }
            changes.into_iter().for_each(|change| self.apply(change));
        }
        panic!("the scheduler keeps changing its mind");
    }

    fn update_presence(&mut self) {
        let now = self.now();
        let mut silent = BTreeMap::new();
        for (view, machine) in self.views.iter_mut().zip(&mut self.machines) {
            if machine.link == Link::Up {
                machine.last_seen = Some(now);
            }
            let since = machine.last_seen.unwrap_or(self.server_started);
            silent.extend((machine.link != Link::Up).then(|| (view.host.id.clone(), since)));
            view.presence = match (now.since(since) < Timers::default().offline_after, machine.last_seen) {
                (true, Some(_)) => Presence::Online,
                (true, None) => Presence::Awaited,
                (false, _) => Presence::Offline,
            };
        }
        self.monitor.tick(now, &silent, self.views.len() - silent.len());
        self.views.iter_mut().for_each(|view| view.failed_over = self.monitor.is_failed_over(&view.host.id));
    }

    fn apply(&mut self, change: Change) {
        self.sim.snapshot.project.version += 1;
        if let Change::Phase { replica_id, phase: Phase::Draining | Phase::Removing } = &change {
            self.assert_may_retire(replica_id);
        }
        let Change::Add { service_id, release_id, number, host_id, phase } = change else {
            return self.sim.apply(change);
        };
        let (now, snapshot) = (RunningTime(self.sim.now), &mut self.sim.snapshot);
        let serial = snapshot.project.version;
        let mut random = [0; 10];
        random[2..].copy_from_slice(&serial.to_be_bytes());
        for spec in &snapshot.releases[&release_id].spec.shared.volumes {
            match snapshot.volumes.iter().find(|it| it.spec.name == spec.name) {
                Some(placement) => assert_eq!(placement.host_id, host_id, "a replica left its volume"),
                None => snapshot.volumes.push(VolumePlacement {
                    id: VolumeId::generate(1, random),
                    project_id: snapshot.project.id.clone(),
                    host_id: host_id.clone(),
                    spec: spec.clone(),
                    state: Default::default(),
                    pending_deletion: false,
                    created_at: now,
                }),
            }
        }
        let network = snapshot.networks.iter().find(|it| it.host_id == host_id).unwrap();
        let mut free = (network.subnet.first() + 2..)
            .map(|ip| Address { network_id: network.id.clone(), ip: ip.into() });
        let address =
            free.find(|address| snapshot.replicas.iter().all(|it| it.addresses[0] != *address)).unwrap();
        snapshot.replicas.push(Replica {
            id: ReplicaId::generate(1, random),
            service_id,
            release_id,
            host_id,
            number,
            phase,
            phase_since: now,
            addresses: vec![address],
            created_at: now,
            report: None,
            reported_since: None,
            history: Default::default(),
        });
    }

    /// A serving replica is retired only for a successor that serves or, stop-first, is ready to start.
    fn assert_may_retire(&self, id: &ReplicaId) {
        let snapshot = &self.sim.snapshot;
        let replica = snapshot.replica(id).unwrap();
        let is_needed = replica.number <= snapshot.desired(snapshot.service_of(replica).unwrap()).count;
        let mut others = snapshot
            .replicas_of(&replica.service_id)
            .filter(|it| it.number == replica.number && it.id != *id);
        let succeeded = others
            .any(|it| it.phase == Phase::Serving || (it.phase == Phase::Preparing && it.has_container()));
        assert!(replica.phase != Phase::Serving || !is_needed || succeeded, "{id} has no successor");
    }

    /// One reconcile pass of a host, from its cache if it is cut off.
    fn reconcile_host(&mut self, host: usize) {
        // The server sends the state again to get a current report.
        if !scheduler::unconfirmed(&self.sim.snapshot, RunningTime(self.sim.now)).is_empty() {
            self.machines[host].settled = None;
        }
        let now = self.now();
        let (machine, view, snapshot) = (&mut self.machines[host], &self.views[host], &self.sim.snapshot);
        if machine.link == Link::PoweredOff || machine.settled == Some(snapshot.project.version) {
            return;
        }
        let fresh = machine.link == Link::Up;
        machine.agent.now = now;
        machine.agent.fresh = fresh;
        if fresh {
            machine.agent.desired = desired_state(&HostInputs {
                host: &view.host,
                epoch: "e",
                generation: 1,
                projects: std::slice::from_ref(snapshot),
                files: &BTreeMap::new(),
                registries: &[],
                unknown: 0,
            });
        }
        let plan = machine.agent.plan();
        machine.settled = (plan.is_idle() && plan.held.is_empty()).then_some(snapshot.project.version);
        if !plan.is_idle() {
            let fails = machine.failing_passes > 0;
            machine.failing_passes = machine.failing_passes.saturating_sub(1);
            machine.agent.execute(plan, &mut |_| fails.then_some(StepErrorKind::Retry));
        }
        let active = machine.agent.containers().iter().filter(|it| it.is_active());
        let active: BTreeSet<_> = active.map(|it| it.replica_id.clone()).collect();
        for (id, _) in machine.started.extract_if(.., |id, _| !active.contains(id)) {
            let replica = snapshot.replica(&id).unwrap();
            let ordered = replica.phase == Phase::Removing || view.host.mode == HostMode::Maintenance;
            assert!(fresh && ordered, "{id} was stopped wrongly");
            self.stops.push(snapshot.service_of(replica).unwrap().name.clone());
        }
        for id in active {
            machine.started.entry(id).or_insert(self.sim.now);
        }
        for service in &snapshot.services {
            let spec = &snapshot.desired(service).release.unwrap().spec;
            let is_exclusive = spec.scale == Scale::Singleton || spec.claims().next().is_some();
            assert!(!is_exclusive || self.running(&service.name).len() <= 1, "{} runs twice", service.name);
        }
        if fresh {
            self.report(host);
        }
    }

    fn report(&mut self, host: usize) {
        let Machine { agent, started, .. } = &self.machines[host];
        let inputs = ReportContext {
            desired: Some(&agent.desired),
            actual: &agent.actual,
            plan: &agent.plan(),
            retries: &agent.retries,
            crashes: &CrashLoopDetector::default(),
            now: agent.now,
        };
        let (reports, now) = (reports(&inputs).unwrap(), RunningTime(self.sim.now));
        let snapshot = &mut self.sim.snapshot;
        super::containers::confirm(snapshot, &self.views[host].host.id, now.0);
        snapshot.replicas.retain_mut(|replica| {
            if replica.host_id != self.views[host].host.id {
                return true;
            }
            let Some(mut report) = reports.iter().find(|it| it.replica_id == replica.id).cloned() else {
                return replica.phase != Phase::Removing;
            };
            report.started_at = started.get(&replica.id).map(|at| format!("{at:020}"));
            if replica.report.as_ref() != Some(&report) {
                replica.history.record(replica.report.as_ref(), &report, now);
                replica.report = Some(report);
                replica.reported_since = Some(now);
                snapshot.project.version += 1;
            }
            true
        });
    }
}
