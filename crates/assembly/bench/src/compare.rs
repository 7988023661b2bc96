//! `muster bench compare`: runs the same workloads on Muster and on a baseline server, alternating within one run,
//! because absolute numbers mostly reflect the machine and its current load. Each workload runs in its own process, so
//! that its CPU time is measured separately. `table` prints the results.

use std::{
    io::Write,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use anyhow::{Context, ensure};
use clap::ValueEnum;

use super::{
    measure::{Mode, RunMetrics},
    process::kill_with_parent,
    server::Server,
    table::{self, WorkloadResults},
};

/// Arguments of `muster bench compare`.
#[derive(Debug, clap::Args)]
pub(super) struct CompareArgs {
    /// Baseline server binary; must print `listening on ADDRESS` and serve /v1/opamp
    #[arg(long, default_value = "interop/.cache/bin/benchserver")]
    yardstick: PathBuf,
    /// Muster binary to benchmark [default: this binary]
    #[arg(long)]
    program: Option<PathBuf>,
    /// Number of rounds; the table shows medians
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..=99))]
    rounds: u16,
    /// Run only these workloads
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Mode>,
    /// Use TLS; the baseline server must write its certificate to the file after `-tls`
    #[arg(long)]
    tls: bool,
    /// Run one short round as a smoke test; results are not meaningful
    #[arg(long)]
    quick: bool,
}

/// Number of agents in the closed-loop workloads and in `push`.
const CONNECTIONS: usize = 1_000;

/// One workload of a comparison.
struct Step {
    mode: Mode,
    agents: usize,
    seconds: u32,
    interval: u32,
    /// Whether to query Muster's API during the workload.
    api: bool,
}

impl Step {
    fn of(mode: Mode, quick: bool) -> Self {
        let (agents, seconds, interval) = match (mode, quick) {
            (Mode::Fleet | Mode::Mix, true) => (200, 3, 2),
            (Mode::Idle, true) => (200, 1, 30),
            (Mode::Push, true) => (50, 1, 30),
            (Mode::Inventory, true) => (500, 1, 30),
            (mode, true) => (mode.agents().min(32), 1, 30),
            (Mode::Fleet, false) => (mode.agents(), 60, 30),
            (Mode::Mix, false) => (mode.agents(), 300, 30),
            (Mode::Idle, false) => (4_000, 1, 30),
            (Mode::Joins | Mode::Ramp | Mode::Inventory, false) => (mode.agents(), 3, 30),
            (_, false) => (CONNECTIONS, 3, 30),
        };
        Self {
            mode,
            agents,
            seconds,
            interval,
            api: matches!(mode, Mode::Fleet | Mode::Mix | Mode::Status | Mode::Push | Mode::Inventory),
        }
    }

    fn start(&self, server: &Server) -> anyhow::Result<Child> {
        let mode = self.mode.to_possible_value().context("a mode without a name")?;
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["bench", "load", mode.get_name(), "--json", "--url", &server.opamp]);
        command.args(["--pid", &server.pid().to_string(), "--agents", &self.agents.to_string()]);
        command.args(["--seconds", &self.seconds.to_string(), "--interval", &self.interval.to_string()]);
        if let Some(token) = &server.token {
            command.env("MUSTER_BENCH_TOKEN", token);
        }
        if let Some(ca) = &server.ca {
            command.arg("--ca-file").arg(ca);
        }
        if let (Some((console, password)), true) = (&server.api, self.api) {
            command.args(["--api-url", console]).env("MUSTER_BENCH_PASSWORD", password);
        }
        if let Some(control) = &server.control {
            command.args(["--push-url", control]);
        }
        let mut command = kill_with_parent(&command)?;
        command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().context("cannot start the load generator")
    }

    fn run(&self, server: &Server) -> anyhow::Result<RunMetrics> {
        finish(self.start(server)?)
    }
}

fn finish(child: Child) -> anyhow::Result<RunMetrics> {
    let output = child.wait_with_output()?;
    ensure!(output.status.success(), "the load generator failed");
    serde_json::from_slice(&output.stdout).context("the load generator printed no results")
}

/// The closed-loop workloads, in execution order.
const CLOSED_LOOP_MODES: [Mode; 5] = [Mode::Status, Mode::Heartbeat, Mode::Http, Mode::HttpGzip, Mode::Joins];

