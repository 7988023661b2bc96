//! Runs the probes of `reconcile::domain_probes`, and follows what each container listens on. One task per container
//! does both, so a slow app never delays a pass.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use host_proto::id::ReplicaId;
use host_proto::probe::{DomainProbe, ProbeOutcome, ProbeResult, is_own_listener, open_ports};
use reconcile::domain_probes::{Attempts, Findings, Target};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::{Notify, watch};
use tokio::task::{AbortHandle, spawn_blocking};
use tokio::time::{Instant, sleep, timeout};

use crate::health::read_status;
use crate::listeners::{self, SocketCounts};

const TIMEOUT: Duration = Duration::from_secs(10);
/// Limits for reading the rest of a response. Apps log an error if a client hangs up early.
const MAX_BODY_BYTES: u64 = 1 << 20;
const BODY_TIMEOUT: Duration = Duration::from_secs(1);
/// A container opens its ports soon after it starts, so its sockets are read ever less often, between these limits.
const MIN_SCAN_INTERVAL: Duration = Duration::from_millis(250);
const MAX_SCAN_INTERVAL: Duration = Duration::from_mins(5);
/// A deployment may be waiting for the first port of a container up to this age, so it is looked for more often.
const STARTUP: Duration = Duration::from_mins(10);
const STARTUP_SCAN_INTERVAL: Duration = Duration::from_secs(2);
/// The state that begins a new round also reroutes the addresses behind a proxy, and that must come first.
const ROUND_DELAY: Duration = Duration::from_millis(500);

/// Probes a set of containers until it is dropped.
#[derive(Debug, Default)]
pub struct DomainProber {
    running: BTreeMap<ReplicaId, Running>,
    changes: Arc<Notify>,
}

#[derive(Debug)]
struct Running {
    target: Target,
    findings: watch::Receiver<Findings>,
    task: AbortHandle,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Running {
    /// The findings that are still true of `target`.
    fn findings_for(&self, target: &Target) -> Findings {
        if self.target.container_id != target.container_id || self.target.pid != target.pid {
            return Findings::default();
        }
        let mut findings = self.findings.borrow().clone();
        for ended in self.target.probes.iter().filter(|probe| !target.probes.contains(probe)) {
            findings.probes.retain(|result| !result.is_of(ended));
        }
        findings
    }
}

impl DomainProber {
    /// Replaces the set of containers, and returns what is known about them so far.
    pub fn update(&mut self, targets: BTreeMap<ReplicaId, Target>) -> BTreeMap<ReplicaId, Findings> {
        self.running.retain(|id, _| targets.contains_key(id));
        for (id, target) in targets {
            let known = match self.running.get(&id) {
                Some(running) if running.target == target => continue,
                Some(running) => running.findings_for(&target),
                None => Findings::default(),
            };
            let was_probed = self.running.get(&id).is_some_and(|running| !running.target.probes.is_empty());
            let (sender, findings) = watch::channel(known);
            let changes = self.changes.clone();
            let task = Task { target: target.clone(), was_probed, findings: sender, changes };
            let task = tokio::spawn(task.run()).abort_handle();
            self.running.insert(id, Running { target, findings, task });
        }
        self.running.iter().map(|(id, running)| (id.clone(), running.findings.borrow().clone())).collect()
    }

    /// Waits until a finding changes. Cancel safe.
    pub async fn changed(&self) {
        self.changes.notified().await;
    }
}

struct Task {
    target: Target,
    was_probed: bool,
    findings: watch::Sender<Findings>,
    changes: Arc<Notify>,
}

impl Task {
    async fn run(self) {
        let probes: Vec<_> = self.target.probes.iter().map(|probe| self.repeat(probe)).collect();
        tokio::join!(self.follow_listeners(), join_all(probes));
    }

    async fn follow_listeners(&self) {
        let started = Instant::now();
        let mut last_counts = None;
        let mut trusted_until = Duration::ZERO;
        loop {
            let counts = self.target.pid.and_then(SocketCounts::of_process);
            let age = started.elapsed();
            if counts != last_counts || age >= trusted_until {
                let mut listeners = self.read_listeners().await;
                last_counts = counts;
                trusted_until = counts.map_or(age, |counts| counts.trusted_until(&listeners, age));
                listeners.retain(is_own_listener);
                if self.findings.borrow().listeners != listeners {
                    self.findings.send_modify(|findings| findings.listeners = listeners);
                    self.changes.notify_one();
                }
            }
            let is_starting = age < STARTUP && open_ports(&self.findings.borrow().listeners).is_empty();
            let longest = if is_starting { STARTUP_SCAN_INTERVAL } else { MAX_SCAN_INTERVAL };
            sleep((age / 4).clamp(MIN_SCAN_INTERVAL, longest)).await;
        }
    }

    async fn read_listeners(&self) -> BTreeSet<SocketAddr> {
        let pid = self.target.pid;
        let container_id = self.target.container_id.clone();
        let found = spawn_blocking(move || listeners::of_container(pid?, &container_id)).await;
        found.ok().flatten().unwrap_or_default()
    }

