//! Collects the input of a comparison from the tap and from a second Collector, until every expected source has sent.

use std::collections::BTreeMap;
use std::time::Duration;

use agent_config::comparison::waiting::{Expected, describe};
use agent_config::comparison::{Method, Sample, Scrapes, SharedInput, align_twins, source_hash};
use agent_config::records::Telemetry;
use agent_config::sampling::{MAX_SAMPLE_BYTES, Stream};
use fleet_model::data_diff::noun;
use fleet_model::finding::Finding;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

use super::Job;
use crate::capture::START_TIMEOUT;
use crate::sidecar::{Export, Sidecar};

/// The most bytes of all streams, which leaves a replay room for several exporters.
const MAX_BYTES: usize = 2 * MAX_SAMPLE_BYTES;
/// How often the end of a collection is checked without an export.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const TAP_DELAY: Duration = Duration::from_millis(1500);
/// A meter that is younger may not know a source that sends once a minute.
const WARM_UP: Duration = Duration::from_secs(70);

pub(super) type Inputs = BTreeMap<Stream, Sample>;

#[derive(Default)]
pub(super) struct Collected {
    pub(super) inputs: Inputs,
    /// About Prometheus targets.
    pub(super) findings: Vec<Finding>,
    /// The sources that were seen, under the names that their counts have.
    pub(super) counted_sources: Vec<u32>,
    pub(super) unseen: Vec<String>,
    pub(super) not_compared: Vec<String>,
}

struct Collection<'j> {
    job: &'j Job,
    exports: mpsc::UnboundedReceiver<Export>,
    inputs: Inputs,
    /// The streams of Prometheus receivers, which become inputs at the end.
    scrapes: BTreeMap<Stream, Scrapes>,
    /// When the tap opened, also as the meter's uptime.
    started: Instant,
    uptime: Duration,
}

impl Job {
    pub(super) async fn collect(&self, uptime: Duration) -> Result<Collected, String> {
        let (exports, started) = (self.listener.subscribe(), Instant::now());
        let mut collection = Collection {
            job: self,
            exports,
            inputs: Inputs::new(),
            scrapes: BTreeMap::new(),
            started,
            uptime,
        };
        let bytes = MAX_BYTES / self.setup.sources.len().max(2);
        for source in &self.setup.sources {
            match source.is_prometheus_copy() {
                true => collection.scrapes.extend(source.streams.clone().map(|it| (it, Scrapes::default()))),
                false => collection
                    .inputs
                    .extend(source.streams.clone().map(|it| (it, Sample::new(source.method, bytes)))),
            }
        }
        let copied_at = collection.run_copies().await?;
        collection.fill(|it| it.has_enough(copied_at, |source| source.method == Method::Tap)).await;
        // A slow source's count, or the first part of its export, can overtake what the tap still holds.
        if self.waiting.longest() > self.duration {
            let _ = timeout(TAP_DELAY, collection.fill(|_| false)).await;
        }
        Ok(collection.finish())
    }
}

