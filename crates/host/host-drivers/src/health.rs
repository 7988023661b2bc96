//! Runs `http` and `tcp` health checks by connecting from the host to the container's address. `reconcile::probe`
//! schedules the checks and interprets the results.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use host_proto::desired::{Health, HealthCheck};
use host_proto::id::ReplicaId;
use host_proto::probe::{BEHIND, DomainProbe};
use host_proto::report::HealthState;
use host_proto::{DesiredState, Moment};
use reconcile::probe::{Checked, Probe};
use reconcile::{Actual, ContainerState};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

/// Maximum length of a response's status line.
const MAX_STATUS_LINE: usize = 1024;

/// Health of the replicas that the agent checks.
pub type HealthStates = BTreeMap<ReplicaId, Checked>;

/// A replica to check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    /// Container id and start time. A restart resets the check.
    pub run: (String, Option<String>),
    pub ip: Ipv4Addr,
    pub health: Health,
    /// The name that the replica's visitors ask for.
    pub domain: Option<String>,
}

impl Target {
    /// Whether the results so far still count. A new domain must not take a healthy replica out of traffic.
    fn continues(&self, other: &Self) -> bool {
        self.run == other.run && self.ip == other.ip && self.health == other.health
    }
}

/// Returns the running replicas whose health checks the agent runs.
pub fn targets(desired: &DesiredState, actual: &Actual) -> BTreeMap<ReplicaId, Target> {
    let mut targets = BTreeMap::new();
    for container in actual.containers.known().into_iter().flatten() {
        let spec = desired.replicas.iter().find(|spec| spec.replica_id == container.replica_id);
        let Some(spec) = spec.filter(|spec| spec.spec_hash == container.spec_hash) else { continue };
        let agent_checked = matches!(spec.health.check, HealthCheck::Http { .. } | HealthCheck::Tcp { .. });
        let address = match spec.engine.network_mode().map(|mode| (mode, mode.strip_prefix("service:"))) {
            Some(("host", _)) => Some(Ipv4Addr::LOCALHOST),
            Some((_, Some(service))) => {
                let owner =
                    desired.replicas.iter().find(|it| Some(&it.replica_id) == spec.joins.get(service));
                owner.and_then(|it| it.networks.first()).map(|at| at.ip)
            }
            _ => spec.networks.first().map(|at| at.ip),
        };
        if let Some(ip) = address.filter(|_| agent_checked && container.state == ContainerState::Running) {
            let started = container.details.as_ref().and_then(|details| details.started_at.clone());
            let run = (container.id.clone(), started);
            let domain = domain_of(&desired.probes, &spec.replica_id, &spec.health.check);
            targets.insert(spec.replica_id.clone(), Target { run, ip, health: spec.health.clone(), domain });
        }
    }
    targets
}

/// A domain that leads to the port of an HTTP check. Only the probes have it on every host, also if it was added by hand.
fn domain_of(probes: &[DomainProbe], replica: &ReplicaId, check: &HealthCheck) -> Option<String> {
    let HealthCheck::Http { port, .. } = check else { return None };
    let mut own = probes.iter().filter(|probe| probe.replica_id == *replica && probe.port == *port);
    // An internal probe ends with its deployment, so a check that needs its name would fail after the next restart.
    own.find(|probe| !probe.domain.contains(BEHIND)).map(DomainProbe::host)
}

/// Handle to the health check task, which ends when this is dropped.
#[derive(Debug)]
pub struct Prober {
    targets: mpsc::Sender<BTreeMap<ReplicaId, Target>>,
    states: watch::Receiver<HealthStates>,
}

impl Prober {
    pub fn spawn() -> Self {
        let (targets, commands) = mpsc::channel(4);
        let (publish, states) = watch::channel(HealthStates::new());
        let task = Task {
            probes: BTreeMap::new(),
            wrong_statuses: BTreeMap::new(),
            in_flight: JoinSet::new(),
            started: Instant::now(),
            publish,
        };
        tokio::spawn(task.run(commands));
        Self { targets, states }
    }

    /// Replaces the set of replicas to check.
    pub async fn set_targets(&self, targets: BTreeMap<ReplicaId, Target>) {
        // The task lives as long as this does.
        let _ = self.targets.send(targets).await;
    }

