//! `muster bench usage`: the cost of 30 days of usage, for two sizes of fleet. Every agent reports its services to a
//! running server, whose frames of that minute are then repeated over the month with the server's own code.

use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, ensure};
use fleet_model::assignment::delivery::Signal;
use fleet_model::remote_config::USAGE_CAPABILITY;
use fleet_model::usage::frame::{self, Frame};
use fleet_model::usage::report::{Count, REPORT_TYPE, Report};
use fleet_model::usage::{
    Batch, Dimension, Kind, MINUTES, Records, Severity, Source, TIERS, sum, unclassified,
};
use model::WallTime;
use model::chart::{RETENTION, days};
use opamp_proto::wire::CustomMessage;
use serde_json::Value;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::agent::{Agent, Transport};
use crate::api::{Api, Connection};
use crate::limits::Limits;
use crate::process::{Process, reserve_descriptors};
use crate::server::Server;
use crate::table::median;
use crate::target::Target;

const SERVICES: usize = 2000;
const RECORD_BYTES: u32 = 300;
const SERVICES_PER_AGENT: usize = 20;
const ENVIRONMENTS: usize = 3;
/// The days of each page, and what its rows stand for.
const PAGES: [(u64, &str); 4] = [(1, "source"), (7, "source"), (30, "source"), (7, "host")];
const ROUNDS: usize = 7;
const STORE_TIMEOUT: Duration = Duration::from_mins(5);

/// Arguments of `muster bench usage`.
#[derive(Debug, clap::Args)]
pub(crate) struct UsageArgs {
    /// Run a short smoke test; results are not meaningful
    #[arg(long)]
    quick: bool,
}

/// A server with a month of usage. Its agents have left.
struct Filled {
    server: Server,
    api: Api,
}

/// Measures and prints a table. A missed limit is only printed.
pub(crate) fn run(args: &UsageArgs) -> anyhow::Result<()> {
    let sizes = if args.quick { [2, 20] } else { [1000, 10_000] };
    reserve_descriptors(sizes[1])?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let limits = runtime.block_on(measure(sizes))?;
    let title = format!("30 days of agents with {SERVICES_PER_AGENT} of {SERVICES} services each");
    Ok(writeln!(std::io::stdout(), "{}", limits.table(&title, args.quick))?)
}

async fn measure(sizes: [usize; 2]) -> anyhow::Result<Limits> {
    let mut limits = Limits::default();
    let fleets = [fill(sizes[0], &mut limits).await?, fill(sizes[1], &mut limits).await?];
    for (length, by) in PAGES {
        let since = (OffsetDateTime::now_utc() - days(length)).format(&Rfc3339)?;
        let path = format!("/api/v1/telemetry/usage?by={by}&since={since}");
        let mut times = [Vec::new(), Vec::new()];
        // The fleets alternate, so that other load on the machine affects them alike.
        for _ in 0..ROUNDS {
            for (fleet, times) in fleets.iter().zip(&mut times) {
                times.push(load(fleet, &path).await?.as_secs_f64() * 1000.0);
            }
        }
        let [small, large] = times.map(|times| median(times).unwrap_or_default());
        limits.record(format!("{length} days by {by}, {} agents, p50, ms", sizes[1]), large);
        limits.record_with_limit(format!("  times that of {} agents", sizes[0]), large / small, 1.5);
    }
    Ok(limits)
}

async fn load(fleet: &Filled, path: &str) -> anyhow::Result<Duration> {
    let mut api = Connection::open(fleet.api.target().clone()).await?;
    let started = Instant::now();
    let body = api.request("GET", path, "").await?;
    let elapsed = started.elapsed();
    let page: Value = serde_json::from_slice(&body)?;
    let points = page["rows"][0]["points"].as_array().into_iter().flatten();
    let points = points.filter(|point| point.as_f64() > Some(0.0)).count();
    ensure!(points >= 100, "{path} of {} has only {points} points", fleet.server.console);
    Ok(elapsed)
}

