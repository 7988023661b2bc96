//! Current resource usage of hosts and services, for charts. Converts the counters that hosts report into rates.

use std::collections::BTreeMap;
use std::time::Duration;

use host_proto::id::{HostId, ReplicaId};
use host_proto::message::Metrics;
use host_proto::report::ReplicaReport;
use hosting_api::availability::UsagePoint;
use model::RunningTime;
use server_base::charts::{INTERVAL, TOTAL};

/// Minimum interval between reports for a meaningful rate.
const MIN_INTERVAL: Duration = Duration::from_secs(1);

/// CPU cores, memory in bytes, and requests and errors per second.
pub(crate) type Values = (f32, u64, f32, f32);

/// The latest rates that each host reported.
#[derive(Debug, Default)]
pub struct Rates {
    latest: BTreeMap<HostId, Report>,
}

#[derive(Debug, Default)]
struct Report {
    at: RunningTime,
    counters: BTreeMap<(String, &'static str), u64>,
    rates: BTreeMap<String, UsagePoint>,
}

impl Rates {
    /// Records a host's counters. Only replicas in `assigned` are counted.
    pub(crate) fn report(
        &mut self,
        host: &HostId,
        metrics: &Metrics,
        assigned: &BTreeMap<ReplicaId, ReplicaReport>,
        now: RunningTime,
    ) {
        let last = self.latest.entry(host.clone()).or_default();
        let elapsed = now.since(last.at);
        if elapsed < MIN_INTERVAL {
            return;
        }
        let mut next = Report { at: now, ..Report::default() };
        let mut rate = |source: &str, counter: &'static str, value: u64| {
            let key = (source.to_owned(), counter);
            // A counter that decreased was reset.
            let increase =
                last.counters.get(&key).map_or(0, |before| value.checked_sub(*before).unwrap_or(value));
            next.counters.insert(key, value);
            increase as f32 / elapsed.as_secs_f32()
        };
        let host_usage = next.rates.entry(host.to_string()).or_default();
        host_usage.cpu = rate(host.as_str(), "cpu", metrics.host.cpu_busy_us) / 1e6;
        host_usage.memory_bytes =
            metrics.host.mem_total_bytes.saturating_sub(metrics.host.mem_available_bytes);
        for replica in &metrics.replicas {
            let Some(report) = assigned.get(&replica.replica_id) else { continue };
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

    /// Returns the usage of each recently reporting host, their total, and the usage of each service for which `exists`
    /// is true.
    pub fn sample(&mut self, now: RunningTime, exists: impl Fn(&str) -> bool) -> BTreeMap<String, Values> {
        self.latest.retain(|_, report| now.since(report.at) < INTERVAL * 2);
        let mut sums: BTreeMap<String, Values> = BTreeMap::new();
        for (host, report) in &self.latest {
            let parts = report.rates.iter().map(|(id, part)| (id.as_str(), part));
            let total = report.rates.get(host.as_str()).map(|part| (TOTAL, part));
            for (id, part) in parts.filter(|(id, _)| *id == host.as_str() || exists(id)).chain(total) {
                let (cpu, memory, requests, errors) = sums.entry(id.to_owned()).or_default();
                *cpu += part.cpu;
                *memory = memory.saturating_add(part.memory_bytes);
                *requests += part.requests;
                *errors += part.errors;
            }
        }
        sums
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_become_rates_across_a_reset_and_silent_hosts_have_none() {
        let mut rates = Rates::default();
        for (second, cpu_seconds, cores) in [(30, 100, 0.0), (60, 160, 2.0), (90, 15, 0.5)] {
            let (mut metrics, now) = (Metrics::default(), RunningTime(second * 1000));
            metrics.host.cpu_busy_us = cpu_seconds * 1_000_000;
            for host in ["hst_1", "hst_2"] {
                rates.report(&host.parse().unwrap(), &metrics, &BTreeMap::new(), now);
            }
            let sample = rates.sample(now, |_| false);
            assert_eq!((sample["hst_1"].0, sample[TOTAL].0), (cores, 2.0 * cores));
        }
        assert!(rates.sample(RunningTime(150_000), |_| false).is_empty());
    }
}
