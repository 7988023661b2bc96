//! A thousand random rollouts, of good and bad revisions, under all kinds of traffic and outages.

use std::collections::BTreeMap;

use fastrand::Rng;

use super::collector::{Flaw, Outage, Pipeline, Traffic};
use super::fleet::{End, Scenario};
use crate::assignment::delivery::Signal;

const ROLLOUTS: u64 = 1000;

fn pipelines(rng: &mut Rng) -> Vec<Pipeline> {
    let names = [
        (Signal::Logs, "filelog", "otlp"),
        (Signal::Metrics, "hostmetrics", "otlp"),
        (Signal::Logs, "filelog/shop", "otlp/shop"),
    ];
    let count = rng.usize(1..=names.len());
    let pipeline = |(signal, receiver, exporter)| {
        let traffic = match rng.u8(..10) {
            0..4 => Traffic::Steady,
            4..7 => Traffic::Scraped([15, 30, 60, 60, 120][rng.usize(..5)]),
            7..9 => Traffic::Bursty(rng.i64(20..=120)),
            _ => Traffic::Idle,
        };
        Pipeline { has_queue: rng.u8(..10) > 0, ..Pipeline::new(signal, receiver, exporter, traffic) }
    };
    names.into_iter().take(count).map(pipeline).collect()
}

/// Changes one pipeline, which has traffic if any has.
fn revise(before: &[Pipeline], is_good: bool, rng: &mut Rng) -> Vec<Pipeline> {
    let busy: Vec<_> = (0..before.len()).filter(|index| before[*index].traffic != Traffic::Idle).collect();
    let (mut after, index) = (before.to_vec(), rng.choice(busy).unwrap_or(0));
    let old = before[index];
    after[index] = match (is_good, rng.u8(..6)) {
        (true, 0) => Pipeline { exporter: "otlp/new", ..old },
        (true, 1) => Pipeline { receiver: "otlp/new", ..old },
        (true, 2) => Pipeline { kept: 30, ..old },
        (true, 3) => Pipeline { batch: 45, ..old },
        (true, 4) if matches!(old.traffic, Traffic::Scraped(_)) => {
            Pipeline { traffic: Traffic::Scraped(180), ..old }
        }
        (true, _) => old,
        (false, 0) => old.with(Flaw::WrongKey),
        (false, 1) => old.with(Flaw::DeadEndpoint),
        (false, 2) => old.with(Flaw::DropsAll),
        (false, 3) => old.with(Flaw::NoInput),
        (false, 4) => Pipeline { exporter: "otlp/new", ..old.with(Flaw::WrongKey) },
        (false, _) => {
            after.remove(index);
            return after;
        }
    };
    after
}

fn scenario(seed: u64, is_good: bool) -> Scenario {
    let mut rng = Rng::with_seed(seed);
    let before = pipelines(&mut rng);
    let after = revise(&before, is_good, &mut rng);
    let start = rng.i64(-120..200);
    let length = if rng.bool() { rng.i64(10..400) } else { 0 };
    Scenario {
        seed,
        agents: rng.usize(1..=5),
        batch_percent: [34, 50, 50, 100][rng.usize(..4)],
        history: [20, 90, 300, 600][rng.usize(..4)],
        outage: Outage { seconds: start..start + length, is_permanent: rng.u8(..4) == 0 },
        server_restart: (rng.u8(..10) == 0).then(|| rng.i64(1..150)),
        ..Scenario::new(&before, &after)
    }
}

#[test]
fn seeded_rollouts_never_pass_a_bad_revision_and_rarely_roll_back_a_good_one() {
    let mut counts = BTreeMap::new();
    for seed in 0..ROLLOUTS {
        let is_good = seed % 5 < 3;
        let scenario = scenario(seed, is_good);
        let outcome = scenario.run();
        let end = match outcome.end {
            End::Done => "done",
            End::NotJudged => "not judged",
            End::RolledBack(_) => "rolled back",
            End::Waiting(_) => "waiting",
        };
        if matches!((is_good, end), (true, "rolled back" | "waiting") | (false, "done")) {
            println!("{outcome:?} of {scenario:?}");
        }
        *counts.entry((if is_good { "good" } else { "bad" }, end)).or_insert(0) += 1;
    }
    println!("{counts:?}");
    let count = |kind, end| counts.get(&(kind, end)).copied().unwrap_or(0);
    let (good, bad) = (ROLLOUTS * 3 / 5, ROLLOUTS * 2 / 5);
    assert_eq!([count("bad", "done"), count("good", "waiting")], [0, 0]);
    assert!(count("good", "rolled back") * 100 <= good);
    // Refusing to judge would satisfy the above.
    assert!(count("good", "done") * 10 >= good * 8 && count("bad", "rolled back") * 10 >= bad * 6);
}
