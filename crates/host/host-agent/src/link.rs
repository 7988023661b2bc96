//! The task that owns the server connection. It drives the agent's session and executes its outputs in order, and makes
//! no decisions itself.

mod hello;

use std::sync::Arc;

pub(crate) use hello::Machine;
use host_drivers::docker::Engine;
use host_drivers::docker::logs::LogArchive;
use host_proto::agent::{self, Event, Input, OfflineCause, Output, TokenChoice};
use host_proto::id::ReplicaId;
use host_proto::log_stream::LogsOpen;
use host_proto::message::{HelloAck, HostLogLevel, HostLogSource, Intervals, ToAgent};
use host_proto::stream::{Mux, Reset, Side, Stream};
use host_proto::{Frame, Secret};
use reconcile::ReceivedState;
use rustls::ClientConfig;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;

use crate::cache::Cache;
use crate::clock::{self, Clock};
use crate::dial::Endpoint;
use crate::handles::{CacheWriteDone, LinkHandle, Snapshot, ToLink, ToWorker};
use crate::hostlog::{HostLog, LogSubject};
use crate::identity::{Identity, Joined};
use crate::options::Options;
use crate::published::{SharedEdge, follow_upgrade};
use crate::socket::{self, ConnectParams, SocketCommand, SocketEvent};
use crate::status::StatusFile;
use crate::streams::{self, Target};
use crate::upgrade::Upgrader;

/// Clock skew above this many seconds is logged (R9).
const MAX_SKEW_S: i64 = 30;

/// Dependencies of the link task.
pub(crate) struct LinkDeps {
    pub(crate) options: Arc<Options>,
    pub(crate) identity: Identity,
    pub(crate) joined: Joined,
    pub(crate) machine: Machine,
    pub(crate) session: agent::Session,
    pub(crate) endpoint: Endpoint,
    pub(crate) tls: Arc<ClientConfig>,
    /// Set if the server uses the published wire format.
    pub(crate) edge: Option<SharedEdge>,
    pub(crate) cache: Cache,
    /// The last received state, initially from the cache.
    pub(crate) received: Option<ReceivedState>,
    pub(crate) clock: Clock,
    pub(crate) log: HostLog,
    pub(crate) status: StatusFile,
    pub(crate) worker: mpsc::Sender<ToWorker>,
    pub(crate) requests: mpsc::Sender<Frame<ToAgent>>,
    pub(crate) tasks: mpsc::UnboundedSender<ToAgent>,
    pub(crate) online: watch::Sender<Option<Intervals>>,
    pub(crate) ingress: watch::Sender<Option<host_proto::desired::Ingress>>,
    pub(crate) snapshot: watch::Receiver<Snapshot>,
    pub(crate) handle: LinkHandle,
    pub(crate) engine: watch::Receiver<Option<Arc<Engine>>>,
    pub(crate) upgrader: Upgrader,
}

struct Connection {
    number: u64,
    commands: mpsc::UnboundedSender<SocketCommand>,
    task: JoinHandle<()>,
    streams: Mux,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
        self.streams.close();
    }
}

pub(crate) struct Link {
    deps: LinkDeps,
    connection: Option<Connection>,
    connection_count: u64,
    /// What the last hello reported. Replicas may change before it is acknowledged.
    hello_replicas: Vec<host_proto::report::ReplicaReport>,
    /// The latest cache write.
    cache_write: Option<JoinHandle<()>>,
    presented_token: TokenChoice,
    socket_events: (mpsc::Sender<SocketEvent>, mpsc::Receiver<SocketEvent>),
    /// The last disconnect reason, so that it is logged only once.
    last_offline_reason: Option<String>,
    stopped: bool,
}

impl Link {
    pub(crate) fn new(deps: LinkDeps) -> Self {
        Self {
            deps,
            connection: None,
            connection_count: 0,
            hello_replicas: Vec::new(),
            cache_write: None,
            presented_token: TokenChoice::Current,
            socket_events: mpsc::channel(64),
            last_offline_reason: None,
            stopped: false,
        }
    }

