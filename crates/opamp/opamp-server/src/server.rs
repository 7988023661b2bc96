//! The server: shared connection state, startup and shutdown.
//!
//! Specification: [Connection Management](https://opentelemetry.io/docs/specs/opamp/#connection-management).

use std::collections::HashMap;
use std::future::Future;
use std::io;
use std::net::IpAddr;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, OnceLock, PoisonError, Weak};
use std::time::{Duration, SystemTime};

use opamp_attestation::Signer;
use opamp_proto::InstanceUid;
pub use opamp_proto::server::Transport;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};

use crate::admission::Admission;
use crate::agent::{Agent, CloseReason, Disconnect, Peer};
use crate::agents::Agents;
use crate::budget::Budget;
use crate::clock::Clock;
use crate::fallback::{Fallback, FallbackBody};
use crate::handler::Handler;
use crate::listener::{self, TlsSource};
use crate::log_throttle::Seldom;
use crate::offer_history::OfferHistory;
use crate::outbox::Outbox;
use crate::service::OpampService;
use crate::settings::Settings;
use crate::signing::SignerSlot;
use crate::traffic::Traffic;
use crate::upload::{Upload, UploadRefusal, UploadSink};
use crate::visit;
use crate::websocket::Codec;

/// An OpAMP server. Clones share the same state.
pub struct Server<H: Handler> {
    shared: Arc<Shared<H>>,
}

impl<H: Handler> Clone for Server<H> {
    fn clone(&self) -> Self {
        Self { shared: self.shared.clone() }
    }
}

impl<H: Handler> std::fmt::Debug for Server<H> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Server").field("agents", &self.shared.agents).finish_non_exhaustive()
    }
}

type IsProxy = Box<dyn Fn(IpAddr) -> bool + Send + Sync>;

/// State shared by all connections of a server.
pub(crate) struct Shared<H: Handler> {
    pub(crate) handler: H,
    pub(crate) settings: Settings,
    pub(crate) clock: Clock,
    random: fn(&mut [u8]) -> io::Result<()>,
    pub(crate) agents: Agents<H>,
    pub(crate) offer_history: OfferHistory,
    pub(crate) is_sweeping: AtomicBool,
    pub(crate) descriptor_warning: Seldom,
    pub(crate) traffic: Traffic,
    pub(crate) budget: Arc<Budget>,
    pub(crate) handshakes: Semaphore,
    pub(crate) admission: Admission,
    pub(crate) codec: Codec,
    pub(crate) fallback: OnceLock<Fallback>,
    pub(crate) upload: OnceLock<Upload<H>>,
    pub(crate) is_proxy: OnceLock<IsProxy>,
    pub(crate) signer: SignerSlot,
    sockets: Mutex<HashMap<usize, Weak<Outbox>>>,
    closing: watch::Sender<bool>,
}

impl<H: Handler> Server<H> {
    /// Creates a server that calls `handler`.
    pub fn new(handler: H, settings: Settings) -> Self {
        Self::with_environment(handler, settings, SystemTime::now(), system_random)
    }

    /// Like [`Self::new`], for simulations. The wall clock starts at `now` and advances with Tokio's clock, and `random`
    /// fills a buffer with random bytes.
    pub fn with_environment(
        handler: H,
        settings: Settings,
        now: SystemTime,
        random: fn(&mut [u8]) -> io::Result<()>,
    ) -> Self {
        let shared = Shared {
            handler,
            clock: Clock::start(now),
            random,
            agents: Agents::new(),
            offer_history: OfferHistory::default(),
            is_sweeping: AtomicBool::new(false),
            descriptor_warning: Seldom::new(),
            traffic: Traffic::default(),
            budget: Budget::new(settings.max_in_flight),
            handshakes: Semaphore::new(settings.max_handshakes),
            admission: Admission::new(random),
            codec: Codec::new(&settings),
            fallback: OnceLock::new(),
            upload: OnceLock::new(),
            is_proxy: OnceLock::new(),
            signer: SignerSlot::default(),
            sockets: Mutex::default(),
            closing: watch::Sender::new(false),
            settings,
        };
        Self { shared: Arc::new(shared) }
    }

    /// The endpoint as a tower service, for any path of any application.
    pub fn service(&self) -> OpampService<H> {
        OpampService::mounted(self.shared.clone())
    }

