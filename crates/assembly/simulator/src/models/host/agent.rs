//! One run of the host agent, without I/O: the real session and reconciler, connected as `host-agent` connects them.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use host_proto::agent::{Event, Input, Output, Position, Session, Settings, TokenChoice};
use host_proto::desired::{HttpRoute, SERVICE_ADDRESSES};
use host_proto::generation::StateVersion;
use host_proto::limits::{MAX_ORPHANED_VOLUMES, MAX_USED_SUBNETS, METRICS_INTERVAL, RECONCILE_INTERVAL};
use host_proto::message::{
    DiskMetrics, DomainTraffic, EngineMetrics, Facts, HostMetrics, IngressStatus, Metrics, NetSelftest, Pong,
    ServiceTraffic,
};
use host_proto::report::ReplicaReport;
use host_proto::task::backup::{REPLAY, XATTRS};
use host_proto::task::sync::FEATURE as VOLUME_SYNC;
use host_proto::{DesiredState, Frame, Moment, Secret, ToAgent, ToServer};
use reconcile::ReceivedState;
use reconcile::adoption::{reserve_unclaimed_subnets, with_unclaimed};
use reconcile::report::{CrashLoopDetector, ReportContext, reports};
use reconcile::reporter::{Pass, Reporter};
use reconcile::{Action, Actual, AllowedActions, Phase, Plan, RetryState, Run, StepError, StepErrorKind};
use testkit::sim_host::Records;
use tokio::time::Instant;

use super::app::Page;
use super::engine::Engine;
use super::ports::Network;
use super::tasks::Tasks;
use testkit::sim_host::{HelloOptions, Machine, hello};

/// The time from a cause to the pass that it triggers, which stands for the latency of the engine.
const PASS_DELAY: Duration = Duration::from_millis(150);
const MIN_RETRY_DELAY: Duration = Duration::from_secs(1);
const ENGINE_ERROR: &str = "cannot connect to the Docker daemon";

/// What survives a reboot. A clone is a snapshot of the machine.
#[derive(Debug, Clone)]
pub(super) struct Disk {
    pub(super) engine: Engine,
    pub(super) tasks: Tasks,
    pub(super) token: Secret,
    pub(super) previous_token: Option<Secret>,
    pub(super) session_secret: Option<Secret>,
    pub(super) cache: Option<ReceivedState>,
    /// `None` if its agent keeps no records.
    pub(super) records: Option<Records>,
}

/// The machine as the agent finds it.
pub(super) struct Environment<'a> {
    pub(super) machine: &'a Machine,
    pub(super) disk: &'a mut Disk,
    pub(super) is_engine_up: bool,
    pub(super) is_disk_full: bool,
}

impl Environment<'_> {
    fn facts(&self) -> Facts {
        let mut facts = Facts { ingress: true, ..self.machine.facts() };
        facts.docker.take_if(|_| !self.is_engine_up);
        facts.docker.iter_mut().for_each(|it| it.host_access = Some(true));
        facts
    }
}

pub(super) struct Agent {
    started_at: Instant,
    session: Session,
    /// The session's outputs that need the connection.
    pub(super) io: VecDeque<Output>,
    pub(super) execs: VecDeque<host_proto::stream::ExecOpen>,
    presented_token: TokenChoice,
    received: Option<ReceivedState>,
    is_fresh: bool,
    retries: RetryState,
    crashes: CrashLoopDetector,
    reporter: Reporter,
    /// The reports of the last pass; `None` while the engine is down.
    replicas: Option<Vec<ReplicaReport>>,
    hello_replicas: Vec<ReplicaReport>,
    ingress: Option<IngressStatus>,
    /// The requests of the first domain.
    visits: DomainTraffic,
    pub(super) next_pass: Instant,
    next_metrics: Instant,
    metrics_sent: u64,
    pub(super) is_memory_full: bool,
    /// The state that netd routes by.
    pub(super) served: Option<Arc<DesiredState>>,
}

