//! Property tests of plans on random hosts and states: plans converge, never touch unmanaged objects, remove nothing
//! without a fresh state, cover every kind of action, and converge despite intermittent failures.

use std::collections::BTreeSet;
use std::mem::{Discriminant, discriminant};
use std::time::Duration;

use crate::world::{Simulation, file, network, replica, state, volume};
use host_proto::DesiredState;
use host_proto::desired::{DesiredRun, Kind, Removals, VolumeState};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;
use reconcile::executor::container;
use reconcile::{Action, ContainerState, FileStatus, Plan, StepErrorKind};

/// A random replica: its desired state and its container's state, if any.
#[derive(Debug, Clone)]
struct ReplicaCase {
    desired: Option<DesiredRun>,
    existing: Option<ContainerState>,
    other_hash: bool,
    attached: bool,
    depends: bool,
    singleton: bool,
}

fn replica_case() -> impl Strategy<Value = ReplicaCase> {
    let desired_run = prop_oneof![
        Just(None),
        Just(Some(DesiredRun::Running)),
        Just(Some(DesiredRun::Running)),
        Just(Some(DesiredRun::Stopped)),
        Just(Some(DesiredRun::Absent)),
    ];
    let existing = prop_oneof![
        Just(None),
        Just(Some(ContainerState::Created)),
        Just(Some(ContainerState::Running)),
        Just(Some(ContainerState::Exited)),
        Just(Some(ContainerState::Dead)),
    ];
    (desired_run, existing, any::<bool>(), any::<bool>(), any::<bool>(), proptest::bool::weighted(0.1))
        .prop_map(|(desired_run, existing, other_hash, attached, depends, singleton)| ReplicaCase {
            desired: desired_run,
            existing,
            other_hash,
            attached,
            depends,
            singleton,
        })
}

/// The random networks, volume, file and image of a host.
#[derive(Debug, Clone)]
struct ResourceCase {
    network_desired: bool,
    network_exists: bool,
    other_network: bool,
    volume: Option<VolumeState>,
    volume_exists: bool,
    file: bool,
    file_status: Option<FileStatus>,
    image_exists: bool,
}

fn resource_case() -> impl Strategy<Value = ResourceCase> {
    let volume = prop_oneof![Just(None), Just(Some(VolumeState::Present)), Just(Some(VolumeState::Delete))];
    let file_status =
        prop_oneof![Just(None), Just(Some(FileStatus::UpToDate)), Just(Some(FileStatus::Outdated))];
    let flags = (any::<bool>(), any::<bool>(), any::<bool>(), any::<bool>(), any::<bool>());
    (flags, volume, any::<bool>(), file_status).prop_map(
        |(
            (network_exists, other_network, volume_exists, file, image_exists),
            volume,
            wanted_network,
            file_status,
        )| ResourceCase {
            network_desired: wanted_network || file,
            network_exists,
            other_network,
            volume,
            volume_exists,
            file,
            file_status,
            image_exists,
        },
    )
}

fn any_simulation() -> impl Strategy<Value = Simulation> {
    (vec(replica_case(), 0..6), resource_case()).prop_map(|(cases, resources)| build(&cases, &resources))
}

fn build(cases: &[ReplicaCase], resources: &ResourceCase) -> Simulation {
    let mut desired = state(0);
    desired.removals = Removals { replicas: 99, volumes: 99, networks: 99, ..Removals::default() };
    if !resources.network_desired {
        desired.networks = vec![network(2)];
    }
    if let Some(state) = resources.volume {
        let confirmation = Some("vol_1".to_owned());
        desired.volumes.push(host_proto::desired::Volume {
            state,
            delete_confirmation: confirmation,
            ..volume(1)
        });
    }
    if resources.file {
        desired.files.push(file(1));
    }
    let mut sim = Simulation::new(desired);
    if resources.network_exists || cases.iter().any(|case| case.existing.is_some() && case.attached) {
        sim.networks().managed.insert("net_1".to_owned(), "muster-shop-1".to_owned());
    }
    if resources.other_network {
        sim.networks().managed.insert("net_7".to_owned(), "muster-shop-7".to_owned());
    }
    sim.networks().foreign.extend(["foreign".to_owned(), "bridge".to_owned()]);
    sim.volumes().foreign.insert("foreign".to_owned());
    if resources.volume_exists {
        sim.volumes().managed.insert("vol_1".to_owned(), "muster-data-1".to_owned());
    }
    sim.files().extend(resources.file_status.map(|observed| ("fil_1".parse().unwrap(), observed)));
    sim.actual.images.extend(resources.image_exists.then(|| "nginx:1".to_owned()));
    for (index, case) in cases.iter().enumerate() {
        add_replica(&mut sim, u32::try_from(index).unwrap() + 1, case);
    }
    sim
}

fn add_replica(sim: &mut Simulation, number: u32, case: &ReplicaCase) {
    let mut spec = replica(number);
    spec.networks[0].network_id = sim.desired.networks[0].id.clone();
    if case.singleton {
        spec.kind = Kind::Singleton;
        spec.service_id = format!("svc_{number}").parse().unwrap();
    }
    if let Some(state) = case.existing {
        let mut entry = container(&spec, &format!("old{number}"));
        entry.state = state;
        if case.other_hash {
            entry.spec_hash = "h0".to_owned();
        }
        if case.attached {
            entry.networks.insert("muster-shop-1".to_owned(), None);
        }
        sim.containers().push(entry);
    }
    if let Some(desired_run) = case.desired {
        spec.desired = desired_run;
        // Depend only on a replica that should run; any other dependency would block forever.
        let before = sim.desired.replicas.last().filter(|before| before.desired == DesiredRun::Running);
        if let (Some(before), true) = (before, case.depends) {
            spec.depends_on.push(before.replica_id.clone());
        }
        sim.desired.replicas.push(spec);
    }
}

