//! Compares two configurations on live data: collects some input, replays it through both, and keeps only totals.

use std::collections::BTreeMap;
use std::time::Duration;

use agent_config::comparison::{Method, Setup};
use agent_config::data_diff::{Precision, compare_live};
use agent_config::records::{Signal, Telemetry};
use agent_config::replay::{Input, Replay};
use agent_config::sampling::{MAX_SAMPLE_BYTES, Stream};
use fleet_model::assignment::delivery::Comparison;
use fleet_model::data_diff::noun;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};

use crate::capture::START_TIMEOUT;
use crate::sidecar::{Export, Listener, Program, Sidecar};

/// The most records of one stream.
const MAX_RECORDS: usize = 1000;
/// The most bytes of all streams, which leaves a replay room for several exporters.
const MAX_BYTES: usize = 2 * MAX_SAMPLE_BYTES;

/// A comparison that is ready to start with the new configuration.
pub(crate) struct Job {
    pub(crate) setup: Setup,
    pub(crate) program: Program,
    pub(crate) listener: Listener,
    pub(crate) duration: Duration,
}

#[derive(Default)]
struct Collected {
    telemetry: Telemetry,
    is_full: bool,
}

type Inputs = BTreeMap<Stream, Collected>;

impl Job {
    pub(crate) async fn run(&self) -> Result<Comparison, String> {
        let inputs = self.collect().await?;
        let mut replays = Vec::new();
        for (side, root) in self.setup.roots.iter().enumerate() {
            let sources = self.setup.sources.iter().filter_map(|source| {
                let telemetry = inputs.get(&source.streams[side])?.telemetry.clone();
                Some(Input { pipeline: String::new(), receiver: source.ids[side].clone(), telemetry })
            });
            let sources: Vec<_> = sources.collect();
            let replay = Replay::new(root, Some(root), &sources);
            replays.push(crate::replay::run(&self.program, replay).await?);
        }
        let (mut new, old) = (replays.pop().unwrap_or_default(), replays.pop().unwrap_or_default());
        // An exporter that no input reaches any more has lost everything.
        for id in old.exporters.keys().filter(|id| self.setup.keeps_exporter(id)) {
            new.exporters.entry(id.clone()).or_default();
        }
        let mut metrics = Telemetry::default();
        metrics.resource_metrics.extend(inputs.values().flat_map(|it| it.telemetry.resource_metrics.clone()));
        let measures = Signal::ALL.map(|signal| self.measure(&inputs, signal));
        let compare = move || compare_live(&metrics, [&old, &new], |signal| measures[signal as usize]);
        let mut comparison = tokio::task::spawn_blocking(compare).await.map_err(|error| error.to_string())?;
        comparison.not_compared.extend(self.setup.not_compared.iter().cloned());
        for source in &self.setup.sources {
            let [stream, _] = &source.streams;
            if inputs.get(stream).is_none_or(|it| it.telemetry.count() == 0) {
                let (id, noun) = (&source.ids[0], noun(stream.signal.as_str()));
                comparison.not_compared.push(format!("{id} had no {noun} in {:?}", self.duration));
            }
        }
        Ok(comparison)
    }

    fn measure(&self, inputs: &Inputs, signal: Signal) -> (Precision, Option<f64>) {
        let (mut precision, mut is_whole) = (Precision::Exact, signal != Signal::Metrics);
        for source in self.setup.sources.iter().filter(|it| it.streams[0].signal == signal) {
            let is_cut = source.streams.iter().any(|stream| inputs.get(stream).is_some_and(|it| it.is_full));
            is_whole &= !is_cut;
            if source.method == Method::Twins {
                precision = precision.max(if is_cut { Precision::Rough } else { Precision::Close });
            }
        }
        (precision, is_whole.then_some(self.duration.as_secs_f64()))
    }

    async fn collect(&self) -> Result<Inputs, String> {
        let mut exports = self.listener.subscribe();
        let streams = self.setup.sources.iter().flat_map(|source| source.streams.clone());
        let mut inputs: Inputs = streams.map(|stream| (stream, Collected::default())).collect();
        let Some(config) = self.setup.copies(&self.listener.sink) else {
            fill(&mut inputs, &mut exports, self.duration).await;
            return Ok(inputs);
        };
        let start = timeout(START_TIMEOUT, Sidecar::start(&self.program, &config));
        // The tap is already open, and what it sends must not pile up.
        let mut sidecar = tokio::select! {
            started = start => started.map_err(|_| format!("a second Collector did not start within {START_TIMEOUT:?}"))??,
            () = fill(&mut inputs, &mut exports, START_TIMEOUT * 2) => return Ok(inputs),
        };
        tokio::select! {
            reason = sidecar.failure() => return Err(reason),
            () = fill(&mut inputs, &mut exports, self.duration) => {}
        }
        // Stopping flushes the batches, so that twins end at the same line.
        tokio::select! {
            _ = sidecar.stop() => {}
            () = fill(&mut inputs, &mut exports, Duration::from_secs(5)) => {}
        }
        std::iter::from_fn(|| exports.try_recv().ok()).for_each(|export| add(&mut inputs, export));
        Ok(inputs)
    }
}

/// Returns when the time is over or every stream is full. Safe to cancel.
async fn fill(inputs: &mut Inputs, exports: &mut mpsc::UnboundedReceiver<Export>, duration: Duration) {
    let end = Instant::now() + duration;
    while inputs.values().any(|it| !it.is_full) {
        tokio::select! {
            Some(export) = exports.recv() => add(inputs, export),
            () = sleep_until(end) => return,
        }
    }
}

fn add(inputs: &mut Inputs, (stream, body): Export) {
    let bytes = MAX_BYTES / inputs.len().max(2);
    let Some(input) = inputs.get_mut(&stream).filter(|it| !it.is_full) else { return };
    if let Some(telemetry) = body.and_then(|body| Telemetry::from_export(stream.signal, &body).ok()) {
        input.telemetry.append(telemetry);
        input.is_full = input.telemetry.truncate(MAX_RECORDS, bytes);
    }
}