    /// Runs until the session ends after `ToLink::Stop`.
    pub(crate) async fn run(mut self, mut inbox: mpsc::UnboundedReceiver<ToLink>) {
        self.handle(Input::Start).await;
        while !self.stopped {
            let clock = self.deps.clock;
            let deadline = self.deps.session.poll_timeout().map(|moment| clock.instant(moment));
            let timer = async {
                match deadline {
                    Some(deadline) => tokio::time::sleep_until(deadline).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                Some((number, input)) = self.socket_events.1.recv() => {
                    if self.connection.as_ref().is_some_and(|connection| connection.number == number) {
                        self.handle(input).await;
                    }
                }
                message = inbox.recv() => match message {
                    Some(message) => self.handle_command(message).await,
                    None => return,
                },
                () = timer => self.handle(Input::Timer).await,
            }
        }
    }

    async fn handle_command(&mut self, message: ToLink) {
        match message {
            ToLink::Send(frame) => self.handle(Input::Send(Box::new(frame))).await,
            ToLink::Pong(pong) => self.handle(Input::Pong(pong)).await,
            ToLink::Hello(number, hello) if number == self.connection_count => {
                self.hello_replicas.clone_from(&hello.replicas);
                self.handle(Input::Hello(hello)).await;
            }
            ToLink::Hello(..) => {}
            ToLink::Stop(reason) => self.handle(Input::Stop { reason }).await,
        }
    }

    async fn handle(&mut self, input: Input) {
        if matches!(input, Input::Failed(_)) {
            self.connection = None;
        }
        self.deps.session.handle(self.deps.clock.now(), input);
        while let Some(output) = self.deps.session.poll_output() {
            self.handle_output(output).await;
        }
    }

    async fn handle_output(&mut self, output: Output) {
        match output {
            Output::Connect(token_choice) => self.connect(token_choice),
            Output::Hello => self.spawn_hello(),
            Output::Send(text) => self.send_to_socket(SocketCommand::Text(text)),
            Output::Ping => self.send_to_socket(SocketCommand::Ping),
            Output::Close { code, reason } => self.send_to_socket(SocketCommand::Close(code, reason)),
            Output::Abort => self.connection = None,
            Output::PersistSecret(secret) => self.persist_secret(secret).await,
            Output::PersistToken(token) => self.persist_token(token).await,
            Output::Apply { state, adopt } => self.apply(state, adopt).await,
            Output::ForwardPing(ping) => {
                // A worker that cannot accept the probe does not answer it, which is what the probe detects.
                let _ = self.deps.worker.try_send(ToWorker::Ping(ping));
            }
            Output::Request(frame) => match frame.body {
                ToAgent::ExecOpen(open) => {
                    let (id, target) = (open.stream_id, self.target(&open.replica_id));
                    self.serve_stream(id, |stream| streams::exec(stream, target, *open));
                }
                ToAgent::TcpOpen(open) => {
                    let (id, target) = (open.stream_id, self.target(&open.replica_id));
                    self.serve_stream(id, |stream| streams::tunnel(stream, target, open));
                }
                ToAgent::LogsOpen(open) => self.serve_logs(open),
                ToAgent::Upgrade(upgrade) if self.deps.edge.is_some() => {
                    tokio::spawn(follow_upgrade(
                        self.deps.upgrader.clone(),
                        upgrade,
                        self.deps.handle.clone(),
                    ));
                }
                ToAgent::Upgrade(upgrade) => {
                    let status = self.deps.upgrader.handle(upgrade);
                    self.deps.handle.respond(frame.id, host_proto::message::ToServer::UpgradeStatus(status));
                }
                _ => self.handle_request(*frame),
            },
            Output::Event(event) => self.handle_event(event).await,
            Output::Stopped => self.stopped = true,
        }
    }

    fn connect(&mut self, token_choice: TokenChoice) {
        self.presented_token = token_choice;
        self.connection_count += 1;
        let joined = &self.deps.joined;
        let token = match token_choice {
            TokenChoice::Current => joined.host_token.clone(),
            TokenChoice::Previous => joined.previous_token.clone().unwrap_or_default(),
        };
        let connect_params = ConnectParams {
            endpoint: self.deps.endpoint.clone(),
            tls: self.deps.tls.clone(),
            token,
            host_id: joined.host_id.clone(),
            user_agent: crate::user_agent(),
            edge: self.deps.edge.clone(),
        };
        let (commands, command_rx) = mpsc::unbounded_channel();
        let socket_events = self.socket_events.0.clone();
        let streams = Mux::new(Side::Agent);
        let task = tokio::spawn(socket::run(
            connect_params,
            self.connection_count,
            streams.clone(),
            command_rx,
            socket_events,
        ));
        self.connection = Some(Connection { number: self.connection_count, commands, task, streams });
    }

    /// Builds the `hello` in another task, so that a hung engine does not block pings.
    fn spawn_hello(&self) {
        let number = self.connection_count;
        let (machine, snapshot) = (self.deps.machine.clone(), self.deps.snapshot.clone());
        let handle = self.deps.handle.clone();
        tokio::spawn(async move {
            let hello = machine.hello(snapshot).await;
            handle.send_command(ToLink::Hello(number, Box::new(hello)));
        });
    }

    fn send_to_socket(&self, command: SocketCommand) {
        if let Some(connection) = &self.connection {
            // A closed connection reports its own failure.
            let _ = connection.commands.send(command);
        }
    }

    async fn persist_secret(&mut self, secret: Secret) {
        self.deps.joined.session_secret = Some(secret);
        if let Err(error) = self.persist().await {
            self.log_problem(HostLogLevel::Warn, &format!("cannot save the session secret: {error}"));
        }
    }

    async fn persist_token(&mut self, token: Secret) {
        let before = self.deps.joined.clone();
        let joined = &mut self.deps.joined;
        joined.previous_token = Some(std::mem::replace(&mut joined.host_token, token));
        let result = self.persist().await;
        match &result {
            Ok(()) => tracing::info!("host token rotated"),
            Err(error) => {
                self.deps.joined = before;
                self.log_problem(HostLogLevel::Error, &format!("cannot save the new host token: {error}"));
            }
        }
        self.deps.session.handle(self.deps.clock.now(), Input::TokenPersisted(result));
    }

    /// Makes the token that the server accepted the current one, which downloads, backups and the registry use too.
    /// A server that was restored from before a rotation knows only the previous token. The rejected one becomes the
    /// fallback, in case the newer database returns.
    async fn promote_previous_token(&mut self) {
        let joined = &mut self.deps.joined;
        let Some(previous) = &mut joined.previous_token else { return };
        std::mem::swap(&mut joined.host_token, previous);
        if let Err(error) = self.persist().await {
            self.log_problem(HostLogLevel::Error, &format!("cannot save the host token: {error}"));
        }
    }

    async fn persist(&mut self) -> Result<(), String> {
        self.deps.identity.joined = Some(self.deps.joined.clone());
        let (identity, path) = (self.deps.identity.clone(), self.deps.options.identity.clone());
        let written = tokio::task::spawn_blocking(move || identity.write(&path)).await;
        written.map_err(|error| error.to_string())?.map_err(|error| chain(&error))
    }

    /// Caches the state while the worker observes the host and before it acts, so that the last received state survives
    /// any crash.
    async fn apply(&mut self, state: Box<host_proto::DesiredState>, adopt: bool) {
        let state: Arc<host_proto::DesiredState> = Arc::from(state);
        let received = ReceivedState::next(self.deps.received.as_ref(), state.clone(), adopt);
        let secrets = [self.deps.joined.host_token.expose()];
        self.deps.log.set_secrets(&received.merged(), &secrets);
        let cache_write = self.write_cache(received.clone());
        self.deps.received = Some(received.clone());
        tracing::info!(epoch = state.epoch, generation = state.generation, adopt, "received desired state");
        self.deps.status.set_state(&state.epoch, state.generation);
        self.deps.ingress.send_replace(state.ingress.clone());
        self.send_to_worker(ToWorker::Apply { received, cache_write }).await;
    }

    /// Writes a state to the cache once the previous write has finished.
    fn write_cache(&mut self, received: ReceivedState) -> CacheWriteDone {
        let (cache, log, before) = (self.deps.cache.clone(), self.deps.log.clone(), self.cache_write.take());
        let (done, cache_write) = oneshot::channel();
        self.cache_write = Some(tokio::spawn(async move {
            if let Some(before) = before {
                let _ = before.await;
            }
            let save = move || cache.save(&received.state, received.adopt, received.unclaimed.as_deref());
            let saved = tokio::task::spawn_blocking(save).await;
            let saved =
                saved.map_err(|error| error.to_string()).and_then(|saved| saved.map_err(|e| chain(&e)));
            if let Err(error) = saved {
                let text = format!("cannot save the desired state: {error}");
                log_problem(&log, HostLogLevel::Warn, &text);
            }
            let _ = done.send(());
        }));
        cache_write
    }

    fn target(&self, replica: &ReplicaId) -> Result<Target, Reset> {
        let (engine, desired) =
            (self.deps.engine.borrow().clone(), self.deps.received.as_ref().map(|it| &*it.state));
        Target::find(
            replica,
            engine,
            desired,
            self.deps.snapshot.borrow().replicas.as_deref().unwrap_or_default(),
        )
    }

    fn serve_logs(&self, open: LogsOpen) {
        let engine = self.deps.engine.borrow().clone();
        let snapshot = self.deps.snapshot.borrow();
        let archive = LogArchive::new(self.deps.options.log_archive());
        self.serve_stream(open.stream_id, |stream| {
            crate::logs::stream::serve(stream, engine, &snapshot, archive, open)
        });
    }

    fn serve_stream<F: Future<Output = ()> + Send + 'static>(
        &self,
        id: u32,
        serve: impl FnOnce(Stream) -> F,
    ) {
        if let Some(stream) = self.connection.as_ref().and_then(|connection| connection.streams.accept(id)) {
            tokio::spawn(serve(stream));
        }
    }

