//! Sizes: the bytes of a source, floods of larger records, and what smaller ones save.

use super::rules::only_problem;
use super::*;
use crate::usage::meter::Sampled;

fn sampling() -> World {
    let mut world = World::new(MONDAY);
    world.join(1, "prod");
    world.meter(1).is_sampling = true;
    world
}

/// Sends 360 records a minute, of which the Collector samples a few.
fn of_size(bytes: f64) -> impl FnMut(&mut World) {
    move |world| {
        let (now, sample) = (world.now, Sampled { records: 14.0, bytes: 14.0 * bytes });
        world.meter(1).sample([(logs("cart"), sample)].into(), now);
        world.send(1, "cart", Severity::Info, 180);
    }
}

#[test]
fn records_that_grow_thirty_times_are_a_flood_and_earlier_bytes_keep_their_size() {
    let mut world = sampling();
    world.run(20, of_size(210.0));
    world.run(5, of_size(6300.0));
    let message = only_problem(&world, Rule::SourceFlooding);
    let expected = "The service cart sends 30 times as many bytes of log records as before: 3.3 GB a day.";
    assert!(message.starts_with(expected), "{message}");
    world.restart_server();
    world.run(1, of_size(6300.0));
    only_problem(&world, Rule::SourceFlooding);
    let sent = 360.0 * (20.0 * 210.0 + 6.0 * 6300.0);
    for by in [By::Source, By::Host] {
        let table = world.table(by, days(1));
        assert!((table.bytes / sent - 1.0).abs() < 0.03 && table.rows[0].is_size_measured, "{table:?}");
    }
    world.run(6, of_size(210.0));
    assert_eq!(world.problems(), []);
}

#[test]
fn a_first_measurement_is_no_flood_and_applies_to_the_records_before_it() {
    let mut world = sampling();
    world.run(10, |world| world.send(1, "cart", Severity::Info, 180));
    assert!(!world.table(By::Source, days(1)).rows[0].is_size_measured);
    for _ in 0..10 {
        world.run(1, of_size(6300.0));
        assert_eq!(world.subjects(), []);
    }
    assert_eq!(world.table(By::Source, days(1)).bytes, 20.0 * 360.0 * 6300.0);
}

#[test]
fn bytes_are_near_the_truth_when_one_request_in_thirteen_is_sampled() {
    for seed in 0..5 {
        let (mut random, mut world) = (fastrand::Rng::with_seed(seed), sampling());
        let (mut requests, mut sent) = (0, 0.0);
        world.run(30, |world| {
            for _ in 0..150 {
                // One record in twenty has a stack trace.
                let count = random.u64(1..20);
                let bytes: f64 = (0..count).map(|_| if random.u8(..20) == 0 { 4000.0 } else { 200.0 }).sum();
                requests += 1;
                if requests % 13 == 0 {
                    let (now, sample) = (world.now, Sampled { records: count as f64, bytes });
                    world.meter(1).sample([(logs("cart"), sample)].into(), now);
                }
                world.send(1, "cart", Severity::Info, count);
                sent += bytes;
            }
        });
        let counted = world.table(By::Source, days(1)).bytes;
        assert!(f64::abs(counted / sent - 1.0) < 0.15, "seed {seed}: {counted} of {sent}");
        assert_eq!(world.subjects(), [], "seed {seed}");
    }
}

#[test]
fn a_rollout_that_shrinks_records_saves_bytes() {
    let mut world = sampling();
    world.run(10, of_size(1000.0));
    world.start_rollout(2, &[]);
    world.run(2, of_size(400.0));
    world.end_rollout();
    world.run(8, of_size(400.0));
    let savings = world.ledger.marks().next().unwrap().savings.clone().unwrap();
    let [(id, before, after)] = savings.changes[..] else { panic!("{savings:?}") };
    assert_eq!((before, after, savings.saved_bytes[&id]), (360.0, 360.0, 360.0 * 600.0));
}
