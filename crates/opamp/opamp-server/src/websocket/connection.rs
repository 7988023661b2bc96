//! The task of one WebSocket. It owns the connection and its agents, and waits for a frame, a command in its outbox, or
//! its timer.

use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::SinkExt;
use hyper::upgrade::OnUpgrade;
use opamp_proto::server::{Answer, Reply};
use opamp_proto::{InstanceUid, Moment, frame, wire};
use tokio::sync::oneshot;
use tokio::time::Sleep;
use yawc::frame::{Frame, OpCode};
use yawc::{Result as WsResult, WebSocketError};

use super::admissions::{Admissions, Finished};
use super::liveness::{Liveness, Verdict, coalesce};
use super::metered::{Metered, ReadProgress, Socket};
use super::ws::{Accepted, Ws, close_frame};
use crate::agent::{CloseReason, Disconnect, Peer};
use crate::exchange::{Channel, FirstMessage, Outcome, acknowledge};
use crate::handler::{Handler, Overload};
use crate::outbox::{Commands, Outbox};
use crate::server::Shared;
use crate::traffic::Reason;

/// Timeout for the peer's reply to a close frame.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a connection whose only agent was refused has to show that it is a gateway's.
const GATEWAY_GRACE: Duration = Duration::from_secs(10);

/// Takes over the upgraded HTTP connection and serves it until it closes.
pub(super) async fn run<H: Handler>(
    shared: Arc<Shared<H>>,
    principal: H::Principal,
    peer: Arc<Peer>,
    outbox: Arc<Outbox>,
    upgrade: OnUpgrade,
    accepted: Accepted,
) {
    let Ok(upgraded) = upgrade.await else { return };
    let (socket, buffered) = Socket::from_upgraded(upgraded);
    let mut stream = Metered::new(socket, buffered, shared.budget.clone());
    let progress = stream.progress();
    let Ok(ws) = accepted.open(stream) else { return };
    shared.register_socket(&outbox);
    let channel = Channel::new(shared, principal, peer, Some(outbox.clone()));
    // Spawn a new task, so that the handshake's state is not kept for the lifetime of the connection.
    let mut connection = Box::new(Connection::new(ws, channel, outbox, progress));
    tokio::spawn(async move { connection.serve().await });
}

/// An event that wakes the connection.
enum Event<H: Handler> {
    /// An admission on a gateway has finished, or has panicked.
    Admission(Option<Box<Finished<H>>>),
    Frame(WsResult<Frame>),
    Commands(Commands),
    Timer,
}

/// What to do in response to an event.
enum Action {
    Nothing,
    Send(Frame),
    /// The slow path. Its future is boxed, so that it does not enlarge every idle connection.
    Slow(SlowEvent),
}

/// An event that takes the slow path.
enum SlowEvent {
    /// A message from an agent that has no session here yet, without its header.
    NewAgent(Bytes),
    /// The answer to the first message of a gateway's agent, and the messages that have waited for it.
    Concluded(Outcome, Vec<Bytes>),
    /// A message that was not processed.
    Refuse(Outcome),
    /// A frame that ends the connection.
    End(End),
    /// The peer's close frame.
    Closed,
    /// A protocol error by the peer, or the end of the stream.
    Fault(WebSocketError),
    Commands(Commands),
    Timer,
}

/// How the connection ends.
struct End {
    reason: Disconnect,
    /// The close frame to send, if the peer can still read one.
    close: Option<CloseReason>,
}

impl End {
    const fn broken() -> Self {
        Self { reason: Disconnect::Broken, close: None }
    }

    const fn closing(reason: CloseReason) -> Self {
        Self { reason: Disconnect::Server(reason), close: Some(reason) }
    }
}

struct Connection<H: Handler> {
    ws: Ws,
    channel: Channel<H>,
    outbox: Arc<Outbox>,
    progress: ReadProgress,
    liveness: Liveness,
    timer: Pin<Box<Sleep>>,
    postponed_at: Moment,
    probes: Vec<oneshot::Sender<()>>,
    waker_registered: bool,
    /// Only a gateway has them.
    admissions: Option<Box<Admissions<H>>>,
    withheld: Option<Box<WithheldRefusal>>,
}