    fn handle_request(&self, frame: Frame<ToAgent>) {
        if let ToAgent::Maintenance(command) = &frame.body {
            let status = command.status(self.deps.snapshot.borrow().replicas.as_deref());
            return self
                .deps
                .handle
                .respond(frame.id, host_proto::message::ToServer::MaintenanceStatus(status));
        }
        if let ToAgent::Build(_)
        | ToAgent::BuildCancel(_)
        | ToAgent::Job(_)
        | ToAgent::JobCancel(_)
        | ToAgent::ResultAck(_) = frame.body
        {
            return drop(self.deps.tasks.send(frame.body));
        }
        if self.deps.requests.try_send(frame).is_err() {
            tracing::warn!("too many concurrent server requests; dropped one");
        }
    }

    async fn handle_event(&mut self, event: Event) {
        match event {
            Event::Online(ack) => self.handle_online(&ack).await,
            Event::Offline { reason, cause: kind, retry_in } => {
                self.deps.online.send_replace(None);
                self.handle_offline(&reason, kind, retry_in);
                if crate::net::mesh::must_leave(kind, retry_in) {
                    self.leave_mesh().await;
                }
                self.send_to_worker(ToWorker::Offline).await;
            }
            Event::Error(error) => tracing::warn!(code = ?error.code, "server message: {}", error.message),
            Event::StaleState { generation, applied } => {
                let text = format!("rejected state {generation}: {applied} is already applied");
                self.log_problem(HostLogLevel::Error, &text);
            }
            Event::Removed { reason } => {
                let text = format!(
                    "this host was removed by an operator ({reason}); containers are kept and the agent \
                     is idle. Clean up with `muster agent leave`"
                );
                self.deps.status.set_removed();
                self.log_problem(HostLogLevel::Error, &text);
            }
        }
    }