impl Agent {
    pub(super) fn start(environment: &mut Environment<'_>, seed: u64) -> Self {
        let disk = &mut *environment.disk;
        disk.tasks.abandon_transfers(&mut disk.engine);
        let position = disk.cache.as_ref().map(|it| Position {
            version: StateVersion::new(it.state.epoch.clone(), it.state.generation),
            adopting: it.adopt,
        });
        let (session_secret, has_previous_token) =
            (disk.session_secret.clone(), disk.previous_token.is_some());
        let mut agent = Self {
            started_at: Instant::now(),
            session: Session::new(Settings { session_secret, has_previous_token, position }, seed),
            io: VecDeque::new(),
            execs: VecDeque::new(),
            presented_token: TokenChoice::Current,
            received: disk.cache.clone(),
            is_fresh: false,
            retries: RetryState::new(seed),
            crashes: CrashLoopDetector::default(),
            reporter: Reporter::default(),
            replicas: None,
            hello_replicas: Vec::new(),
            ingress: None,
            visits: DomainTraffic::default(),
            next_pass: Instant::now(),
            next_metrics: Instant::now(),
            metrics_sent: 0,
            is_memory_full: false,
            served: None,
        };
        agent.pass(environment);
        agent.input(Input::Start);
        agent
    }

    fn now(&self) -> Moment {
        Moment::default() + self.started_at.elapsed()
    }

    fn instant(&self, moment: Moment) -> Instant {
        self.started_at + Duration::from_millis(moment.0)
    }

    pub(super) fn is_online(&self) -> bool {
        self.session.is_online()
    }

    pub(super) fn input(&mut self, input: Input) {
        self.session.handle(self.now(), input);
    }

    fn send(&mut self, body: ToServer) {
        self.input(Input::Send(Box::new(Frame::notification(body))));
    }

    pub(super) fn schedule_pass(&mut self) {
        self.next_pass = self.next_pass.min(Instant::now() + PASS_DELAY);
    }

    /// Does what is due, and returns when to call it again.
    pub(super) fn advance(&mut self, environment: &mut Environment<'_>) -> Instant {
        if self.session.poll_timeout().is_some_and(|it| it <= self.now()) {
            self.input(Input::Timer);
        }
        self.handle_outputs(environment);
        if self.next_pass <= Instant::now() {
            self.pass(environment);
        }
        if self.next_metrics <= Instant::now() {
            self.send_metrics(environment);
        }
        let disk = &mut *environment.disk;
        let next_task = environment
            .is_engine_up
            .then(|| disk.tasks.advance(&mut disk.engine, disk.cache.as_ref()))
            .flatten();
        for result in disk.tasks.take_results() {
            self.send(result);
        }
        self.handle_outputs(environment);
        let timeout = self.session.poll_timeout().map(|it| self.instant(it));
        [timeout, next_task].into_iter().flatten().fold(self.next_pass.min(self.next_metrics), Instant::min)
    }

    fn handle_outputs(&mut self, environment: &mut Environment<'_>) {
        while let Some(output) = self.session.poll_output() {
            let disk = &mut *environment.disk;
            match output {
                Output::Hello => self.send_hello(environment),
                Output::PersistSecret(_) if environment.is_disk_full => {}
                Output::PersistSecret(secret) => disk.session_secret = Some(secret),
                Output::PersistToken(token) => {
                    disk.previous_token = Some(std::mem::replace(&mut disk.token, token));
                    self.input(Input::TokenPersisted(Ok(())));
                }
                Output::Apply { state, adopt } => {
                    self.received =
                        Some(ReceivedState::next(self.received.as_ref(), Arc::from(state), adopt));
                    if !environment.is_disk_full {
                        disk.cache.clone_from(&self.received);
                    }
                    self.is_fresh = true;
                    self.retries.retry_now();
                    self.schedule_pass();
                }
                Output::ForwardPing(ping) => {
                    self.input(Input::Pong(Pong {
                        seq: ping.seq,
                        t_us: ping.t_us,
                        reconcile_lag_ms: Some(0),
                    }));
                }
                Output::Request(frame) => match frame.body {
                    ToAgent::Maintenance(request) => {
                        let status = ToServer::MaintenanceStatus(request.status(self.replicas.as_deref()));
                        self.input(Input::Send(Box::new(Frame::response(frame.id, status))));
                    }
                    ToAgent::VolumeCheck(request) => {
                        self.send(ToServer::VolumeChecked(super::sync::check(&request, environment)));
                    }
                    ToAgent::RecordsRequest(request) => {
                        self.send(ToServer::RecordsResult(disk.records.as_mut().unwrap().answer(request)));
                    }
                    ToAgent::ExecOpen(open) => self.execs.push_back(*open),
                    request => disk.tasks.handle(request, &mut disk.engine),
                },
                Output::Event(Event::Online(_)) => {
                    // The token that the server has accepted becomes the one for every request.
                    if self.presented_token == TokenChoice::Previous
                        && let Some(previous) = &mut disk.previous_token
                    {
                        std::mem::swap(&mut disk.token, previous);
                    }
                    self.reporter.reset(Some(&self.hello_replicas));
                    self.ingress = None;
                    self.next_metrics = Instant::now();
                    self.schedule_pass();
                }
                Output::Event(Event::Offline { .. }) => self.is_fresh = false,
                Output::Event(_) | Output::Stopped => {}
                Output::Connect(token) => {
                    self.presented_token = token;
                    self.io.push_back(output);
                }
                Output::Send(_) | Output::Ping | Output::Close { .. } | Output::Abort => {
                    self.io.push_back(output)
                }
            }
        }
    }