    /// Lets [`Self::serve`] pass requests whose path starts with `prefix` to `respond`, for example to serve package
    /// files on the OpAMP port. [`Handler::authenticate`] is not called for them. Only the first call has an effect.
    pub fn set_fallback<F>(
        &self,
        prefix: impl Into<String>,
        respond: impl Fn(http::request::Parts) -> F + Send + Sync + 'static,
    ) where
        F: Future<Output = http::Response<FallbackBody>> + Send + 'static,
    {
        self.shared.fallback.get_or_init(|| Fallback {
            prefix: prefix.into(),
            respond: Box::new(move |request| Box::pin(respond(request))),
        });
    }

    /// Lets [`Self::serve`] take POST requests for `path`, for example the agents' own telemetry. `accept` sees the
    /// headers before the body is read; [`Handler::authenticate`] is not called. A body may be gzipped, has at most
    /// `limit` bytes and counts against [`Settings::max_in_flight`]. Success is an empty protobuf message. Only the
    /// first call has an effect.
    pub fn set_upload(
        &self,
        path: impl Into<String>,
        limit: usize,
        accept: impl Fn(&Self, &http::HeaderMap) -> Result<UploadSink, UploadRefusal> + Send + Sync + 'static,
    ) {
        self.shared.upload.get_or_init(|| Upload { path: path.into(), limit, accept: Box::new(accept) });
    }

    /// Lets [`Self::serve`] take the client's address from a PROXY protocol header, if `is_proxy` trusts the peer that
    /// sends it. Only the first call has an effect.
    pub fn set_trusted_proxies(&self, is_proxy: impl Fn(IpAddr) -> bool + Send + Sync + 'static) {
        self.shared.is_proxy.get_or_init(|| Box::new(is_proxy));
    }

    /// Signs the messages to agents that require message attestation. Call it again to rotate the certificate: connected
    /// agents get the new chain with their next message. Without a signer, those agents get unsigned messages and refuse
    /// them.
    pub fn set_signer(&self, signer: Arc<Signer>) {
        self.shared.signer.set(signer);
    }

    /// The signer that was set last.
    pub fn signer(&self) -> Option<Arc<Signer>> {
        self.shared.signer.get().map(|(signer, _)| signer)
    }

    pub(crate) const fn from_shared(shared: Arc<Shared<H>>) -> Self {
        Self { shared }
    }

    /// Accepts connections until `shutdown` resolves. Open connections stay open: see `Self::close`. Several listeners,
    /// even on several runtimes, may serve one server.
    ///
    /// # Errors
    /// When the listener fails permanently. Running out of file descriptors is retried.
    pub async fn serve(
        &self,
        listener: TcpListener,
        tls: Option<TlsSource>,
        shutdown: impl Future<Output = ()>,
    ) -> io::Result<()> {
        tokio::select! {
            result = listener::accept_all(self.shared.clone(), listener, tls) => result,
            () = shutdown => Ok(()),
        }
    }

    /// Serves one HTTP/1.1 connection over any byte stream.
    pub async fn serve_stream<I>(&self, io: I, peer: Peer)
    where
        I: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        listener::serve_connection(self.shared.clone(), io, Arc::new(peer)).await;
    }

    /// The live agents.
    pub fn agents(&self) -> &Agents<H> {
        &self.shared.agents
    }

    /// The present time on the clock of [`Agent::last_seen`], for a scan that would otherwise read it for each agent.
    pub fn now(&self) -> opamp_proto::Moment {
        self.shared.clock.now()
    }

    /// Calls `visit` for each of these agents on the runtime that serves its connection, and returns when all have been
    /// visited. Use it to update many agents, for example with `Agent::offer_config`. Polling agents are visited on the
    /// caller's task.
    pub async fn visit(
        &self,
        agents: Vec<Arc<Agent<H>>>,
        visit: impl Fn(&Arc<Agent<H>>) + Clone + Send + 'static,
    ) {
        visit::all(agents, visit).await;
    }

    /// Returns the traffic and refusal counters.
    pub fn traffic(&self) -> &Traffic {
        &self.shared.traffic
    }

    /// How many WebSockets are open.
    pub fn websockets(&self) -> usize {
        self.shared.sockets().len()
    }

    /// How many other connections [`Self::serve`] and [`Self::serve_stream`] have open.
    pub fn http_connections(&self) -> usize {
        self.shared.closing.receiver_count()
    }

    /// Returns the handler.
    pub fn handler(&self) -> &H {
        &self.shared.handler
    }

    /// Ends one agent's session, on any transport. The connection and its other agents are unaffected. If the agent
    /// sends another message, it must be admitted again. To close the connection as well, call `Agent::close`.
    pub fn end(&self, agent: &Arc<Agent<H>>, reason: CloseReason) {
        self.shared.end(agent, Disconnect::Server(reason));
    }

    /// Like [`Self::end`], but also closes the agent's WebSocket, unless that is a gateway's.
    pub fn disconnect(&self, agent: &Arc<Agent<H>>, reason: CloseReason) {
        if let Some(outbox) = &agent.lock().outbox {
            outbox.close_unless_gateway(reason);
        }
        self.end(agent, reason);
    }

    /// The limit on new sessions, and its metrics.
    pub fn admission(&self) -> &Admission {
        &self.shared.admission
    }

    /// Permanently stops admitting agents, and closes the WebSockets with 1001 at even intervals within `period`, so
    /// that they do not all reconnect to other servers at once. Polling agents keep their sessions. Call `Self::close`
    /// afterwards.
    pub async fn drain(&self, period: Duration) {
        self.shared.admission.start_draining();
        let sockets: Vec<_> = self.shared.sockets().values().cloned().collect();
        let (start, count) = (tokio::time::Instant::now(), sockets.len() as f64);
        for (index, socket) in sockets.into_iter().enumerate() {
            if socket.strong_count() > 0 {
                tokio::time::sleep_until(start + period.mul_f64(index as f64 / count)).await;
            }
            if let Some(outbox) = socket.upgrade() {
                outbox.close(CloseReason::GoingAway);
            }
        }
    }

    /// Closes every connection with 1001, and waits until all are closed, at most for `grace`.
    pub async fn close(&self, grace: Duration) {
        self.shared.closing.send_replace(true);
        for outbox in self.shared.open_sockets() {
            outbox.close(CloseReason::GoingAway);
        }
        let closed = async {
            while !self.shared.open_sockets().is_empty() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        if tokio::time::timeout(grace, closed).await.is_err() {
            tracing::warn!(
                grace_seconds = grace.as_secs(),
                "some agents did not close their connection in time"
            );
        }
        self.shared
            .agents
            .for_each(|agent| self.shared.end(agent, Disconnect::Server(CloseReason::GoingAway)));
    }
}

