//! Metrics for hosts and their workloads, labelled by state and never by name.

use std::sync::atomic::Ordering;

use hosting_core::services::Services;
use hosting_store::ServiceCounts;
use scheduler::Presence;
use store::StoreError;

/// The end of the year 9999, which stands for no expiry in X.509.
const NO_EXPIRY: u64 = 253_402_300_799;

/// Counts by label value.
type LabelledCounts<const N: usize> = [(&'static str, u64); N];

/// A snapshot of the host and service metrics.
#[derive(Debug)]
pub struct HostingMetrics {
    /// Hosts by state.
    pub hosts: LabelledCounts<3>,
    /// Hosts that wait for an operator after a restore.
    pub adopting: u64,
    /// Connected hosts whose engine is down.
    pub without_engine: u64,
    /// Services by state.
    pub services: LabelledCounts<5>,
    /// Desired replicas.
    pub desired: u64,
    /// Ready replicas.
    pub ready: u64,
    /// Finished deployments by outcome.
    pub deployments: LabelledCounts<2>,
    /// The earliest expiry among the served certificates of each source, in Unix seconds.
    pub certificate_expiry: LabelledCounts<2>,
}

impl HostingMetrics {
    /// Collects the metrics from the store and the live connections.
    pub(crate) async fn collect(services: &Services) -> Result<Self, StoreError> {
        let (summaries, live) = (services.store.host_summaries().await?, &services.live);
        let presences: Vec<Presence> = summaries.iter().map(|summary| live.presence(&summary.id)).collect();
        let (mut online, mut offline, mut joining) = (0, 0, 0);
        for (summary, presence) in summaries.iter().zip(&presences) {
            *match (presence, summary.has_connected) {
                (Presence::Online, _) => &mut online,
                (_, true) => &mut offline,
                (_, false) => &mut joining,
            } += 1;
        }
        let is_unobservable = |id| live.presence(id) != Presence::Online || live.is_without_engine(id);
        let (mut desired, mut ready) = (0, 0);
        let labels = ["working", "degraded", "failed", "stranded", "stopped"];
        let mut states = labels.map(|label| (label, 0));
        for counts in services.store.service_counts().await?.values() {
            let observable = counts.by_host.iter().filter(|(host, _)| !is_unobservable(host));
            let working: u32 = observable.map(|(_, (_, ready))| ready).sum();
            desired += u64::from(counts.desired);
            ready += u64::from(working.min(counts.desired));
            let state = service_state(counts, working, counts.by_host.keys().all(is_unobservable));
            states.iter_mut().filter(|(label, _)| *label == state).for_each(|(_, count)| *count += 1);
        }
        let outcomes = &services.outcomes;
        let count = |counter: &std::sync::atomic::AtomicU64| counter.load(Ordering::Relaxed);
        let without_engine = summaries.iter().filter(|summary| live.is_without_engine(&summary.id)).count();
        let ingress = services.ingress.snapshot().await?;
        let earliest_expiry = |(source, is_acme)| {
            let served = ingress.served().filter(|it| it.acme_directory.is_some() == is_acme);
            (source, served.map(|it| it.not_after.0.unsigned_abs() / 1000).min().unwrap_or(NO_EXPIRY))
        };
        Ok(Self {
            certificate_expiry: [("acme", true), ("uploaded", false)].map(earliest_expiry),
            hosts: [("online", online), ("offline", offline), ("joining", joining)],
            adopting: summaries.iter().filter(|summary| summary.adopting).count() as u64,
            without_engine: without_engine as u64,
            services: states,
            desired,
            ready,
            deployments: [("done", count(&outcomes.done)), ("rolled_back", count(&outcomes.rolled_back))],
        })
    }
}

/// Returns the state label for a service with `working` working replicas. `is_unobservable` means that none of its
/// hosts can report.
fn service_state(counts: &ServiceCounts, working: u32, is_unobservable: bool) -> &'static str {
    match (counts.desired, working) {
        (0, _) => "stopped",
        (desired, working) if working >= desired => "working",
        (_, 0) if is_unobservable && !counts.by_host.is_empty() => "stranded",
        (_, 0) => "failed",
        _ => "degraded",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn service_state_follows_known_replica_states() {
        let service_on = |desired, hosts: &[&str]| ServiceCounts {
            desired,
            by_host: hosts.iter().map(|host| (host.parse().unwrap(), (1, 1))).collect(),
        };
        for (counts, working, is_unobservable, label) in [
            (service_on(0, &[]), 0, true, "stopped"),
            (service_on(2, &["hst_1", "hst_2"]), 2, false, "working"),
            (service_on(2, &["hst_1", "hst_2"]), 1, false, "degraded"),
            (service_on(2, &["hst_1"]), 0, false, "failed"),
            (service_on(2, &["hst_1"]), 0, true, "stranded"),
            // A service that never started serving is on no host.
            (service_on(2, &[]), 0, true, "failed"),
        ] {
            assert_eq!(service_state(&counts, working, is_unobservable), label, "{counts:?}");
        }
    }
}