    /// Subscribes to the health states.
    pub fn states(&self) -> watch::Receiver<HealthStates> {
        self.states.clone()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Passed,
    WrongStatus(u16),
    NoAnswer,
}

struct Task {
    probes: BTreeMap<ReplicaId, (Target, Probe)>,
    /// The status that has failed each replica's latest check.
    wrong_statuses: BTreeMap<ReplicaId, u16>,
    in_flight: JoinSet<(ReplicaId, Target, Outcome)>,
    started: Instant,
    publish: watch::Sender<HealthStates>,
}

impl Task {
    async fn run(mut self, mut commands: mpsc::Receiver<BTreeMap<ReplicaId, Target>>) {
        loop {
            self.start_due_checks();
            let next = self.probes.values().filter_map(|(_, probe)| probe.due_at()).min();
            let wake = next.map(|at| self.started + Duration::from_millis(at.0));
            tokio::select! {
                command = commands.recv() => match command {
                    Some(targets) => self.set_targets(targets),
                    None => return,
                },
                Some(Ok((id, target, outcome))) = self.in_flight.join_next() => self.handle_result(&id, &target, outcome),
                () = sleep_until(wake.unwrap_or(self.started)), if wake.is_some() => {}
            }
        }
    }

    fn now(&self) -> Moment {
        Moment(u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX))
    }

    fn set_targets(&mut self, targets: BTreeMap<ReplicaId, Target>) {
        let now = self.now();
        let target_ids: BTreeSet<&ReplicaId> = targets.keys().collect();
        self.probes.retain(|id, _| target_ids.contains(id));
        self.wrong_statuses.retain(|id, _| target_ids.contains(id));
        for (id, target) in targets {
            if let Some((known, _)) = self.probes.get_mut(&id).filter(|(known, _)| known.continues(&target)) {
                // A replica loses its probes when it drains, but a rollback may need it healthy.
                known.domain = target.domain.or(known.domain.take());
            } else {
                let probe = Probe::new(target.health.clone(), now);
                self.wrong_statuses.remove(&id);
                self.probes.insert(id, (target, probe));
            }
        }
        self.publish_states();
    }

    fn start_due_checks(&mut self) {
        let now = self.now();
        for (id, (target, probe)) in &mut self.probes {
            if probe.due_at().is_some_and(|at| at <= now) {
                probe.start_check();
                let (id, target, limit) = (id.clone(), target.clone(), probe.timeout());
                self.in_flight.spawn(async move {
                    let outcome = timeout(limit, run_check(&target)).await.unwrap_or(Outcome::NoAnswer);
                    (id, target, outcome)
                });
            }
        }
    }

    /// Ignores a result for an earlier run of the container.
    fn handle_result(&mut self, id: &ReplicaId, target: &Target, outcome: Outcome) {
        let now = self.now();
        let Some((_, probe)) = self.probes.get_mut(id).filter(|(known, _)| known.continues(target)) else {
            return;
        };
        let has_new_state = probe.record_result(now, outcome == Outcome::Passed).is_some();
        // One failure of a healthy replica is no news.
        let has_new_status = match outcome {
            Outcome::WrongStatus(status) if probe.state() != HealthState::Healthy => {
                self.wrong_statuses.insert(id.clone(), status) != Some(status)
            }
            _ => self.wrong_statuses.remove(id).is_some(),
        };
        if has_new_state || has_new_status {
            self.publish_states();
        }
    }

    fn publish_states(&self) {
        let checked = |id, probe: &Probe| Checked {
            state: probe.state(),
            wrong_status: self.wrong_statuses.get(id).copied(),
        };
        let states: HealthStates =
            self.probes.iter().map(|(id, (_, probe))| (id.clone(), checked(id, probe))).collect();
        self.publish.send_if_modified(|known| {
            let changed = *known != states;
            *known = states;
            changed
        });
    }
}

async fn run_check(target: &Target) -> Outcome {
    match &target.health.check {
        HealthCheck::Tcp { port } if accepts_connection(target.ip, *port).await => Outcome::Passed,
        HealthCheck::Http { path, port, expect } => {
            check_http(target, SocketAddr::from((target.ip, *port)), path, expect).await
        }
        HealthCheck::Tcp { .. }
        | HealthCheck::None
        | HealthCheck::Disabled
        | HealthCheck::Exec { .. }
        | HealthCheck::Unknown => Outcome::NoAnswer,
    }
}

/// Asks for the replica's domain, because frameworks such as Django and Rails reject other names.
async fn check_http(target: &Target, address: SocketAddr, path: &str, expect: &[u16]) -> Outcome {
    let has_own_host = target.health.headers.keys().any(|name| name.eq_ignore_ascii_case("Host"));
    let domain = target.domain.as_deref().filter(|_| !has_own_host);
    let Some(status) = http_status(address, domain, path, &target.health).await else {
        return Outcome::NoAnswer;
    };
    if is_expected(status, expect) {
        return Outcome::Passed;
    }
    // A server with virtual hosts may have its health page only on the default one.
    if domain.is_some() && status < 500 {
        let by_address = http_status(address, None, path, &target.health).await;
        if by_address.is_some_and(|status| is_expected(status, expect)) {
            return Outcome::Passed;
        }
    }
    Outcome::WrongStatus(status)
}

