//! Turns the ingress's access log into log records and a duration histogram for each service and release.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead as _, BufReader, Seek as _, SeekFrom};
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::time::Duration;

use host_proto::desired::telemetry::RequestExport;
use serde::Deserialize;
use serde_json::{Value, json};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep};

use super::{Resource, attributes, export, nanos, resource_logs};
use crate::clock::wall_us;
use crate::handles::Snapshot;

const SCOPE: &str = "muster.ingress";
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const METRICS_INTERVAL: Duration = Duration::from_secs(15);
/// Maximum number of lines per read and per export.
const MAX_BATCH_LINES: usize = 1_000;
/// Maximum number of queued requests per service. Further ones are dropped.
const MAX_QUEUE: usize = 20_000;
/// Histogram bucket bounds in seconds, as the HTTP semantic conventions recommend.
const BOUNDS: [f64; 14] = [0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1.0, 2.5, 5.0, 7.5, 10.0];

#[derive(Deserialize)]
struct AccessLogLine {
    time: String,
    client: String,
    method: String,
    host: Option<String>,
    path: String,
    status: u16,
    bytes: u64,
    duration_us: u64,
    service: String,
    backend: Option<SocketAddr>,
    user_agent: Option<String>,
    #[serde(skip)]
    release: Option<u32>,
}

fn exports(snapshot: &Snapshot) -> Option<&BTreeMap<String, RequestExport>> {
    Some(&snapshot.desired.as_ref()?.ingress.as_ref()?.exports).filter(|it| !it.is_empty())
}

/// Each service has its own queue, so one project's Collector cannot block another's.
pub(super) async fn run(path: PathBuf, mut snapshot: watch::Receiver<Snapshot>) {
    while snapshot.wait_for(|it| exports(it).is_some()).await.is_ok() {
        let (mut tail, mut queues) = (Tail::at_end(path.clone()), BTreeMap::new());
        loop {
            let Some(exports) = exports(&snapshot.borrow()).cloned() else { break };
            let Ok((lines, returned_tail)) = tokio::task::spawn_blocking(move || (tail.read(), tail)).await
            else {
                return;
            };
            tail = returned_tail;
            queues.retain(|name, _| exports.contains_key(name));
            for mut line in lines.iter().filter_map(|it| serde_json::from_slice::<AccessLogLine>(it).ok()) {
                let Some(export) = exports.get(&line.service) else { continue };
                line.release = line.backend.and_then(|it| export.releases.get(&it.ip()).copied());
                let (queue, was_full) =
                    queues.entry(line.service.clone()).or_insert_with_key(|name: &String| {
                        let (queue, lines) = mpsc::channel(MAX_QUEUE);
                        tokio::spawn(report(name.clone(), lines, snapshot.clone()));
                        (queue, false)
                    });
                *was_full &= queue.capacity() < MAX_QUEUE;
                if let Err(full) = queue.try_send(line)
                    && !std::mem::replace(was_full, true)
                {
                    tracing::warn!(
                        "dropping request telemetry of {}: its Collector is behind",
                        full.into_inner().service
                    );
                }
            }
            sleep(if lines.len() < MAX_BATCH_LINES { POLL_INTERVAL } else { Duration::ZERO }).await;
        }
    }
}

/// Exports one service's requests for as long as it has telemetry.
async fn report(
    service: String,
    mut queue: mpsc::Receiver<AccessLogLine>,
    snapshot: watch::Receiver<Snapshot>,
) {
    let target = || exports(&snapshot.borrow())?.get(&service).cloned();
    let (mut lines, mut histograms, mut metrics_at) = (Vec::new(), BTreeMap::new(), Instant::now());
    while let Some(target) = target().filter(|_| !queue.is_closed()) {
        while lines.len() < MAX_BATCH_LINES
            && let Ok(line) = queue.try_recv()
        {
            histograms
                .entry((line.release, line.status))
                .or_insert_with(Histogram::new)
                .add(line.duration_us);
            lines.push(line);
        }
        let resource = |release: Option<u32>| -> Resource {
            target
                .resource
                .clone()
                .into_iter()
                .chain(release.map(|it| ("muster.release".to_owned(), it.to_string())))
                .collect()
        };
        lines.sort_by_key(|it| it.release);
        let logs = |group: &[AccessLogLine]| {
            resource_logs(
                &resource(group[0].release),
                SCOPE,
                &group.iter().map(AccessLogLine::record).collect::<Vec<_>>(),
            )
        };
        let logs: Value = lines.chunk_by(|a, b| a.release == b.release).map(logs).collect();
        if !lines.is_empty() && export(&target.collectors, "logs", &json!({ "resourceLogs": logs })).await {
            lines.clear();
        }
        if !histograms.is_empty() && Instant::now() >= metrics_at {
            let all: Value = histograms
                .iter()
                .map(|((release, status), it)| it.metrics(&resource(*release), *status))
                .collect();
            if export(&target.collectors, "metrics", &json!({ "resourceMetrics": all })).await {
                metrics_at = Instant::now() + METRICS_INTERVAL;
                histograms.retain(|(release, _), _| {
                    release
                        .is_none_or(|release_number| target.releases.values().any(|it| *it == release_number))
                });
            }
        }
        if queue.is_empty() || !lines.is_empty() {
            sleep(POLL_INTERVAL).await;
        }
    }
}

