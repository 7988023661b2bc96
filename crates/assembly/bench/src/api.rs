//! Measures API latency under load by repeatedly requesting a page of agents. Runs on its own thread, because on the
//! load generator's thread it would measure the load generator.

use std::{
    thread::JoinHandle,
    time::{Duration, Instant},
};

use anyhow::{Context, bail, ensure};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{
    process::Process,
    stream::{ReadBuffer, Stream},
    target::Target,
};

/// The agent list request that the console makes.
const AGENTS_PAGE_PATH: &str = "/api/v1/agents?limit=100";
const REQUEST_INTERVAL: Duration = Duration::from_millis(15);
/// Polling interval for a deployment.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long a server must be idle before it is polled during a measurement.
const IDLE_BEFORE_POLL: Duration = Duration::from_millis(400);
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// An authenticated API endpoint.
#[derive(Debug, Clone)]
pub(super) struct Api {
    target: Target,
}

/// Time to the complete response, in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(super) struct Latency {
    pub(super) requests: usize,
    pub(super) p50: f64,
    pub(super) p99: f64,
    pub(super) worst: f64,
}

/// A running latency measurement.
pub(super) struct LatencyProbe(JoinHandle<anyhow::Result<Latency>>);

impl LatencyProbe {
    /// Waits for the measurement to finish.
    pub(super) fn join(self) -> anyhow::Result<Latency> {
        self.0.join().unwrap_or_else(|_| Err(anyhow::anyhow!("the API client thread panicked")))
    }
}

impl Api {
    /// Logs in at `console` (a URL without a path).
    pub(super) async fn log_in(
        console: &str,
        password: &str,
        ca: Option<&std::path::Path>,
    ) -> anyhow::Result<Self> {
        #[derive(Deserialize)]
        struct Session {
            token: String,
        }
        let mut connection = Connection::open(Target::new(console, None, ca, false)?).await?;
        let body =
            serde_json::json!({ "username": "admin", "password": password, "want_token": true }).to_string();
        let response =
            connection.request("POST", "/api/v1/session", &body).await.context("cannot log in to the API")?;
        let session: Session = serde_json::from_slice(&response)?;
        Ok(Self { target: Target::new(console, Some(&session.token), ca, false)? })
    }

    /// The API's address and credential.
    pub(super) const fn target(&self) -> &Target {
        &self.target
    }

    /// Starts measuring latency for `duration`.
    pub(super) fn probe_latency(self, duration: Duration) -> LatencyProbe {
        LatencyProbe(std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(self.sample(duration))
        }))
    }

    async fn sample(self, duration: Duration) -> anyhow::Result<Latency> {
        let mut connection = Connection::open(self.target).await?;
        let end = Instant::now() + duration;
        let mut times = Vec::new();
        while Instant::now() < end {
            let start = Instant::now();
            connection.request("GET", AGENTS_PAGE_PATH, "").await?;
            times.push(start.elapsed());
            tokio::time::sleep(REQUEST_INTERVAL).await;
        }
        Latency::of(times).context("no API requests were made")
    }
}

/// Latency by request name.
pub(super) type NamedLatencies = Vec<(String, Latency)>;

impl Latency {
    pub(super) fn of(mut times: Vec<Duration>) -> Option<Self> {
        times.sort_unstable();
        let last = times.len().checked_sub(1)?;
        let at = |share: f64| times[(last as f64 * share).round() as usize].as_secs_f64() * 1e3;
        Some(Self { requests: times.len(), p50: at(0.5), p99: at(0.99), worst: at(1.0) })
    }
}

/// A connection for sequential requests.
pub(super) struct Connection {
    target: Target,
    stream: Stream,
    inbox: ReadBuffer,
}

impl Connection {
    pub(super) async fn open(target: Target) -> anyhow::Result<Self> {
        Ok(Self { stream: target.connect().await?, target, inbox: ReadBuffer::default() })
    }

    /// Sends a JSON body (`null` for none) and returns the response, which may be empty.
    pub(super) async fn call(&mut self, method: &str, path: &str, body: Value) -> anyhow::Result<Value> {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let response = self.request(method, path, &body).await?;
        if response.is_empty() { Ok(Value::Null) } else { Ok(serde_json::from_slice(&response)?) }
    }