/// Runs the comparison and prints the table. A missed target is only printed; an invalid response fails the run.
pub(super) fn run(args: CompareArgs) -> anyhow::Result<()> {
    ensure!(
        args.yardstick.exists(),
        "no baseline server at {}; build it with `interop/build bench` (needs Go)",
        args.yardstick.display()
    );
    let program = args.program.clone().map_or_else(std::env::current_exe, Ok)?;
    let rounds = if args.quick { 1 } else { args.rounds };
    let mut outcomes: Vec<WorkloadResults> = Vec::new();
    for round in 0..rounds {
        progress(&format!("round {} of {rounds}", round + 1));
        for (mode, ours, baseline) in one_round(&args, &program, round % 2 == 1)? {
            let index = outcomes.iter().position(|outcome| outcome.mode == mode).unwrap_or_else(|| {
                outcomes.push(WorkloadResults { mode, ours: Vec::new(), baseline: Vec::new() });
                outcomes.len() - 1
            });
            outcomes[index].ours.push(ours);
            outcomes[index].baseline.extend(baseline);
        }
    }
    write!(std::io::stdout(), "{}", table::comparison(&outcomes, rounds, args.quick, args.tls))?;
    for (name, metrics) in outcomes.iter().flat_map(WorkloadResults::labelled_runs) {
        ensure!(
            metrics.errors == 0,
            "{name}: {} responses were invalid or missing; first: {}",
            metrics.errors,
            metrics.first_error.as_deref().unwrap_or("unknown")
        );
    }
    Ok(())
}

/// Runs every workload once on each server. With `swapped`, the baseline goes first.
fn one_round(
    args: &CompareArgs,
    program: &Path,
    swapped: bool,
) -> anyhow::Result<Vec<(Mode, RunMetrics, Option<RunMetrics>)>> {
    let is_selected = |mode: &Mode| args.only.is_empty() || args.only.contains(mode);
    let mut results = Vec::new();
    let closed: Vec<Mode> = CLOSED_LOOP_MODES.into_iter().filter(is_selected).collect();
    if !closed.is_empty() {
        let (ours, baseline) =
            (Server::muster(program, args.tls)?, Server::baseline(&args.yardstick, args.tls, false)?);
        for mode in closed {
            let step = Step::of(mode, args.quick);
            let (first, second) = if swapped { (&baseline, &ours) } else { (&ours, &baseline) };
            let metrics = (step.run(first)?, step.run(second)?);
            let (ours, baseline) = if swapped { (metrics.1, metrics.0) } else { metrics };
            report(mode, &ours, Some(&baseline));
            results.push((mode, ours, Some(baseline)));
        }
    }
    for mode in [Mode::Ramp, Mode::Push].into_iter().filter(is_selected) {
        let (ours, baseline) = (
            Server::muster(program, args.tls)?,
            Server::baseline(&args.yardstick, args.tls, mode == Mode::Push)?,
        );
        let step = Step::of(mode, args.quick);
        let (ours, baseline) = match swapped {
            false => (step.run(&ours)?, step.run(&baseline)?),
            true => {
                let baseline = step.run(&baseline)?;
                (step.run(&ours)?, baseline)
            }
        };
        report(mode, &ours, Some(&baseline));
        results.push((mode, ours, Some(baseline)));
    }
    for mode in [Mode::Fleet, Mode::Mix].into_iter().filter(is_selected) {
        let (ours, baseline) = (
            Server::muster(program, args.tls)?,
            Server::baseline(&args.yardstick, args.tls, mode == Mode::Mix)?,
        );
        let step = Step::of(mode, args.quick);
        // Run both fleets concurrently: they leave the machine mostly idle, and both servers then see the same
        // conditions.
        let running = (step.start(&ours)?, step.start(&baseline)?);
        let metrics = (finish(running.0), finish(running.1));
        let (ours, baseline) = (metrics.0?, metrics.1?);
        report(mode, &ours, Some(&baseline));
        results.push((mode, ours, Some(baseline)));
    }
    if is_selected(&Mode::Idle) {
        let ours = Step::of(Mode::Idle, args.quick).run(&Server::muster(program, true)?)?;
        report(Mode::Idle, &ours, None);
        results.push((Mode::Idle, ours, None));
    }
    // Skipped in swapped rounds: it is not a ratio, and filling a store takes a minute.
    if is_selected(&Mode::Inventory) && !swapped {
        let ours = Step::of(Mode::Inventory, args.quick).run(&Server::muster(program, false)?)?;
        report(Mode::Inventory, &ours, None);
        results.push((Mode::Inventory, ours, None));
    }
    Ok(results)
}

fn report(mode: Mode, ours: &RunMetrics, baseline: Option<&RunMetrics>) {
    progress(&format!("{mode:?}, muster: {}", table::summary(mode, ours).replace('\n', "; ")));
    if let Some(metrics) = baseline {
        progress(&format!("{mode:?}, yardstick: {}", table::summary(mode, metrics).replace('\n', "; ")));
    }
}

pub(super) fn progress(text: &str) {
    // A closed standard error must not stop the measurement.
    let _ = writeln!(std::io::stderr(), "{text}");
}
