//! In-memory state of hosts: their connections and latest reports. Everything durable is in the store.

pub mod disks;
mod mesh;
mod outages;
pub(crate) mod tracker;
pub mod usage;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host_proto::desired::DesiredState;
use host_proto::id::{HostId, ReplicaId};
use host_proto::message::{DockerFacts, Facts, Metrics, OrphanedVolume, ToAgent};
use host_proto::report::{ItemResult, ReplicaReport};
use host_proto::server::{Admission, HostRateLimiter};
use host_proto::stream::{Reset, Stream};
use host_proto::{Frame, Moment, ToServer};
use hosting_model::hosting::{Host, Replica, Subnet};
use model::RunningTime;
use scheduler::conditions::replica::{HostPresence, Hosts};
use scheduler::failover::{Monitor, Timers};
use scheduler::{Drained, IsolatedNetworks, OccupiedSubnet, Presence, Routes};
use server_base::charts::Chart;
use server_base::events::Hub;
use server_base::lock;
use tokio::sync::{Notify, Semaphore, mpsc, oneshot};
use tokio::time::Instant;
pub(crate) use tracker::DepartingReplicas;
use tracker::{AssignedReplicas, HostTracker, SentState};

/// Capacity of a connection's command queue.
const COMMAND_QUEUE_CAPACITY: usize = 256;
/// Maximum number of exec sessions and tunnel connections across all hosts.
const MAX_STREAMS: usize = 512;
/// How long an incident, such as a refused clone, stays a problem of its host.
const ALERT_RETENTION: Duration = Duration::from_hours(1);

/// Connections and in-memory state of all hosts.
#[derive(Debug)]
pub struct LiveHosts {
    hosts: Mutex<BTreeMap<HostId, Entry>>,
    /// Locked before `hosts`.
    far_ends: Mutex<mesh::FarEnds>,
    started: Instant,
    /// [`clock::resumed_at`] at the last tick of the monitor.
    resumed_at: Mutex<Option<RunningTime>>,
    pub timers: Timers,
    monitor: Mutex<Monitor>,
    pub usage: Mutex<usage::Rates>,
    /// The recent samples of hosts, services and domains.
    pub chart: Chart<usage::Values>,
    /// Notified when a connection closes.
    connection_closed: Notify,
    pub stream_slots: Arc<Semaphore>,
}

#[derive(Debug)]
pub struct Entry {
    pub admission: Admission,
    /// Rate limit for connection attempts, each of which causes a database write.
    pub(crate) connect_limiter: HostRateLimiter,
    /// Rate limit for the host's log lines, and the number of lines dropped since the last accepted one.
    pub(crate) log_limiter: HostRateLimiter,
    pub(crate) dropped_log_lines: u64,
    pub link: Option<Link>,
    /// An admission probe is in progress for a machine that claims to be this host.
    pub probing: bool,
    pub(crate) disconnected_at: Option<Instant>,
    /// Starts the failover timer of a host whose last connection predates this server or its current machine.
    awaited_since: Option<Instant>,
    /// The last machine that was refused as a clone of this host.
    pub refused_clone: Option<(IpAddr, Instant)>,
    pub state: HostTracker,
    /// The usable features in the hello of this connection, once its reports are stored.
    pub(crate) features: Option<Vec<String>>,
}

/// Handle to a host's connection task.
#[derive(Debug, Clone)]
pub struct Link {
    /// Sequence number of the connection on this server.
    pub(crate) number: u64,
    pub commands: mpsc::Sender<LinkCommand>,
    /// Notified when the host's desired state may have changed.
    pub(crate) changed: Arc<Notify>,
    pub(crate) connected_at: RunningTime,
    pub(crate) last_seen: LastSeen,
    pub(crate) address: IpAddr,
}

/// Time of a connection's last activity. Atomic, because it is updated for every message and must not take the shared
/// lock.
#[derive(Debug, Clone)]
pub struct LastSeen(Arc<AtomicI64>);

impl LastSeen {
    pub fn new(at: RunningTime) -> Self {
        Self(Arc::new(AtomicI64::new(at.0)))
    }

    pub fn record(&self, at: RunningTime) {
        self.0.store(at.0, Ordering::Relaxed);
    }

    pub fn at(&self) -> RunningTime {
        RunningTime(self.0.load(Ordering::Relaxed))
    }
}

