//! The simulator's command line.

#![expect(clippy::print_stdout, reason = "a command prints its result")]

use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Parser;
use simulator::apps::{self, BadRelease};
use simulator::campaign::{Summary, play_in_process, play_observed};
use simulator::models::host::app::Flaw;
use simulator::run::play;
use simulator::script::Script;
use simulator::shrink::shrink;
use simulator::violation::Violation;

/// The number of runs between two lines of progress.
const PROGRESS_INTERVAL: usize = 100;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Simulates the whole product
#[derive(Debug, Parser)]
enum Command {
    /// Play consecutive seeds, and print what they reached and found
    Search {
        /// The first seed [default: a random one]
        #[arg(long)]
        from: Option<u64>,
        /// Stop after this many seconds
        #[arg(long, default_value_t = 60)]
        seconds: u64,
        /// Stop after this many seeds
        #[arg(long, default_value_t = usize::MAX, hide_default_value = true)]
        count: usize,
        /// Runs at once [default: number of CPU cores]
        #[arg(long)]
        jobs: Option<usize>,
        /// Save each failing script in this directory
        #[arg(long)]
        save: Option<PathBuf>,
        /// Mutate these scripts instead of generating new ones. Only the saved file then reproduces a run
        #[arg(long, value_name = "FILE", num_args = 1.., requires = "save")]
        mutate: Vec<String>,
    },
    /// Play one seed or script file, with a trace
    Play {
        input: String,
        /// Hide the sentences of plans and holds from the server
        #[arg(long)]
        scramble: bool,
    },
    /// Reduce a failing seed or script file, and print the script
    Shrink { input: String },
    /// Print a seed's script
    Script { seed: u64 },
    /// Play a short seed, and print its requests and outcomes as JSON for the lab to repeat
    Export { seed: u64 },
    /// Deploy an app, upgrade it, and upgrade it to a bad release, with a trace
    App {
        /// A name in apps.toml, a seed for random traits, or traits as JSON
        app: String,
        /// What is wrong with the last release: crash, hang, forbidden, pages or port
        flaw: String,
        /// The last release also migrates the data
        #[arg(long)]
        migrates: bool,
    },
    /// Play the script on standard input, and print the outcome as JSON
    #[command(hide = true)]
    Worker {
        #[arg(long)]
        scramble: bool,
    },
}

fn read(input: &str) -> Result<Script, Box<dyn Error>> {
    match input.parse() {
        Ok(seed) => Ok(Script::generate(seed)),
        Err(_) => Ok(std::fs::read_to_string(input)?.parse()?),
    }
}

/// Prints a search's failures as they happen, and its progress.
fn report(summary: &Summary, failure: Option<(&Script, &Violation)>, directory: Option<&Path>) {
    if let Some((script, Violation { check, evidence, .. })) = failure {
        println!("Seed {} fails: {check}: {evidence:.400}", script.seed);
        let path = directory.map(|it| it.join(format!("{}.sim", script.seed)));
        if let Some(Err(error)) = path.map(|it| std::fs::write(it, format!("# {check}\n{script}"))) {
            println!("Cannot save it: {error}");
        }
    }
    if summary.runs.is_multiple_of(PROGRESS_INTERVAL) {
        let failed: usize = summary.failures.values().map(Vec::len).sum();
        println!("{} runs, {failed} failed", summary.runs);
    }
}

/// Returns whether an invariant is broken.
fn play_app(app: &str, flaw: &str, migrates: bool) -> Result<bool, Box<dyn Error>> {
    let known = apps::known().into_iter().find(|traits| traits.name == app);
    let traits = known.or_else(|| app.parse().ok().map(apps::random));
    let traits = traits.or_else(|| serde_json::from_str(app).ok()).ok_or("apps.toml has no such app")?;
    let flaw = Flaw::ALL.into_iter().find(|known| known.name() == flaw).ok_or("there is no such flaw")?;
    let violation = apps::play(&traits, BadRelease { flaw, migrates }, true);
    if let Some(Violation { check, evidence, .. }) = &violation {
        println!("{check}: {evidence}\n{traits:?}");
    }
    Ok(violation.is_some())
}

fn main() -> Result<ExitCode, Box<dyn Error>> {
    let binary = std::env::current_exe()?;
    let has_failed = match Command::parse() {
        Command::Search { from, seconds, count, jobs, save, mutate } => {
            let corpus = mutate.iter().map(|it| read(it)).collect::<Result<Vec<_>, _>>()?;
            let script = |seed| Script::mutate(&corpus, seed).unwrap_or_else(|| Script::generate(seed));
            let from = from.unwrap_or_else(|| u64::from(std::process::id()) * 1_000_000);
            let (deadline, cores) =
                (Instant::now() + Duration::from_secs(seconds), std::thread::available_parallelism()?);
            save.iter().try_for_each(std::fs::create_dir_all)?;
            println!("Seeds from {from}");
            let scripts = (from..).take(count).take_while(|_| Instant::now() < deadline).map(script);
            let summary = play_observed(&binary, jobs.unwrap_or(cores.get()), scripts, |summary, failure| {
                report(summary, failure, save.as_deref())
            });
            print!("{summary}");
            !summary.failures.is_empty()
        }
        Command::Play { input, scramble } => {
            if scramble {
                simulator::scramble::begin();
            }
            let outcome = play(&read(&input)?, true);
            println!("{:#?}", outcome.violation);
            outcome.violation.is_some()
        }
        Command::Shrink { input } => {
            let script = read(&input)?;
            let violation = play_in_process(&binary, &script).violation.ok_or("the script does not fail")?;
            let fails = |it: &Script| {
                play_in_process(&binary, it).violation.is_some_and(|it| it.check == violation.check)
            };
            print!("# {:?}: {}\n{}", violation.invariant, violation.check, shrink(script, fails));
            false
        }
        Command::Script { seed } => {
            print!("{}", Script::generate(seed));
            false
        }
        Command::Export { seed } => {
            println!("{}", simulator::replay::export(seed));
            false
        }
        Command::App { app, flaw, migrates } => play_app(&app, &flaw, migrates)?,
        Command::Worker { scramble } => {
            if scramble {
                simulator::scramble::begin();
            }
            let script = std::io::read_to_string(std::io::stdin())?.parse()?;
            println!("{}", serde_json::to_string(&play(&script, false))?);
            false
        }
    };
    Ok(if has_failed { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}