fn actions(plan: &Plan) -> impl Iterator<Item = &Action> {
    plan.steps.iter().flat_map(|step| &step.actions)
}

/// Returns the name or id of the existing object that an action operates on.
fn target(action: &Action) -> Option<&str> {
    match action {
        Action::RemoveNetwork { name } | Action::DeleteVolume { name } => Some(name),
        Action::Stop { container, .. }
        | Action::Kill { container }
        | Action::RemoveContainer { container, .. }
        | Action::Start { container }
        | Action::Connect { container, .. } => Some(container),
        _ => None,
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn state_11_executing_a_plan_converges(mut world in any_simulation()) {
        world.settle();
        let plan = world.plan();
        prop_assert!(plan.is_satisfied(), "{plan}");
        let before = world.actual.clone();
        world.settle();
        prop_assert_eq!(before, world.actual);
    }

    #[test]
    fn state_8_actions_never_target_unmanaged_objects(world in any_simulation()) {
        let mut ours: BTreeSet<String> = world.desired.replicas.iter().map(|spec| spec.name.clone()).collect();
        for one in world.actual.containers.known().unwrap() {
            ours.extend([one.id.clone(), one.name.clone()]);
        }
        ours.extend(world.actual.networks.known().unwrap().managed.values().cloned());
        ours.extend(world.actual.volumes.known().unwrap().managed.values().cloned());
        for action in actions(&world.plan()) {
            prop_assert!(target(action).is_none_or(|name| ours.contains(name)), "{action:?}");
        }
    }

    #[test]
    fn state_5_no_destructive_action_without_a_fresh_state_and_no_removal_with_adopt(mut world in any_simulation()) {
        world.fresh = false;
        for action in actions(&world.plan()) {
            prop_assert!(!action.is_destructive(), "{action:?}");
        }
        world.fresh = true;
        world.desired.adopt = true;
        let dead: BTreeSet<String> = world.actual.containers.known().unwrap().iter()
            .filter(|one| one.state == ContainerState::Dead).map(|one| one.id.clone()).collect();
        for action in actions(&world.plan()) {
            let removes = match action {
                Action::RemoveContainer { container, .. } => !dead.contains(container),
                Action::RemoveNetwork { .. } | Action::DeleteVolume { .. } | Action::RemoveFile { .. } => true,
                _ => false,
            };
            prop_assert!(!removes, "{action:?}");
        }
    }

    #[test]
    fn r33_removals_stay_within_the_budget(mut world in any_simulation(), budget in 0_u32..3) {
        world.desired.removals = Removals { replicas: budget, ..Removals::default() };
        let listed: BTreeSet<_> = world.desired.replicas.iter().map(|spec| spec.replica_id.clone()).collect();
        let unlisted: BTreeSet<String> = world.actual.containers.known().unwrap().iter()
            .filter(|one| !listed.contains(&one.replica_id)).map(|one| one.id.clone()).collect();
        let plan = world.plan();
        let removed = actions(&plan)
            .filter(|action| matches!(action, Action::RemoveContainer { container, .. } if unlisted.contains(container)))
            .count();
        prop_assert!(removed <= budget as usize);
        let kept = |action: &Action| !matches!(action, Action::DeleteVolume { .. } | Action::RemoveNetwork { .. });
        let all_kept = actions(&plan).all(kept);
        prop_assert!(all_kept, "{plan}");
    }

    /// STATE-10: faults delay convergence but do not prevent it.
    #[test]
    fn state_10_converges_despite_intermittent_failures(mut world in any_simulation(), seed in any::<u64>()) {
        let mut random = fastrand::Rng::with_seed(seed);
        for _ in 0..30 {
            let plan = world.plan();
            world.execute(plan, &mut |_| match random.u8(0..10) {
                0 | 1 => Some(StepErrorKind::Retry),
                2 => Some(StepErrorKind::Refused),
                3 => Some(StepErrorKind::Unavailable),
                _ => None,
            });
            world.wait(Duration::from_secs(20));
        }
        world.wait(Duration::from_secs(60));
        world.settle();
        prop_assert!(world.plan().is_satisfied(), "{}", world.plan());
    }
}

/// The properties above prove nothing about an action kind that is never generated.
#[test]
fn generator_covers_every_action_kind() {
    let mut runner = TestRunner::deterministic();
    let mut kinds: BTreeSet<String> = BTreeSet::new();
    let mut observed: Vec<Discriminant<Action>> = Vec::new();
    for _ in 0..300 {
        let mut sim = any_simulation().new_tree(&mut runner).unwrap().current();
        for failures in 0..2 {
            let plan = sim.plan();
            for action in actions(&plan) {
                if !observed.contains(&discriminant(action)) {
                    observed.push(discriminant(action));
                    kinds.insert(format!("{action:?}").split([' ', '{']).next().unwrap().to_owned());
                }
            }
            if failures == 0 {
                sim.execute(plan, &mut |action| action.is_destructive().then_some(StepErrorKind::Retry));
                sim.wait(Duration::from_secs(60));
            }
        }
    }
    assert_eq!(kinds.len(), 13, "{kinds:?}");
}

#[test]
fn empty_state_on_empty_host_needs_no_steps() {
    let sim = Simulation::new(DesiredState::empty("epoch", 1));
    assert_eq!(sim.plan().to_string(), "nothing to do\n");
}
