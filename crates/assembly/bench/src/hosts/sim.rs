//! A simulated host: the real agent session over a connection, without an engine. It applies every desired state
//! immediately, and sends the same pings and metrics as an agent.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::bail;
use host_proto::agent::{Event, Input, Output, Session, Settings};
use host_proto::limits::METRICS_INTERVAL;
use host_proto::mesh::{LinkState, LinkStatus, MeshStatus};
use host_proto::message::{
    AgentMetrics, DiskMetrics, EngineMetrics, Hello, HostMetrics, IngressStatus, Metrics, NetMetrics, Pong,
    ReplicaMetrics, StateApplied,
};
use host_proto::report::ReplicaReport;
use host_proto::{DesiredState, Frame, Moment, ToAgent, ToServer, fake};
use tokio::time::Instant;

use super::demo::Engine;
use super::machine;
use super::websocket::{HostSocket, Received};
use crate::target::Target;

/// Totals across all simulated hosts, and what else they share.
#[derive(Debug, Default)]
pub(super) struct HostCounters {
    /// Desired states received.
    pub(super) states: AtomicU64,
    /// Replicas in the latest state of each host.
    pub(super) replicas: AtomicU64,
    /// Mesh peers in the latest state of each host.
    pub(super) peers: AtomicU64,
    /// Bytes of all messages received, which are not compressed.
    pub(super) bytes: AtomicU64,
    /// While set, the hosts skip their metrics reports.
    pub(super) is_quiet: AtomicBool,
    /// Hosts that have joined take turns to decode messages. Otherwise a new host would wait behind all of them, and miss
    /// the deadline for its hello.
    turn: tokio::sync::Mutex<()>,
}

/// A host that joined.
pub(super) struct SimHost {
    socket: HostSocket,
    session: Session,
    hello: Hello,
    started: Instant,
    counters: Arc<HostCounters>,
    state: Option<Box<DesiredState>>,
    ingress: Option<IngressStatus>,
    records: fake::Records,
    reports: Vec<ReplicaReport>,
    metrics_seq: u64,
    next_metrics: Instant,
    /// Without one, every replica runs.
    engine: Option<Engine>,
}

impl SimHost {
    /// Connects and waits for the first desired state.
    pub(super) async fn connect(
        target: &Target,
        mut hello: Hello,
        counters: Arc<HostCounters>,
        offset: Duration,
        engine: Option<Engine>,
    ) -> anyhow::Result<Self> {
        let socket = HostSocket::open(target).await?;
        if engine.is_some() {
            hello.time_at = super::demo::now();
            hello.features.extend(super::demo::FEATURES.map(str::to_owned));
        }
        let started = Instant::now();
        let session =
            Session::new(Settings { session_secret: None, has_previous_token: false, position: None }, 1);
        let next_metrics = started + offset;
        let mut host = Self {
            socket,
            session,
            hello,
            started,
            counters,
            state: None,
            ingress: None,
            records: fake::Records::default(),
            reports: Vec::new(),
            metrics_seq: 0,
            next_metrics,
            engine,
        };
        host.handle(Input::Start).await?;
        host.handle(Input::Connected).await?;
        while host.state.is_none() {
            host.step().await?;
        }
        Ok(host)
    }

    /// Runs until an error occurs, and returns it.
    pub(super) async fn run(mut self) -> anyhow::Error {
        loop {
            if let Err(error) = self.step().await {
                return error;
            }
        }
    }