    async fn leave_mesh(&self) {
        let marker = self.deps.options.refused_marker();
        let created = async { tokio::fs::File::create(&marker).await?.sync_all().await };
        let text = match created.await {
            Ok(()) => "this machine stays out of the mesh until the server admits it".to_owned(),
            Err(error) => format!("cannot leave the mesh: {}: {error}; stop muster-netd", marker.display()),
        };
        self.log_problem(HostLogLevel::Error, &text);
    }

    async fn handle_online(&mut self, ack: &HelloAck) {
        if self.presented_token == TokenChoice::Previous {
            self.promote_previous_token().await;
        }
        self.last_offline_reason = None;
        let marker = self.deps.options.refused_marker();
        if marker.exists()
            && let Err(error) = tokio::fs::remove_file(&marker).await
        {
            let text = format!("cannot rejoin the mesh: {}: {error}", marker.display());
            self.log_problem(HostLogLevel::Error, &text);
        }
        tracing::info!(session = %ack.session_id, "connected to {}", self.deps.endpoint);
        if let Some(skew) = clock::skew_s(&ack.time_at).filter(|skew| skew.abs() > MAX_SKEW_S) {
            self.log_problem(
                HostLogLevel::Warn,
                &format!("clock skew between this machine and the server is {skew} seconds"),
            );
        }
        if let Some(notice) = &ack.notice {
            tracing::info!("server message: {notice}");
        }
        self.deps.status.set_online();
        self.deps.online.send_replace(Some(ack.intervals));
        let reported = std::mem::take(&mut self.hello_replicas);
        self.send_to_worker(ToWorker::Online(ack.intervals, reported)).await;
    }