    /// Deploys a Compose file and returns the deployment's ID.
    pub(super) async fn deploy(&mut self, project: &str, compose: &str) -> anyhow::Result<String> {
        let body = json!({ "files": [{ "name": "compose.yaml", "text": compose }] });
        let created = self.call("POST", &format!("/api/v1/projects/{project}/deployments"), body).await?;
        created["id"].as_str().map(str::to_owned).context("a deployment without an id")
    }

    /// Waits until a deployment has succeeded.
    pub(super) async fn until_done(&mut self, id: &str, timeout: Duration) -> anyhow::Result<()> {
        let end = Instant::now() + timeout;
        loop {
            let state = self.call("GET", &format!("/api/v1/deployments/{id}"), Value::Null).await?;
            match state["state"].as_str() {
                Some("done") => return Ok(()),
                Some("running") if Instant::now() < end => tokio::time::sleep(POLL_INTERVAL).await,
                _ => bail!("the deployment did not succeed: {state}"),
            }
        }
    }

    /// Requests `path` until `is_done` holds, and returns the server's CPU time for these requests, which a measurement
    /// must subtract. Each request waits for the server to be idle, so that none of its other work is subtracted.
    pub(super) async fn poll(
        &mut self,
        path: &str,
        server: Option<Process>,
        timeout: Duration,
        is_done: impl Fn(&Value) -> bool,
    ) -> anyhow::Result<Duration> {
        let cpu = || server.map_or(Ok(Duration::ZERO), |server| server.cpu());
        let (end, mut polling) = (Instant::now() + timeout, Duration::ZERO);
        loop {
            let is_idle = match server {
                Some(server) => server.becomes_idle(IDLE_BEFORE_POLL, IDLE_TIMEOUT).await?,
                None => {
                    tokio::time::sleep(IDLE_BEFORE_POLL).await;
                    false
                }
            };
            let before = cpu()?;
            let response = self.call("GET", path, Value::Null).await?;
            if is_idle {
                polling += cpu()? - before;
            }
            if is_done(&response) {
                return Ok(polling);
            }
            ensure!(Instant::now() < end, "timed out waiting for {path}: {response}");
        }
    }

    /// Reads and discards an event stream. Returns only with an error.
    pub(super) async fn follow(mut self, path: &str) -> anyhow::Result<()> {
        self.stream.send(format!("GET {path} HTTP/1.1\r\n{}\r\n", self.target.headers).as_bytes()).await?;
        self.inbox.fill(&mut self.stream).await?;
        ensure!(self.inbox.unread().starts_with(b"HTTP/1.1 200 "), "{path} did not return a stream");
        loop {
            self.inbox.consume(self.inbox.unread().len());
            self.inbox.fill(&mut self.stream).await?;
        }
    }

    /// Returns the response body. Any status other than 2xx is an error.
    pub(super) async fn request(&mut self, method: &str, path: &str, body: &str) -> anyhow::Result<Vec<u8>> {
        let content_type = if body.is_empty() { "" } else { "Content-Type: application/json\r\n" };
        let request = format!(
            "{method} {path} HTTP/1.1\r\n{}{content_type}Content-Length: {}\r\n\r\n{body}",
            self.target.headers,
            body.len()
        );
        self.stream.send(request.as_bytes()).await?;
        let end = loop {
            if let Some(end) = self.inbox.unread().windows(4).position(|window| window == b"\r\n\r\n") {
                break end;
            }
            self.inbox.fill(&mut self.stream).await?;
        };
        let header = String::from_utf8_lossy(&self.inbox.unread()[..end]).to_ascii_lowercase();
        self.inbox.consume(end + 4);
        let length = header
            .lines()
            .find_map(|line| line.strip_prefix("content-length:")?.trim().parse::<usize>().ok());
        let no_content = header.get(9..12) == Some("204");
        let length = length.or(no_content.then_some(0));
        let length = length.with_context(|| format!("{path} returned no Content-Length"))?;
        while self.inbox.unread().len() < length {
            self.inbox.fill(&mut self.stream).await?;
        }
        let response = self.inbox.unread()[..length].to_vec();
        self.inbox.consume(length);
        let status = header.get(9..12).unwrap_or("???");
        ensure!(status.starts_with("20"), "{path} returned {status}: {}", String::from_utf8_lossy(&response));
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_taken_from_the_sorted_times() {
        let latency = Latency::of((1..=100).rev().map(Duration::from_millis).collect());
        assert_eq!(latency, Some(Latency { requests: 100, p50: 51.0, p99: 99.0, worst: 100.0 }));
        assert_eq!(Latency::of(Vec::new()), None);
    }
}