    fn send_hello(&mut self, environment: &Environment<'_>) {
        self.hello_replicas = self.replicas.clone().unwrap_or_default();
        let options = HelloOptions {
            replicas: self.hello_replicas.clone(),
            replicas_unknown: self.replicas.is_none(),
            facts: Some(environment.facts()),
            features: [
                "exec_jobs",
                "jobs",
                "maintenance",
                "netd",
                "nft",
                XATTRS,
                REPLAY,
                host_proto::stream::FEATURE,
                host_proto::probe::FEATURE,
                host_proto::task::masking::FEATURE,
                host_proto::task::schema::FEATURE,
                host_proto::desired::BOOT_ORDER,
                VOLUME_SYNC,
                SERVICE_ADDRESSES,
            ]
            .into_iter()
            .chain(environment.disk.records.as_ref().map(|_| host_proto::records::FEATURE))
            .map(str::to_owned)
            .collect(),
            ..HelloOptions::default()
        };
        self.input(Input::Hello(Box::new(hello(environment.machine, options))));
    }

    fn send_metrics(&mut self, environment: &Environment<'_>) {
        self.next_metrics = Instant::now() + METRICS_INTERVAL;
        self.metrics_sent += 1;
        let free_bytes = if environment.is_disk_full { 0 } else { 50 << 30 };
        let disk = DiskMetrics {
            mount: "/".to_owned(),
            total_bytes: 100 << 30,
            free_bytes,
            ..DiskMetrics::default()
        };
        let (up, facts) = (environment.is_engine_up, environment.facts().docker);
        self.send(ToServer::Metrics(Box::new(Metrics {
            ingress: self.traffic(),
            seq: self.metrics_sent,
            host: HostMetrics {
                disk: vec![disk],
                mem_total_bytes: super::MEMORY_BYTES,
                mem_available_bytes: if self.is_memory_full { 0 } else { super::MEMORY_BYTES },
                ..HostMetrics::default()
            },
            engine: EngineMetrics { up, facts, ..EngineMetrics::default() },
            ..Metrics::default()
        })));
    }

    /// Observes and plans. It then runs the steps, or reports the result if there are none.
    fn pass(&mut self, environment: &mut Environment<'_>) {
        let (now, engine) = (self.now(), &environment.disk.engine);
        let mut actual =
            if environment.is_engine_up { engine.actual.clone() } else { Actual::unknown(ENGINE_ERROR) };
        self.crashes.observe(now, &actual);
        let target = self.target(&mut actual);
        if let Some((state, _)) = &target {
            actual.written_volumes = environment.disk.engine.written_volumes(state);
        }
        if let Some((state, _)) = &target {
            Network { state, engine: &environment.disk.engine }.observe(&mut actual);
        }
        let plan = target
            .as_ref()
            .map(|(state, allowed)| reconcile::plan(state, &actual, allowed, &self.retries, now));
        let plan = plan.unwrap_or_default();
        self.retries.retain(|item| plan.mentions(item));
        self.served = target.map(|it| it.0);
        let (retries, crashes) = (&self.retries, &self.crashes);
        let desired = self.served.as_deref();
        self.replicas =
            reports(&ReportContext { desired, actual: &actual, plan: &plan, retries, crashes, now });
        if let Some(status) = self.replicas.as_ref().and_then(|it| self.reporter.changes(it, |_| false)) {
            self.send(ToServer::ReplicaStatus(status));
        }
        let retry =
            self.retries.next_retry().map(|it| self.instant(it).max(Instant::now() + MIN_RETRY_DELAY));
        self.next_pass = retry.into_iter().fold(Instant::now() + RECONCILE_INTERVAL, Instant::min);
        let Some(state) = self.served.clone() else { return };
        self.report_ingress(&state);
        if !plan.is_idle() {
            self.execute(plan, &state, environment);
            self.schedule_pass();
        } else if self.is_fresh {
            self.report_settled(&plan, &state, &actual);
        }
    }