/// A command for a connection task.
#[derive(Debug)]
pub enum LinkCommand {
    /// Sends a request. Responses go to the sender until its receiver is dropped.
    Request(Box<Frame<ToAgent>>, Option<mpsc::Sender<ToServer>>),
    /// Sends an `exec_open`, `tcp_open` or `logs_open` message with the ID of a new stream.
    OpenStream(Box<ToAgent>, oneshot::Sender<Result<Stream, Reset>>),
    /// Checks whether the connection is alive.
    Ping(oneshot::Sender<bool>),
    /// Sends the desired state, even if it is unchanged.
    Resend,
    /// Replaces the host's token, and replies once the host has stored it, or with the reason why it has not.
    RotateToken(oneshot::Sender<Result<(), String>>),
    /// A newer connection replaced this one.
    Replaced,
    /// The host was removed.
    Removed(String),
}

/// A snapshot of a host's in-memory state.
#[derive(Debug, Clone, Default)]
pub struct LiveHostStatus {
    /// Whether the host is connected or disconnected only recently.
    pub online: bool,
    pub connected_at: Option<RunningTime>,
    /// Time of the connection's last activity.
    pub last_seen: Option<RunningTime>,
    pub address: Option<IpAddr>,
    pub items: Vec<ItemResult>,
    /// The applied generation.
    pub generation: u64,
    pub in_sync: bool,
    /// Number of replicas on the host that the server does not know.
    pub unknown_replicas: usize,
    /// Without those of replicas and [`LiveHosts::tunnels`].
    pub metrics: Option<Arc<Metrics>>,
    /// The connected host's container engine; `None` while it is unreachable.
    pub engine: Option<DockerFacts>,
    pub cpu_used: Option<f64>,
    pub skew_ms: Option<i64>,
    pub degraded: bool,
    pub alerts: Vec<String>,
}

/// The in-memory host state that the scheduler uses.
#[derive(Debug, Clone)]
pub struct SchedulerInputs {
    pub presence: Presence,
    /// The host is connected, but its container engine is unreachable.
    pub(crate) engine_down: bool,
    pub(crate) items: Vec<ItemResult>,
    pub(crate) routes: Routes,
    pub(crate) isolated: IsolatedNetworks,
    pub(crate) drained: Drained,
    pub(crate) idle: BTreeSet<ReplicaId>,
    pub(crate) memory: Option<Arc<scheduler::HostMemory>>,
    pub(crate) foreign_ports: BTreeSet<u16>,
    pub(crate) occupied_subnets: Arc<[OccupiedSubnet]>,
    pub(crate) refused_subnets: Vec<Subnet>,
    /// Number of containers on the host that the server does not know.
    pub(crate) unknown_replicas: usize,
}

impl Default for LiveHosts {
    fn default() -> Self {
        Self {
            hosts: Mutex::default(),
            far_ends: Mutex::default(),
            started: Instant::now(),
            resumed_at: Mutex::default(),
            connection_closed: Notify::new(),
            stream_slots: Arc::new(Semaphore::new(MAX_STREAMS)),
            timers: Timers::default(),
            monitor: Mutex::default(),
            usage: Mutex::default(),
            chart: Chart::with_retention("usage", usage::RECENT),
        }
    }
}

impl LiveHosts {
    /// Returns a snapshot of a host's state.
    pub fn status(&self, id: &HostId) -> LiveHostStatus {
        let hosts = lock(&self.hosts);
        let Some(entry) = hosts.get(id) else {
            return LiveHostStatus::default();
        };
        let state = &entry.state;
        let oldest_alert = server_base::clock::now().before(ALERT_RETENTION);
        let alerts = state.alerts.iter().filter(|(at, _)| *at > oldest_alert);
        LiveHostStatus {
            online: entry.is_online(self.timers),
            connected_at: entry.link.as_ref().map(|link| link.connected_at),
            last_seen: entry.link.as_ref().map(|link| link.last_seen.at()),
            address: entry.link.as_ref().map(|link| link.address),
            items: state.items.clone(),
            generation: state.generation(),
            in_sync: entry.link.is_some() && state.is_in_sync(),
            unknown_replicas: state.unknown_replicas.len(),
            metrics: state.metrics.clone(),
            engine: state.engine.clone(),
            cpu_used: state.cpu_used,
            skew_ms: state.skew_ms,
            degraded: state.degraded,
            alerts: alerts.map(|(_, text)| text.clone()).collect(),
        }
    }

