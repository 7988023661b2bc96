//! The agent's part of ingress: executes certificate orders (REQ-10) and reports which backends netd's proxy uses.

pub(crate) mod firewall;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use host_drivers::{listeners, netd};
use host_proto::desired::Ingress;
use host_proto::id::CertificateId;
use host_proto::message::{IngressStatus, Intervals, Metrics, ServiceTraffic, ToServer};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::handles::LinkHandle;
use crate::options::Options;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Polling starts over with this delay after each state, because a deployment waits to hear that its routes are live.
const FIRST_POLL_DELAY: Duration = Duration::from_millis(125);
/// How long after a state the counters are reported with the status. It outlasts the watch of a deployment.
const TRAFFIC_PERIOD: Duration = Duration::from_mins(6);

pub(crate) struct IngressTask {
    /// The ingress state from the server, never from the cache: cached orders may have moved to another host.
    pub(crate) desired: watch::Receiver<Option<Ingress>>,
    pub(crate) online: watch::Receiver<Option<Intervals>>,
    pub(crate) netd: netd::Client,
    pub(crate) link: LinkHandle,
}

impl IngressTask {
    /// Runs until the link task exits.
    pub(crate) async fn run(mut self) {
        let mut orders = Orders::default();
        let mut reported = None;
        let mut monitor = firewall::Monitor::default();
        let mut poll_delay = POLL_INTERVAL;
        let mut traffic_until = Instant::now();
        loop {
            let ports = self.desired.borrow().as_ref().map(|ingress| [ingress.http_port, ingress.https_port]);
            let [http_blocked_by, https_blocked_by] =
                ports.map(|ports| monitor.blockers(ports)).unwrap_or_default();
            let active = self.desired.borrow().is_some() && self.online.borrow().is_some();
            if active && let Ok(status) = self.netd.status().await {
                let status = IngressStatus {
                    backends: status.ingress.backends,
                    access_rules: status.access_rules,
                    holds_requests: status.holds_requests,
                    canaries: status.ingress.canaries,
                    routes: status.ingress.routes,
                    http_blocked_by,
                    https_blocked_by,
                    traffic: if Instant::now() < traffic_until { status.ingress.traffic } else { Vec::new() },
                };
                if reported.replace(status.clone()).as_ref() != Some(&status) {
                    self.link.send(ToServer::IngressStatus(status));
                }
            }
            tokio::select! {
                changed = self.desired.changed() => {
                    if changed.is_err() { return }
                    // Every connection begins with a desired state, so this also resends the messages lost with the
                    // previous connection.
                    reported = None;
                    poll_delay = FIRST_POLL_DELAY;
                    traffic_until = Instant::now() + TRAFFIC_PERIOD;
                    orders.update(self.desired.borrow().as_ref());
                    orders.results.values().flatten().for_each(|result| self.link.send(result.clone()));
                }
                Some(Ok((id, result))) = orders.running.join_next() => {
                    if let Some(slot) = orders.results.get_mut(&id) {
                        self.link.send(slot.insert(result).clone());
                    }
                }
                () = tokio::time::sleep(poll_delay), if active => poll_delay = (poll_delay * 2).min(POLL_INTERVAL),
            }
        }
    }
}

/// Adds the proxy's counters and the ports that other processes listen on.
pub(crate) async fn add_metrics(options: &Options, metrics: &mut Metrics) {
    let (ports, traffic) = foreign_ports(options).await;
    metrics.foreign_ports = ports;
    metrics.ingress = traffic;
}

/// The TCP ports on which programs other than netd listen, and the proxy's counters.
pub(crate) async fn foreign_ports(options: &Options) -> (Vec<u16>, Vec<ServiceTraffic>) {
    let sockets = tokio::task::spawn_blocking(listeners::of_host).await.unwrap_or_default();
    let listening: BTreeSet<u16> = sockets.iter().map(SocketAddr::port).collect();
    let status = netd::Client::new(options.netd_socket()).status().await.unwrap_or_default();
    let own: BTreeSet<u16> = status.items.iter().filter_map(|it| Some(it.address?.port())).collect();
    (listening.difference(&own).copied().collect(), status.ingress.traffic)
}

#[derive(Default)]
struct Orders {
    /// Each open order, with its result once it has one.
    results: BTreeMap<CertificateId, Option<ToServer>>,
    running: JoinSet<(CertificateId, ToServer)>,
}

impl Orders {
    fn update(&mut self, ingress: Option<&Ingress>) {
        let Some(Ingress { acme: Some(acme), http_port, https_port, .. }) = ingress else {
            *self = Self::default();
            return;
        };
        self.results.retain(|id, _| acme.orders.iter().any(|order| order.cert_id == *id));
        for order in &acme.orders {
            self.results.entry(order.cert_id.clone()).or_insert_with(|| {
                tracing::info!("ordering a certificate for {}", order.name);
                let (acme, order, ports) = (acme.clone(), order.clone(), [*http_port, *https_port]);
                self.running.spawn(async move {
                    let result = ingress::acme::obtain(&acme, &order).await;
                    let result = firewall::explain(result, ports).await;
                    (order.cert_id, result.map_or_else(ToServer::CertFailed, ToServer::CertIssued))
                });
                None
            });
        }
    }
}
