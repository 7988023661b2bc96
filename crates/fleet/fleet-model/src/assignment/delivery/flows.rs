//! Decides which of the failures that a Collector counts are losses.
//!
//! An exporter counts a request once its retries are over, so retries that succeed never show. A full queue, or any
//! failure of an exporter without one, is an error for the component before it. A processor that batches drops the
//! data. Otherwise the receiver counts it as refused, like what the memory limiter turns away. It is then lost only if
//! the receiver has no sender to tell, or the error is permanent.

use super::stream::Stream;
use super::{Reading, Role, Signal};
use crate::usage::loss::{Component, ExporterTraits, Exporters, Figures, Flows};

/// The receivers that answer a request with an error, so that the sender tries again. Names are without underscores,
/// which releases have added.
const ANSWERING: [&str; 16] = [
    "awsfirehose",
    "cloudflare",
    "datadog",
    "faro",
    "influxdb",
    "jaeger",
    "libhoney",
    "loki",
    "opencensus",
    "otelarrow",
    "otlp",
    "prometheusremotewrite",
    "signalfx",
    "splunkhec",
    "webhookevent",
    "zipkin",
];

fn has_sender(receiver: &Stream) -> bool {
    let kind = receiver.id.split('/').next().unwrap_or_default();
    ANSWERING.iter().any(|name| name.bytes().eq(kind.bytes().filter(|byte| *byte != b'_')))
}

/// One signal's refusals that the memory limiter does not explain, by whether the receiver has a sender.
#[derive(Clone, Copy, Default)]
struct Refusals {
    answered: u64,
    unanswered: u64,
}

impl Reading {
    /// The figures of each receiver and destination that had any in the latest interval.
    pub fn flows_of_interval(&self, exporters: &Exporters) -> Flows {
        let refusals = Signal::ALL.map(|signal| self.refusals(signal));
        // By signal, the refusals that an exporter has already counted as lost.
        let mut echoes = [0u64; Signal::ALL.len()];
        let mut streams = Vec::new();
        let mut add = |stream: &Stream, figures: Figures| {
            if figures != Figures::default() {
                let component =
                    Component { role: stream.role, id: stream.id.to_string(), signal: stream.signal };
                streams.push((component, figures));
            }
        };
        for stream in self.streams.iter().filter(|stream| stream.is_backend()) {
            let known =
                exporters.iter().find(|((id, signal), _)| **id == *stream.id && *signal == stream.signal);
            let traits = known.map(|(_, traits)| *traits).unwrap_or_default();
            let signal = stream.signal as usize;
            let (figures, echo) = export(stream, traits, refusals[signal]);
            echoes[signal] = echoes[signal].max(echo);
            add(stream, figures);
        }
        for stream in self.streams.iter().filter(|stream| stream.role == Role::Receiver) {
            let (received, refused) = (stream.increase.accepted, stream.increase.refused);
            let unanswered = if has_sender(stream) { 0 } else { refused };
            let echo = unanswered.min(echoes[stream.signal as usize]);
            echoes[stream.signal as usize] -= echo;
            add(stream, Figures { received, refused, dropped: unanswered - echo, ..Figures::default() });
        }
        Flows { streams, process: None }
    }

    /// Whether it is the first report of a Collector's run.
    pub const fn is_first_of_run(&self) -> bool {
        self.reports == 1
    }

    fn refusals(&self, signal: Signal) -> Refusals {
        let (mut all, mut limited) = (Refusals::default(), 0u64);
        for stream in self.streams.iter().filter(|stream| stream.signal == signal) {
            let counts = stream.increase;
            if stream.role == Role::Processor && stream.id.starts_with("memory_limiter") {
                limited = limited.saturating_add(counts.accepted.saturating_sub(counts.sent));
            } else if counts.refused > 0 {
                let total = if has_sender(stream) { &mut all.answered } else { &mut all.unanswered };
                *total = total.saturating_add(counts.refused);
            }
        }
        Refusals {
            answered: all.answered.saturating_sub(limited),
            unanswered: all.unanswered.saturating_sub(limited.saturating_sub(all.answered)),
        }
    }
}

/// An exporter's figures, and how many of its losses the receivers without a sender have counted too.
fn export(stream: &Stream, traits: ExporterTraits, refusals: Refusals) -> (Figures, u64) {
    let counts = stream.increase;
    let mut failed = counts.failed.saturating_sub(counts.unqueued);
    // A queue that waits for the result counts each failed request once more.
    let unqueued = counts.unqueued.saturating_sub(if traits.waits_for_result { failed } else { 0 });
    // A Collector's last report has no queue. The requests that its shutdown has interrupted stay on disk.
    if traits.is_persistent && traits.is_retryable && counts.queued.is_none() {
        failed = 0;
    }
    let handed_back = if traits.waits_for_result || !stream.has_queue { failed } else { 0 };
    let retryable = unqueued.saturating_add(if traits.is_retryable { handed_back } else { 0 });
    let returned = match traits.reaches_receivers {
        Some(false) => 0,
        // A receiver that retries by itself counts a refusal only once it gives up.
        Some(true) => retryable.saturating_sub(refusals.unanswered),
        // The counters are not read at one instant, so they may differ by a request.
        None if refusals.answered >= retryable - retryable / 10 => retryable,
        None => refusals.answered,
    };
    let echo = match traits.reaches_receivers {
        Some(false) => 0,
        _ => (unqueued.saturating_add(handed_back) - returned).min(refusals.unanswered),
    };
    let figures = Figures {
        sent: counts.sent,
        returned,
        failed: failed - returned.saturating_sub(unqueued),
        overflowed: unqueued.saturating_sub(returned),
        queued: counts.queued.unwrap_or(0),
        ..Figures::default()
    };
    (figures, echo)
}