    /// The connected hosts, and when each has connected.
    pub fn connection_times(&self) -> BTreeMap<HostId, RunningTime> {
        let hosts = lock(&self.hosts);
        hosts.iter().filter_map(|(id, entry)| Some((id.clone(), entry.link.as_ref()?.connected_at))).collect()
    }

    /// Captures a host's connection state.
    pub fn host_presence(&self, host: &Host) -> HostPresence {
        HostPresence::new(host, self.presence(&host.id), self.is_without_engine(&host.id))
    }

    /// Captures the connection states of hosts.
    pub fn presences(&self, hosts: &[Host]) -> Hosts {
        hosts.iter().map(|host| (host.id.clone(), self.host_presence(host))).collect()
    }

    /// Returns whether a host is online, expected to reconnect, or offline.
    pub fn presence(&self, id: &HostId) -> Presence {
        self.presence_of(lock(&self.hosts).get(id))
    }

    /// Whether a host is connected but its container engine is unreachable.
    pub fn is_without_engine(&self, id: &HostId) -> bool {
        lock(&self.hosts).get(id).is_some_and(Entry::is_without_engine)
    }

    fn presence_of(&self, entry: Option<&Entry>) -> Presence {
        match entry.is_some_and(|it| it.is_online(self.timers)) {
            true => Presence::Online,
            // The timers start at server startup (OFF-4).
            false if self.running_for() < self.timers.offline_after => Presence::Awaited,
            false => Presence::Offline,
        }
    }

    /// Returns the host state that the scheduler uses.
    pub fn scheduler_inputs(&self, id: &HostId) -> SchedulerInputs {
        let hosts = lock(&self.hosts);
        let entry = hosts.get(id);
        let empty = HostTracker::default();
        let host_state = entry.map_or(&empty, |entry| &entry.state);
        let HostTracker {
            items,
            routes,
            isolated,
            drained,
            foreign_ports,
            occupied_subnets: taken,
            refused_subnets: refused,
            ..
        } = host_state;
        let listening = host_state.metrics.iter().flat_map(|it| &it.foreign_ports);
        SchedulerInputs {
            presence: self.presence_of(entry),
            engine_down: entry.is_some_and(Entry::is_without_engine),
            items: items.clone(),
            routes: routes.clone(),
            isolated: isolated.clone(),
            drained: drained.clone(),
            idle: host_state.idle.clone(),
            memory: host_state.memory.clone(),
            foreign_ports: foreign_ports.iter().chain(listening).copied().collect(),
            occupied_subnets: taken.clone(),
            refused_subnets: refused.clone(),
            unknown_replicas: host_state.unknown_replicas.len(),
        }
    }

    /// Records that a host's engine refused to create a network with this subnet.
    pub(crate) fn record_refused_subnet(&self, id: &HostId, subnet: Subnet) {
        self.with_entry(id, |entry| {
            let refused = &mut entry.state.refused_subnets;
            refused.retain(|it| *it != subnet);
            refused.push(subnet);
        });
    }

    /// Returns the number of replicas on a host that the server does not know.
    pub(crate) fn unknown_replica_count(&self, id: &HostId) -> usize {
        lock(&self.hosts).get(id).map_or(0, |entry| entry.state.unknown_replicas.len())
    }

    /// Whether a host was compared with the database on its latest connection, so that it is held if it is ahead.
    pub fn is_compared(&self, id: &HostId) -> bool {
        lock(&self.hosts).get(id).is_some_and(|it| it.state.is_compared)
    }

    /// Whether a host has reported its containers since the last state that it was sent.
    pub fn has_reported(&self, id: &HostId) -> bool {
        lock(&self.hosts).get(id).is_some_and(|it| it.state.has_reported())
    }

    /// Returns the addresses of a host's unknown replicas.
    pub(crate) fn unknown_addresses(&self, id: &HostId) -> Vec<std::net::Ipv4Addr> {
        let hosts = lock(&self.hosts);
        let all = hosts
            .get(id)
            .into_iter()
            .flat_map(|entry| entry.state.unknown_replicas.values())
            .flat_map(|report| report.ip.iter().chain(&report.other_ips));
        all.filter_map(|ip| if let std::net::IpAddr::V4(ip) = ip { Some(*ip) } else { None }).collect()
    }

    pub(crate) fn occupied_subnets(&self, id: &HostId) -> Arc<[OccupiedSubnet]> {
        lock(&self.hosts).get(id).map(|entry| entry.state.occupied_subnets.clone()).unwrap_or_default()
    }

