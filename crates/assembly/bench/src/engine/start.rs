//! `muster bench start`: time from a deployment request to a running container, alternating with `docker run -d` of the
//! same image and options on the same engine.

use std::process::Stdio;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, ensure};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::timeout;

use super::EngineArgs;
use super::options::RunFlags;
use super::testbed::{PROJECT, Testbed};
use crate::limits::Limits;
use crate::server::Server;

/// Limit for the p95, in seconds.
const MAX_P95_SECONDS: f64 = 2.0;
/// Limit for the ratio to `docker run`.
const MAX_RATIO: f64 = 1.2;
const TIMEOUT: Duration = Duration::from_secs(60);
/// Container label with a replica's service name.
const SERVICE_LABEL: &str = "muster.service_name";
/// Label of the baseline containers.
const BASELINE_LABEL: &str = "muster-bench";

pub(super) async fn measure(args: &EngineArgs, times: u32) -> anyhow::Result<Limits> {
    let server = Server::muster(&std::env::current_exe()?, true)?;
    let testbed = Testbed::start(server, args.docker.clone()).await?;
    let engine = EngineEventStream::watch(args)?;
    let result = run_rounds(args, &testbed, engine, times).await;
    let cleanup = remove_baseline_containers(args).await;
    let (ours, docker) = result?;
    cleanup?;
    testbed.leave().await?;
    let mut limits = Limits::default();
    let (muster_percentiles, docker_percentiles) = (percentiles(&ours), percentiles(&docker));
    limits.record("deployments, and as many `docker run -d`", f64::from(times));
    limits.record("request to container running, p50, s", muster_percentiles.0);
    limits.record_with_limit("request to container running, p95, s", muster_percentiles.1, MAX_P95_SECONDS);
    limits.record("docker run to container running, p50, s", docker_percentiles.0);
    limits.record("docker run to container running, p95, s", docker_percentiles.1);
    limits.record_with_limit("ratio of the p50", muster_percentiles.0 / docker_percentiles.0, MAX_RATIO);
    limits.record_with_limit("ratio of the p95", muster_percentiles.1 / docker_percentiles.1, MAX_RATIO);
    Ok(limits)
}

/// Alternates deployments and `docker run`, and returns the latencies of each in seconds. Each deployment adds a
/// service to the project, and all containers keep running.
async fn run_rounds(
    args: &EngineArgs,
    testbed: &Testbed,
    mut engine: EngineEventStream,
    times: u32,
) -> anyhow::Result<(Vec<f64>, Vec<f64>)> {
    let mut connection = testbed.connect().await?;
    let mut compose = "services:\n".to_owned();
    let (mut ours, mut docker, mut run_flags) = (Vec::new(), Vec::new(), RunFlags::default());
    for round in 0..=times {
        let service = format!("s{round}");
        compose
            .push_str(&format!("  {service}:\n    image: {}\n    command: [sleep, '1000000']\n", args.image));
        let requested_at = now_ns();
        let id = testbed.deploy(&mut connection, &compose).await?;
        let started = engine.started(SERVICE_LABEL, &service).await?;
        testbed.until_done(&mut connection, &id, TIMEOUT).await?;
        if round == 0 {
            // The first round also creates the project's network, and provides the replica settings to copy.
            run_flags = RunFlags::of(&inspect(args, &started.id).await?)?;
        } else {
            ours.push(started.seconds_since(requested_at));
        }
        let requested_at = now_ns();
        run(args, run_flags.flags(round), &round.to_string()).await?;
        let started = engine.started(BASELINE_LABEL, &round.to_string()).await?;
        if round > 0 {
            docker.push(started.seconds_since(requested_at));
        }
    }
    Ok((ours, docker))
}

/// A container start event.
struct Started {
    id: String,
    at_ns: u64,
}

impl Started {
    fn seconds_since(&self, start_ns: u64) -> f64 {
        self.at_ns.saturating_sub(start_ns) as f64 / 1e9
    }
}

/// The engine's events.
struct EngineEventStream {
    lines: Lines<BufReader<ChildStdout>>,
    _events: Child,
}

impl EngineEventStream {
    fn watch(args: &EngineArgs) -> anyhow::Result<Self> {
        let mut command = docker(args);
        command.args(["events", "--filter", "type=container", "--filter", "event=start"]);
        command.args(["--format", "{{json .}}"]).stdout(Stdio::piped()).kill_on_drop(true);
        let mut events = command.spawn().context("cannot start docker")?;
        let output = events.stdout.take().context("no output")?;
        Ok(Self { lines: BufReader::new(output).lines(), _events: events })
    }

    /// Waits for the start of the container with this label.
    async fn started(&mut self, label: &str, value: &str) -> anyhow::Result<Started> {
        let waiting = async {
            while let Some(line) = self.lines.next_line().await? {
                let event: Value = serde_json::from_str(&line)?;
                let actor = &event["Actor"];
                if actor["Attributes"][label] == value {
                    let id = actor["ID"].as_str().context("an event without a container")?.to_owned();
                    return Ok(Started {
                        id,
                        at_ns: event["timeNano"].as_u64().context("an event without a time")?,
                    });
                }
            }
            anyhow::bail!("the engine's events ended")
        };
        timeout(TIMEOUT, waiting)
            .await
            .with_context(|| format!("no container with {label}={value} was started"))?
    }
}

fn docker(args: &EngineArgs) -> Command {
    let mut command = Command::new("docker");
    command.arg("-H").arg(format!("unix://{}", args.docker.display())).stdin(Stdio::null());
    command
}

async fn run(args: &EngineArgs, flags: Vec<String>, round: &str) -> anyhow::Result<()> {
    let mut command = docker(args);
    command.args(["run", "-d", "--label", &format!("{BASELINE_LABEL}={round}")]).args(flags);
    checked_output(command.arg(&args.image).args(["sleep", "1000000"])).await.map(drop)
}

async fn inspect(args: &EngineArgs, id: &str) -> anyhow::Result<Value> {
    let output = checked_output(docker(args).args(["inspect", id])).await?;
    let mut all: Value = serde_json::from_slice(&output)?;
    Ok(all[0].take())
}

/// Removes the baseline containers.
async fn remove_baseline_containers(args: &EngineArgs) -> anyhow::Result<()> {
    let ids =
        checked_output(docker(args).args(["ps", "-aq", "--filter", &format!("label={BASELINE_LABEL}")]))
            .await?;
    let ids = String::from_utf8_lossy(&ids).into_owned();
    if ids.trim().is_empty() {
        return Ok(());
    }
    checked_output(docker(args).args(["rm", "-f"]).args(ids.split_whitespace())).await.map(drop)
}

async fn checked_output(command: &mut Command) -> anyhow::Result<Vec<u8>> {
    let output = command.output().await.context("cannot start docker")?;
    ensure!(
        output.status.success(),
        "docker: {} (project {PROJECT})",
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(output.stdout)
}

fn now_ns() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
}

/// Returns p50 and p95.
fn percentiles(values: &[f64]) -> (f64, f64) {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    let at = |share: f64| {
        let rank = (sorted.len() as f64 * share).ceil() as usize;
        sorted.get(rank.saturating_sub(1)).copied().unwrap_or_default()
    };
    (at(0.5), at(0.95))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_use_the_nearest_rank() {
        let values: Vec<f64> = (1..=20).rev().map(f64::from).collect();
        assert_eq!(percentiles(&values), (10.0, 19.0));
        assert_eq!(percentiles(&[]), (0.0, 0.0));
    }
}
