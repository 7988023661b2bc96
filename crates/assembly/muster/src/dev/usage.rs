//! What the sources of the demo fleet send. One floods and one has gone silent, each in one region.

use std::collections::BTreeMap;
use std::time::Duration;

use agent_config::graph;
use fleet_model::assignment::delivery::Signal;
use fleet_model::usage::report::{Count, Report, Touched};
use fleet_model::usage::{Kind, Records, Severity, Source, sum, unclassified};
use opamp_proto::wire::AgentConfigMap;

use super::processors::Processor;
use super::records;

const HISTORY: Duration = Duration::from_hours(5);
/// How long ago the trouble began when the demo starts.
const INCIDENT: Duration = Duration::from_mins(9);
const FLOODING: (&str, &str) = ("shop", "eu-west");
const SILENT: (&str, &str) = ("billing", "us-east");
const FLOOD_FACTOR: f64 = 24.0;
/// How many records of each source and severity show what a pipeline keeps.
const PROBES: usize = 100;
const RECEIVER: &str = "otlp";
const EXPORTER: &str = "otlphttp/backend";

/// Each service's records a second on one agent, and their size.
const SERVICES: [(&str, Signal, f64, u32); 9] = [
    ("shop", Signal::Logs, 22.0, 310),
    ("shop", Signal::Traces, 180.0, 420),
    ("shop", Signal::Metrics, 40.0, 140),
    ("checkout", Signal::Logs, 64.0, 520),
    ("checkout", Signal::Traces, 150.0, 610),
    ("search", Signal::Logs, 48.0, 280),
    ("search", Signal::Traces, 90.0, 380),
    ("search", Signal::Metrics, 50.0, 160),
    ("billing", Signal::Logs, 26.0, 450),
];

