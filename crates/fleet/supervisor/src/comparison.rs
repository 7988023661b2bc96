//! Compares two configurations on live data: collects some input, replays it through both, and keeps only findings.

mod collection;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use agent_config::comparison::waiting::{RECENT, Waiting, describe};
use agent_config::comparison::{Method, Setup};
use agent_config::data_diff::{LiveInput, compare_live, confirm};
use agent_config::replay::{Input, Replay, Replayed};
use agent_config::size_limits::Lowered;
use fleet_model::assignment::delivery::{CompareRequest, Comparison, MAX_SOURCE_WAIT, Pending};
use tokio::time::{Instant, sleep_until};

use self::collection::Inputs;
use crate::meter::{self, SharedMeter};
use crate::sidecar::{Listener, Program};

/// A comparison that is ready to start with the new configuration.
pub(crate) struct Job {
    pub(crate) request: CompareRequest,
    pub(crate) setup: Setup,
    /// The build of the old configuration, and that of the new.
    pub(crate) programs: [Program; 2],
    pub(crate) listener: Listener,
    /// For how long it collects if no source is slow.
    pub(crate) duration: Duration,
    /// The time in which its copies scrape each Prometheus target once.
    pub(crate) scrape_round: Duration,
    pub(crate) waiting: Waiting,
    /// The size limits that the new configuration lowers.
    pub(crate) limits: Vec<Lowered>,
    pub(crate) meter: SharedMeter,
    pub(crate) host: String,
    pub(crate) progress: Progress,
}

/// What a comparison that outlasts its request waits for.
#[derive(Clone, Default)]
pub(crate) struct Progress(Arc<Mutex<Option<Pending>>>);

impl Progress {
    pub(crate) fn get(&self) -> Option<Pending> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn set(&self, pending: Option<Pending>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = pending;
    }
}

/// Whether a replay has processors such as `k8sattributes`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Lookups {
    Run,
    Skip,
}

async fn compare(
    input: &Arc<LiveInput>,
    old: &Arc<Replayed>,
    new: &Arc<Replayed>,
) -> Result<Comparison, String> {
    let input = input.clone();
    let [old, new] = [old, new].map(Arc::clone);
    tokio::task::spawn_blocking(move || compare_live(&input, &old, &new))
        .await
        .map_err(|error| error.to_string())
}

impl Job {
    /// For how long its tap stays open.
    pub(crate) fn tap_time(&self) -> Duration {
        self.duration.max(self.waiting.longest())
    }

    /// For how long it waits for the scrapes of Prometheus receivers: a target that fails gets a second try.
    fn scrape_time(&self) -> Duration {
        (self.scrape_round * 2).min(MAX_SOURCE_WAIT)
    }

    fn show(&self, awaited: impl Iterator<Item = String>) {
        let is_slow =
            self.tap_time().max(self.scrape_time()) > self.duration || !self.waiting.watched.is_empty();
        let awaited = awaited.take(10).map(|name| format!("{name} on {}", self.host)).collect();
        self.progress.set(is_slow.then_some(Pending { id: self.request.id, awaited }));
    }

    pub(crate) async fn run(&self) -> Result<Comparison, String> {
        let (started, uptime) = (Instant::now(), self.meter.lock().uptime(meter::now()));
        self.show(std::iter::empty());
        let collected = self.collect(uptime).await?;
        self.show(std::iter::empty());
        collected.inputs.values().for_each(|sample| self.meter.measure(&sample.telemetry));
        let mut comparison = self.compare_content(&collected.inputs).await?;
        comparison.findings.splice(..0, collected.findings);
        comparison.sources.extend(collected.counted_sources);
        comparison.not_compared.extend(collected.not_compared);
        comparison.unseen = collected.unseen.iter().map(|name| format!("{name} on {}", self.host)).collect();
        // A finding stops the stage, so there is no reason to wait for more.
        if comparison.findings.iter().all(|finding| finding.is_accepted) {
            let mut watched = Vec::from_iter(&self.waiting.watched);
            watched.retain(|watched| {
                let twin = watched.twin.as_ref().and_then(|twin| collected.inputs.get_key_value(twin));
                twin.is_none_or(|(stream, sample)| !sample.has(stream, &watched.source))
            });
            watched.sort_by_key(|watched| watched.deadline);
            for (index, next) in watched.iter().enumerate() {
                self.show(watched[index..].iter().map(|watched| describe(&watched.source)));
                sleep_until(started + next.deadline).await;
            }
            let carried = self.meter.lock().carried(RECENT, meter::now());
            comparison.shrunk = self.waiting.shrunk(&watched, &carried, uptime);
            for unseen in watched.iter().filter(|watched| watched.is_unseen(&carried, uptime)) {
                let line = format!("{} on {}", describe(&unseen.source), self.host);
                comparison.unseen.extend((!comparison.unseen.contains(&line)).then_some(line));
            }
        }
        Ok(comparison)
    }

