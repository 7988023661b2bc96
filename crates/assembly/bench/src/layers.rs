//! `muster bench layers`: measures the overhead of layers and variables. Two servers push the same amount of text to
//! all their agents, one as a plain revision, the other as a base and three layers with a value that differs for every
//! agent.

use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::api::{Api, Connection};
use super::load::{self, Counts};
use super::process::Process;
use super::server::Server;
use super::target::Target;

const PARTS: [&str; 4] = ["base", "one", "two", "three"];
const ROUNDS: u32 = 5;
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(180);

#[derive(Debug, clap::Args)]
pub(super) struct LayersArgs {
    /// Number of simulated agents
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(10..=100_000))]
    agents: u32,
    /// Print results as JSON
    #[arg(long)]
    json: bool,
}

/// The server's resource usage per agent.
#[derive(Debug, serde::Serialize)]
struct Cost {
    cpu_micros_per_offer: f64,
    resident_bytes: f64,
}

pub(super) fn run(args: &LayersArgs) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let plain = runtime.block_on(measure(args.agents, false))?;
    let layered = runtime.block_on(measure(args.agents, true))?;
    let text = match args.json {
        true => json!({ "agents": args.agents, "plain": plain, "layered": layered }).to_string(),
        false => format!(
            "An offer to each of {} agents costs {:.0} µs of CPU time as a plain revision, and {:.0} µs with three layers \
             and a value of its own: {:.2} times as much (target: 2). An idle agent then needs {:.0} bytes more memory \
             (target: 1024).",
            args.agents,
            plain.cpu_micros_per_offer,
            layered.cpu_micros_per_offer,
            layered.cpu_micros_per_offer / plain.cpu_micros_per_offer,
            layered.resident_bytes - plain.resident_bytes
        ),
    };
    Ok(writeln!(std::io::stdout(), "{text}")?)
}

/// Returns a configuration file list with about 500 bytes for each of `parts`.
fn files(parts: &[&str], round: u32, value: &str) -> Value {
    let mut body = String::from("exporters:\n");
    for part in parts {
        body +=
            &format!("  otlp/{part}:\n    endpoint: ingest-{round}.internal:4317\n    authority: {value}\n");
        for index in 0..6 {
            body += &format!(
                "  otlp/{part}{index}:\n    endpoint: ingest.internal:4317\n    compression: gzip\n"
            );
        }
    }
    json!([{ "name": "collector.yaml", "body": body }])
}

async fn measure(agents: u32, is_layered: bool) -> anyhow::Result<Cost> {
    let server = Server::muster(&std::env::current_exe()?, false)?;
    let process = Process::new(server.pid())?;
    let target = Target::new(&server.opamp, server.token.as_deref(), None, false)?;
    let (console, password) = server.api.as_ref().context("the server has no API")?;
    let counts = Arc::new(Counts::default());
    let _running = load::apply_offers(
        load::connect_configurable_agents(&target, agents as usize).await?,
        &target,
        &counts,
    );
    let mut api = Connection::open(Api::log_in(console, password, None).await?.target().clone()).await?;
    let groups: Vec<_> = PARTS.chunks(if is_layered { 1 } else { PARTS.len() }).collect();
    let value = if is_layered { "${attr:host.name}" } else { "host-00000" };
    let mut expected = 0;
    let mut wait_for_delivery = async || {
        expected += u64::from(agents);
        let end = Instant::now() + DELIVERY_TIMEOUT;
        while counts.done() < expected {
            ensure!(counts.errors().0 == 0, "an agent failed: {}", counts.errors().1.unwrap_or_default());
            ensure!(Instant::now() < end, "{} offers were not answered in time", expected - counts.done());
            sleep(Duration::from_millis(20)).await;
        }
        // Results are stored within a second.
        sleep(Duration::from_millis(1500)).await;
        process.wait_until_idle(Duration::from_millis(500), Duration::from_secs(10)).await
    };
    for (index, parts) in groups.iter().enumerate() {
        let new = json!({ "name": parts[0], "files": files(parts, 0, value) });
        api.call("POST", "/api/v1/configs", new).await?;
        let config = format!("{}{}", if index == 0 { "" } else { "layer/" }, parts[0]);
        let new = json!({ "config": config, "selector": "", "batch_percent": 100, "strategy": { "on_failure": "pause" } });
        api.call("POST", "/api/v1/assignments", new).await?;
        wait_for_delivery().await?;
    }
    let (last, before) = (groups.last().context("no configuration")?, process.cpu()?);
    for round in 1..=ROUNDS {
        let path = format!("/api/v1/configs/{}/revisions", last[0]);
        api.call("POST", &path, json!({ "files": files(last, round, value) })).await?;
        let path = format!("/api/v1/assignments/{}/revision", groups.len());
        api.call("POST", &path, json!({ "revision": round + 1, "batch_percent": 100 })).await?;
        wait_for_delivery().await?;
    }
    let (cpu, resident) = (process.cpu()? - before, process.resident()?);
    let in_sync = api.call("GET", "/api/v1/overview", Value::Null).await?["config"]["in_sync"].take();
    ensure!(in_sync == agents, "only {in_sync} of {agents} agents are in sync");
    Ok(Cost {
        cpu_micros_per_offer: cpu.as_secs_f64() * 1e6 / f64::from(agents * ROUNDS),
        resident_bytes: resident as f64 / f64::from(agents),
    })
}
