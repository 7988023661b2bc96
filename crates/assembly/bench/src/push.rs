//! Makes a server push a configuration to all its agents: Muster through its API, as an operator would, and the
//! baseline server through a request to its control port, which makes it loop over its connections.

use std::{sync::Arc, time::Duration};

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{
    api::{Api, Connection},
    load::Counts,
    process::Process,
    target::Target,
};

/// Approximate configuration size, typical of a small Collector.
const BODY_BYTES: usize = 2_000;
const PUSH_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Triggers configuration pushes.
pub(super) enum Pusher {
    /// Through revisions of one configuration that is assigned to all agents.
    Muster(Box<Operator>),
    /// Through `POST /push`.
    Baseline { control: Target },
}

/// An API client that manages one configuration for all agents.
pub(super) struct Operator {
    connection: Option<Connection>,
    api: Api,
    assignment: Option<String>,
    revision: u32,
}

impl Pusher {
    pub(super) fn new(api: Option<Api>, control: Option<Target>) -> anyhow::Result<Self> {
        match (api, control) {
            (_, Some(control)) => Ok(Self::Baseline { control }),
            (Some(api), None) => {
                let operator = Operator { connection: None, api, assignment: None, revision: 0 };
                Ok(Self::Muster(Box::new(operator)))
            }
            (None, None) => {
                anyhow::bail!("pushing requires --api-url or --push-url")
            }
        }
    }

    /// Starts pushing configuration `number` to all agents.
    pub(super) async fn start(&mut self, number: u64) -> anyhow::Result<()> {
        match self {
            Self::Baseline { control } => {
                let mut connection = Connection::open(control.clone()).await?;
                connection.request("POST", "/push", &body(number)).await?;
            }
            Self::Muster(operator) => operator.push(body(number)).await?,
        }
        Ok(())
    }

    /// Pushes a new configuration, and waits until every agent has responded and the server has stored the status.
    /// Returns the server's CPU time for the polling.
    pub(super) async fn push(
        &mut self,
        agents: usize,
        counts: &Arc<Counts>,
        server: Option<Process>,
    ) -> anyhow::Result<Duration> {
        let expected = counts.done() + agents as u64;
        self.start(expected).await?;
        let end = Instant::now() + PUSH_TIMEOUT;
        while counts.done() < expected {
            let (errors, first) = counts.errors();
            ensure!(errors == 0, "an agent failed: {}", first.unwrap_or_default());
            ensure!(
                Instant::now() < end,
                "{} of {agents} agents answered in time",
                counts.done() + agents as u64 - expected
            );
            sleep(POLL_INTERVAL).await;
        }
        let Self::Muster(operator) = self else { return Ok(Duration::ZERO) };
        let connection = operator.connection.as_mut().context("no connection")?;
        let is_stored = |overview: &Value| {
            overview["config"]["in_sync"] == agents
                && overview["rollouts"].as_array().is_some_and(Vec::is_empty)
        };
        connection.poll("/api/v1/overview", server, PUSH_TIMEOUT, is_stored).await
    }
}

impl Operator {
    async fn push(&mut self, body: String) -> anyhow::Result<()> {
        self.revision += 1;
        if self.connection.is_none() {
            self.connection = Some(Connection::open(self.api.target().clone()).await?);
        }
        let connection = self.connection.as_mut().context("no connection")?;
        let files = json!([{ "name": "collector.yaml", "body": body }]);
        match &self.assignment {
            None => self.assignment = Some(create_assignment(connection, files).await?),
            Some(id) => roll_out_revision(connection, id, files, self.revision).await?,
        }
        Ok(())
    }
}

async fn create_assignment(connection: &mut Connection, files: Value) -> anyhow::Result<String> {
    connection.call("POST", "/api/v1/configs", json!({ "name": "bench", "files": files })).await?;
    let request = json!({ "config": "bench", "selector": "", "batch_percent": 100, "strategy": { "on_failure": "pause" } });
    let created = connection.call("POST", "/api/v1/assignments", request).await?;
    created["id"].as_str().map(str::to_owned).context("an assignment without an id")
}

async fn roll_out_revision(
    connection: &mut Connection,
    id: &str,
    files: Value,
    revision: u32,
) -> anyhow::Result<()> {
    connection.call("POST", "/api/v1/configs/bench/revisions", json!({ "files": files })).await?;
    let request = json!({ "revision": revision, "batch_percent": 100 });
    connection.call("POST", &format!("/api/v1/assignments/{id}/revision"), request).await?;
    Ok(())
}

/// A configuration that is unique to this push.
fn body(number: u64) -> String {
    const LINE: &str = "  otlp/backend:\n    endpoint: ingest.internal:4317\n    compression: gzip\n";
    let mut body = format!("# push {number}\nexporters:\n");
    let mut index = 0;
    while body.len() < BODY_BYTES {
        body.push_str(&LINE.replace("backend", &format!("backend{index}")));
        index += 1;
    }
    body
}