/// The refusal of a connection's only agent. Many agents take any message as proof that they are connected, so only a
/// gateway gets it. An agent on its own gets the close frame alone.
struct WithheldRefusal {
    encoded: Bytes,
    /// When to close the connection, unless another agent speaks.
    deadline: Moment,
}

impl<H: Handler> Drop for Connection<H> {
    /// Ends the sessions of its agents, however the task ends.
    fn drop(&mut self) {
        self.channel.detach_all(Disconnect::Broken);
        self.channel.shared.unregister_socket(&self.outbox);
    }
}

impl<H: Handler> Connection<H> {
    fn new(ws: Ws, channel: Channel<H>, outbox: Arc<Outbox>, progress: ReadProgress) -> Self {
        let shared = &channel.shared;
        let now = shared.clock.now();
        // 10% jitter, so that agents that connected together are not pinged together.
        let jitter = 900 + (shared.socket_count() * 73 % 201) as u32;
        let interval = shared.settings.ping_after.saturating_mul(jitter) / 1000;
        let liveness = Liveness::new(now, interval, shared.settings.missed_pings);
        let first = coalesce(now + interval, shared.settings.ping_after);
        let timer = Box::pin(tokio::time::sleep_until(shared.clock.instant(first)));
        Self {
            ws,
            channel,
            outbox,
            progress,
            liveness,
            timer,
            postponed_at: now,
            probes: Vec::new(),
            waker_registered: false,
            admissions: None,
            withheld: None,
        }
    }

    async fn serve(&mut self) {
        let end = loop {
            let action = match poll_fn(|cx| self.poll_event(cx)).await {
                Event::Frame(Ok(frame)) => self.on_frame(frame),
                Event::Frame(Err(error)) => Action::Slow(SlowEvent::Fault(error)),
                Event::Commands(commands) => self.on_commands(commands),
                Event::Timer => Action::Slow(SlowEvent::Timer),
                Event::Admission(None) => break End::broken(),
                Event::Admission(Some(finished)) => Action::Slow(self.conclude(*finished)),
            };
            let step = match action {
                Action::Nothing => Ok(()),
                Action::Send(frame) => self.send(frame).await,
                Action::Slow(event) => Box::pin(self.on_slow_event(event)).await,
            };
            if let Err(end) = step {
                break end;
            }
        };
        self.channel.detach_all(end.reason);
        if let Some(reason) = end.close {
            Box::pin(self.close_gracefully(reason)).await;
        }
        if let Some(admissions) = &mut self.admissions {
            Box::pin(admissions.finish(&mut self.channel)).await;
            self.channel.detach_all(end.reason);
        }
    }

    fn conclude(&mut self, finished: Finished<H>) -> SlowEvent {
        let Some(admissions) = &mut self.admissions else { return SlowEvent::End(End::broken()) };
        let (outcome, later) = admissions.conclude(&mut self.channel, finished);
        SlowEvent::Concluded(outcome, later)
    }

    fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<Event<H>> {
        // A task's waker never changes, so it is registered once, and again only after the outbox has used it.
        if !std::mem::replace(&mut self.waker_registered, true) {
            self.outbox.register(cx.waker());
        }
        if let Some(commands) = self.outbox.take() {
            self.waker_registered = false;
            return Poll::Ready(Event::Commands(commands));
        }
        let mut may_read = true;
        if let Some(admissions) = &mut self.admissions {
            if let Poll::Ready(finished) = admissions.poll_finished(cx) {
                return Poll::Ready(Event::Admission(finished));
            }
            may_read = admissions.has_room();
        }
        if let Some(delay) = self.channel.shared.handler.backpressure() {
            may_read = false;
            let resume_at = self.channel.shared.clock.now() + delay;
            self.wake_at(Some(resume_at));
        }
        if may_read && let Poll::Ready(frame) = self.ws.poll_next_frame(cx) {
            return Poll::Ready(Event::Frame(frame));
        }
        self.timer.as_mut().poll(cx).map(|()| Event::Timer)
    }

