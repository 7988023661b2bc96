//! An in-memory host that executes plans, with fault injection.

#![allow(dead_code, reason = "each test file uses its own part")]
#![allow(clippy::unwrap_used, reason = "these are tests, though no function here is one")]

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use host_proto::desired::{DesiredRun, File, Network, ReplicaSpec, Volume};
use host_proto::id::ReplicaId;
use host_proto::{DesiredState, Moment, Secret};
use reconcile::executor::Executor;
use reconcile::{
    Action, Actual, AllowedActions, Container, EngineObjects, FileStatus, Item, Observed, Phase, Plan,
    RetryState, Run, Step, StepError, StepErrorKind, plan,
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
            let mut executor =
                Executor { desired: &self.desired, actual: &mut self.actual, next_id: &mut self.next_id };
            executor.apply(action).map_err(|text| StepError { text, kind: StepErrorKind::Retry })?;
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