    /// The received state with the unclaimed replicas that still exist, and what it permits.
    fn target(&self, actual: &mut Actual) -> Option<(Arc<DesiredState>, AllowedActions)> {
        let received = self.received.as_ref()?;
        let (state, unclaimed) =
            received.unclaimed.as_ref().map_or((received.state.clone(), BTreeSet::new()), |it| {
                let adopted =
                    with_unclaimed(&received.state, it, actual.containers.known().map(Vec::as_slice), |_| {
                        false
                    });
                reserve_unclaimed_subnets(&adopted, &received.state, actual, MAX_USED_SUBNETS);
                (Arc::new(adopted.state), adopted.unclaimed)
            });
        let (fresh, adopt) = (self.is_fresh, received.adopt || state.adopt);
        let allowed = AllowedActions { fresh, adopt, removals: state.removals, unclaimed };
        Some((state, allowed))
    }

    fn execute(&mut self, plan: Plan, state: &DesiredState, environment: &mut Environment<'_>) {
        let mut apply = |action: &Action| match action {
            Action::PullImage { .. } | Action::CreateVolume { .. } | Action::CreateContainer { .. }
                if environment.is_disk_full =>
            {
                Err("no space left on device".to_owned())
            }
            _ => environment.disk.engine.apply(action, state),
        };
        let mut run = Run::new(plan);
        for phase in Phase::ALL {
            while let Some(step) = run.next(phase, |_| true) {
                let outcome = step.actions.iter().try_for_each(&mut apply);
                run.end(&step.item, outcome.is_ok());
                let outcome = outcome.map_err(|text| StepError { text, kind: StepErrorKind::Retry });
                self.retries.end(self.now(), &step.item, outcome);
            }
        }
    }

    /// Passes requests to the first domain, reports their counts, and returns how many have failed.
    pub(super) fn serve(&mut self, engine: &Engine, requests: u64) -> u64 {
        let Some(state) = self.served.clone() else { return requests };
        let failed_before = self.visits.errors + self.visits.client_errors;
        for _ in 0..requests {
            let page = Page::Real(self.visits.requests);
            let Some(status) = (Network { state: &state, engine }).visit(page) else { return requests };
            self.visits.requests += 1;
            self.visits.errors += u64::from(status >= 500);
            self.visits.client_errors += u64::from((400..500).contains(&status));
        }
        let traffic = self.traffic();
        self.send(ToServer::IngressStatus(IngressStatus {
            traffic,
            ..host_proto::fake::ingress_status(&state)
        }));
        self.visits.errors + self.visits.client_errors - failed_before
    }

    fn traffic(&self) -> Vec<ServiceTraffic> {
        let routes = self.served.iter().flat_map(|state| &state.ingress).flat_map(|ingress| &ingress.routes);
        let visited = routes.take(1).filter(|_| self.visits.requests > 0);
        let counted = |route: &HttpRoute| [(route.domain.to_string(), self.visits)].into();
        visited.map(|route| ServiceTraffic::of_domains(route.service_id.clone(), counted(route))).collect()
    }

    /// The proxy splits no requests, so a canary waits for approval.
    fn report_ingress(&mut self, state: &DesiredState) {
        let status = host_proto::fake::ingress_status(state);
        if self.ingress.replace(status.clone()).as_ref() != Some(&status) {
            self.send(ToServer::IngressStatus(status));
        }
    }

    fn report_settled(&mut self, plan: &Plan, state: &DesiredState, actual: &Actual) {
        let Some(received) = &self.received else { return };
        let pass = Pass {
            state,
            items: plan.items(&self.retries, self.now()),
            engine_error: actual.containers.known().is_none().then(|| ENGINE_ERROR.to_owned()),
            firewall_error: None,
            netd_error: None,
            idle: Vec::new(),
            refused_removals: plan.refused.any(),
            selftest: NetSelftest { dns_ok: true, docker_firewall_ok: true, firewall_ok: true },
            used_subnets: actual.used_subnets.known().cloned(),
            orphaned_volumes: reconcile::volumes::orphaned(&received.state, actual, MAX_ORPHANED_VOLUMES),
            inventory: reconcile::takeover::inventory(state, actual),
            duration_ms: 1,
        };
        if let Some(applied) = self.reporter.applied(pass) {
            self.send(ToServer::StateApplied(applied));
        }
    }
}