/// The share of each source's records that a configuration keeps, in the order of `Severity::ALL`.
#[derive(Default)]
pub(super) struct Shares(BTreeMap<(&'static str, Signal), [f64; Severity::ALL.len()]>);

impl Shares {
    /// A processor that is not simulated keeps everything.
    pub(super) fn of(config: &AgentConfigMap) -> Self {
        let mut shares = Self::default();
        let Some(root) = graph::effective_root(config) else { return shares };
        for pipeline in graph::from_effective(config) {
            let Some(signal) = pipeline.name.split('/').next().and_then(Signal::of) else { continue };
            let [_, listed, _] = &pipeline.lists;
            let mut processors: Vec<_> =
                listed.iter().filter_map(|listed| Processor::new(&root, &listed.id, signal).ok()).collect();
            processors.retain(|processor| matches!(processor, Processor::Filter(_) | Processor::Sampler(_)));
            if processors.is_empty() {
                continue;
            }
            for (service, ..) in SERVICES.into_iter().filter(|service| service.1 == signal) {
                let share = |severity| {
                    let mut kept = records::of_source(signal, service, severity, PROBES);
                    for processor in &processors {
                        kept = processor.run(&kept).unwrap_or(kept);
                    }
                    kept.len() as f64 / PROBES as f64
                };
                shares.0.insert((service, signal), Severity::ALL.map(share));
            }
        }
        shares
    }
}

/// The sources of which two configurations keep different shares.
pub(super) fn touched(old: &Shares, new: &Shares) -> Touched {
    let share = |shares: &Shares, key: (&'static str, Signal)| {
        shares.0.get(&key).copied().unwrap_or([1.0; Severity::ALL.len()])
    };
    let changed = SERVICES
        .into_iter()
        .filter(|&(name, signal, ..)| share(old, (name, signal)) != share(new, (name, signal)));
    let sources = changed.map(|(name, signal, ..)| Source::new(signal, Kind::Service, name)).collect();
    Touched { sources, ..Touched::default() }
}

/// The reports that give an agent a past. The server knows their IDs again when the demo restarts.
pub(super) fn history(region: &str) -> [Report; 2] {
    let before = report(region, HISTORY, None, &Shares::default());
    let incident = report(region, INCIDENT, Some(INCIDENT), &Shares::default());
    [Report { id: Some(1), age_ms: incident.length_ms, ..before }, Report { id: Some(2), ..incident }]
}

/// The counts of the last `length`, for an agent that has run for `uptime`.
pub(super) fn latest(region: &str, length: Duration, uptime: Duration, shares: &Shares) -> Report {
    report(region, length, Some(INCIDENT + uptime), shares)
}

fn report(region: &str, length: Duration, incident: Option<Duration>, shares: &Shares) -> Report {
    let mut counts = Vec::new();
    for (name, signal, rate, bytes) in
        SERVICES.into_iter().filter(|(name, ..)| *name != SILENT.0 || region == SILENT.1)
    {
        let usual = rate * length.as_secs_f64();
        let mut records = if signal == Signal::Logs { logs(usual) } else { unclassified(usual as u64) };
        let mut idle = Duration::ZERO;
        match incident {
            Some(since) if name == SILENT.0 => {
                records = Records::default();
                idle = since;
            }
            Some(_) if (name, region) == FLOODING && signal == Signal::Logs => {
                records[Severity::Debug as usize] += (usual * FLOOD_FACTOR) as u64;
            }
            _ => {}
        }
        if idle.is_zero() {
            let input = Count::new(Source::new(signal, Kind::Input, RECEIVER), unclassified(sum(&records)));
            counts.push(Count { record_bytes: Some(bytes), ..input });
        }
        for (count, share) in records.iter_mut().zip(shares.0.get(&(name, signal)).into_iter().flatten()) {
            *count = (*count as f64 * share).round() as u64;
        }
        let source = Source::new(signal, Kind::Service, name);
        let idle_ms = idle.as_millis() as u64;
        counts.push(Count { idle_ms, record_bytes: Some(bytes), ..Count::new(source, records) });
        if idle.is_zero() {
            counts
                .push(Count::new(Source::new(signal, Kind::Exporter, EXPORTER), unclassified(sum(&records))));
        }
    }
    Report { length_ms: length.as_millis() as u64, counts, ..Report::default() }
}

fn logs(records: f64) -> Records {
    let share = |severity| match severity {
        Severity::Info => 0.9,
        Severity::Warn => 0.07,
        Severity::Error => 0.03,
        _ => 0.0,
    };
    Severity::ALL.map(|severity| (records * share(severity)).round() as u64)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::dev::agent::config;

    /// The records of a minute of each service that sends a signal, behind a filter.
    fn counted(signal: Signal, condition: &str) -> BTreeMap<String, u64> {
        let filter = json!({ "log_conditions": [condition], "trace_conditions": [condition], "metric_conditions": [condition] });
        let pipeline = json!({ "receivers": ["otlp"], "processors": ["filter"], "exporters": ["otlp"] });
        let text = json!({ "processors": { "filter": filter }, "service": { "pipelines": { signal.as_str(): pipeline } } });
        let shares = Shares::of(&config(&text.to_string()));
        let mut counts = latest(FLOODING.1, Duration::from_mins(1), Duration::ZERO, &shares).counts;
        counts.retain(|count| count.source.signal == signal && count.source.kind == Kind::Service);
        counts.into_iter().map(|count| (count.source.name, sum(&count.records))).collect()
    }

    #[test]
    fn a_filter_reduces_its_own_source_and_no_other() {
        for (service, signal, ..) in SERVICES.into_iter().filter(|service| service.0 != SILENT.0) {
            let mut expected = counted(signal, "false");
            assert!(expected.insert(service.to_owned(), 0).unwrap() > 0);
            assert_eq!(
                counted(signal, &format!(r#"resource.attributes["service.name"] == "{service}""#)),
                expected
            );
        }
    }

    #[test]
    fn a_tenth_of_one_services_traces_is_kept() {
        let all = counted(Signal::Traces, "false");
        let condition =
            r#"resource.attributes["service.name"] == "checkout" and SHA256(span.trace_id.string) >= "199a""#;
        let kept = counted(Signal::Traces, condition);
        assert!((all["checkout"] / 25..all["checkout"] / 6).contains(&kept["checkout"]), "{kept:?}");
        assert_eq!(kept["shop"], all["shop"]);
    }
}