    /// Returns the volumes that a host reported beyond those in its desired state; `None` until it reports them.
    pub(crate) fn orphaned_volumes(&self, id: &HostId) -> Option<Arc<[OrphanedVolume]>> {
        lock(&self.hosts).get(id)?.state.orphaned_volumes.clone()
    }

    /// How long the server has been up.
    pub fn uptime(&self) -> Duration {
        self.started.elapsed()
    }

    /// The clock that all connections share.
    pub fn now(&self) -> Moment {
        Moment(u64::try_from(self.uptime().as_millis()).unwrap_or(u64::MAX))
    }

    /// Applies the connection rate limit. Returns whether the host may connect.
    pub fn may_connect(&self, id: &HostId) -> bool {
        let now = self.now();
        self.with_entry(id, |entry| {
            let is_allowed = entry.connect_limiter.available(now) > 0;
            if is_allowed {
                entry.connect_limiter.take(now, 1);
            }
            is_allowed
        })
    }

    /// The hosts that are connected.
    pub fn connected(&self) -> Vec<HostId> {
        let hosts = lock(&self.hosts);
        hosts.iter().filter(|(_, entry)| entry.link.is_some()).map(|(id, _)| id.clone()).collect()
    }

    /// Notifies a host's connection that its desired state may have changed.
    pub fn state_changed(&self, id: &HostId) {
        if let Some(link) = lock(&self.hosts).get(id).and_then(|entry| entry.link.as_ref()) {
            link.changed.notify_one();
        }
    }

    /// Queues a command for a host's connection. Returns `false` if there is none or its queue is full.
    pub fn send_command(&self, id: &HostId, command: LinkCommand) -> bool {
        let hosts = lock(&self.hosts);
        let link = hosts.get(id).and_then(|entry| entry.link.as_ref());
        link.is_some_and(|link| link.commands.try_send(command).is_ok())
    }

    /// Makes a replica's host observe it again, unless that is already under way.
    pub(crate) fn request_report(&self, replica: &Replica) {
        if self.with_entry(&replica.host_id, |entry| entry.state.request_report(&replica.id)) {
            self.send_command(&replica.host_id, LinkCommand::Resend);
        }
    }

    /// Records that a state is being sent to a host. Returns `false` if a newer connection has replaced this one.
    pub fn record_sent(
        &self,
        id: &HostId,
        number: u64,
        state: &DesiredState,
        departing: DepartingReplicas,
    ) -> bool {
        let sent = SentState::of(state, departing);
        self.with_current_connection(id, number, |host_state| host_state.record_sent(sent)).is_some()
    }

    /// Updates a host's state, unless a newer connection has replaced this one.
    pub fn with_current_connection<T>(
        &self,
        id: &HostId,
        number: u64,
        change: impl FnOnce(&mut HostTracker) -> T,
    ) -> Option<T> {
        let mut hosts = lock(&self.hosts);
        let entry = hosts.get_mut(id).filter(|entry| entry.is_newest(number))?;
        Some(change(&mut entry.state))
    }

    /// Updates a host's entry, creating it if necessary.
    pub fn with_entry<T>(&self, id: &HostId, change: impl FnOnce(&mut Entry) -> T) -> T {
        let now = self.now();
        change(lock(&self.hosts).entry(id.clone()).or_insert_with(|| Entry::new(now)))
    }

    /// Registers a connection and returns its receivers.
    pub fn register_connection(&self, id: &HostId, link: LinkStart) -> LinkReceivers {
        let (commands, queue) = mpsc::channel(COMMAND_QUEUE_CAPACITY);
        let changed = Arc::new(Notify::new());
        let LinkStart { number, connected_at, last_seen, address, engine } = link;
        self.with_entry(id, |entry| {
            entry.state.engine = engine;
            let changed = changed.clone();
            let old =
                entry.link.replace(Link { number, commands, changed, connected_at, last_seen, address });
            if let Some(old) = old {
                let _ = old.commands.try_send(LinkCommand::Replaced);
            }
            entry.disconnected_at = None;
            entry.features = None;
        });
        LinkReceivers { commands: queue, changed }
    }

    /// Waits until no host is connected.
    pub async fn wait_until_disconnected(&self) {
        loop {
            let ended = self.connection_closed.notified();
            if self.connected().is_empty() {
                return;
            }
            ended.await;
        }
    }