fn system_random(bytes: &mut [u8]) -> io::Result<()> {
    getrandom::fill(bytes).map_err(|error| io::Error::other(error.to_string()))
}

impl<H: Handler> Shared<H> {
    /// A new instance_uid.
    pub(crate) fn generate_uid(&self) -> InstanceUid {
        let mut random = [0; 10];
        if (self.random)(&mut random).is_err() {
            // Fall back to the clock. The value only needs to be unlikely to repeat.
            random[..8].copy_from_slice(&self.clock.now().0.to_be_bytes());
        }
        let wall = self.clock.wall(self.clock.now());
        let millis = wall.duration_since(std::time::UNIX_EPOCH).unwrap_or_default().as_millis();
        InstanceUid::generate(u64::try_from(millis).unwrap_or_default(), random)
    }

    /// Ends a session. Idempotent.
    pub(crate) fn end(&self, agent: &Arc<Agent<H>>, reason: Disconnect) {
        let now = self.clock.now();
        let (outbox, offer) = {
            let mut live = agent.lock();
            if std::mem::replace(&mut live.ended, true) {
                return;
            }
            live.probe = None;
            (live.outbox.take(), live.session.carry_out())
        };
        self.agents.remove(agent);
        if let Some(offer) = offer {
            self.offer_history.put(agent.instance_uid(), offer, now);
        }
        if let Some(outbox) = outbox {
            if reason == Disconnect::Moved {
                outbox.close_unless_gateway(CloseReason::Replaced);
            }
            // Wake the connection so that it drops the agent.
            outbox.push(agent.instance_uid());
        }
        self.handler.disconnected(agent, reason);
    }

    fn sockets(&self) -> std::sync::MutexGuard<'_, HashMap<usize, Weak<Outbox>>> {
        self.sockets.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers an open WebSocket.
    pub(crate) fn register_socket(&self, outbox: &Arc<Outbox>) {
        self.sockets().insert(Arc::as_ptr(outbox) as usize, Arc::downgrade(outbox));
        if *self.closing.borrow() {
            outbox.close(CloseReason::GoingAway);
        }
    }

    /// Unregisters a closed WebSocket.
    pub(crate) fn unregister_socket(&self, outbox: &Arc<Outbox>) {
        self.sockets().remove(&(Arc::as_ptr(outbox) as usize));
    }

    pub(crate) fn socket_count(&self) -> usize {
        self.sockets().len()
    }

    fn open_sockets(&self) -> Vec<Arc<Outbox>> {
        self.sockets().values().filter_map(Weak::upgrade).collect()
    }

    /// Returns the shutdown signal for an HTTP connection, which counts as open while it holds it.
    pub(crate) fn closing(&self) -> watch::Receiver<bool> {
        self.closing.subscribe()
    }
}
