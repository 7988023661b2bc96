//! A month of sources with daily and weekly rhythms, jobs and changing pods, in which some steady sources fail.

use std::f64::consts::TAU;

use fastrand::Rng;

use super::*;

const AGENTS: u8 = 4;
/// A steady source that stops must have its alert by then. Its condition comes before the rule's delay.
const DEADLINE: Duration = Duration::from_mins(10);
/// Each with its day and hour. They last 40 minutes.
const FAILURES: [(&str, f64, f64); 5] = [
    ("api", 2.0, 15.2),
    ("exporter", 5.0, 3.4),
    ("office", 9.0, 11.1),
    ("api", 19.0, 4.3),
    ("slow", 24.0, 20.6),
];

/// Records a minute, at `day` days after a Monday's midnight. `luck` is the same all day, and differs between sources.
fn rate(name: &str, day: f64, luck: f64) -> f64 {
    let (hour, is_weekend) = (day.fract() * 24.0, day % 7.0 >= 5.0);
    let daylight = ((hour - 8.0) / 24.0 * TAU).sin();
    let between = |from: f64, to: f64, rate: f64| if (from..to).contains(&hour) { rate } else { 0.0 };
    match name {
        "api" => (3000.0 + 2600.0 * daylight) * if is_weekend { 0.4 } else { 1.0 },
        "exporter" => 600.0,
        "slow" => 12.0,
        // Nobody uses it at night.
        "shop" => (2000.0 * (daylight + 0.5)).max(0.0),
        "forum" => (8.0 * (daylight + 0.7)).max(0.0),
        "trickle" => 0.5,
        // Scaled to zero outside office hours.
        "office" if is_weekend => 0.0,
        "office" => between(8.0, 18.0, 900.0),
        "backup" => between(2.0, 2.6 + luck, 4000.0),
        "etl" => {
            between(23.0, 24.0, 20_000.0) + between(0.0, 0.5 + 3.0 * luck, 20_000.0) * f64::from(day >= 1.0)
        }
        "report" => between(6.0, 12.0, 300.0) * f64::from(day % 7.0 >= 6.0),
        "hourly" => f64::from(hour.fract() < 0.2) * 1500.0,
        "ci" => between(9.0 + 8.0 * luck, 9.8 + 8.0 * luck, 2500.0),
        // It works three times as hard while the backup runs.
        "database" => 400.0 + between(2.0, 2.6, 800.0),
        _ => 0.0,
    }
}

fn poisson(random: &mut Rng, mean: f64) -> u64 {
    if mean > 30.0 {
        return (mean + (random.f64() + random.f64() - 1.0) * (6.0 * mean).sqrt()) as u64;
    }
    let mut product = 1.0;
    let draws = std::iter::repeat_with(|| random.f64()).take_while(|draw| {
        product *= draw;
        product > (-mean).exp()
    });
    draws.count() as u64
}

/// Returns the false alerts, and how long each failure took to alert.
fn play(seed: u64, start: Duration) -> (Vec<String>, Vec<Duration>) {
    const NAMES: [&str; 13] = [
        "api", "exporter", "slow", "shop", "forum", "trickle", "office", "backup", "etl", "report", "hourly",
        "ci", "database",
    ];
    let (mut random, mut world) = (Rng::with_seed(seed), World::new(MONDAY.after(start)));
    let mut hosts: Vec<u8> = (0..AGENTS).collect();
    hosts.iter().for_each(|host| world.join(*host, "prod"));
    let mut places = NAMES.map(|_| random.usize(..hosts.len()));
    let (mut pod, mut false_alerts, mut delays) = (0, Vec::new(), BTreeMap::new());
    let mut alerts = BTreeMap::new();
    let rules = model::alert::Rules::default();
    let delay = rules.delay(Rule::SourceSilent);
    for _ in 0..30 * 24 * 60 {
        world.pass();
        world.pass();
        let day = world.now.since(MONDAY).as_secs_f64() / 86_400.0;
        let failure = FAILURES
            .iter()
            .position(|(_, on, hour)| (0.0..40.0).contains(&((day - on - hour / 24.0) * 1440.0)));
        // Pods move and get new names, and now and then a host is replaced after a goodbye.
        if failure.is_none() && random.u16(..90) == 0 {
            places[random.usize(..NAMES.len())] = random.usize(..hosts.len());
            pod += 1;
        }
        if failure.is_none() && random.u16(..1000) == 0 {
            let (index, new) = (random.usize(..hosts.len()), hosts.iter().max().unwrap() + 1);
            world.agents.remove(&std::mem::replace(&mut hosts[index], new));
            world.join(new, "prod");
        }
        for (index, name) in
            NAMES.into_iter().enumerate().filter(|(_, name)| failure.is_none_or(|it| FAILURES[it].0 != *name))
        {
            let luck = Rng::with_seed(seed << 16 | (day as u64) << 8 | index as u64).f64();
            world.send(
                hosts[places[index]],
                name,
                Severity::Info,
                poisson(&mut random, rate(name, day, luck)),
            );
        }
        // A name that the supervisor does not recognise as generated.
        world.send(
            hosts[pod % hosts.len()],
            &format!("worker-{pod}"),
            Severity::Info,
            poisson(&mut random, 200.0),
        );
        world.serve();
        if random.u16(..5000) == 0 {
            world.restart_server();
        }
        let problems: Vec<_> = world.subjects().iter().flat_map(Subject::problems).collect();
        for problem in problems.iter().filter(|problem| !alerts.contains_key(&problem.subject)) {
            match failure.filter(|index| problem.subject.contains(FAILURES[*index].0)) {
                Some(index) => {
                    let (_, on, hour) = FAILURES[index];
                    let found_after = Duration::from_secs_f64((day - on - hour / 24.0) * 86_400.0);
                    delays.entry(index).or_insert(found_after + delay);
                }
                None => false_alerts.push(format!("day {day:.2}: {}", problem.summary)),
            }
        }
        alerts.extend(problems.into_iter().map(|problem| (problem.subject, world.now)));
        alerts.retain(|_, seen_at| world.now.since(*seen_at) < rules.resolve_after(Rule::SourceSilent));
    }
    (false_alerts, delays.into_values().collect())
}

/// What is sending when counting begins looks like a steady source until it first stops. So a month that begins in
/// office hours has its false alert on the first evening, and one that begins during two jobs would have two.
fn check(seed: u64, start_hour: u64) {
    let (false_alerts, delays) = play(seed, Duration::from_mins(60 * start_hour + 20));
    assert!(false_alerts.len() <= 1, "seed {seed}, from {start_hour}:20: {false_alerts:#?}");
    assert_eq!(delays.len(), FAILURES.len(), "seed {seed}: {delays:?}");
    assert!(delays.iter().all(|delay| *delay <= DEADLINE), "seed {seed}: {delays:?}");
}

mod full {
    #[test]
    #[ignore = "runs in make test-full"]
    fn so_have_months_that_begin_at_other_hours() {
        for seed in 2..10 {
            super::check(seed, seed * 5 % 22);
        }
    }

    #[test]
    #[ignore = "runs in make test-full"]
    fn a_month_has_at_most_one_false_alert_and_every_failure_alerts_within_ten_minutes() {
        super::check(1, 14);
    }
}