    fn handle_offline(&mut self, reason: &str, kind: OfflineCause, retry_in: Option<std::time::Duration>) {
        let reason = self.deps.log.masked(reason);
        self.deps.status.set_offline(&reason);
        let retry_suffix =
            retry_in.map_or_else(String::new, |delay| format!("; retrying in {:.1} s", delay.as_secs_f64()));
        let text = format!("not connected to {}: {reason}{retry_suffix}", self.deps.endpoint);
        match kind {
            OfflineCause::Stopped => tracing::info!("{text}"),
            OfflineCause::Duplicate => {
                let text = format!("duplicate_host: {reason}; containers keep running{retry_suffix}");
                self.log_problem(HostLogLevel::Error, &text);
            }
            OfflineCause::Unauthorized
            | OfflineCause::Unsupported
            | OfflineCause::Removed
            | OfflineCause::Replaced => self.log_problem(HostLogLevel::Error, &text),
            OfflineCause::Unreachable if self.last_offline_reason.as_deref() == Some(reason.as_str()) => {
                tracing::debug!("{text}")
            }
            OfflineCause::Unreachable => tracing::warn!("{text}"),
        }
        self.last_offline_reason = Some(reason);
    }

    async fn send_to_worker(&self, command: ToWorker) {
        // The worker exits only when the agent shuts down.
        let _ = self.deps.worker.send(command).await;
    }

    fn log_problem(&self, level: HostLogLevel, text: &str) {
        log_problem(&self.deps.log, level, text);
    }
}

fn log_problem(log: &HostLog, level: HostLogLevel, text: &str) {
    match level {
        HostLogLevel::Error => tracing::error!("{text}"),
        _ => tracing::warn!("{text}"),
    }
    log.push(level, HostLogSource::Agent, LogSubject::default(), text);
}

/// Formats an error with its chain of causes.
pub(crate) fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(inner) = cause {
        text.push_str(&format!(": {inner}"));
        cause = inner.source();
    }
    text
}
