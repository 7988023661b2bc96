//! The task for one host connection: performs socket I/O and executes the outputs of the `host_proto` session.

mod admit;
pub(crate) mod published;
mod rotation;
mod socket;

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use host_proto::encoded::EncodedState;
use host_proto::generation::StateVersion;
use host_proto::id::HostId;
use host_proto::message::{CloseCode, DockerFacts, ErrorCode, ErrorMessage, Intervals};
use host_proto::server::{HostRateLimiter, Input, Output, Plan, Session, Settings};
use host_proto::{Frame, Moment, ToAgent, ToServer};
use hosting_core::live::{LastSeen, LinkCommand, LinkReceivers, LinkStart};
use hosting_core::services::Services;
use hosting_core::services::state::{HostCache, NextState};
use hosting_store::HostLink;
use model::{RunningTime, TokenHash};
use server_base::clock;
use server_base::history::History;
use server_base::tasks::stopped;
pub(crate) use socket::{Socket, SocketEvent, accept};
use store::StoreError;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use crate::context::Context;

/// On server shutdown, hosts reconnect at a random time within this window (R17).
const RECONNECT_SPREAD: Duration = Duration::from_secs(30);
/// Delay before recomputing the desired state after a database error.
const RETRY_DELAY: Duration = Duration::from_secs(2);

static NEXT_CONNECTION_NUMBER: AtomicU64 = AtomicU64::new(1);

/// The connecting host, as identified by its token and socket address.
pub(crate) struct HostPeer {
    pub(crate) link: HostLink,
    pub(crate) token: TokenHash,
    pub(crate) address: IpAddr,
}

/// Serves a connection until it closes.
pub(crate) async fn serve(context: &Context, peer: HostPeer, socket: Socket) {
    let services = &context.services;
    let id = peer.link.host.id.clone();
    let number = NEXT_CONNECTION_NUMBER.fetch_add(1, Ordering::Relaxed);
    let started = Instant::now();
    let dead_ms = u64::try_from(services.live.timers.offline_after.as_millis()).unwrap_or(u64::MAX);
    let intervals = Intervals {
        dead_ms,
        ping_ms: (dead_ms / 3).min(Intervals::default().ping_ms),
        ..Intervals::default()
    };
    let session =
        Session::new(Moment(0), Settings { features: features(), intervals, ..Settings::default() });
    let mut connection = Connection {
        services: services.clone(),
        history: context.history.clone(),
        id: id.clone(),
        peer,
        number,
        started,
        last_activity: started,
        last_seen: LastSeen::new(clock::now()),
        session,
        socket,
        rate_limiter: HostRateLimiter::for_messages(Moment(0)),
        cost: 0,
        receivers: None,
        epoch_due: false,
        stored: None,
        encoded: HostCache::default(),
        generation_floor: 0,
        subscribers: Vec::new(),
        retry_at: None,
        needs_resync: false,
        rotation: rotation::Rotation::default(),
    };
    connection.run(context.stopping.clone()).await;
    let silent_since = connection.last_activity;
    if connection.receivers.is_none() {
        return;
    }
    // On shutdown, the server keeps the database open only until its connections have ended.
    let _ = services.store.set_hosts_last_seen(vec![(id.clone(), connection.last_seen.at())]).await;
    if services.live.unregister_connection(&id, number, silent_since) {
        tracing::info!(host = %id, "host {} disconnected", connection.peer.link.host.name);
        hosting_core::live::notify_now_and_when_offline(
            &services.hub,
            &id,
            silent_since + services.live.timers.offline_after,
        );
    }
}

fn features() -> Vec<String> {
    ["builds", "jobs", "deflate", "logs", "image_check", "maintenance", "streams", "upgrade"]
        .into_iter()
        .chain([host_proto::delta::FEATURE, host_proto::records::FEATURE])
        .map(str::to_owned)
        .collect()
}