pub(crate) async fn accepts_connection(ip: Ipv4Addr, port: u16) -> bool {
    TcpStream::connect((ip, port)).await.is_ok()
}

fn is_expected(status: u16, expect: &[u16]) -> bool {
    if expect.is_empty() { (200..400).contains(&status) } else { expect.contains(&status) }
}

/// Sends a GET request and returns the status code. Only the first line is read, since the body may be large.
async fn http_status(address: SocketAddr, domain: Option<&str>, path: &str, health: &Health) -> Option<u16> {
    let is_valid_path = path.starts_with('/') && path.bytes().all(|byte| byte.is_ascii_graphic());
    if !is_valid_path {
        return None;
    }
    let mut stream = TcpStream::connect(address).await.ok()?;
    let host = domain.map_or_else(|| address.to_string(), str::to_owned);
    let defaults =
        [("Host", host.as_str()), ("User-Agent", "muster"), ("Accept", "*/*"), ("Connection", "close")];
    let defaults = defaults
        .into_iter()
        .filter(|(name, _)| !health.headers.keys().any(|it| it.eq_ignore_ascii_case(name)));
    let headers = defaults.chain(health.headers.iter().map(|(name, value)| (name.as_str(), value.expose())));
    let lines: Vec<String> =
        headers.map(|(name, value)| format!("{name}: {value}").replace(['\r', '\n'], " ")).collect();
    let request = format!("GET {path} HTTP/1.1\r\n{}\r\n\r\n", lines.join("\r\n"));
    stream.write_all(request.as_bytes()).await.ok()?;
    read_status(&mut stream).await
}