    fn on_frame(&mut self, frame: Frame) -> Action {
        let now = self.channel.shared.clock.now();
        match frame.opcode() {
            OpCode::Ping | OpCode::Pong => self.progress.mark_control(frame.payload().len()),
            _ => self.progress.mark_complete(),
        }
        self.liveness.touch(now);
        // Postponing the timer is cheaper than waking for it between two heartbeats.
        if now.since(self.postponed_at) > self.channel.shared.settings.ping_after / 2 {
            self.postponed_at = now;
            self.set_timer(self.liveness.due());
        }
        for probe in self.probes.drain(..) {
            let _ = probe.send(());
        }
        match frame.opcode() {
            OpCode::Binary => self.on_message(now, &frame.into_payload()),
            OpCode::Text => Action::Slow(SlowEvent::End(End::closing(CloseReason::NotBinary))),
            OpCode::Close => Action::Slow(SlowEvent::Closed),
            // The codec answers pings by itself.
            OpCode::Ping | OpCode::Pong | OpCode::Continuation => Action::Nothing,
        }
    }

    fn on_message(&mut self, now: Moment, payload: &Bytes) -> Action {
        self.channel.counters().received(payload.len());
        let data = match frame::data(payload) {
            Ok(data) => data,
            Err(error) => return Action::Slow(SlowEvent::Refuse(self.channel.malformed(error, None))),
        };
        match self.channel.try_handle(now, data, None) {
            Some(Outcome::Response { bytes, wake }) => {
                self.wake_at(wake);
                Action::Send(Frame::binary(bytes))
            }
            Some(other) => Action::Slow(SlowEvent::Refuse(other)),
            None => Action::Slow(SlowEvent::NewAgent(payload.slice_ref(data))),
        }
    }

    /// Handles commands. The common case is a push to a single agent.
    fn on_commands(&mut self, mut commands: Commands) -> Action {
        match commands.take_only_push() {
            Some(uid) => self.pending_frame(uid).map_or(Action::Nothing, Action::Send),
            None => Action::Slow(SlowEvent::Commands(commands)),
        }
    }

    async fn on_slow_event(&mut self, event: SlowEvent) -> Result<(), End> {
        match event {
            SlowEvent::NewAgent(data) => self.on_new_agent(data).await,
            SlowEvent::Concluded(outcome, later) => {
                self.handle_outcome(outcome).await?;
                for data in later {
                    let now = self.channel.shared.clock.now();
                    match self.channel.try_handle(now, &data, None) {
                        Some(outcome) => self.handle_outcome(outcome).await?,
                        None => self.on_new_agent(data).await?,
                    }
                }
                Ok(())
            }
            SlowEvent::Refuse(outcome) => self.handle_outcome(outcome).await,
            SlowEvent::End(end) => Err(end),
            SlowEvent::Closed => {
                // The codec has queued the close reply (RFC 6455 5.5.1), which the next poll sends.
                let _ = tokio::time::timeout(CLOSE_TIMEOUT, self.ws.next_frame()).await;
                Err(End { reason: Disconnect::Closed, close: None })
            }
            SlowEvent::Fault(error) => Err(self.on_codec_error(&error).await),
            SlowEvent::Commands(commands) => self.run_commands(commands).await,
            SlowEvent::Timer => self.on_timer().await,
        }
    }

    async fn on_new_agent(&mut self, data: Bytes) -> Result<(), End> {
        let outcome = match FirstMessage::decode(&data) {
            Ok(first) => self.admit(&first, &data).await,
            Err(reason) => Some(self.channel.malformed(reason, None)),
        };
        drop(data);
        if let Some(refusal) = self.withheld.take_if(|_| self.channel.is_gateway()) {
            self.send(Frame::binary(refusal.encoded)).await?;
        }
        match outcome {
            Some(outcome) => self.handle_outcome(outcome).await,
            None => Ok(()),
        }
    }

    /// Returns `None` if the answer follows later.
    async fn admit(&mut self, first: &FirstMessage<'_>, data: &Bytes) -> Option<Outcome> {
        self.channel.note_sender(first.uid);
        if !self.channel.is_gateway() {
            return Some(self.channel.handle_new(first).await);
        }
        let budget = &self.channel.shared.budget;
        let admissions = self.admissions.get_or_insert_with(|| Box::new(Admissions::new(budget.clone())));
        admissions.add(&mut self.channel, first, data.clone())
    }