    async fn compare_content(&self, inputs: &Inputs) -> Result<Comparison, String> {
        let samples = self.setup.sources.iter().filter_map(|source| inputs.get(&source.streams[1]));
        let sources: Vec<_> = samples.flat_map(|sample| &sample.sources).copied().collect();
        let not_compared = self.setup.not_compared.iter().cloned().collect();
        let has_records = inputs.values().any(|sample| sample.telemetry.count() > 0);
        if !has_records || !(self.request.needs_replay(&sources) || self.setup.changes_scraper()) {
            return Ok(Comparison { not_compared, ..Comparison::default() });
        }
        let input = Arc::new(self.live_input(inputs));
        let mut lookups = Lookups::Run;
        let mut replayed = self.replay(inputs, lookups).await;
        // Without an API server or enough memory, the other processors can still be compared.
        if let Err(reason) = &replayed
            && !self.setup.lookups.is_empty()
        {
            tracing::warn!("comparing without lookups: {}", redact::redact_message(reason));
            lookups = Lookups::Skip;
            replayed = self.replay(inputs, lookups).await;
        }
        let [old, new] = replayed?;
        let mut comparison = Comparison { sources, not_compared, ..compare(&input, &old, &new).await? };
        // A finding stops a rollout, so a second run must show that it is no chance. If that fails, the finding stands.
        if comparison.findings.iter().any(|finding| !finding.is_accepted)
            && let Ok([old_again, new_again]) = self.replay(inputs, lookups).await
        {
            let repeated = compare(&input, &old_again, &new_again).await?;
            confirm(&mut comparison, &repeated, &compare(&input, &old, &old_again).await?);
        }
        for id in self.setup.lookups.iter().filter(|_| lookups == Lookups::Skip) {
            comparison
                .not_compared
                .push(format!("what depends on {id}, which did not run in a second Collector"));
        }
        for source in &self.setup.sources {
            let [stream, _] = &source.streams;
            if source.method == Method::Twins && input.cut.contains(&stream.signal) {
                let id = &source.ids[1];
                comparison.not_compared.push(format!("drops of less than 75 % in {id}, which is too busy"));
            }
        }
        Ok(comparison)
    }

    /// Replays the input through the old configuration, and then through the new.
    async fn replay(&self, inputs: &Inputs, lookups: Lookups) -> Result<[Arc<Replayed>; 2], String> {
        let old = self.replay_side(inputs, 0, lookups).await?;
        let mut new = self.replay_side(inputs, 1, lookups).await?;
        // An exporter that no input reaches any more has lost everything.
        for id in old.exporters.keys().filter(|id| self.setup.keeps_exporter(id)) {
            new.exporters.entry(id.clone()).or_default();
        }
        Ok([old, new].map(Arc::new))
    }

    async fn replay_side(&self, inputs: &Inputs, side: usize, lookups: Lookups) -> Result<Replayed, String> {
        let mut feeds = Vec::new();
        for source in &self.setup.sources {
            let Some(sample) = inputs.get(&source.streams[side]) else { continue };
            let receiver = source.ids[side].clone();
            feeds.push(Input { pipeline: String::new(), receiver, telemetry: sample.telemetry.clone() });
        }
        let root = &self.setup.roots[side];
        let mut replay = Replay::new(root, Some(root), &feeds);
        if lookups == Lookups::Run {
            replay.run_lookups();
        }
        crate::replay::run(&self.programs[side], replay).await
    }

    fn live_input(&self, inputs: &Inputs) -> LiveInput {
        let mut input = LiveInput::default();
        for (stream, sample) in inputs {
            let mut twins = self.setup.sources.iter().filter(|source| source.method == Method::Twins);
            if twins.any(|source| source.streams.contains(stream)) {
                input.twins.append(sample.telemetry.clone());
                input.cut.extend(sample.is_cut().then_some(stream.signal));
            } else {
                input.shared.append(sample.telemetry.clone());
            }
        }
        input
    }
}
