//! `muster bench list`: the latency of agent lists with three filters, and within scopes, over a large inventory,
//! on each database.

use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::agent::{Agent, Transport};
use super::api::{Api, Connection, Latency};
use super::compare::progress;
use super::limits::Limits;
use super::message::Profile;
use super::postgres::Postgres;
use super::process::{Process, reserve_descriptors};
use super::server::Server;
use super::target::Target;

const P99_LIMIT_MS: f64 = 300.0;
const REQUESTS: usize = 100;
/// Number of connections that enrol agents concurrently.
const ENROL_CONNECTIONS: u32 = 500;
/// Number of agents between progress lines.
const PROGRESS_STEP: u32 = 100_000;

#[derive(Debug, clap::Args)]
pub(super) struct ListArgs {
    /// Number of stored agents [default: 1000000, or 2000 with --quick]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    agents: Option<u32>,
    /// Databases to measure
    #[arg(long, value_enum, value_delimiter = ',', default_value = "sqlite,postgresql")]
    database: Vec<Database>,
    /// Run a small smoke test; results are not meaningful
    #[arg(long)]
    quick: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Database {
    Sqlite,
    Postgresql,
}

/// A list query, and a predicate for the agents that it must count.
struct Query {
    name: &'static str,
    filters: &'static str,
    /// The agent selectors of the caller's scope; empty for no scope.
    scope: &'static [&'static str],
    matches: fn(Profile) -> bool,
}

const QUERIES: [Query; 9] = [
    Query {
        name: "three narrow attributes",
        filters: "selector=team=team-7,cloud.region=region-3,host.arch=arm64",
        scope: &[],
        matches: |agent| agent.team == 7 && agent.region == 3 && agent.arm,
    },
    Query {
        name: "three broad attributes",
        filters: "selector=os.type=linux,deployment.environment.name=production,host.arch=amd64",
        scope: &[],
        matches: |agent| agent.production && !agent.arm,
    },
    Query {
        name: "equality, set and negation",
        filters: "selector=host.arch=arm64,cloud.region%20in%20(region-1,region-2),team!=team-7",
        scope: &[],
        matches: |agent| agent.arm && [1, 2].contains(&agent.region) && agent.team != 7,
    },
    Query {
        name: "attribute, state and text",
        filters: "selector=team=team-7&state=disconnected&q=otelcol",
        scope: &[],
        matches: |agent| agent.team == 7,
    },
    Query {
        name: "broad attribute and state",
        filters: "selector=deployment.environment.name=production&state=disconnected",
        scope: &[],
        matches: |agent| agent.production,
    },
    Query {
        name: "narrow scope",
        filters: "sort=name",
        scope: &["owner=seven"],
        matches: |agent| agent.team == 7,
    },
    Query {
        name: "broad scope of two selectors",
        filters: "sort=name",
        scope: &["owner=seven", "tier=prod"],
        matches: |agent| agent.team == 7 || agent.production,
    },
    Query {
        name: "broad scope and two attributes",
        filters: "selector=cloud.region=region-3,host.arch=arm64",
        scope: &["tier=prod"],
        matches: |agent| agent.production && agent.region == 3 && agent.arm,
    },
    Query {
        name: "narrow scope, state and text",
        filters: "state=disconnected&q=otelcol",
        scope: &["owner=seven"],
        matches: |agent| agent.team == 7,
    },
];

pub(super) fn run(args: &ListArgs) -> anyhow::Result<()> {
    let agents = args.agents.unwrap_or(if args.quick { 2_000 } else { 1_000_000 });
    reserve_descriptors(ENROL_CONNECTIONS as usize)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut limits = Limits::default();
    for database in &args.database {
        runtime.block_on(measure(*database, agents, &mut limits))?;
    }
    let title = format!("List of {agents} stored agents");
    Ok(write!(std::io::stdout(), "{}", limits.table(&title, args.quick))?)
}