    /// Refuses an agent on a connection without sessions, and closes that unless other agents may need it.
    async fn refuse_credential(&mut self, uid: InstanceUid, reason: String) -> Result<(), End> {
        self.count_refusal(Reason::Unauthorized);
        tracing::info!(reason = %reason, "an agent's credential is not valid for its instance_uid");
        let has_applicants = self.admissions.as_ref().is_some_and(|admissions| !admissions.is_empty());
        if !has_applicants && !self.channel.shared.handler.may_be_gateway(&self.channel.principal) {
            return Err(End::closing(CloseReason::Policy));
        }
        let kind = wire::ServerErrorResponseType::BadRequest;
        let message = wire::ServerToAgent::refuse(uid.to_bytes(), kind, reason);
        if self.channel.is_gateway() {
            return self.send_message(message).await;
        }
        if self.withheld.is_none() {
            let deadline = self.channel.shared.clock.now() + GATEWAY_GRACE;
            self.withheld =
                Some(Box::new(WithheldRefusal { encoded: self.channel.encode(message), deadline }));
            self.wake_at(Some(deadline));
        }
        Ok(())
    }

    async fn handle_outcome(&mut self, outcome: Outcome) -> Result<(), End> {
        match outcome {
            Outcome::Response { bytes, wake } => {
                self.wake_at(wake);
                self.send(Frame::binary(bytes)).await
            }
            Outcome::BadRequest(reply) => {
                self.count_refusal(Reason::BadRequest);
                self.send_message(*reply).await
            }
            Outcome::Unauthorized(uid, reason) => self.refuse_credential(uid, reason).await,
            Outcome::Busy(uid, overload) => {
                self.count_refusal(Reason::Busy);
                self.send_unavailable(uid, overload).await
            }
        }
    }

    fn count_refusal(&self, reason: Reason) {
        self.channel.shared.traffic.refused(reason).add(1);
    }

    /// Sends UNAVAILABLE. The client then disconnects.
    async fn send_unavailable(&mut self, uid: Bytes, overload: Overload) -> Result<(), End> {
        let nanos = overload.retry_after.map_or(0, |wait| u64::try_from(wait.as_nanos()).unwrap_or(u64::MAX));
        self.send_message(wire::ServerToAgent::unavailable(
            uid,
            "the server is busy, unavailable or at its limit of agents",
            nanos,
        ))
        .await
    }

    /// Encodes at once, so that the future does not hold the message.
    fn send_message(&mut self, message: wire::ServerToAgent) -> impl Future<Output = Result<(), End>> {
        let encoded = self.channel.encode(message);
        self.send(Frame::binary(encoded))
    }

    async fn run_commands(&mut self, mut commands: Commands) -> Result<(), End> {
        if let Some(reason) = commands.close {
            return Err(End::closing(reason));
        }
        let pushes = commands.take_pushes();
        if !commands.probes.is_empty() {
            self.probes.extend(commands.probes);
            self.send(Frame::ping(Bytes::new())).await?;
        }
        for uid in pushes {
            self.push(uid).await?;
        }
        Ok(())
    }

    /// Sends an agent's pending output.
    async fn push(&mut self, uid: InstanceUid) -> Result<(), End> {
        match self.pending_frame(uid) {
            Some(frame) => self.send(frame).await,
            None => Ok(()),
        }
    }

    /// Returns an agent's pending output. Detaches the agent if its session has ended.
    fn pending_frame(&mut self, uid: InstanceUid) -> Option<Frame> {
        let agent = self.channel.agent(uid)?.clone();
        let now = self.channel.shared.clock.now();
        let (reply, wake, attestation) = {
            let mut live = agent.lock();
            if live.ended {
                drop(live);
                self.channel.detach(&agent, Disconnect::Closed);
                return None;
            }
            let reply = if live.take_due_probe() {
                // The same push may also stand for other output.
                self.outbox.push(uid);
                Some(Reply::from(Answer { full_state: true, ..acknowledge(uid) }))
            } else {
                live.session.poll_reply(now, &self.channel.shared.settings.session)
            };
            (reply, live.deadline(), live.attestation())
        };
        self.wake_at(wake);
        reply.map(|reply| Frame::binary(self.channel.encode_reply(&agent, reply, attestation)))
    }

