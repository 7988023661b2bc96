//! API latency with 100,000 stored agents: runs each of the console's queries 100 times. The agents have enrolled,
//! reported in full and disconnected, and there is no other load.

use std::{sync::Arc, time::Instant};

use anyhow::Context;
use serde_json::{Value, json};

use super::{
    api::{Api, Connection, Latency, NamedLatencies},
    load::{self, Counts},
    target::Target,
};

/// Repetitions of each query.
const REPETITIONS: usize = 100;

/// A query, with its name in the results table.
struct Query {
    name: &'static str,
    method: &'static str,
    path: &'static str,
    body: Value,
}

fn queries() -> Vec<Query> {
    let get = |name, path| Query { name, method: "GET", path, body: Value::Null };
    let preview = |name, selector: &str| Query {
        name,
        method: "POST",
        path: "/api/v1/assignments/preview",
        body: json!({ "config": "bench", "selector": selector }),
    };
    vec![
        get("agents, first page", "/api/v1/agents?limit=100"),
        get("agents, by last seen", "/api/v1/agents?limit=100&sort=-last_seen"),
        get("agents, by health", "/api/v1/agents?limit=100&sort=health"),
        get("agents, disconnected", "/api/v1/agents?limit=100&state=disconnected"),
        get("agents, unmanaged", "/api/v1/agents?limit=100&config_state=unmanaged"),
        get("agents, selector of all", "/api/v1/agents?limit=100&selector=os.type%3Dlinux"),
        get("agents, selector of none", "/api/v1/agents?limit=100&selector=os.type%3Dplan9"),
        get("agents, not in a list", "/api/v1/agents?limit=100&selector=team%20notin%20(a,b)"),
        get("agents, text in their names", "/api/v1/agents?limit=100&q=host-0a"),
        get("agents, text that nobody has", "/api/v1/agents?limit=100&q=nobody"),
        get("keys of attributes", "/api/v1/agents/attribute-keys?prefix=s"),
        preview("preview over all", ""),
        preview("preview over a selector", "team=platform"),
        get("overview", "/api/v1/overview"),
        get("assignments", "/api/v1/assignments"),
        get("configurations", "/api/v1/configs"),
    ]
}

/// Fills the store with agents and measures the queries.
pub(super) async fn run(
    target: &Target,
    api: Api,
    agents: usize,
    counts: &Arc<Counts>,
) -> anyhow::Result<NamedLatencies> {
    load::enrol_and_disconnect(target, agents, counts).await?;
    let mut connection = Connection::open(api.target().clone()).await?;
    let config = json!({ "name": "bench", "files": [{ "name": "a.yaml", "body": "a: 1\n" }] });
    connection.request("POST", "/api/v1/configs", &config.to_string()).await?;
    let assignment = json!({ "config": "bench", "selector": "os.type=plan9" });
    connection.request("POST", "/api/v1/assignments", &assignment.to_string()).await?;
    let mut latencies = Vec::new();
    for query in queries() {
        let body = if query.body.is_null() { String::new() } else { query.body.to_string() };
        let mut times = Vec::with_capacity(REPETITIONS);
        for _ in 0..REPETITIONS {
            let start = Instant::now();
            connection.request(query.method, query.path, &body).await?;
            times.push(start.elapsed());
        }
        let latency = Latency::of(times).context("a query was never run")?;
        latencies.push((query.name.to_owned(), latency));
    }
    Ok(latencies)
}