/// Reads the status line of a response.
pub(crate) async fn read_status(stream: &mut TcpStream) -> Option<u16> {
    let mut head = Vec::new();
    let mut limited = stream.take(MAX_STATUS_LINE as u64);
    while !head.contains(&b'\n') && limited.read_buf(&mut head).await.ok()? > 0 {}
    let line = std::str::from_utf8(head.split(|byte| *byte == b'\r').next()?).ok()?;
    let rest = line.strip_prefix("HTTP/1.1 ").or_else(|| line.strip_prefix("HTTP/1.0 "))?;
    rest.get(..3)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    fn target(port: u16, run: &str, check: &str) -> Target {
        let health = format!(
            r#"{{"check": "{check}", "port": {port}, "path": "/health", "interval_ms": 100, "timeout_ms": 1000,
                 "retries": 1, "success_threshold": 2}}"#
        );
        Target {
            run: (run.to_owned(), None),
            ip: Ipv4Addr::LOCALHOST,
            health: serde_json::from_str(&health).unwrap(),
            domain: None,
        }
    }

    async fn wait(prober: &Prober, expected: HealthState) {
        let mut states = prober.states();
        let reached = states.wait_for(|states| states.values().any(|checked| checked.state == expected));
        timeout(Duration::from_secs(10), reached).await.expect("the state").unwrap();
    }

    /// Answers every connection with `response`.
    async fn server(listener: TcpListener, response: &'static str) {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = vec![0; 1000];
            let read = stream.read(&mut request).await.unwrap_or_default();
            assert!(read == 0 || request.starts_with(b"GET /health HTTP/1.1\r\n"));
            let _ = stream.write_all(response.as_bytes()).await;
        }
    }

    #[tokio::test]
    async fn an_http_check_sends_its_host_and_headers() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let headers = [("Host", "shop.test"), ("X-Probe", "1")]
            .map(|(name, value)| (name.to_owned(), host_proto::Secret::new(value)));
        let health = Health { headers: headers.into(), ..Health::default() };
        let serve = async {
            let (mut stream, mut request) = (listener.accept().await.unwrap().0, String::new());
            stream.write_all(b"HTTP/1.1 200 OK\r\n").await.unwrap();
            stream.read_to_string(&mut request).await.unwrap();
            request
        };
        let (_, request) =
            tokio::join!(http_status(listener.local_addr().unwrap(), None, "/", &health), serve);
        assert!(
            request.ends_with("Host: shop.test\r\nX-Probe: 1\r\n\r\n") && !request.contains("127.0.0.1"),
            "{request}"
        );
    }

    /// Answers 200 if the `Host` header starts with `allowed`, and 400 otherwise. Returns its port.
    async fn server_for_host(allowed: &'static str) -> u16 {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut request = vec![0; 1000];
                let read = stream.read(&mut request).await.unwrap_or_default();
                let is_allowed =
                    String::from_utf8_lossy(&request[..read]).contains(&format!("Host: {allowed}"));
                let response =
                    if is_allowed { "HTTP/1.1 200 OK\r\n\r\n" } else { "HTTP/1.1 400 Bad\r\n\r\n" };
                let _ = stream.write_all(response.as_bytes()).await;
            }
        });
        port
    }

    fn with_domain(port: u16, domain: &str) -> Target {
        Target { domain: Some(domain.to_owned()), ..target(port, "one", "http") }
    }

    #[tokio::test]
    async fn an_http_check_asks_for_the_domain_and_then_for_the_address() {
        for (allowed, expected) in [
            ("shop.test", Outcome::Passed),
            ("127.0.0.1", Outcome::Passed),
            ("other.test", Outcome::WrongStatus(400)),
        ] {
            let port = server_for_host(allowed).await;
            assert_eq!(run_check(&with_domain(port, "shop.test")).await, expected, "{allowed}");
        }
    }

    #[test]
    fn the_domain_of_a_check_is_one_that_leads_to_its_port() {
        let replica: ReplicaId = "rep_1".parse().unwrap();
        let probes =
            [("rep_2", "blog.test", 80), ("rep_1", "shop.test/@app:82", 82), ("rep_1", "shop.test/api", 80)];
        let probes = probes.map(|(replica, domain, port)| DomainProbe {
            replica_id: replica.parse().unwrap(),
            domain: domain.to_owned(),
            port,
            path: None,
            https: true,
            round: None,
        });
        let domain = |port| domain_of(&probes, &replica, &target(port, "one", "http").health.check);
        assert_eq!(domain(80).as_deref(), Some("shop.test"));
        assert_eq!(domain(82), None);
    }

    #[test]
    fn a_check_keeps_its_results_and_its_last_domain_when_domains_change() {
        let id: ReplicaId = "rep_1".parse().unwrap();
        let mut task = Task {
            probes: BTreeMap::new(),
            wrong_statuses: BTreeMap::new(),
            in_flight: JoinSet::new(),
            started: Instant::now(),
            publish: watch::channel(HealthStates::new()).0,
        };
        let first = with_domain(80, "shop.test");
        task.set_targets([(id.clone(), first.clone())].into());
        for _ in 0..2 {
            task.handle_result(&id, &first, Outcome::Passed);
        }
        for next in [with_domain(80, "new.test"), target(80, "one", "http")] {
            task.set_targets([(id.clone(), next)].into());
            let (known, probe) = &task.probes[&id];
            assert_eq!((known.domain.as_deref(), probe.state()), (Some("new.test"), HealthState::Healthy));
        }
    }

    #[tokio::test]
    async fn r68_replica_is_healthy_while_it_responds_and_unhealthy_otherwise() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let serving = tokio::spawn(server(listener, "HTTP/1.1 204 No Content\r\n\r\n"));
        let prober = Prober::spawn();
        let id: ReplicaId = "rep_1".parse().unwrap();
        prober.set_targets([(id.clone(), target(port, "one", "http"))].into()).await;
        wait(&prober, HealthState::Healthy).await;
        serving.abort();
        wait(&prober, HealthState::Unhealthy).await;
        prober.set_targets([(id.clone(), target(port, "two", "tcp"))].into()).await;
        let mut states = prober.states();
        states.wait_for(|states| states[&id].state != HealthState::Healthy).await.unwrap();
        prober.set_targets(BTreeMap::new()).await;
        timeout(Duration::from_secs(10), states.wait_for(BTreeMap::is_empty)).await.expect("nobody").unwrap();
    }

    #[tokio::test]
    async fn the_status_that_fails_a_check_is_published() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::spawn(server(listener, "HTTP/1.1 400 Bad Request\r\n\r\n"));
        let prober = Prober::spawn();
        prober.set_targets([("rep_1".parse().unwrap(), target(port, "one", "http"))].into()).await;
        let mut states = prober.states();
        let published = states.wait_for(|states| states.values().any(|it| it.wrong_status == Some(400)));
        timeout(Duration::from_secs(60), published).await.expect("the status").unwrap();
    }

    #[tokio::test]
    async fn unexpected_status_or_non_http_response_fails() {
        for (response, expected) in [
            ("HTTP/1.1 503 Busy\r\n\r\n", Some(503)),
            ("HTTP/1.0 200 OK\r\n\r\n", Some(200)),
            ("SSH-2.0-x\r\n", None),
            ("", None),
        ] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let at = listener.local_addr().unwrap();
            tokio::spawn(server(listener, response));
            assert_eq!(http_status(at, None, "/health", &Health::default()).await, expected, "{response}");
            assert_eq!(http_status(at, None, "/a b\r\nX: y", &Health::default()).await, None);
        }
        assert!(is_expected(302, &[]) && !is_expected(500, &[]) && is_expected(500, &[500]));
    }
}