async fn measure(database: Database, agents: u32, limits: &mut Limits) -> anyhow::Result<()> {
    let program = std::env::current_exe()?;
    let postgres = (database == Database::Postgresql).then(|| Postgres::start(&program)).transpose()?;
    let name = if postgres.is_some() { "PostgreSQL" } else { "SQLite" };
    let ephemeral = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let server = Server::launch(&program, [ephemeral; 2], |command| {
        command.arg("--insecure-http");
        postgres.iter().for_each(|postgres| postgres.attach(command, ephemeral));
    })?
    .wait_until_ready()?;
    let (console, password) = server.api.as_ref().context("the server has no API")?;
    let admin = Api::log_in(console, password, None).await?.target().clone();
    let mut targets = Vec::new();
    for labels in [
        json!({}),
        json!({ "tier": "prod" }),
        json!({ "owner": "seven" }),
        json!({ "tier": "prod", "owner": "seven" }),
    ] {
        let token =
            create_token(&admin, "tokens", json!({ "label": "bench", "agent_labels": labels })).await?;
        targets.push(Target::new(&server.opamp, Some(&token), None, false)?);
    }
    let start = Instant::now();
    for first in (0..agents).step_by(PROGRESS_STEP as usize) {
        let end = agents.min(first + PROGRESS_STEP);
        for (group, target) in targets.iter().enumerate() {
            let numbers: Vec<_> =
                (first..end).filter(|number| token_index(Profile::of(*number)) == group).collect();
            enrol(target, &numbers).await?;
        }
        progress(&format!("{name}: {end} of {agents} agents stored after {} s", start.elapsed().as_secs()));
    }
    Process::new(server.pid())?.wait_until_idle(Duration::from_secs(2), Duration::from_secs(30)).await?;

    for query in QUERIES {
        let scope = (!query.scope.is_empty()).then(|| json!({ "agents": query.scope }));
        let token =
            create_token(&admin, "api-tokens", json!({ "label": "bench", "role": "viewer", "scope": scope }))
                .await?;
        let mut api = Connection::open(Target::new(console, Some(&token), None, false)?).await?;
        let path = format!("/api/v1/agents?limit=100&{}", query.filters);
        let expected = (0..agents).map(Profile::of).filter(|agent| (query.matches)(*agent)).count();
        let total = api.call("GET", &path, Value::Null).await?["total"].take();
        ensure!(total == expected, "{name} counted {total} agents instead of {expected} for {path}");
        let mut times = Vec::with_capacity(REQUESTS);
        for _ in 0..REQUESTS {
            let start = Instant::now();
            api.request("GET", &path, "").await?;
            times.push(start.elapsed());
        }
        let Latency { p50, p99, .. } = Latency::of(times).context("no requests were made")?;
        let row = format!("{name}, {} ({expected} match)", query.name);
        progress(&format!("{row}: p50 {p50:.1} ms, p99 {p99:.1} ms"));
        limits.record(format!("{row}, p50, ms"), p50);
        limits.record_with_limit(format!("{row}, p99, ms"), p99, P99_LIMIT_MS);
    }
    Ok(())
}

/// The index of the enrolment token that gives an agent its labels.
fn token_index(agent: Profile) -> usize {
    usize::from(agent.production) + 2 * usize::from(agent.team == 7)
}

/// Creates an enrolment token or an API token.
async fn create_token(admin: &Target, kind: &str, body: Value) -> anyhow::Result<String> {
    let created =
        Connection::open(admin.clone()).await?.call("POST", &format!("/api/v1/{kind}"), body).await?;
    created["token"].as_str().map(str::to_owned).context("the server returned no token")
}

/// Enrols many agents in sequence on each connection.
async fn enrol(target: &Target, numbers: &[u32]) -> anyhow::Result<()> {
    let mut workers = JoinSet::new();
    for numbers in numbers.chunks(numbers.len().div_ceil(ENROL_CONNECTIONS as usize).max(1)) {
        let (target, numbers) = (target.clone(), numbers.to_vec());
        workers.spawn(async move {
            let mut random = fastrand::Rng::with_seed(getrandom::u64()?);
            let mut agent = Agent::connect(&target, Transport::Http { gzip: false }, &mut random).await?;
            for number in numbers {
                agent.enrol_and_disconnect(&target, Profile::of(number), &mut random).await?;
            }
            anyhow::Ok(())
        });
    }
    while let Some(worker) = workers.join_next().await {
        worker?.context("cannot enrol an agent")?;
    }
    Ok(())
}
