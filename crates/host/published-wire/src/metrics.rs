//! Metrics, in both directions. Ours are counters, and the published ones are rates and windows, so each conversion
//! needs the previous sample of ours.

#![expect(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "rates"
)]

use host_proto::desired::Peer;
use host_proto::limits::MAX_ITEMS;
use host_proto::mesh::{LinkState, LinkStatus};
use host_proto::message::{Metrics, ReplicaMetrics, ServiceTraffic};
use serde_json::json;

use crate::channel::parse;
use crate::format::{self, ContainerSample, HostSample, HttpSample, micros, set, timestamp};
use crate::mirror::Mirror as _;
use crate::{Result, ids};

/// WireGuard renews a session every two minutes and drops it after three.
const HANDSHAKE_MS: u64 = 180_000;

/// The last sample of ours, and its time.
#[derive(Debug, Default)]
pub(crate) struct Counters(Metrics, u64);

impl Counters {
    fn cpu_us(&self, it: &ReplicaMetrics) -> Option<u64> {
        self.0.replicas.iter().find(|known| known.replica_id == it.replica_id).map(|it| it.cpu_us)
    }

    /// Adds a published sample.
    pub(crate) fn read(&mut self, sample: &format::Metrics, peers: &[Peer], now: u64) -> Result<Metrics> {
        let elapsed_us = set(self.1).map_or(1, |at| now.saturating_sub(at).max(1)) as f64 * 1000.0;
        let add = |total: u64, cpus: f64| total.saturating_add((cpus * elapsed_us) as u64);
        let host_now = set(micros(sample.at)).unwrap_or(now * 1000);
        let link = |it: &Peer| {
            let at = sample.host.mesh_handshakes.get(it.host_id.as_str()).and_then(|at| set(micros(*at)));
            let state = |at| if host_now.saturating_sub(at) <= HANDSHAKE_MS * 1000 { "up" } else { "down" };
            json!({ "host_id": it.host_id, "state": at.map_or("connecting", state), "rx_bytes": 0, "tx_bytes": 0 })
        };
        let links: Vec<_> = peers.iter().map(link).collect();
        let mut next: Metrics =
            parse(json!({ "seq": self.0.seq + 1, "mesh": { "links": links }, "engine": { "up": true } }))?;
        next.host = sample.host.read()?;
        next.host.cpu_busy_us = add(self.0.host.cpu_busy_us, sample.host.cpu_used);
        next.host.cpu_total_us = add(self.0.host.cpu_total_us, sample.host.cpus.into());
        for it in sample.containers.iter().take(MAX_ITEMS) {
            let replica = it.read()?;
            next.replicas
                .push(ReplicaMetrics { cpu_us: add(self.cpu_us(&replica).unwrap_or(0), it.cpu), ..replica });
        }
        next.ingress = self.0.ingress.iter().take(MAX_ITEMS).cloned().collect();
        for it in sample.http.iter().take(MAX_ITEMS) {
            let service_id = ids::local("http.serviceId", &it.service_id)?;
            let known = next.ingress.extract_if(.., |it| it.service_id == service_id).next();
            let mut totals = known.as_ref().map(counts).unwrap_or_default();
            let count = [it.req2xx, it.req3xx, it.req4xx, it.req5xx].into_iter().fold(0, u64::saturating_add);
            let window = [count, it.req4xx, it.req5xx, (it.p50_ms * 1000.0 * count as f64) as u64];
            totals.iter_mut().zip(window).for_each(|(total, more)| *total = total.saturating_add(more));
            let ([requests, client_errors, errors, duration_us], bytes_out) = (totals, 0);
            next.ingress.push(ServiceTraffic {
                service_id,
                requests,
                client_errors,
                errors,
                bytes_out,
                duration_us,
                domains: [].into(),
                failing_paths: [].into(),
            });
        }
        *self = Self(next.clone(), now);
        Ok(next)
    }

    /// The rates since the last sample. The proxy keeps no percentiles, so each is the mean.
    pub(crate) fn write(&mut self, next: Metrics, cpus: u32, now: u64) -> format::Metrics {
        let share = |part: u64, total: u64| if total == 0 { 0.0 } else { part as f64 / total as f64 };
        let (last, mut host) = (&self.0, HostSample { cpus, ..HostSample::of(&next.host) });
        let total = next.host.cpu_total_us.saturating_sub(last.host.cpu_total_us);
        host.cpu_used =
            share(next.host.cpu_busy_us.saturating_sub(last.host.cpu_busy_us), total) * f64::from(cpus);
        for LinkStatus { host_id, state, .. } in next.mesh.iter().flat_map(|it| &it.links) {
            let at =
                timestamp(if *state == LinkState::Down { now.saturating_sub(2 * HANDSHAKE_MS) } else { now });
            host.mesh_handshakes
                .extend((*state != LinkState::Connecting).then(|| (ids::published(host_id), at)));
        }
        let container = |it: &ReplicaMetrics| {
            let used = it.cpu_us.saturating_sub(self.cpu_us(it).unwrap_or(it.cpu_us));
            ContainerSample { cpu: share(used, now.saturating_sub(self.1) * 1000), ..ContainerSample::of(it) }
        };
        let mut http = Vec::new();
        // The proxy's counters predate the first sample.
        for it in next.ingress.iter().filter(|_| last.seq > 0) {
            let (mut window, known) =
                (counts(it), last.ingress.iter().find(|known| known.service_id == it.service_id));
            window
                .iter_mut()
                .zip(known.into_iter().flat_map(counts))
                .for_each(|(it, old)| *it = it.saturating_sub(old));
            let ([count, req4xx, req5xx, duration_us], service_id) = (window, ids::published(&it.service_id));
            let [p50_ms, p90_ms, p95_ms, p99_ms] = [share(duration_us, count) / 1000.0; 4];
            let (req2xx, req3xx) = (count.saturating_sub(req4xx + req5xx), 0);
            http.push(HttpSample {
                service_id,
                req2xx,
                req3xx,
                req4xx,
                req5xx,
                p50_ms,
                p90_ms,
                p95_ms,
                p99_ms,
            });
        }
        let containers = next.replicas.iter().map(container).collect();
        *self = Self(next, now);
        format::Metrics { at: timestamp(now), host, containers, http }
    }
}

const fn counts(it: &ServiceTraffic) -> [u64; 4] {
    [it.requests, it.client_errors, it.errors, it.duration_us]
}