impl Collection<'_> {
    /// Returns when the copies started, if there are any.
    async fn run_copies(&mut self) -> Result<Instant, String> {
        let job = self.job;
        let Some(config) = job.setup.copies(&job.listener.sink) else { return Ok(self.started) };
        let start = timeout(START_TIMEOUT, Sidecar::start(&job.programs[1], &config));
        // The tap is already open, and what it sends must not pile up.
        let mut sidecar = tokio::select! {
            started = start => started.map_err(|_| format!("a second Collector did not start within {START_TIMEOUT:?}"))??,
            () = self.fill(|_| false) => return Ok(self.started),
        };
        let started = Instant::now();
        // A copy costs as much CPU as its receiver, so it does not wait for a quiet tap.
        let has_enough = |it: &Self| {
            it.has_scraped(started) && it.has_enough(started, |source| source.method != Method::Tap)
        };
        tokio::select! {
            reason = sidecar.failure() => return Err(reason),
            () = self.fill(has_enough) => {}
        }
        // Stopping flushes the batches, so that twins end at the same line.
        tokio::select! {
            _ = timeout(Duration::from_secs(5), sidecar.stop()) => {}
            () = self.fill(|_| false) => {}
        }
        while let Ok(export) = self.exports.try_recv() {
            self.add(export);
        }
        Ok(started)
    }

    /// Takes exports until they suffice. Safe to cancel.
    async fn fill(&mut self, suffice: impl Fn(&Self) -> bool + Send) {
        let mut shown_at = None::<Instant>;
        while !suffice(self) {
            if shown_at.is_none_or(|at| at.elapsed() >= POLL_INTERVAL) {
                shown_at = Some(Instant::now());
                self.job.show(
                    self.awaited().map(|expected| describe(&expected.source)).chain(self.open_targets()),
                );
            }
            if let Ok(Some(export)) = timeout(POLL_INTERVAL, self.exports.recv()).await {
                self.add(export);
            }
        }
    }

    fn add(&mut self, (stream, body): Export) {
        let is_slow = self.job.waiting.longest() > self.job.duration;
        let is_wanted = self.inputs.get(&stream).is_none_or(|sample| !sample.is_full())
            || is_slow
            || self.awaited().any(|expected| expected.streams.contains(&stream));
        let decoded =
            body.filter(|_| is_wanted).and_then(|body| Telemetry::from_export(stream.signal, &body).ok());
        let Some(telemetry) = decoded else { return };
        if let Some(scrapes) = self.scrapes.get_mut(&stream) {
            scrapes.add(telemetry);
        } else if let Some(sample) = self.inputs.get_mut(&stream) {
            sample.add(&stream, telemetry);
        }
    }

    /// A processor may give a source its name, and then only its counts show that it has sent.
    fn has_seen(&self, expected: &Expected) -> bool {
        let is_in = |stream: &Stream| {
            self.inputs.get(stream).is_some_and(|sample| sample.has(stream, &expected.source))
        };
        expected.streams.iter().any(is_in)
            || self.job.meter.lock().records_after(&expected.source, self.uptime) > 0
    }

    fn awaited(&self) -> impl Iterator<Item = &Expected> {
        let expected = self.job.waiting.expected.iter();
        expected.filter(|expected| self.started.elapsed() < expected.deadline && !self.has_seen(expected))
    }

    /// Whether some inputs are full or have had their time, and no slow source of theirs is due.
    fn has_enough(&self, since: Instant, is_chosen: impl Fn(&SharedInput) -> bool) -> bool {
        let chosen = self.job.setup.sources.iter().filter(|source| is_chosen(source));
        let streams: Vec<_> = chosen.flat_map(|source| &source.streams).collect();
        let is_complete =
            |stream: &&Stream| self.inputs.get(*stream).is_none_or(|sample| sample.is_complete(stream));
        (since.elapsed() >= self.job.duration || streams.iter().all(is_complete))
            && !self.awaited().any(|expected| expected.streams.iter().any(|stream| streams.contains(&stream)))
    }

    fn open_targets(&self) -> impl Iterator<Item = String> {
        let twins = self.job.setup.sources.iter().filter(|source| source.method == Method::Twins);
        let pairs = twins.filter_map(|source| {
            self.scrapes.get(&source.streams[0]).zip(self.scrapes.get(&source.streams[1]))
        });
        pairs.flat_map(|(old, new)| old.open_targets(new))
    }

    fn has_scraped(&self, since: Instant) -> bool {
        let elapsed = since.elapsed();
        elapsed >= self.job.scrape_time()
            || (elapsed >= self.job.scrape_round && self.open_targets().next().is_none())
    }

    fn finish(mut self) -> Collected {
        let (job, mut collected) = (self.job, Collected::default());
        for source in job.setup.sources.iter().filter(|source| source.is_prometheus_copy()) {
            let [old_stream, new_stream] = source.streams.clone();
            let [old, new] = [&old_stream, &new_stream].map(|stream| self.scrapes.remove(stream));
            if old.iter().chain(&new).any(Scrapes::is_cut) {
                collected.not_compared.push(format!("the series of {}, which has too many", source.ids[1]));
            }
            match (old, new) {
                (Some(old), Some(new)) => {
                    let (findings, [before, after]) = old.compare(new);
                    let exporters = job.setup.exporters(new_stream.signal);
                    collected.findings.extend(
                        findings.into_iter().map(|it| Finding { exporters: exporters.clone(), ..it }),
                    );
                    self.inputs.insert(old_stream.clone(), Sample::of(&old_stream, before));
                    self.inputs.insert(new_stream.clone(), Sample::of(&new_stream, after));
                }
                (only, _) => {
                    let points = only.map(Scrapes::into_sample).unwrap_or_default();
                    self.inputs.insert(new_stream.clone(), Sample::of(&new_stream, points));
                }
            }
        }
        align_twins(self.inputs.values_mut());
        for expected in &job.waiting.expected {
            match self.has_seen(expected) {
                true => collected
                    .counted_sources
                    .extend(expected.streams.last().map(|it| source_hash(it, Some(&expected.source)))),
                false => collected.unseen.push(describe(&expected.source)),
            }
        }
        for source in
            job.setup.sources.iter().filter(|_| self.uptime < WARM_UP && job.request.known.is_none())
        {
            let is_empty =
                |stream| self.inputs.get(stream).is_none_or(|sample| sample.telemetry.count() == 0);
            if source.streams.iter().all(is_empty) && collected.findings.is_empty() {
                collected.unseen.push(format!(
                    "any {} from {}",
                    noun(source.streams[0].signal.as_str()),
                    source.ids[1]
                ));
            }
        }
        Collected { inputs: self.inputs, ..collected }
    }
}
