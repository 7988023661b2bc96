//! A model test of `scheduler::decide`. Seeded deployments meet bad releases, jobs, data steps, slow schema readings, a
//! stuck ingress, full networks, outages and aborts, and every decision must keep the rules.

use std::collections::BTreeSet;

use fastrand::Rng;
use hosting_model::hosting::{
    DataStage, Deployment, DeploymentStage, DeploymentState, ItemOutcome, Phase, Reading, Reload,
};
use hosting_model::service::Order;
use model::RunningTime;
use scheduler::migration::looks_first;
use scheduler::{Change, Presence};

use super::{Behavior, Fault, Sim, SpecBuilder, spec};
use crate::controller;

/// After this many seconds, nothing stands in a deployment's way any more.
const TROUBLE_SECONDS: u32 = 40;
const SEEDS: u64 = 120;
/// The short run stops after this many, once it has reached every stage and final state.
const MIN_SEEDS: u64 = 12;

struct Model {
    sim: Sim,
    random: Rng,
    is_ingress_stuck: bool,
    lacks_addresses: bool,
    /// The stages and final states that were reached.
    seen: BTreeSet<&'static str>,
}

impl Model {
    fn new(seed: u64) -> Self {
        let mut random = Rng::with_seed(seed);
        let order = if random.bool() { Order::StopFirst } else { Order::StartFirst };
        let count = random.u32(1..3);
        let services = |version: u32| -> [(&str, SpecBuilder); 2] {
            ["a", "b"].map(|name| {
                let service =
                    spec(&format!("{name}:{version}")).with_health_check().replicas(count).order(order);
                (name, service.with(|spec| spec.update.deadline_ms = Some(60_000)))
            })
        };
        let mut sim = Sim::new();
        sim.deploy(&services(1));
        sim.end();
        let late = Behavior::FailsAfter(20_000, Fault::Exits(3));
        let behaviors = [Behavior::NoImage, Behavior::Unhealthy, Behavior::Exits, late];
        if let Some(behavior) = behaviors.get(random.usize(..6)) {
            sim.set_behavior(if random.bool() { "a:2" } else { "b:2" }, *behavior);
        }
        sim.deploy(&services(2));
        if random.bool() {
            sim.read_schema("a", Some("1"), None);
            sim.latest_deployment().data.schemas[0].after = Reading::NotBegun;
        }
        let deployment = sim.latest_deployment();
        deployment.data.stage =
            [DataStage::Done, DataStage::BackingUp, DataStage::Preparing][random.usize(..3)];
        if deployment.data.stage == DataStage::Preparing {
            let (from, into) = ("data".to_owned(), "data".to_owned());
            deployment.data.reloads.push(Reload { service: "a".to_owned(), from, into, backup: None });
        }
        deployment.stage = deployment.state.first_stage(&deployment.data);
        if random.u8(..3) == 0 {
            let service = deployment.items[1].service_id.clone();
            sim.jobs.held.insert(service, "a job".to_owned());
        }
        Self { sim, random, is_ingress_stuck: false, lacks_addresses: false, seen: BTreeSet::new() }
    }

    /// Lets the world outside the scheduler change.
    fn disturb(&mut self, is_calm: bool) {
        let Self { sim, random, .. } = self;
        let mut flip = |state: bool| !is_calm && state != (random.u8(..12) == 0);
        self.is_ingress_stuck = flip(self.is_ingress_stuck);
        self.lacks_addresses = flip(self.lacks_addresses);
        let is_offline = !is_calm && random.u8(..100) == 0;
        sim.presence(if is_offline { Presence::Offline } else { Presence::Online });
        if !is_calm && random.u8(..200) == 0 {
            sim.abort();
        }
        let deployment = sim.latest_deployment().clone();
        let has_progress = is_calm || random.u8(..8) == 0;
        // Jobs wait for the data steps, and hold services only in a running deployment.
        if has_progress || deployment.state != DeploymentState::Running {
            sim.jobs.held.clear();
        }
        let mut data = deployment.data.clone();
        if has_progress && data.is_pending() {
            data.stage = DataStage::Done;
        } else if has_progress && deployment.stage == DeploymentStage::Examining && looks_first(&deployment) {
            let fingerprint = random.u8(1..3).to_string();
            data.schemas[0].after = Reading::Read([("app.db".to_owned(), fingerprint)].into());
        }
        sim.apply(Change::Data(Box::new(data)));
    }

    fn decide(&self) -> Vec<Change> {
        let sim = &self.sim;
        let mut observed = sim.observed();
        observed.lacks_addresses = self.lacks_addresses;
        if self.is_ingress_stuck {
            let replicas = sim.snapshot.replicas.iter().map(|replica| (&replica.id, "h1"));
            observed.ingress.as_mut().unwrap().undrained.extend(replicas);
        }
        let hosts = observed.hosts;
        controller::changes_of(controller::decide(&sim.snapshot, observed, hosts, RunningTime(sim.now)))
    }