    async fn on_timer(&mut self) -> Result<(), End> {
        let now = self.channel.shared.clock.now();
        let is_grace_over = self.withheld.take_if(|refusal| refusal.deadline <= now).is_some();
        if is_grace_over && self.channel.count() == 0 {
            return Err(End::closing(CloseReason::Policy));
        }
        let liveness_deadline = loop {
            match self.liveness.poll(now) {
                Verdict::Dead => {
                    return Err(End { reason: Disconnect::Silent, close: Some(CloseReason::GoingAway) });
                }
                Verdict::Ping => self.send(Frame::ping(Bytes::new())).await?,
                Verdict::Wait(until) => break until,
            }
        };
        let due: Vec<InstanceUid> = self
            .channel
            .agents()
            .filter(|agent| agent.lock().deadline().is_some_and(|at| at <= now))
            .map(|agent| agent.instance_uid())
            .collect();
        for uid in due {
            self.push(uid).await?;
        }
        self.set_timer(liveness_deadline);
        Ok(())
    }

    fn set_timer(&mut self, liveness_deadline: Moment) {
        let liveness_deadline = coalesce(liveness_deadline, self.channel.shared.settings.ping_after);
        let next = self.next_session_timeout().map_or(liveness_deadline, |at| at.min(liveness_deadline));
        self.timer.as_mut().reset(self.channel.shared.clock.instant(next));
    }

    fn next_session_timeout(&self) -> Option<Moment> {
        let grace = self.withheld.as_ref().map(|refusal| refusal.deadline);
        self.channel.agents().filter_map(|agent| agent.lock().deadline()).chain(grace).min()
    }

    /// Moves the timer earlier if a session's deadline requires it.
    fn wake_at(&mut self, moment: Option<Moment>) {
        let Some(moment) = moment else { return };
        let at = self.channel.shared.clock.instant(moment);
        if at < self.timer.deadline() {
            self.timer.as_mut().reset(at);
        }
    }

    async fn send(&mut self, frame: Frame) -> Result<(), End> {
        if frame.opcode() == OpCode::Binary {
            self.channel.counters().sent(frame.payload().len());
        }
        let timeout = self.channel.shared.settings.write_timeout;
        let mut sending = pin!(self.ws.send(frame));
        // Nearly every frame is written immediately, so a timer is created only when the write blocks.
        let first = poll_fn(|cx| Poll::Ready(sending.as_mut().poll(cx))).await;
        let result = match first {
            Poll::Ready(result) => result,
            Poll::Pending => match Box::pin(tokio::time::timeout(timeout, sending)).await {
                Ok(result) => result,
                Err(_) => {
                    tracing::debug!("dropping a connection: the peer is not reading");
                    return Err(End::broken());
                }
            },
        };
        result.map_err(|_| End::broken())
    }

    /// Handles a codec error. The codec has queued a close frame with the cause, which the next poll sends.
    async fn on_codec_error(&mut self, error: &WebSocketError) -> End {
        tracing::debug!(%error, "WebSocket closed");
        let reason = match error {
            WebSocketError::ConnectionClosed => Disconnect::Closed,
            WebSocketError::FrameTooLarge => {
                self.count_refusal(Reason::TooLarge);
                Disconnect::Server(CloseReason::TooBig)
            }
            _ => Disconnect::Broken,
        };
        if !matches!(error, WebSocketError::ConnectionClosed | WebSocketError::IoError(_)) {
            self.linger().await;
        }
        End { reason, close: None }
    }

    /// Flushes the queued close frame, then drains incoming data. Closing a socket with unread bytes resets the
    /// connection, and the peer would never see the frame.
    async fn linger(&mut self) {
        let closing = async {
            let _ = self.ws.next_frame().await;
            let _ = self.ws.close().await;
        };
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, closing).await;
    }

    /// Sends a close frame and waits for the peer's.
    async fn close_gracefully(&mut self, reason: CloseReason) {
        let closing = async {
            if self.ws.send(close_frame(reason)).await.is_ok() {
                while let Ok(frame) = self.ws.next_frame().await {
                    if frame.opcode() == OpCode::Close {
                        break;
                    }
                }
            }
        };
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, closing).await;
    }
}
