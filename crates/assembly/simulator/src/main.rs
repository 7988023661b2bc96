//! The simulator's command line.

#![expect(clippy::print_stdout, reason = "a command prints its result")]

use std::error::Error;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Parser;
use simulator::campaign::{play_all, play_in_process};
use simulator::run::play;
use simulator::script::Script;
use simulator::shrink::shrink;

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
    },
    /// Play one seed or script file, with a trace
    Play { input: String },
    /// Reduce a failing seed or script file, and print the script
    Shrink { input: String },
    /// Play the script on standard input, and print the outcome as JSON
    #[command(hide = true)]
    Worker,
}

fn read(input: &str) -> Result<Script, Box<dyn Error>> {
    match input.parse() {
        Ok(seed) => Ok(Script::generate(seed)),
        Err(_) => Ok(std::fs::read_to_string(input)?.parse()?),
    }
}

fn main() -> Result<ExitCode, Box<dyn Error>> {
    let binary = std::env::current_exe()?;
    let has_failed = match Command::parse() {
        Command::Search { from, seconds, count, jobs } => {
            let from = from.unwrap_or_else(|| u64::from(std::process::id()) * 1_000_000);
            let (deadline, cores) =
                (Instant::now() + Duration::from_secs(seconds), std::thread::available_parallelism()?);
            println!("Seeds from {from}");
            let scripts =
                (from..).take(count).take_while(|_| Instant::now() < deadline).map(Script::generate);
            let summary = play_all(&binary, jobs.unwrap_or(cores.get()), scripts);
            print!("{summary}");
            !summary.failures.is_empty()
        }
        Command::Play { input } => {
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
        Command::Worker => {
            let script = std::io::read_to_string(std::io::stdin())?.parse()?;
            println!("{}", serde_json::to_string(&play(&script, false))?);
            false
        }
    };
    Ok(if has_failed { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}
