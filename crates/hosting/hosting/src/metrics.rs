//! Metrics for hosts and their workloads, labelled by state and never by name.

use std::sync::atomic::Ordering;

use hosting_core::services::Services;
use hosting_model::states::ServiceState;
use scheduler::Presence;
use scheduler::conditions::service::availability;
use server_base::clock;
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
        let (hosts, now) = (live.presences(&services.store.host_profiles().await?), clock::now());
        let (mut desired, mut ready) = (0, 0);
        let labels = ["working", "degraded", "failed", "stranded", "stopped"];
        let mut states = labels.map(|label| (label, 0));
        for snapshot in services.store.project_snapshots().await? {
            for counts in snapshot.services.iter().map(|it| availability(&snapshot, it, &hosts, now)) {
                desired += u64::from(counts.required);
                ready += u64::from(counts.ready.min(counts.required));
                states
                    .iter_mut()
                    .filter(|(it, _)| *it == label(counts.state))
                    .for_each(|(_, count)| *count += 1);
            }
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

const fn label(state: ServiceState) -> &'static str {
    match state {
        ServiceState::Healthy | ServiceState::Running | ServiceState::Completed | ServiceState::Updating => {
            "working"
        }
        ServiceState::Degraded | ServiceState::Failed | ServiceState::Stranded | ServiceState::Stopped => {
            state.as_str()
        }
    }
}
