//! Usage history of hosts and services, for charts. Hosts report counters; their rates are sampled into rings in memory.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use api::availability::UsagePoint;
use host_proto::id::{HostId, ReplicaId};
use host_proto::message::Metrics;
use host_proto::report::ReplicaReport;
use model::UnixMillis;

/// The time between samples, and between a host's reports.
pub(crate) const INTERVAL: Duration = Duration::from_secs(30);
const RETENTION_SECONDS: i64 = 6 * 3600;
/// Reports that are closer together give no meaningful rate.
const MIN_SPAN: Duration = Duration::from_secs(1);

/// The series by host or service ID.
#[derive(Debug, Default)]
pub(crate) struct History {
    latest: BTreeMap<HostId, Report>,
    series: BTreeMap<String, VecDeque<UsagePoint>>,
}

#[derive(Debug, Default)]
struct Report {
    at: UnixMillis,
    counters: BTreeMap<(String, &'static str), u64>,
    rates: BTreeMap<String, UsagePoint>,
}

impl History {
    /// Takes a host's counters. Only the replicas in `own` count.
    pub(crate) fn report(
        &mut self,
        host: &HostId,
        metrics: &Metrics,
        own: &BTreeMap<ReplicaId, ReplicaReport>,
        now: UnixMillis,
    ) {
        let last = self.latest.entry(host.clone()).or_default();
        let span = now.since(last.at);
        if span < MIN_SPAN {
            return;
        }
        let mut next = Report { at: now, ..Report::default() };
        let mut rate = |source: &str, counter: &'static str, value: u64| {
            let key = (source.to_owned(), counter);
            // A counter that went down was reset.
            let increase =
                last.counters.get(&key).map_or(0, |before| value.checked_sub(*before).unwrap_or(value));
            next.counters.insert(key, value);
            increase as f32 / span.as_secs_f32()
        };
        let machine = next.rates.entry(host.to_string()).or_default();
        machine.cpu = rate(host.as_str(), "cpu", metrics.host.cpu_busy_us) / 1e6;
        machine.memory_bytes = metrics.host.mem_total_bytes.saturating_sub(metrics.host.mem_available_bytes);
        for replica in &metrics.replicas {
            let Some(report) = own.get(&replica.replica_id) else { continue };
            let service = next.rates.entry(report.service_id.to_string()).or_default();
            service.cpu += rate(replica.replica_id.as_str(), "cpu", replica.cpu_us) / 1e6;
            service.memory_bytes = service.memory_bytes.saturating_add(replica.mem_bytes);
        }
        for traffic in &metrics.ingress {
            let service = traffic.service_id.as_str();
            let (requests, errors) =
                (rate(service, "requests", traffic.requests), rate(service, "errors", traffic.errors));
            for subject in [host.as_str(), service] {
                let point = next.rates.entry(subject.to_owned()).or_default();
                point.requests += requests;
                point.errors += errors;
            }
        }
        *last = next;
    }

    /// Appends a point to every series that a host reported on lately and whose subject `exists`.
    pub(crate) fn sample(&mut self, now: UnixMillis, exists: impl Fn(&str) -> bool) {
        let at = now.0 / 1000;
        self.latest.retain(|_, report| now.since(report.at) < INTERVAL * 2);
        let mut sums: BTreeMap<&str, UsagePoint> = BTreeMap::new();
        for (host, report) in &self.latest {
            for (id, part) in report.rates.iter().filter(|(id, _)| *id == host.as_str() || exists(id)) {
                let sum = sums.entry(id).or_default();
                sum.cpu += part.cpu;
                sum.memory_bytes = sum.memory_bytes.saturating_add(part.memory_bytes);
                sum.requests += part.requests;
                sum.errors += part.errors;
            }
        }
        for (id, sum) in sums {
            self.series.entry(id.to_owned()).or_default().push_back(UsagePoint { at, ..sum });
        }
        self.series.retain(|_, points| {
            while points.pop_front_if(|it| it.at <= at - RETENTION_SECONDS).is_some() {}
            !points.is_empty()
        });
    }

    /// The points of a host or service, oldest first.
    pub(crate) fn points(&self, id: &str) -> Vec<UsagePoint> {
        self.series.get(id).into_iter().flatten().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_become_rates_across_a_reset_and_old_points_expire() {
        let (mut history, host) = (History::default(), "hst_1".parse().unwrap());
        for (second, cpu_seconds) in [(30, 100), (60, 160), (90, 15)] {
            let mut metrics = Metrics::default();
            metrics.host.cpu_busy_us = cpu_seconds * 1_000_000;
            history.report(&host, &metrics, &BTreeMap::new(), UnixMillis(second * 1000));
            history.sample(UnixMillis(second * 1000), |_| false);
        }
        let cpu = |history: &History| history.points("hst_1").iter().map(|it| it.cpu).collect::<Vec<_>>();
        assert_eq!(cpu(&history), [0.0, 2.0, 0.5]);
        history.sample(UnixMillis((RETENTION_SECONDS + 60) * 1000), |_| false);
        assert_eq!(cpu(&history), [0.5]);
    }
}