impl AccessLogLine {
    fn record(&self) -> Value {
        let time =
            OffsetDateTime::parse(&self.time, &Rfc3339).map_or(0, OffsetDateTime::unix_timestamp_nanos);
        let fields = json!({
            "client.address": self.client,
            "http.request.method": self.method,
            "http.response.body.size": self.bytes,
            "http.response.status_code": self.status,
            "muster.ingress.duration_us": self.duration_us,
            "server.address": self.host,
            "url.path": self.path,
            "user_agent.original": self.user_agent,
        });
        let body = json!({ "stringValue": format!("{} {} {}", self.method, self.path, self.status) });
        json!({ "timeUnixNano": time.to_string(), "body": body, "attributes": attributes(&fields) })
    }
}

/// A request duration histogram with cumulative temporality, which every backend accepts.
struct Histogram {
    started_us: u64,
    sum: f64,
    counts: [u64; BOUNDS.len() + 1],
}

impl Histogram {
    fn new() -> Self {
        Self { started_us: wall_us(), sum: 0.0, counts: Default::default() }
    }

    fn add(&mut self, duration_us: u64) {
        let seconds = Duration::from_micros(duration_us).as_secs_f64();
        self.sum += seconds;
        self.counts[BOUNDS.partition_point(|it| *it < seconds)] += 1;
    }

    /// Builds an OTLP `ResourceMetrics` message. The release is also on the data point, because Prometheus drops
    /// resource attributes.
    fn metrics(&self, resource: &Resource, status: u16) -> Value {
        let point = json!({
            "attributes": attributes(&json!({ "http.response.status_code": status, "muster.release": resource.get("muster.release") })),
            "startTimeUnixNano": nanos(self.started_us),
            "timeUnixNano": nanos(wall_us()),
            "count": self.counts.iter().sum::<u64>(),
            "sum": self.sum,
            "bucketCounts": self.counts,
            "explicitBounds": BOUNDS,
        });
        let histogram = json!({ "aggregationTemporality": 2, "dataPoints": [point] });
        let metric =
            json!({ "name": "muster.ingress.request.duration", "unit": "s", "histogram": histogram });
        let scoped = json!({ "scope": { "name": SCOPE }, "metrics": [metric] });
        json!({ "resource": { "attributes": attributes(&json!(resource)) }, "scopeMetrics": [scoped] })
    }
}

/// Follows a file across rotation and truncation.
struct Tail {
    path: PathBuf,
    file: Option<BufReader<File>>,
    partial: Vec<u8>,
}

impl Tail {
    fn at_end(path: PathBuf) -> Self {
        let file = File::open(&path).and_then(|mut it| it.seek(SeekFrom::End(0)).map(|_| BufReader::new(it)));
        Self { path, file: file.ok(), partial: Vec::new() }
    }

    /// The next complete lines.
    fn read(&mut self) -> Vec<Vec<u8>> {
        // Checked first, so that a rotated file is read to its end.
        let (is_current, mut lines) = (self.is_current() == Some(true), Vec::new());
        while lines.len() < MAX_BATCH_LINES
            && self.file.as_mut().is_some_and(|it| it.read_until(b'\n', &mut self.partial).is_ok())
            && self.partial.ends_with(b"\n")
        {
            lines.push(std::mem::take(&mut self.partial));
        }
        if !is_current && lines.len() < MAX_BATCH_LINES {
            self.file = File::open(&self.path).ok().map(BufReader::new);
            self.partial = Vec::new();
        }
        lines
    }

    fn is_current(&mut self) -> Option<bool> {
        let (file, on_disk) = (self.file.as_mut()?, self.path.metadata().ok()?);
        Some(
            on_disk.ino() == file.get_ref().metadata().ok()?.ino()
                && on_disk.len() >= file.stream_position().ok()?,
        )
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn each_new_line_is_read_once_across_rotation_and_truncation() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("access.log");
        let append = |text: &str| {
            File::options().create(true).append(true).open(&path).unwrap().write_all(text.as_bytes()).unwrap()
        };
        append("before\n");
        let mut tail = Tail::at_end(path.clone());
        let mut read = || String::from_utf8([tail.read().concat(), tail.read().concat()].concat()).unwrap();
        append("one\ntw");
        assert_eq!(read(), "one\n");
        append("o\n");
        std::fs::rename(&path, dir.path().join("access.log.1")).unwrap();
        append("three\n");
        assert_eq!(read(), "two\nthree\n");
        std::fs::write(&path, "4\n").unwrap();
        assert_eq!([read(), read()], ["4\n", ""]);
    }
}