async fn fill(agents: usize, limits: &mut Limits) -> anyhow::Result<Filled> {
    let server = Server::muster(&std::env::current_exe()?, false)?;
    let (console, password) = server.api.as_ref().context("the server has no API")?;
    let api = Api::log_in(console, password, None).await?;
    let (process, mut random) = (Process::new(server.pid())?, fastrand::Rng::with_seed(1));
    let target = Target::new(&server.opamp, server.token.as_deref(), None, false)?;
    let empty = process.resident()?;
    let mut connected = Vec::new();
    for number in 0..agents {
        let mut agent = Agent::connect(&target, Transport::WebSocket, &mut random).await?;
        let environment = ("env", format!("env-{}", number % ENVIRONMENTS));
        agent.request(&target, |encoder| encoder.report_with(environment, USAGE_CAPABILITY)).await?;
        connected.push(agent);
    }
    let idle = process.resident()?;
    let mut sent = 0;
    for (number, agent) in connected.iter_mut().enumerate() {
        // A chart begins with the earliest report and ends with the latest.
        let age =
            if number == 0 { Duration::ZERO } else { RETENTION.saturating_sub(Duration::from_hours(1)) };
        let report = first_report(age, &mut random);
        sent += report.counts.iter().map(|count| sum(&count.records)).sum::<u64>();
        let data = serde_json::to_vec(&report)?.into();
        let message =
            CustomMessage { capability: USAGE_CAPABILITY.to_owned(), r#type: REPORT_TYPE.to_owned(), data };
        agent.request(&target, |encoder| encoder.custom(message)).await?;
        // As often as a large fleet reports.
        tokio::time::sleep(Duration::from_millis(4)).await;
    }
    let since = (OffsetDateTime::now_utc() - RETENTION).format(&Rfc3339)?;
    let path = format!("/api/v1/telemetry/usage?limit=1&since={since}");
    let (mut connection, end) =
        (Connection::open(api.target().clone()).await?, Instant::now() + STORE_TIMEOUT);
    while connection.call("GET", &path, Value::Null).await?["total"]["records"] != sent {
        ensure!(Instant::now() < end, "the server has not stored every report");
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
    let reported = process.resident()?;
    let per_agent = |bytes: u64| bytes as f64 / agents as f64 / 1000.0;
    limits.record(
        format!("{agents} agents: memory of each before its first report, kB"),
        per_agent(idle.saturating_sub(empty)),
    );
    limits.record(
        format!("{agents} agents: memory that reports and a page add, MB"),
        reported.saturating_sub(idle) as f64 / 1e6,
    );
    drop(connected);
    let megabytes = repeat_frames(&server.data(), &mut random).await?;
    limits.record_with_limit(format!("{agents} agents: usage in the database, MB"), megabytes, 500.0);
    Ok(Filled { server, api })
}

/// The counts of one minute. Every service has debug and other logs, and every second one has spans.
fn first_report(age: Duration, random: &mut fastrand::Rng) -> Report {
    let mut counts = Vec::new();
    for number in random.choose_multiple(0..SERVICES, SERVICES_PER_AGENT) {
        let source = |signal| Source::new(signal, Kind::Service, format!("service-{number:04}"));
        let mut logs = Records::default();
        logs[Severity::Debug as usize] = random.u64(1..600);
        logs[Severity::Other as usize] = random.u64(1..6000);
        counts.push(Count::new(source(Signal::Logs), logs));
        counts.extend(
            (number % 2 == 0).then(|| Count::new(source(Signal::Traces), unclassified(random.u64(1..6000)))),
        );
    }
    for count in &mut counts {
        count.record_bytes = Some(RECORD_BYTES);
    }
    Report { length_ms: 60_000, age_ms: age.as_millis() as u64, counts, ..Report::default() }
}

/// Fills every step of every tier. Returns the megabytes by which a backup with the charts exceeds one without.
async fn repeat_frames(data: &Path, random: &mut fastrand::Rng) -> anyhow::Result<f64> {
    let now = WallTime(SystemTime::UNIX_EPOCH.elapsed()?.as_millis().try_into()?);
    let store =
        fleet_store::Store::open(store::OpenOptions::administer(data.join("muster.db"), "bench"), now)?;
    for dimension in [Dimension::Sources, Dimension::Hosts] {
        let stored = store.usage_frames(dimension, TIERS[TIERS.len() - 1], WallTime(0)..now).await?;
        let minute: Vec<_> = stored.iter().flat_map(|(_, bytes)| frame::entries(bytes)).collect();
        for tier in TIERS {
            let minutes = tier.step.as_secs() / MINUTES.step.as_secs();
            let first = tier.step_start(now.before(tier.retention));
            for start in (0..).map(|number| first.after(tier.step * number)).take_while(|start| *start < now)
            {
                let mut frame = Frame::default();
                for (id, severity, records) in &minute {
                    let records = minutes * random.u64(1..=2 * records);
                    frame.add(*id, *severity, records);
                    frame.add_size(*id, records, Some(RECORD_BYTES));
                }
                let batch = Batch { frames: [((dimension, tier, start), frame)].into(), ..Batch::default() };
                store.store_usage(batch, store.opened_at().now).await?;
            }
        }
    }
    store.backup(data.join("full")).await?;
    store.backup_without_charts(data.join("off-site")).await?;
    let bytes = |name: &str| data.join(name).metadata().map(|file| file.len() as f64);
    Ok((bytes("full")? - bytes("off-site")?) / 1e6)
}
