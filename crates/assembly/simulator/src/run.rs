//! Plays one script. A process plays only one, so that global state cannot carry over.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use server_base::lock;
use server_base::simulation::Simulation;
use tokio::time::Instant;

use crate::api::describe;
use crate::scramble;
use crate::script::Script;
use crate::violation::{Invariant, Violation, Violations};
use crate::world::World;
use crate::{alerts, hosting, routes};

/// The longest that an operation may take.
const STEP_LIMIT: Duration = Duration::from_hours(2);
/// The time in which everything must converge after the last step.
const RECOVERY_LIMIT: Duration = Duration::from_mins(45);
const RECOVERY_INTERVAL: Duration = Duration::from_secs(30);
/// The wall clock at the start of every run: 2027-01-04, 02:50 UTC.
const START: i64 = 1_799_031_000;

/// When the run began, and whether its trace is printed.
static TRACE: OnceLock<(Instant, bool)> = OnceLock::new();
static DIGEST: AtomicU64 = AtomicU64::new(0);
static SHOWN: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());

/// The result of a run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcome {
    pub violation: Option<Violation>,
    /// The number of steps that were played.
    pub steps: usize,
    pub simulated_millis: u64,
    /// The write routes that succeeded.
    pub routes: BTreeSet<String>,
    /// A hash of every traced event and its time. Two runs of one script have the same.
    pub digest: u64,
    /// The number of scrambled texts that the server showed.
    pub scrambled: usize,
}

/// Adds a line to the trace.
#[expect(clippy::print_stderr, reason = "the trace is for a person")]
pub(crate) fn trace(line: std::fmt::Arguments<'_>) {
    let Some((since, is_printed)) = TRACE.get() else { return };
    let line = scramble::readable(&format!("{:9.3} {line}", since.elapsed().as_secs_f64()));
    let hash =
        BuildHasherDefault::<DefaultHasher>::default().hash_one((DIGEST.load(Ordering::Relaxed), &line));
    DIGEST.store(hash, Ordering::Relaxed);
    if *is_printed {
        eprintln!("{line}");
    }
}

/// Prints what the server shows about an object whenever that changes. It is not part of the digest.
#[expect(clippy::print_stderr, reason = "the trace is for a person")]
pub(crate) fn trace_shown(subject: std::fmt::Arguments<'_>, object: &Value) {
    let Some((since, true)) = TRACE.get() else { return };
    let description = describe(object);
    if lock(&SHOWN).insert(subject.to_string(), description.clone()).as_ref() != Some(&description) {
        eprintln!("{:9.3}     {subject}: {description}", since.elapsed().as_secs_f64());
    }
}

/// Plays a script, then ends all faults and waits for everything to converge.
pub fn play(script: &Script, is_traced: bool) -> Outcome {
    let (violations, mut outcome) = (Violations::default(), Outcome::default());
    simulate(script.seed, is_traced, &violations, play_steps(script, &violations, &mut outcome));
    Outcome {
        violation: violations.first(),
        digest: DIGEST.load(Ordering::Relaxed),
        scrambled: scramble::count(),
        ..outcome
    }
}

/// Runs `play` on a paused clock, with the seed's randomness.
pub(crate) fn simulate(seed: u64, is_traced: bool, violations: &Violations, play: impl Future<Output = ()>) {
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let reporter = violations.clone();
    // The server survives a panic in a task, so it would otherwise go unnoticed.
    std::panic::set_hook(Box::new(move |panic| {
        let place = panic.location().map(|it| format!("panic in {}", it.file())).unwrap_or_default();
        reporter.report(Invariant::NoCrash, &place, panic.to_string());
    }));
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    let run = async {
        Simulation::install(time::OffsetDateTime::from_unix_timestamp(START).unwrap(), seed);
        TRACE.get_or_init(|| (Instant::now(), is_traced));
        play.await;
    };
    let local = tokio::task::LocalSet::new();
    let _ =
        std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| local.block_on(&runtime, Box::pin(run))));
    drop(local);
    runtime.shutdown_background();
}

async fn play_steps(script: &Script, violations: &Violations, outcome: &mut Outcome) {
    let started_at = Instant::now();
    let names: Vec<_> =
        hosting::operations().iter().map(|it| it.name).chain(["push-project", "trespass"]).collect();
    let has_projects = script.steps.iter().any(|step| names.contains(&step.operation.name));
    let mut world = World::start(script.seed, has_projects, violations.clone()).await;
    world.faults.snapshots.push(world.server.copy_data());
    for step in script.steps.iter().take_while(|_| violations.first().is_none()) {
        trace(format_args!("> {step}"));
        if tokio::time::timeout(STEP_LIMIT, (step.operation.run)(&mut world, &step.arguments)).await.is_err()
        {
            violations.report(Invariant::Convergence, "a command waits for ever", step.to_string());
        }
        alerts::note_breakages(&mut world);
        outcome.steps += 1;
    }
    outcome.routes =
        world.api.writes.borrow().iter().filter_map(|(method, path)| routes::find(method, path)).collect();
    world.conclude_checks().await;
    trace(format_args!("> recovery"));
    let deadline = Instant::now() + RECOVERY_LIMIT;
    while violations.first().is_none() {
        let pending = world.recover().await;
        let Some(first) = pending.first() else { break };
        if Instant::now() >= deadline {
            let check = first.split(':').next().unwrap_or_default();
            violations.report(Invariant::Convergence, check, pending.join("; "));
        }
        world.wait(RECOVERY_INTERVAL).await;
    }
    world.conclude_checks().await;
    outcome.simulated_millis = u64::try_from(started_at.elapsed().as_millis()).unwrap();
}