struct Connection {
    services: Arc<Services>,
    history: History,
    id: HostId,
    peer: HostPeer,
    number: u64,
    started: Instant,
    /// Time of the last activity. A close counts as activity; a timeout does not.
    last_activity: Instant,
    last_seen: LastSeen,
    session: Session,
    socket: Socket,
    /// Rate limiter. A host that exceeds it is read more slowly, so nothing is lost and other hosts are not delayed.
    rate_limiter: HostRateLimiter,
    /// Rate-limit cost of the message being handled.
    cost: u32,
    /// Set once the host is admitted.
    receivers: Option<LinkReceivers>,
    /// Subscribers waiting for responses to requests.
    subscribers: Vec<mpsc::Sender<ToServer>>,
    /// The host is ahead of the database, so a new epoch must start before the desired state is computed.
    epoch_due: bool,
    /// The latest version that the database is known to have had. An older one means that it has lost history.
    stored: Option<StateVersion>,
    encoded: HostCache,
    /// The generation that every state must exceed, whatever its epoch. Only the published wire format has one.
    generation_floor: u64,
    /// When to recompute the desired state after a failure.
    retry_at: Option<Instant>,
    /// A state report could not be stored. Hosts report only changes, so it will not arrive again by itself.
    needs_resync: bool,
    rotation: rotation::Rotation,
}

enum Event {
    Text(String),
    Activity,
    Closed,
    Command(LinkCommand),
    Changed,
    Timer,
    Stop,
}