    async fn repeat(&self, probe: &DomainProbe) {
        let mut attempts = Attempts::default();
        if self.was_probed && probe.round.is_some() {
            sleep(ROUND_DELAY).await;
        }
        loop {
            let sent = timeout(TIMEOUT, send(self.target.ip, probe)).await;
            let result = attempts.record(sent.unwrap_or_else(|_| probe.result(ProbeOutcome::TimedOut)));
            let is_known = self.findings.borrow().probes.contains(&result);
            if !is_known {
                // They explain a closed port, so they must be as recent as the result.
                let mut listeners = self.read_listeners().await;
                listeners.retain(is_own_listener);
                self.findings.send_modify(|findings| {
                    findings.listeners = listeners;
                    findings.probes.retain(|earlier| !earlier.is_of(probe));
                    findings.probes.push(result);
                });
                self.changes.notify_one();
            }
            sleep(attempts.delay()).await;
        }
    }
}

async fn send(ip: Ipv4Addr, probe: &DomainProbe) -> ProbeResult {
    let Ok(mut stream) = TcpStream::connect((ip, probe.port)).await else {
        return probe.result(ProbeOutcome::Refused);
    };
    let Some(request) = request(probe) else { return probe.result(ProbeOutcome::Answered) };
    if stream.write_all(request.as_bytes()).await.is_err() {
        return probe.result(ProbeOutcome::NoResponse);
    }
    let Some(status) = read_status(&mut stream).await else { return probe.result(ProbeOutcome::NoResponse) };
    let mut body = stream.take(MAX_BODY_BYTES);
    let _ = timeout(BODY_TIMEOUT, tokio::io::copy(&mut body, &mut tokio::io::sink())).await;
    probe.response(status)
}

/// With the ingress's headers, an app runs its own code instead of rejecting the name or redirecting to HTTPS.
fn request(probe: &DomainProbe) -> Option<String> {
    let path = probe.path.as_ref()?;
    let host = probe.host();
    if !path.bytes().chain(host.bytes()).all(|byte| byte.is_ascii_graphic()) {
        return None;
    }
    let scheme = if probe.https { "https" } else { "http" };
    Some(format!(
        "GET {path} HTTP/1.1\r\nHost: {host}\r\nUser-Agent: muster-probe\r\nAccept: */*\r\n\
         X-Forwarded-Host: {host}\r\nX-Forwarded-Proto: {scheme}\r\n\
         Connection: close\r\n\r\n"
    ))
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    fn probe(port: u16, path: Option<&str>) -> DomainProbe {
        let replica_id = "rep_1".parse().unwrap();
        DomainProbe {
            replica_id,
            domain: "shop.test/api".to_owned(),
            port,
            path: path.map(str::to_owned),
            https: true,
            round: None,
        }
    }

    #[tokio::test]
    async fn a_probe_asks_as_the_ingress_would_and_fails_only_on_a_server_error() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let probe = probe(listener.local_addr().unwrap().port(), Some("/api/"));
        for (response, expected) in [
            ("HTTP/1.1 404 Not Found\r\n\r\n", ProbeOutcome::Answered),
            ("HTTP/1.0 501 Unsupported method\r\n\r\n", ProbeOutcome::Answered),
            ("HTTP/1.1 500 Error\r\n\r\n", ProbeOutcome::ServerError),
            ("SSH-2.0-Go\r\n", ProbeOutcome::NoResponse),
        ] {
            let serve = async {
                let mut stream = listener.accept().await.unwrap().0;
                stream.write_all(response.as_bytes()).await.unwrap();
                stream.shutdown().await.unwrap();
                let mut request = String::new();
                stream.read_to_string(&mut request).await.unwrap();
                request
            };
            let (result, request) = tokio::join!(send(Ipv4Addr::LOCALHOST, &probe), serve);
            assert_eq!(result.outcome, expected, "{response}");
            assert_eq!(result.status, response.split(' ').nth(1).map(|status| status.parse().unwrap()));
            assert!(request.starts_with("GET /api/ HTTP/1.1\r\nHost: shop.test\r\n"), "{request}");
            assert!(request.contains("\r\nX-Forwarded-Proto: https\r\n"), "{request}");
        }
    }

    #[tokio::test]
    async fn results_follow_the_port_and_end_with_their_container() {
        // A bound socket reserves its port, and refuses connections until it listens.
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let probe = probe(socket.local_addr().unwrap().port(), None);
        let results = |prober: &mut DomainProber, container: &str| {
            let probes = vec![probe.clone()];
            let target =
                Target { container_id: container.to_owned(), pid: None, ip: Ipv4Addr::LOCALHOST, probes };
            prober.update([(probe.replica_id.clone(), target)].into())[&probe.replica_id].probes.clone()
        };
        let mut prober = DomainProber::default();
        while results(&mut prober, "one") != [probe.result(ProbeOutcome::Refused)] {
            prober.changed().await;
        }
        let _listener = socket.listen(8).unwrap();
        while results(&mut prober, "one") != [probe.result(ProbeOutcome::Answered)] {
            prober.changed().await;
        }
        assert!(results(&mut prober, "two").is_empty());
    }
}