    fn now(&self) -> Moment {
        Moment(u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX))
    }

    /// Handles one event.
    async fn step(&mut self) -> anyhow::Result<()> {
        let deadline = self.session.poll_timeout().map(|at| self.started + Duration::from_millis(at.0));
        let deadline = deadline.map_or(self.next_metrics, |deadline| deadline.min(self.next_metrics));
        let input = tokio::select! {
            came = self.socket.next() => match came? {
                Received::Text(text) => {
                    self.counters.bytes.fetch_add(text.len() as u64, Ordering::Relaxed);
                    Input::Text(text)
                }
                Received::Other => Input::Activity,
            },
            () = tokio::time::sleep_until(deadline) => Input::Timer,
        };
        let counters = self.counters.clone();
        let must_wait = self.state.is_some() && matches!(input, Input::Text(_));
        let turn = if must_wait { Some(counters.turn.lock().await) } else { None };
        tokio::task::yield_now().await;
        self.session.handle(self.now(), input);
        drop(turn);
        self.process_outputs().await?;
        if self.session.is_online() && Instant::now() >= self.next_metrics {
            self.next_metrics += METRICS_INTERVAL;
            if self.counters.is_quiet.load(Ordering::Relaxed) {
                return Ok(());
            }
            let metrics = self.sample_metrics();
            self.handle(Input::Send(Box::new(Frame::notification(ToServer::Metrics(Box::new(metrics))))))
                .await?;
        }
        Ok(())
    }

    async fn handle(&mut self, input: Input) -> anyhow::Result<()> {
        self.session.handle(self.now(), input);
        self.process_outputs().await
    }

    async fn process_outputs(&mut self) -> anyhow::Result<()> {
        while let Some(output) = self.session.poll_output() {
            let now = self.now();
            match output {
                Output::Hello => self.session.handle(now, Input::Hello(Box::new(self.hello.clone()))),
                Output::Send(text) => {
                    self.socket.send(&text).await?;
                    self.session.handle(now, Input::Sent);
                }
                Output::Ping => self.socket.ping().await?,
                Output::Apply { state, .. } => self.apply(state),
                Output::ForwardPing(ping) => {
                    let pong = Pong { seq: ping.seq, t_us: ping.t_us, reconcile_lag_ms: Some(0) };
                    self.session.handle(now, Input::Pong(pong));
                }
                Output::PersistToken(_) => self.session.handle(now, Input::TokenPersisted(Ok(()))),
                Output::Close { reason, .. } => bail!("the session ended: {reason}"),
                Output::Event(Event::Offline { reason, .. }) => {
                    bail!("the server rejected the host: {reason}")
                }
                Output::Abort | Output::Stopped => bail!("the session ended"),
                Output::Request(request) => {
                    if let ToAgent::RecordsRequest(request) = &request.body {
                        let result = self.records.answer(request.clone());
                        self.notify(ToServer::RecordsResult(result));
                    } else if let Some(reset) = super::demo::refused_stream(&request.body) {
                        self.socket.send_binary(&reset).await?;
                    } else if let Some(answer) =
                        self.engine.as_ref().and_then(|engine| engine.answer(*request))
                    {
                        self.session.handle(now, Input::Send(Box::new(answer)));
                    }
                }
                Output::Connect(_) | Output::PersistSecret(_) | Output::Event(_) => {}
            }
        }
        Ok(())
    }

    /// Reports immediately. Like an agent, it leaves out the replicas that have not changed.
    fn apply(&mut self, state: Box<DesiredState>) {
        let reports: Vec<_> = match &mut self.engine {
            Some(engine) => state.replicas.iter().map(|spec| engine.run(spec)).collect(),
            None => state.replicas.iter().map(machine::running).collect(),
        };
        let replicas = reports.iter().filter(|it| !self.reports.contains(it)).cloned().collect();
        self.reports = reports;
        let before = self.state.as_ref().map_or(&[][..], |before| &before.replicas);
        let removed = before.iter().map(|it| &it.replica_id);
        let removed = removed.filter(|id| state.replicas.iter().all(|it| it.replica_id != **id));
        let inventory = self.engine.as_ref().map(|_| super::demo::inventory(&state));
        let applied = StateApplied {
            removed: removed.cloned().collect(),
            left_volumes: inventory.as_ref().map(|_| Vec::new()),
            inventory,
            ..fake::applied(&state, replicas, Vec::new())
        };
        self.counters.states.fetch_add(1, Ordering::Relaxed);
        self.counters.replicas.fetch_add(state.replicas.len() as u64, Ordering::Relaxed);
        self.counters.replicas.fetch_sub(before.len() as u64, Ordering::Relaxed);
        self.counters.peers.fetch_add(state.peers.len() as u64, Ordering::Relaxed);
        self.counters
            .peers
            .fetch_sub(self.state.as_ref().map_or(0, |it| it.peers.len() as u64), Ordering::Relaxed);
        self.notify(ToServer::StateApplied(Box::new(applied)));
        if let Some(ingress) = &state.ingress {
            let upstreams = ingress.routes.iter().flat_map(|it| &it.upstreams);
            let backends = upstreams.map(|it| it.replica_id.clone()).collect();
            let status = IngressStatus { backends, ..IngressStatus::default() };
            if self.ingress.replace(status.clone()).as_ref() != Some(&status) {
                self.notify(ToServer::IngressStatus(status));
            }
        }
        self.state = Some(state);
    }

    fn notify(&mut self, message: ToServer) {
        let now = self.now();
        self.session.handle(now, Input::Send(Box::new(Frame::notification(message))));
    }

    /// The metrics that a small machine's agent reports every 30 s, with every counter advanced.
    fn sample_metrics(&mut self) -> Metrics {
        self.metrics_seq += 1;
        let n = self.metrics_seq;
        let replicas = self.state.iter().flat_map(|state| &state.replicas).map(|spec| ReplicaMetrics {
            replica_id: spec.replica_id.clone(),
            cpu_us: 1_234_567 * n,
            mem_bytes: 23 << 20,
            mem_limit_bytes: 0,
            rx_bytes: 54_321 * n,
            tx_bytes: 12_345 * n,
            pids: 7,
        });
        let disk = DiskMetrics {
            mount: "/var/lib/docker".to_owned(),
            total_bytes: 40 << 30,
            free_bytes: (20 << 30) - 4096 * n,
            inodes_total: 2_621_440,
            inodes_free: 2_400_000,
        };
        let net = NetMetrics {
            iface: "eth0".to_owned(),
            rx_bytes: 654_321 * n,
            tx_bytes: 321_654 * n,
            rx_drops: 0,
        };
        Metrics {
            seq: n,
            mesh: self.state.as_ref().filter(|it| it.mesh.is_some()).map(|it| healthy_mesh(it, n)),
            at: if self.engine.is_some() { super::demo::now() } else { machine::NOW.to_owned() },
            host: HostMetrics {
                cpu_busy_us: 7_654_321 * n,
                cpu_total_us: 60_000_000 * n,
                load1: 0.42,
                mem_total_bytes: 8 << 30,
                mem_available_bytes: (5 << 30) - 4096 * n,
                swap_used_bytes: 0,
                disk: vec![disk],
                net: vec![net],
            },
            engine: EngineMetrics { containers: 3, up: true, facts: None },
            agent: AgentMetrics {
                rss_bytes: 20 << 20,
                cpu_us: 50_000 * n,
                reconciles: n,
                connects: 1,
                ..AgentMetrics::default()
            },
            replicas: replicas.collect(),
            ingress: Vec::new(),
            foreign_ports: Vec::new(),
            dropped_before: 0,
        }
    }
}

/// The `n`th report of a host whose tunnels are all up.
fn healthy_mesh(state: &DesiredState, n: u64) -> MeshStatus {
    let links = state.peers.iter().map(|peer| LinkStatus {
        host_id: peer.host_id.clone(),
        state: LinkState::Up,
        endpoint: peer.endpoints.first().copied(),
        rtt_us: Some(420),
        rx_bytes: 9_876 * n,
        tx_bytes: 6_789 * n,
    });
    MeshStatus { backend: Some("kernel".to_owned()), problems: Vec::new(), links: links.collect() }
}
