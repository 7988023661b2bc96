//! Turns a seed into a script. Each seed leaves out products, features, operations and arguments at random (swarm
//! testing), so that the remaining ones meet often.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;

use super::{Script, Step};
use crate::operation::{self, Operation};
use crate::{fleet, hosting};

/// The ordinary changes, which most seeds have.
const CORE_FEATURES: [&str; 2] = ["deploy", "rollout"];
/// Only every fifth seed has these.
const RARE_FEATURES: [&str; 3] = ["restore", "clock jump", "disaster"];

/// Sequences in which each step acts on what the one before has left, which single random steps rarely do. The notation
/// is that of [`expand`].
const WORKFLOWS: &[&[&str]] = &[
    // A false claim counts after about three minutes, so the next step must not end it sooner.
    &["deploy a-shop team _ plain|no-check", "wait 2m", "wait 2m"],
    &["deploy-database a-shop team _ good", "wait 1m", "roll-back-service a-shop team db", "wait 20s"],
    &[
        "push-project a-shop good",
        "wait 20s",
        "service a-shop team _ _ / scale a-shop team _ _",
        "wait 20s",
        "push-readme a-shop / push-project a-shop _",
        "wait 2m",
        "wait 1m",
    ],
    &["deploy a-shop team good cron", "wait 20s", "set-clock-error _", "wait 2m|8m"],
    &[
        "volume-backup a-shop team _",
        "wait 20s",
        "restore-volume a-shop _ _ / deploy-database a-shop team _ good",
    ],
    &["chat-answers _ _", "deploy a-shop team crash|missing plain / docker _ compose-up", "wait 8m"],
    &["back-up-server", "deploy-database a-shop team _ _", "wait 1m", "restore-server latest _", "wait 1m"],
    &["back-up-server", "roll-out a-base|a-layer _ _ team", "wait 2m", "restore-server latest _", "wait 1m"],
    &[
        "roll-out a-layer good|regional|coupled|reduced|wrong-key _ team",
        "wait 2m",
        "install-agent _ / roll-out a-base _ _ team / unassign a-base _ _",
        "wait 1m",
    ],
    &["roll-out a-base good pause|rollback team", "await-stage _", "backend-outage a _", "wait 2m"],
    &["roll-out a-base _ _ team", "await-stage _", "restart-server _ / agent _ _ / partition-agents _ _"],
    &["backend-outage a _", "wait 1m", "roll-out a-base|a-layer _ _ team", "wait 1m"],
    &["assign-to-ring a-base|a-layer _ _ team", "wait 20s", "label-agents a ring=1 team", "wait 1m"],
];
const WORKFLOWS_PER_SEED: usize = 2;
/// The time before the repairs begin, in which the last faults can raise their alerts.
const ENDINGS: [&str; 3] = ["wait 1s", "wait 2m", "wait 8m"];

/// An operation, with the choices that a seed has left for each argument.
type Template = (&'static Operation, Vec<Vec<&'static str>>);

impl Script {
    /// Generates a seed's script.
    pub fn generate(seed: u64) -> Self {
        let random = &mut Rng::with_seed(seed);
        let mut operations = choose_products(random);
        let is_everyday = !seed.is_multiple_of(5);
        operations.retain(|it| !(is_everyday && RARE_FEATURES.contains(&it.feature)));
        let rates = choose_rates(&operations, random);
        let mut steps = Vec::new();
        let mut pool = Vec::new();
        for &operation in &operations {
            if operation.feature == "time" || random.u32(..5) > 0 {
                let count = operation.weight * rates[operation.feature];
                pool.extend(std::iter::repeat_n(narrow(operation, random), count as usize));
            }
        }
        for _ in 0..random.usize(5..30) {
            let (operation, choices) = &pool[random.usize(..pool.len())];
            steps.push(Step { operation, arguments: choices.iter().map(|it| pick(it, random)).collect() });
        }
        for _ in 0..WORKFLOWS_PER_SEED {
            // At the start, no earlier fault is in its way.
            let position = if random.bool() { 0 } else { random.usize(..=steps.len()) };
            steps.splice(position..position, choose_workflow(&operations, random));
        }
        if operations.iter().any(|it| it.feature == "deploy") && (is_everyday || random.bool()) {
            steps.splice(..0, ["keep-records", "wait 5s"].map(|it| expand(it, random)));
        }
        steps.push(expand(pick(&ENDINGS, random), random));
        Self { seed, steps }
    }
}

fn pick(choices: &[&'static str], random: &mut Rng) -> &'static str {
    choices[random.usize(..choices.len())]
}

/// The shared operations, with those of one product or of both.
fn choose_products(random: &mut Rng) -> Vec<&'static Operation> {
    let omitted = match random.u32(..5) {
        0 | 1 => fleet::operations(),
        2 | 3 => hosting::operations(),
        _ => Vec::new(),
    };
    operation::all().filter(|it| it.weight > 0 && omitted.iter().all(|other| other.name != it.name)).collect()
}

/// The steps of a workflow that needs only these operations.
fn choose_workflow(operations: &[&'static Operation], random: &mut Rng) -> Vec<Step> {
    loop {
        let lines = WORKFLOWS[random.usize(..WORKFLOWS.len())];
        let steps: Vec<_> = lines.iter().map(|line| expand(line, random)).collect();
        if steps.iter().all(|step| operations.iter().any(|it| it.name == step.operation.name)) {
            return steps;
        }
    }
}

/// How often each feature is used; 0 leaves it out.
fn choose_rates(operations: &[&'static Operation], random: &mut Rng) -> BTreeMap<&'static str, u32> {
    let features: BTreeSet<_> = operations.iter().map(|it| it.feature).collect();
    let share = [15, 30, 60][random.usize(..3)];
    let mut rate = |feature| match feature {
        "time" => random.u32(1..=4),
        _ if CORE_FEATURES.contains(&feature) => random.u32(0..=4),
        _ if random.u32(..100) < share => random.u32(1..=4),
        _ => 0,
    };
    features.into_iter().map(|feature| (feature, rate(feature))).collect()
}

/// Limits some of an operation's arguments to a few choices.
fn narrow(operation: &'static Operation, random: &mut Rng) -> Template {
    let mut narrow = |choices: &&[&'static str]| match random.u32(..3) {
        0 => (0..3).map(|_| pick(choices, random)).collect(),
        _ => choices.to_vec(),
    };
    (operation, operation.arguments.iter().map(&mut narrow).collect())
}

/// Parses a step in which `_` stands for any choice, and `a|b` for one of those. ` / ` separates alternative steps.
pub(crate) fn expand(line: &'static str, random: &mut Rng) -> Step {
    let mut words = pick(&Vec::from_iter(line.split(" / ")), random).split(' ');
    let name = words.next().unwrap();
    let operation = operation::all().find(|it| it.name == name).unwrap();
    let choose = |(word, choices): (&'static str, &&[&'static str])| match word {
        "_" => pick(choices, random),
        _ if word.contains('|') => pick(&Vec::from_iter(word.split('|')), random),
        _ => word,
    };
    Step { operation, arguments: words.zip(operation.arguments).map(choose).collect() }
}