    fn check(&self, deployment: &Deployment, change: &Change) {
        let snapshot = &self.sim.snapshot;
        let held = &self.sim.jobs.held;
        let is_examined = deployment.stage == DeploymentStage::Examining && self.sim.is_deploying();
        match change {
            Change::Add { service_id, release_id, phase, .. } => {
                assert!(!self.lacks_addresses && !is_examined);
                let is_new = deployment.item(service_id).unwrap().to.as_ref() == Some(release_id);
                assert!(!is_new || !held.contains_key(service_id), "a service does not wait for its job");
                if is_new && deployment.data.is_pending() {
                    assert_eq!(*phase, Phase::Preparing, "a new release starts on the old data");
                }
            }
            Change::Phase { replica_id, phase } => {
                assert!(!is_examined && !deployment.data.is_pending(), "a replica changes too early");
                let replica = snapshot.replica(replica_id).unwrap();
                let has_successor =
                    snapshot.replicas_of(&replica.service_id).any(|it| it.phase == Phase::Serving);
                let is_stopped = (replica.phase, *phase) == (Phase::Draining, Phase::Removing);
                assert!(!(is_stopped && has_successor && self.is_ingress_stuck), "it still gets requests");
            }
            Change::Deployment { state: DeploymentState::Done, .. } => {
                assert!(held.is_empty() && !deployment.data.is_pending(), "it is done too early");
                for replica in snapshot.replicas.iter().filter(|replica| replica.phase != Phase::Removing) {
                    let target = deployment.item(&replica.service_id).unwrap().to.as_ref();
                    assert_eq!((replica.phase, Some(&replica.release_id)), (Phase::Serving, target));
                }
            }
            Change::Deployment { state: DeploymentState::RollingBack | DeploymentState::Failed, failure } => {
                assert!(!looks_first(deployment), "it is decided before the schemas are read");
                assert!(failure.is_some());
            }
            _ => {}
        }
    }

    fn run_second(&mut self) {
        for round in 0.. {
            self.sim.host.subnets.managed = self.sim.snapshot.networks.iter().map(|it| it.subnet).collect();
            let deployment = self.sim.latest_deployment().clone();
            self.seen.insert(deployment.stage.as_str());
            let has_failed = deployment.items.iter().any(|it| matches!(it.outcome, ItemOutcome::Failed(_)));
            let is_undecided =
                has_failed && matches!(deployment.state, DeploymentState::Running | DeploymentState::Done);
            let first_stage = deployment.state.first_stage(&deployment.data);
            assert_eq!(deployment.stage, if is_undecided { DeploymentStage::Examining } else { first_stage });
            let changes = self.decide();
            if changes.is_empty() {
                break;
            }
            assert!(round < 16, "the scheduler keeps changing its mind: {changes:?}");
            changes.iter().for_each(|change| self.check(&deployment, change));
            changes.into_iter().for_each(|change| self.sim.apply(change));
        }
        self.sim.now += 1000;
        self.sim.advance_containers();
    }
}

/// Returns the stages and the final state that a seed's deployment has reached.
fn play(seed: u64) -> BTreeSet<&'static str> {
    let mut model = Model::new(seed);
    for second in 0.. {
        let is_calm = second >= TROUBLE_SECONDS;
        model.disturb(is_calm);
        model.run_second();
        let is_examined = model.sim.latest_deployment().stage == DeploymentStage::Examining;
        if is_calm && !model.sim.is_deploying() && !is_examined {
            break;
        }
        assert!(second < 600, "it does not end: {:#?}", model.sim.snapshot);
    }
    model.seen.insert(model.sim.state().as_str());
    model.seen
}

#[test]
fn every_decision_keeps_the_rules_and_every_deployment_ends() {
    let stages = DeploymentStage::ALL.map(DeploymentStage::as_str);
    let all: BTreeSet<_> = stages.into_iter().chain(["done", "failed", "rolled back"]).collect();
    let mut seen = BTreeSet::new();
    for seed in 0..SEEDS {
        if seed >= MIN_SEEDS && seen == all {
            break;
        }
        println!("seed {seed}");
        seen.extend(play(seed));
    }
    assert_eq!(seen, all);
}

mod full {
    #[test]
    #[ignore = "runs in make test-full"]
    fn every_decision_keeps_the_rules_on_further_seeds() {
        for seed in super::MIN_SEEDS..super::SEEDS {
            println!("seed {seed}");
            super::play(seed);
        }
    }
}
