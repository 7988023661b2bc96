//! A simulated host that hands its jobs to the test, and its way into a repository.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use host_proto::id::TaskId;
use host_proto::task::backup::{LAST_HEADER, OFFSET_HEADER};
use host_proto::task::repository::{ListedObject, MAX_PART, path};
use host_proto::task::{JOBS, Job, Outcome, Status, TaskResult};
use host_proto::{ToAgent, ToServer};
use reqwest::{Method, RequestBuilder};
use restic::{Id, Kind, Storage};
use testkit::{HelloOptions, Machine, SimHost, with_deadline};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::bucket::Tripwire;

/// The jobs that an agent has begun. After a restart, it reports them as lost.
pub(super) type Begun = Arc<Mutex<BTreeSet<String>>>;

/// Dropping it kills the agent.
pub(super) struct Agent {
    jobs: mpsc::UnboundedReceiver<Job>,
    results: mpsc::UnboundedSender<TaskResult>,
    pub(super) task: JoinHandle<()>,
}

impl Agent {
    pub(super) async fn connect(server: SocketAddr, token: &str, features: &[&str], begun: Begun) -> Self {
        let features = features.iter().chain(&[JOBS]).map(|feature| (*feature).to_owned()).collect();
        let options = HelloOptions { features, ..HelloOptions::default() };
        let mut host = SimHost::connect(server, token, &Machine::named("h1"), options).await;
        let (received, jobs) = mpsc::unbounded_channel();
        let (results, mut to_report) = mpsc::unbounded_channel();
        let earlier = begun.lock().unwrap().clone();
        let task = tokio::spawn(async move {
            loop {
                let next = tokio::select! {
                    frame = host.next() => Ok(frame),
                    Some(result) = to_report.recv() => Err(result),
                };
                let frame = match next {
                    Ok(Ok(frame)) => frame,
                    Ok(Err(_)) => return,
                    Err(result) => {
                        host.send(ToServer::JobResult(result)).await;
                        continue;
                    }
                };
                let ToAgent::Job(job) = &frame.body else {
                    host.handle(frame).await;
                    continue;
                };
                if earlier.contains(job.id.as_str()) {
                    let outcome = Outcome::new(Status::Lost, "the host agent restarted");
                    host.send(ToServer::JobResult(TaskResult { id: job.id.clone(), log_size: 0, outcome }))
                        .await;
                } else if begun.lock().unwrap().insert(job.id.to_string()) {
                    let _ = received.send(Job::clone(job));
                }
            }
        });
        Self { jobs, results, task }
    }

    pub(super) async fn next_job(&mut self) -> Job {
        with_deadline("a job", self.jobs.recv()).await.unwrap()
    }

    pub(super) fn report(&self, task: &TaskId, outcome: Outcome) {
        self.results.send(TaskResult { id: task.clone(), log_size: 0, outcome }).unwrap();
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The repository of one backup, as a host reaches it.
#[derive(Clone)]
pub(super) struct Endpoint {
    client: reqwest::Client,
    url: String,
    token: String,
    tripwire: Tripwire,
    runtime: Handle,
}

impl Endpoint {
    pub(super) fn new(server: SocketAddr, token: &str, backup: &str, tripwire: Tripwire) -> Self {
        let client = reqwest::Client::builder().no_proxy().tls_certs_only([]).build().unwrap();
        let url = format!("http://{server}{}", path(backup));
        Self { client, url, token: token.to_owned(), tripwire, runtime: Handle::current() }
    }

    fn request(&self, method: Method, path: &str) -> RequestBuilder {
        self.client.request(method, format!("{}/{path}", self.url)).bearer_auth(&self.token)
    }

    /// Sends `body` as the only part of an object, and returns the status.
    pub(super) async fn status(&self, method: Method, path: &str, body: &[u8]) -> u16 {
        let request = self.request(method, path).header(LAST_HEADER, "true").body(body.to_vec());
        request.send().await.unwrap().status().as_u16()
    }

    fn send(&self, request: RequestBuilder) -> io::Result<Bytes> {
        self.runtime.block_on(async {
            let response = request.send().await.map_err(io::Error::other)?;
            let status = response.status();
            let body = response.bytes().await.map_err(io::Error::other)?;
            if status.is_success() {
                return Ok(body);
            }
            let kind = if status == 404 { io::ErrorKind::NotFound } else { io::ErrorKind::Other };
            Err(io::Error::new(kind, format!("{status}: {}", String::from_utf8_lossy(&body))))
        })
    }
}

impl Storage for Endpoint {
    fn list(&self, kind: Kind) -> io::Result<Vec<(Id, u64)>> {
        let json = self.send(self.request(Method::GET, kind.as_str()))?;
        let listed: Vec<ListedObject> = serde_json::from_slice(&json)?;
        Ok(listed.into_iter().map(|object| (object.id.parse().unwrap(), object.size)).collect())
    }

    fn read(&self, kind: Kind, id: &Id) -> io::Result<Bytes> {
        self.send(self.request(Method::GET, &format!("{}/{id}", kind.as_str())))
    }

    fn read_range(&self, kind: Kind, id: &Id, offset: u64, length: u64) -> io::Result<Bytes> {
        let range = format!("bytes={offset}-{}", offset + length - 1);
        self.send(self.request(Method::GET, &format!("{}/{id}", kind.as_str())).header("range", range))
    }

    fn write(&self, kind: Kind, id: &Id, content: Bytes) -> io::Result<()> {
        if !self.tripwire.allows_step() {
            return Err(io::Error::other("the host was killed"));
        }
        for offset in (0..content.len()).step_by(MAX_PART) {
            let end = content.len().min(offset + MAX_PART);
            let mut request = self.request(Method::PATCH, &format!("{}/{id}", kind.as_str()));
            if end == content.len() {
                request = request.header(LAST_HEADER, "true");
            }
            self.send(request.header(OFFSET_HEADER, offset).body(content.slice(offset..end)))?;
        }
        Ok(())
    }

    fn remove(&self, kind: Kind, id: &Id) -> io::Result<()> {
        self.send(self.request(Method::DELETE, &format!("{}/{id}", kind.as_str()))).map(drop)
    }
}