impl Connection {
    fn now(&self) -> Moment {
        Moment(u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX))
    }

    fn name(&self) -> &str {
        &self.peer.link.host.name
    }

    async fn run(&mut self, mut stopping: watch::Receiver<bool>) {
        let mut stop_sent = false;
        loop {
            if self.process_outputs().await.is_err() {
                return;
            }
            let event = self.next(&mut stopping, stop_sent).await;
            let now = self.now();
            if matches!(event, Event::Text(_) | Event::Activity | Event::Closed) {
                self.last_activity = Instant::now();
                self.last_seen.record(clock::now());
            }
            match event {
                Event::Text(text) => {
                    self.cost = HostRateLimiter::cost(text.len());
                    self.rate_limiter.take(now, self.cost);
                    self.session.handle(now, Input::Text(text));
                }
                Event::Activity => {
                    self.rate_limiter.take(now, 1);
                    self.session.handle(now, Input::Activity);
                }
                Event::Closed => return,
                Event::Command(command) => self.on_command(command).await,
                Event::Changed => self.session.handle(now, Input::Changed),
                Event::Timer => {
                    if self.retry_at.is_some_and(|at| at <= Instant::now()) {
                        self.retry_at = None;
                        self.session.handle(now, Input::Changed);
                        if self.needs_resync {
                            Box::pin(self.resync()).await;
                        }
                    }
                    self.session.handle(now, Input::Timer);
                }
                Event::Stop => {
                    stop_sent = true;
                    self.goodbye("the server stops", RECONNECT_SPREAD);
                }
            }
        }
    }

    async fn next(&mut self, stopping: &mut watch::Receiver<bool>, stop_sent: bool) -> Event {
        let instant = |at: Moment| self.started + Duration::from_millis(at.0);
        let pause = Some(self.rate_limiter.ready_at()).filter(|at| *at > self.now());
        let deadlines = [self.session.poll_timeout().map(instant), pause.map(instant), self.retry_at];
        let deadline = deadlines.into_iter().flatten().min();
        let task = async {
            let Some(LinkReceivers { commands, changed }) = &mut self.receivers else {
                return std::future::pending().await;
            };
            tokio::select! {
                command = commands.recv() => command.map_or(Event::Closed, Event::Command),
                () = changed.notified() => Event::Changed,
            }
        };
        tokio::select! {
            received = self.socket.next(), if pause.is_none() => match received {
                SocketEvent::Text(text) => Event::Text(text),
                SocketEvent::Other => Event::Activity,
                SocketEvent::Closed => Event::Closed,
            },
            event = task => event,
            () = sleep_until(deadline) => Event::Timer,
            () = stopped(stopping), if !stop_sent => Event::Stop,
        }
    }

    async fn on_command(&mut self, command: LinkCommand) {
        let now = self.now();
        match command {
            LinkCommand::Request(frame, responses) => {
                self.subscribers.retain(|subscriber| !subscriber.is_closed());
                self.subscribers.extend(responses);
                self.session.handle(now, Input::Send(frame));
            }
            LinkCommand::OpenStream(mut message, reply) => {
                let stream = self.socket.streams.open();
                match (&stream, message.as_mut()) {
                    (Ok(stream), ToAgent::ExecOpen(open)) => open.stream_id = stream.id(),
                    (Ok(stream), ToAgent::TcpOpen(open)) => open.stream_id = stream.id(),
                    (Ok(stream), ToAgent::LogsOpen(open)) => open.stream_id = stream.id(),
                    _ => return drop(reply.send(stream)),
                }
                if reply.send(stream).is_ok() {
                    self.session.handle(now, Input::Send(Box::new(Frame::notification(*message))));
                }
            }
            LinkCommand::Ping(reply) => {
                self.socket.probes.push(reply);
                self.session.handle(now, Input::Probe);
            }
            LinkCommand::Resend => self.session.handle(now, Input::Resend),
            LinkCommand::RotateToken(reply) => Box::pin(self.rotate(Some(reply))).await,
            LinkCommand::Replaced => self.session.handle(now, Input::Replaced),
            LinkCommand::Removed(reason) => self.session.handle(now, Input::Removed { reason }),
        }
    }

    /// Executes the session's pending outputs; an error ends the connection. Futures for rare outputs are boxed,
    /// because every connection otherwise holds the memory of its largest future.
    async fn process_outputs(&mut self) -> Result<(), ConnectionEnded> {
        while let Some(output) = self.session.poll_output() {
            match output {
                Output::Send(text) => {
                    self.socket.send(text).await?;
                    let now = self.now();
                    self.session.handle(now, Input::Sent);
                }
                Output::Ping => self.socket.ping().await?,
                Output::Close { code, reason } => {
                    self.socket.close(code, &reason).await;
                    return Err(ConnectionEnded);
                }
                Output::Hello(hello) => Box::pin(self.on_hello(*hello)).await,
                Output::StoreIsBehind { applied } => {
                    self.services.alert(
                        &self.id,
                        format!("it applied generation {applied}, which this server never issued"),
                    );
                    self.epoch_due = true;
                }
                Output::Plan(plan) => Box::pin(self.plan(plan)).await,
                Output::Message(frame) => Box::pin(self.on_message(*frame)).await,
                Output::RotateToken => Box::pin(self.rotate(None)).await,
                Output::TokenRotated => Box::pin(self.confirm_rotation()).await,
                Output::TokenNotRotated { error } => self.fail_rotation(&error),
                Output::Degraded(degraded) => {
                    self.services.live.with_entry(&self.id, |entry| entry.state.degraded = degraded);
                    self.services.hub.hosts_changed([self.id.to_string()]);
                }
                Output::Probed { alive } => {
                    self.socket.probes.drain(..).for_each(|probe| {
                        let _ = probe.send(alive);
                    });
                }
                Output::Disconnected { reason } => {
                    tracing::info!(host = %self.id, "host {} is disconnecting: {reason}", self.name())
                }
                Output::NotSent { reason } => {
                    tracing::error!(host = %self.id, "cannot send the desired state to host {}: {reason}",
                        self.name());
                }
            }
        }
        Ok(())
    }

    /// Computes the host's desired state and assigns it a generation.
    async fn plan(&mut self, plan: Plan) {
        let input = match self.next_desired_state(plan).await {
            Ok(input) => input,
            Err(error) => {
                self.log_store_error(&error);
                self.retry_at = Some(Instant::now() + RETRY_DELAY);
                Input::NoState
            }
        };
        let now = self.now();
        self.session.handle(now, input);
    }

    async fn next_desired_state(&mut self, plan: Plan) -> Result<Input, StoreError> {
        if self.epoch_due {
            self.services.handle_lost_history(&self.id).await?;
            self.epoch_due = false;
            self.stored = None;
        }
        if self.awaits_import().await? {
            self.retry_at = Some(Instant::now() + RETRY_DELAY);
            return Ok(Input::NoState);
        }
        self.update_acme_primary().await?;
        let plan = Plan { above: plan.above.max(self.generation_floor), ..plan };
        let session = &self.session;
        let would_send = |state: &EncodedState| session.would_send(state);
        let (stored, encoded) = (&mut self.stored, &mut self.encoded);
        match self.services.next_state(&self.id, self.number, plan, stored, encoded, would_send).await? {
            NextState::Send(state) => Ok(state.into()),
            NextState::Nothing => Ok(Input::NoState),
            NextState::HistoryLost => {
                self.epoch_due = true;
                self.retry_at = Some(Instant::now());
                self.report_rollback().await?;
                Ok(Input::NoState)
            }
        }
    }

    /// A held host goes on with its last state until the hosts' records are imported, because one from the older database
    /// would lack its routes to replicas on other hosts.
    async fn awaits_import(&mut self) -> Result<bool, StoreError> {
        let Self { services, id, .. } = self;
        if !services.live.with_entry(id, |entry| std::mem::replace(&mut entry.state.is_compared, true)) {
            services.records_due.notify_one();
        }
        let has_caught_up = services.live.with_entry(id, |entry| entry.state.has_caught_up);
        // A takeover has no deadline, because its hosts serve only for as long as they keep their states.
        if !has_caught_up && services.store.recovery_progress().await?.taking_over.contains_key(&*id) {
            return Ok(true);
        }
        let waits = !has_caught_up
            && services.live.supports(id, host_proto::records::FEATURE)
            && self.started.elapsed() < services.live.timers.offline_after * 2
            && services.store.host(id.as_str()).await?.is_some_and(|it| it.adopting);
        services.live.with_entry(id, |entry| entry.state.has_caught_up |= !waits);
        Ok(waits)
    }

    async fn report_rollback(&mut self) -> Result<(), StoreError> {
        let evidence = format!("host {} has a newer state than the database", self.name());
        self.history.report_rollback(&evidence).await
    }

    async fn on_message(&mut self, frame: Frame<ToServer>) {
        let services = self.services.clone();
        // Ignore messages from a superseded connection: they are older than the new connection's hello.
        if services.live.with_current_connection(&self.id, self.number, |_| ()).is_none() {
            return;
        }
        let is_state = matches!(frame.body, ToServer::StateApplied(_) | ToServer::ReplicaStatus(_));
        let result = match frame.body {
            ToServer::StateApplied(applied) => services.handle_state_applied(&self.id, &applied).await,
            ToServer::ReplicaStatus(status) => services.handle_replica_status(&self.id, &status).await,
            ToServer::CertIssued(issued) => services.ingress.handle_result(&self.id, Ok(issued)).await,
            ToServer::CertFailed(failed) => services.ingress.handle_result(&self.id, Err(failed)).await,
            ToServer::IngressStatus(status) => {
                services.ingress.handle_status(&self.id, status);
                Ok(())
            }
            ToServer::BuildLog(log) | ToServer::JobLog(log) => {
                let stored = services.handle_task_log(&self.id, log).await;
                stored.map(|is_new| self.rate_limiter.refund(if is_new { self.cost } else { 0 }))
            }
            ToServer::BuildResult(result) | ToServer::JobResult(result) => {
                services.handle_task_result(&self.id, result).await
            }
            ToServer::Metrics(metrics) => {
                services.ingress.handle_traffic(&self.id, &metrics.ingress);
                services.handle_metrics(&self.id, *metrics).await
            }
            ToServer::HostLogsTail(tail) => services.handle_host_log(&self.id, tail).await,
            body @ (ToServer::LogsResult(_)
            | ToServer::LogLines(_)
            | ToServer::LogsEnded(_)
            | ToServer::MaintenanceStatus(_)
            | ToServer::UpgradeStatus(_)
            | ToServer::ImageChecked(_)
            | ToServer::VolumeChecked(_)
            | ToServer::RecordsResult(_)
            | ToServer::Error(_)) => {
                self.subscribers.retain(|subscriber| !subscriber.is_closed());
                // A slow subscriber loses lines, and detects this from a gap in the sequence numbers.
                let delivered = self
                    .subscribers
                    .iter()
                    .filter(|subscriber| subscriber.try_send(body.clone()).is_ok())
                    .count();
                if delivered > 0
                    && matches!(
                        body,
                        ToServer::LogsResult(_) | ToServer::LogLines(_) | ToServer::RecordsResult(_)
                    )
                {
                    self.rate_limiter.refund(self.cost);
                }
                Ok(())
            }
            // Handled by the session.
            ToServer::Hello(_)
            | ToServer::Ping(_)
            | ToServer::Pong(_)
            | ToServer::Goodbye(_)
            | ToServer::TokenRotated(_) => Ok(()),
        };
        if let Err(error) = result {
            self.log_store_error(&error);
            if is_state {
                self.needs_resync = true;
                self.retry_at = self.retry_at.or(Some(Instant::now() + RETRY_DELAY));
            }
        }
    }

    /// Makes the host reconnect, so that its hello reports everything. Admission needs a writable database, so the
    /// connection stays open until a write succeeds.
    async fn resync(&mut self) {
        let last_seen = vec![(self.id.clone(), self.last_seen.at())];
        if self.services.store.set_hosts_last_seen(last_seen).await.is_ok() {
            self.goodbye("the server could not store a report", RETRY_DELAY);
        } else {
            self.retry_at = Some(Instant::now() + RETRY_DELAY);
        }
    }

    fn log_store_error(&self, error: &StoreError) {
        let error: &dyn std::error::Error = error;
        tracing::error!(error, host = %self.id, "cannot store the report or load the desired state of \
             host {}", self.name());
    }

    fn refuse(&mut self, code: CloseCode, error: ErrorMessage) {
        let now = self.now();
        self.session.handle(now, Input::Refuse { code, error });
    }

    /// Closes the connection, and asks the host to reconnect at a random time within `spread`.
    fn goodbye(&mut self, reason: &str, spread: Duration) {
        let spread = u64::try_from(spread.as_millis()).unwrap_or(0);
        let reconnect_after = Duration::from_millis(server_base::random::number(spread));
        let now = self.now();
        self.session.handle(now, Input::Goodbye { reason: reason.to_owned(), reconnect_after });
    }

    fn refuse_busy(&mut self, text: &str) {
        let error = ErrorMessage {
            code: ErrorCode::Internal,
            message: text.to_owned(),
            fatal: false,
            retry_after_ms: Some(5_000),
        };
        self.refuse(CloseCode::Restart, error);
    }

    fn link_start(&self, connected_at: RunningTime, engine: Option<DockerFacts>) -> LinkStart {
        LinkStart {
            number: self.number,
            connected_at,
            last_seen: self.last_seen.clone(),
            address: self.peer.address,
            engine,
        }
    }
}

/// The connection has ended.
struct ConnectionEnded;

impl From<socket::SendFailed> for ConnectionEnded {
    fn from(_: socket::SendFailed) -> Self {
        Self
    }
}

/// Formats random bytes as a host token.
pub(crate) fn host_token(random: &[u8; 32]) -> String {
    format!("mst_host_{}", hex::encode(random))
}

async fn sleep_until(deadline: Option<Instant>) {
    match deadline {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}
