//! Takes the first records that enter each pipeline, from a tap or from copies of the receivers.

use std::collections::BTreeSet;
use std::time::Duration;

use agent_config::records::Telemetry;
use agent_config::replay::Input;
use agent_config::sampling::wire::{Capture, CapturePlan, Response, Sample};
use agent_config::sampling::{self, MAX_RECORDS, MAX_SAMPLE_BYTES, MAX_SECONDS, Stream};
use model::document::tree::Node;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until, timeout};

use crate::sidecar::{Export, Listener, Program, Sidecar};

/// The time for a tap or a second Collector to start. With the longest capture, it fits into one API request.
pub(crate) const START_TIMEOUT: Duration = Duration::from_secs(22);

/// Whether the running Collector has a tap, or why it cannot get one.
pub(crate) type TapState = Result<bool, String>;

/// A capture in progress.
pub(crate) struct Recorder {
    pipelines: Vec<Recording>,
    duration: Duration,
    started: Instant,
}

struct Recording {
    streams: BTreeSet<Stream>,
    sample: Sample,
    /// What still fits. It is full once no record does.
    records: usize,
    bytes: usize,
}

impl Recorder {
    pub(crate) fn new(root: &Node, request: &Capture) -> Result<Self, String> {
        let recording = |(pipeline, streams)| Recording {
            streams,
            sample: Sample { pipeline, ..Sample::default() },
            records: request.records.min(MAX_RECORDS) as usize,
            bytes: MAX_SAMPLE_BYTES,
        };
        Ok(Self {
            pipelines: sampling::select(root, &request.pipeline)?.into_iter().map(recording).collect(),
            duration: Duration::from_secs(request.seconds.min(MAX_SECONDS).into()),
            started: Instant::now(),
        })
    }

    fn streams(&self) -> BTreeSet<Stream> {
        self.pipelines.iter().flat_map(|it| it.streams.iter().cloned()).collect()
    }

    pub(crate) fn plan(&self, root: &Node) -> CapturePlan {
        let receivers = BTreeSet::from_iter(self.streams().into_iter().map(|stream| stream.component));
        let (without_restart, with_restart): (Vec<_>, Vec<_>) =
            receivers.into_iter().partition(|id| sampling::can_copy(root, id));
        let losses = if with_restart.is_empty() { Vec::new() } else { sampling::restart_losses(root) };
        CapturePlan { with_restart, without_restart, losses }
    }

    /// Samples the receivers that can be copied, in a second Collector.
    pub(crate) async fn with_copies(mut self, program: &Program, root: &Node) -> Result<Response, String> {
        let skipped = self.plan(root).with_restart;
        self.pipelines.iter_mut().for_each(|it| it.streams.retain(|it| !skipped.contains(&it.component)));
        self.pipelines.retain(|it| !it.streams.is_empty());
        let listener = Listener::bind(program.exporter_type)?;
        let (exports, config) =
            (listener.subscribe(), sampling::copies(root, &self.streams(), &listener.sink));
        let started = timeout(START_TIMEOUT, Sidecar::start(program, &config)).await;
        let mut sidecar =
            started.map_err(|_| format!("a second Collector did not start within {START_TIMEOUT:?}"))??;
        let mut response = self.record(exports, sidecar.failure()).await;
        response
            .notes
            .extend(skipped.iter().map(|id| format!("{id} was not sampled, because that takes a restart")));
        Ok(response)
    }

    /// Samples from the tap, once the driver has added it.
    pub(crate) async fn with_tap(
        self,
        exports: mpsc::UnboundedReceiver<Export>,
        mut tap: watch::Receiver<TapState>,
    ) -> Result<Response, String> {
        let added = async {
            tap.wait_for(|state| *state != Ok(false)).await.ok().map(|state| TapState::clone(&state))
        };
        let busy = "the Collector could not restart in time, because it applies a change or empties its queues; try again";
        timeout(START_TIMEOUT, added).await.ok().flatten().ok_or(busy)??;
        let removed = async {
            let _ = tap.wait_for(|state| *state != Ok(true)).await;
            "the Collector restarted".to_owned()
        };
        Ok(self.record(exports, removed).await)
    }

    async fn record(
        mut self,
        mut exports: mpsc::UnboundedReceiver<Export>,
        interruption: impl Future<Output = String>,
    ) -> Response {
        self.started = Instant::now();
        let (mut interruption, mut response) = (std::pin::pin!(interruption), Response::default());
        while self.pipelines.iter().any(|it| it.records > 0) {
            tokio::select! {
                Some(export) = exports.recv() => self.add(export),
                () = sleep_until(self.started + self.duration) => break,
                reason = &mut interruption => {
                    response.notes.push(format!("the capture ended early: {reason}"));
                    break;
                }
            }
        }
        let elapsed = self.elapsed_ms();
        for Recording { mut sample, records, .. } in self.pipelines {
            if records > 0 {
                sample.duration_ms = elapsed;
            }
            match (sample.inputs.is_empty(), records) {
                (false, _) => response.samples.push(sample),
                (true, 0) => response.notes.push(format!("a record in {} exceeds 1 MiB", sample.pipeline)),
                (true, _) => response.notes.push(format!(
                    "nothing entered {} in {} s",
                    sample.pipeline,
                    elapsed / 1000
                )),
            }
        }
        response
    }

    fn elapsed_ms(&self) -> u32 {
        u32::try_from(self.started.elapsed().as_millis()).unwrap_or(u32::MAX).max(1)
    }

    fn add(&mut self, (stream, body): Export) {
        let elapsed = self.elapsed_ms();
        for recording in self.pipelines.iter_mut().filter(|it| it.records > 0 && it.streams.contains(&stream))
        {
            let decoded = body.as_ref().and_then(|body| Telemetry::from_export(stream.signal, body).ok());
            let Some(mut telemetry) = decoded else { return };
            let is_full = telemetry.truncate(recording.records, recording.bytes);
            recording.records = if is_full { 0 } else { recording.records - telemetry.count() };
            recording.bytes -= telemetry.size();
            let Sample { pipeline, inputs, duration_ms } = &mut recording.sample;
            *duration_ms = elapsed;
            match inputs.iter_mut().find(|input| input.receiver == stream.component) {
                Some(input) => input.telemetry.append(telemetry),
                None if telemetry.count() == 0 => {}
                None => inputs.push(Input {
                    pipeline: pipeline.clone(),
                    receiver: stream.component.clone(),
                    telemetry,
                }),
            }
        }
    }
}
