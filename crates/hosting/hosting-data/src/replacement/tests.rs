//! Interrupts every configuration at every step, with the real machine, runner and edits on a model of one volume.

mod model;

pub(crate) use model::empty_project;
use model::{BACKUP, Fault, World};

use super::{Config, Disposal, Judge, Method};

/// More than an undisturbed move and its way back take.
const FAULTY_STEPS: usize = 14;
const MAX_STEPS: usize = 60;

fn configurations() -> Vec<Config> {
    let mut all = vec![Config { method: Method::Sync, judge: Judge::MoveBack, old_data: Disposal::Trash }];
    for method in [Method::Unpack, Method::LoadBeside, Method::LoadInPlace] {
        for (judge, old_data) in [
            (Judge::Report, Disposal::Keep),
            (Judge::Report, Disposal::Trash),
            (Judge::Revert, Disposal::Keep),
            (Judge::Deployment, Disposal::Keep),
        ] {
            all.push(Config { method, judge, old_data });
        }
    }
    for has_swap in [false, true] {
        for judge in [Judge::Report, Judge::Revert] {
            all.push(Config { method: Method::SwitchBack { has_swap }, judge, old_data: Disposal::Keep });
        }
    }
    all
}

/// Runs a replacement to its end, with faults before the given steps. The world checks the data after each one.
fn run(config: Config, faults: &[(usize, Fault)]) -> World {
    let mut world = World::new(config, format!("{config:?} with {faults:?}"));
    for step in 0..MAX_STEPS {
        for (_, fault) in faults.iter().filter(|(at, _)| *at == step) {
            world.suffer(*fault);
        }
        if world.has_ended() && faults.iter().all(|(at, _)| *at <= step) {
            world.check_end();
            return world;
        }
        world.step();
    }
    panic!("{} does not end", world.name);
}

#[test]
fn without_a_fault_every_configuration_ends_on_the_new_data() {
    for config in configurations() {
        let world = run(config, &[]);
        assert!(world.has_succeeded(), "{}", world.name);
        assert_eq!(world.live_rows().contains(&BACKUP), config.method != Method::Sync, "{}", world.name);
        assert_eq!(
            world.volumes_in_trash(),
            usize::from(config.old_data == Disposal::Trash),
            "{}",
            world.name
        );
    }
}

#[test]
fn after_one_fault_at_any_step_the_old_data_or_the_whole_new_data_is_in_use() {
    for config in configurations() {
        let mut failures = 0;
        for at in 0..FAULTY_STEPS {
            for fault in Fault::all(at) {
                failures += usize::from(!run(config, &[(at, fault)]).has_succeeded());
            }
        }
        assert!(failures > 0, "{config:?}");
    }
}

#[test]
fn after_two_faults_at_random_steps_that_still_holds() {
    let mut random = fastrand::Rng::with_seed(2);
    for config in configurations() {
        for _ in 0..600 {
            let faults = [(); 2].map(|()| {
                let at = random.usize(..FAULTY_STEPS);
                (at, random.choice(Fault::all(at)).unwrap())
            });
            run(config, &faults);
        }
    }
}

#[test]
fn a_move_whose_services_do_not_start_returns_with_their_writes() {
    let world = run(configurations()[0], &[(0, Fault::DoesNotStart)]);
    assert!(!world.has_succeeded());
    assert_eq!(world.live_host(), "hst_a");
    assert_eq!(world.volumes_in_trash(), 1, "only the copy on the other host");
}

#[test]
fn a_restore_that_breaks_a_working_site_puts_the_old_data_back_and_deletes_nothing() {
    for config in configurations().into_iter().filter(|config| config.judge == Judge::Revert) {
        let world = run(config, &[(0, Fault::DoesNotStart)]);
        assert!(!world.has_succeeded() && !world.live_rows().contains(&BACKUP), "{}", world.name);
        assert_eq!(world.volumes_in_trash(), 0, "{}", world.name);
    }
}

#[test]
fn a_restore_that_is_cancelled_before_its_switch_keeps_the_old_data_in_use() {
    for config in configurations().into_iter().filter(|config| config.method != Method::Sync) {
        let world = run(config, &[(0, Fault::Cancel)]);
        assert!(!world.has_succeeded() && !world.live_rows().contains(&BACKUP), "{}", world.name);
    }
}

#[test]
fn a_restore_that_the_hosts_have_finished_stays_in_use_when_the_database_returns_to_its_middle() {
    for config in configurations().into_iter().filter(|config| config.method != Method::Sync) {
        // Before the first step, the database does not know the new volume.
        for since in 1..FAULTY_STEPS {
            let world = run(config, &[(FAULTY_STEPS, Fault::HistoryLost { since })]);
            assert!(world.live_rows().contains(&BACKUP), "{}", world.name);
        }
    }
}
