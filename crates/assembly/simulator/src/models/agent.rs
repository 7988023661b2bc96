//! A model of a machine with a supervised Collector. It runs the real [`AgentSession`] over either transport, and keeps the
//! ground truth that no server can see: what it runs, and what each restart lost. It needs a Tokio `LocalSet`.
//!
//! [`AgentSession`]: opamp_proto::agent::AgentSession

mod link;
mod supervisor;

use std::cell::{Ref, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use opamp_attestation::TrustAnchor;
use opamp_proto::InstanceUid;
pub use supervisor::Supervisor;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::models::collector::{Backlog, Config};

/// Three exports of own metrics, after which a server knows an agent's traffic and queues.
pub const OBSERVATION_TIME: Duration = Duration::from_secs(30);

/// The supervisor that an agent behaves like.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Style {
    /// Validates, relays own metrics, defers a restart while it has a backlog, and reverts what does not start.
    Muster,
    /// Sends own metrics over OTLP/HTTP where it is told to, restarts at once, and stays down if that fails.
    Upstream,
}

/// How an agent was installed.
#[derive(Debug, Clone)]
pub struct Installation {
    pub server: SocketAddr,
    pub token: String,
    pub uid: InstanceUid,
    pub host: String,
    pub style: Style,
    pub seed: u64,
    /// Whether it uses HTTP instead of a WebSocket.
    pub polls: bool,
    /// Where its WebSocket goes instead of the server.
    pub gateway: Option<SocketAddr>,
    /// The server's root as of the start of the run, which every restart and restore must keep.
    pub trust_anchor: Option<TrustAnchor>,
}

impl Installation {
    /// The root that messages must be signed under.
    fn required_anchor(&self) -> Option<&TrustAnchor> {
        self.trust_anchor.as_ref().filter(|_| self.style == Style::Muster)
    }
}

/// What an agent did with the server's offers.
#[derive(Debug, Clone)]
pub enum Event {
    Offered {
        at: Instant,
        running: Config,
        offered: Config,
        /// For how long the server had been receiving the metrics of the running Collector.
        observed_for: Duration,
    },
    /// It keeps an offer waiting for a backlog.
    Deferred,
    Replaced {
        before: Config,
        after: Config,
        /// Leaves out dead exporters that Muster's supervisor gave up because the offer changes them.
        lost: Vec<Backlog>,
        /// The last export that showed the server a lasting backlog, unless that has drained since.
        backlog_seen_at: Option<Instant>,
        at: Instant,
    },
}

/// A machine with an agent. It stops on drop.
#[derive(Debug)]
pub struct ModelAgent {
    supervisor: Rc<RefCell<Supervisor>>,
    wake: Rc<Notify>,
    task: Option<JoinHandle<()>>,
}

impl Drop for ModelAgent {
    fn drop(&mut self) {
        self.task.iter().for_each(JoinHandle::abort);
    }
}

impl ModelAgent {
    /// Installs an agent without starting it.
    pub fn install(installation: Installation) -> Self {
        Self {
            supervisor: Rc::new(RefCell::new(Supervisor::new(installation))),
            wake: Rc::default(),
            task: None,
        }
    }

    /// The ground truth. The Collector's part is as of its last export.
    pub fn truth(&self) -> Ref<'_, Supervisor> {
        self.supervisor.borrow()
    }

    pub fn take_events(&self) -> Vec<Event> {
        std::mem::take(&mut self.supervisor.borrow_mut().events)
    }

    /// Starts the supervisor with its stored state, unless it is running.
    pub fn start(&mut self) {
        if !self.truth().is_running {
            self.kill();
            self.supervisor.borrow_mut().boot();
            let task = link::run(Rc::clone(&self.supervisor), Rc::clone(&self.wake));
            self.task = Some(tokio::task::spawn_local(task));
        }
    }

    /// Restarts with the HTTP transport.
    pub fn switch_to_polling(&mut self) {
        self.kill();
        self.supervisor.borrow_mut().installation.polls = true;
        self.start();
    }

    /// Restarts with a WebSocket to this gateway, or to the server.
    pub fn connect_through(&mut self, gateway: Option<SocketAddr>) {
        self.kill();
        self.supervisor.borrow_mut().installation.polls = false;
        self.supervisor.borrow_mut().installation.gateway = gateway;
        self.start();
    }

    /// Shuts down, and tells the server.
    pub fn stop(&self) {
        self.change(Supervisor::shut_down);
    }

    /// Stops without a word.
    pub fn kill(&mut self) {
        self.task.take().inspect(|task| task.abort());
        self.supervisor.borrow_mut().halt();
    }

    /// Crashes the Collector, which its supervisor starts again.
    pub fn crash_collector(&self) {
        self.change(Supervisor::launch);
    }

    /// Drops all packets to the server until `end`.
    pub fn partition_until(&self, end: Instant) {
        self.change(|supervisor| supervisor.partition_end = end);
    }

    /// Makes the backend answer 503 until `end`.
    pub fn fail_backend_until(&self, end: Instant) {
        self.change(|supervisor| supervisor.outage_end = end);
    }

    fn change(&self, change: impl FnOnce(&mut Supervisor)) {
        let mut supervisor = self.supervisor.borrow_mut();
        supervisor.advance();
        change(&mut supervisor);
        self.wake.notify_one();
    }
}
