//! What a simulated Collector would count if it ran a configuration. Every receiver has steady traffic, and every
//! exporter delivers it unless its endpoint is in the reserved domain `.invalid`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use agent_config::graph::{self, Component, Pipeline};
use fleet_model::assignment::delivery::{Counts, Report, Role, Signal};
use opamp_proto::wire::{AgentConfigMap, ComponentHealth};

/// One run of a simulated Collector.
pub(super) struct Traffic {
    pipelines: Vec<Pipeline>,
    /// The exporters that cannot deliver.
    unreachable: BTreeSet<String>,
    /// Makes the agents' rates differ.
    seed: u8,
    report: Report,
}

impl Traffic {
    /// Times are in nanoseconds since the Unix epoch.
    pub(super) fn new(config: &AgentConfigMap, seed: u8, now: u64) -> Self {
        let root = graph::effective_root(config);
        let exporters = root.as_ref().and_then(|root| root.get("exporters"));
        let unreachable = exporters.into_iter().flat_map(|section| section.entries()).filter(|entry| {
            entry.value.get("endpoint").and_then(|endpoint| endpoint.text()).is_some_and(is_unreachable)
        });
        Self {
            pipelines: graph::from_effective(config),
            unreachable: unreachable.map(|entry| entry.key.clone()).collect(),
            seed,
            report: Report { start: now, time: now, ..Report::default() },
        }
    }

    /// Like a real Collector, it reports an exporter as healthy even if that delivers nothing.
    pub(super) fn health(&self) -> ComponentHealth {
        let healthy = |component_health_map: BTreeMap<String, ComponentHealth>| ComponentHealth {
            healthy: true,
            status: "StatusOK".to_owned(),
            start_time_unix_nano: self.report.start,
            status_time_unix_nano: self.report.start,
            component_health_map,
            ..ComponentHealth::default()
        };
        let component =
            |it: &Component| (format!("{}:{}", it.area.as_str(), it.id), healthy(BTreeMap::new()));
        let pipeline = |it: &Pipeline| {
            (format!("pipeline:{}", it.name), healthy(it.lists.iter().flatten().map(component).collect()))
        };
        healthy(self.pipelines.iter().map(pipeline).collect())
    }

    /// Counts the items since the last call, and returns the totals.
    pub(super) fn advance(&mut self, now: u64) -> &Report {
        let seconds = Duration::from_nanos(now.saturating_sub(self.report.time)).as_secs_f64();
        self.report.time = self.report.time.max(now);
        let wave = (Duration::from_nanos(now).as_secs_f64() / 30.0 + f64::from(self.seed)).sin();
        let load = (0.6 + f64::from(self.seed) / 320.0) * (1.0 + 0.15 * wave);
        // Pipelines that share a receiver each get a copy of its items.
        let mut counted = BTreeSet::new();
        for Pipeline { name, lists: [receivers, processors, exporters], .. } in &self.pipelines {
            let Some(signal) = name.split('/').next().and_then(Signal::of) else { continue };
            let each = (items_per_second(signal) * load * seconds).ceil() as u64;
            let items = each * receivers.len() as u64;
            let mut count = |role: Role, it: &Component, add: Counts| {
                let total = self.report.series.entry((role, it.id.as_str().into(), signal)).or_default();
                total.accepted += add.accepted;
                total.sent += add.sent;
                total.failed += add.failed;
            };
            let none = Counts::default();
            for receiver in receivers.iter().filter(|it| counted.insert((it.id.clone(), signal))) {
                count(Role::Receiver, receiver, Counts { accepted: each, ..none });
            }
            for processor in processors {
                count(Role::Processor, processor, Counts { accepted: items, sent: items, ..none });
            }
            for exporter in exporters {
                let failed = if self.unreachable.contains(&exporter.id) { items } else { 0 };
                count(Role::Exporter, exporter, Counts { sent: items - failed, failed, ..none });
            }
        }
        &self.report
    }
}

const fn items_per_second(signal: Signal) -> f64 {
    match signal {
        Signal::Traces => 420.0,
        Signal::Metrics => 90.0,
        Signal::Logs => 160.0,
        Signal::Profiles => 20.0,
    }
}

fn is_unreachable(endpoint: &str) -> bool {
    endpoint.parse::<http::Uri>().is_ok_and(|uri| uri.host().is_some_and(|host| host.ends_with(".invalid")))
}

#[cfg(test)]
mod tests {
    use agent_config::own_metrics::{decode, encode};

    use super::*;
    use crate::dev::agent::config;

    #[test]
    fn reported_counters_follow_the_configuration() {
        let text = "\
exporters: {otlp/a: {endpoint: 'a.example:4317'}, otlp/b: {endpoint: 'https://b.invalid/v1'}}
service:
  pipelines:
    logs/a: {receivers: [otlp, filelog], processors: [batch], exporters: [otlp/a]}
    logs/b: {receivers: [otlp], exporters: [otlp/b]}
";
        let mut traffic = Traffic::new(&config(text), 7, 1_000_000_000);
        let report = decode(&encode(traffic.advance(3_000_000_000))).unwrap();
        assert_eq!((report.start, report.time), (1_000_000_000, 3_000_000_000));
        let of = |role: Role, id: &str| report.series[&(role, id.into(), Signal::Logs)];
        let (each, none) = (of(Role::Receiver, "otlp").accepted, Counts::default());
        assert!(each > 100, "{report:?}");
        assert_eq!(of(Role::Processor, "batch"), Counts { accepted: 2 * each, sent: 2 * each, ..none });
        assert_eq!(of(Role::Exporter, "otlp/a"), Counts { sent: 2 * each, ..none });
        assert_eq!(of(Role::Exporter, "otlp/b"), Counts { failed: each, ..none });
    }
}