    /// Unregisters a connection whose last activity was at `last_activity`. Returns whether it was the host's newest.
    pub fn unregister_connection(&self, id: &HostId, number: u64, last_activity: Instant) -> bool {
        let newest = self.with_entry(id, |entry| {
            let newest = entry.is_newest(number);
            if newest {
                entry.link = None;
                entry.disconnected_at = Some(last_activity);
                entry.admission.disconnected();
            }
            newest
        });
        // `notify_one` stores a permit for a task that is about to wait.
        self.connection_closed.notify_one();
        newest
    }

    /// Drops a removed host's state and closes its connection.
    pub fn forget(&self, id: &HostId, reason: &str) {
        if let Some(entry) = lock(&self.hosts).remove(id) {
            entry.disconnect(reason);
        }
    }

    /// Returns the reports that differ from the cached ones.
    pub(crate) fn changed_reports<'a>(
        &self,
        id: &HostId,
        reports: &'a [ReplicaReport],
    ) -> Vec<&'a ReplicaReport> {
        self.with_entry(id, |entry| {
            let cached = &entry.state.reports;
            reports.iter().filter(|it| cached.get(&it.replica_id) != Some(*it)).collect()
        })
    }

    /// Caches reports, keeping only those of replicas assigned to the host.
    pub(crate) fn cache_reports(
        &self,
        id: &HostId,
        assigned: &AssignedReplicas,
        changed_reports: &[ReplicaReport],
    ) {
        self.with_entry(id, |entry| {
            let cached = &mut entry.state.reports;
            cached.extend(changed_reports.iter().map(|it| (it.replica_id.clone(), it.clone())));
            cached.retain(|replica, _| assigned.contains_key(replica));
        });
    }
}

/// The receiving ends of a connection's channels.
#[derive(Debug)]
pub struct LinkReceivers {
    pub commands: mpsc::Receiver<LinkCommand>,
    /// Notified when the desired state may have changed. Unlike a queued command, it cannot be lost to a full queue.
    pub changed: Arc<Notify>,
}

/// Initial state of a connection.
#[derive(Debug, Clone)]
pub struct LinkStart {
    pub number: u64,
    pub connected_at: RunningTime,
    pub last_seen: LastSeen,
    pub address: IpAddr,
    /// The engine reported in the hello.
    pub engine: Option<DockerFacts>,
}

impl Entry {
    fn new(now: Moment) -> Self {
        Self {
            admission: Admission::default(),
            connect_limiter: HostRateLimiter::for_connects(now),
            log_limiter: HostRateLimiter::for_host_log(now),
            dropped_log_lines: 0,
            link: None,
            probing: false,
            disconnected_at: None,
            awaited_since: None,
            state: HostTracker::default(),
            features: None,
            refused_clone: None,
        }
    }

    pub(crate) fn is_newest(&self, number: u64) -> bool {
        self.link.as_ref().is_some_and(|link| link.number == number)
    }

    fn disconnect(self, reason: &str) {
        if let Some(link) = self.link {
            let _ = link.commands.try_send(LinkCommand::Removed(reason.to_owned()));
        }
    }

    fn is_without_engine(&self) -> bool {
        self.link.is_some() && self.state.engine.is_none()
    }

    fn is_online(&self, timers: Timers) -> bool {
        self.link.is_some()
            || self.disconnected_at.is_some_and(|ended| ended.elapsed() < timers.offline_after)
    }
}

/// Notifies subscribers that a host changed, and again at `offline_at`, when it counts as offline. The spawned task
/// holds only the hub, so it keeps nothing else alive after shutdown.
pub fn notify_now_and_when_offline(hub: &Arc<Hub>, id: &HostId, offline_at: Instant) {
    hub.hosts_changed([id.to_string()]);
    let (hub, id) = (hub.clone(), id.to_string());
    tokio::spawn(async move {
        tokio::time::sleep_until(offline_at).await;
        hub.hosts_changed([id]);
    });
}

/// Estimates a host's local subnets from its addresses, so that container networks avoid them.
pub(crate) fn local_subnets(facts: &Facts) -> Vec<Subnet> {
    let addresses = facts.private_ips.iter().chain(&facts.public_ips);
    addresses
        .filter_map(|ip| match ip {
            IpAddr::V4(ip) => Some(Subnet::containing(*ip, 24)),
            IpAddr::V6(_) => None,
        })
        .collect()
}

#[cfg(test)]
mod tests;
