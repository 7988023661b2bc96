//! Follows the output of replicas that have telemetry. While their Collector is unreachable, the engine's log is the
//! buffer.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use host_drivers::docker::Engine;
use host_drivers::docker::logs::{Filter, FollowEvent, Follower};
use host_proto::desired::ReplicaSpec;
use host_proto::desired::telemetry::Telemetry;
use host_proto::message::LogLine;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

use super::{Resource, attributes, export, nanos, resource_logs};
use crate::handles::Snapshot;
use crate::logs::LogsDeps;

/// Batching interval, and delay before a retry.
const BATCH_INTERVAL: Duration = Duration::from_secs(1);
/// The engine splits lines at 16 KiB, so this also bounds a request's size.
const MAX_BATCH_LINES: usize = 200;

/// `cursors` stores the time of each container's last delivered line, so that a restarted agent resumes there.
pub(super) async fn run(cursors: PathBuf, mut deps: LogsDeps) {
    let (mut tasks, mut followed) = (JoinSet::new(), BTreeSet::new());
    loop {
        tokio::select! {
            Ok(()) = deps.snapshot.changed() => {}
            Ok(()) = deps.engine.changed() => (tasks, followed) = Default::default(),
            else => return,
        }
        while let Some(Ok(container)) = tasks.try_join_next() {
            followed.remove(&container);
        }
        let Some(engine) = deps.engine.borrow().clone() else { continue };
        let snapshot = deps.snapshot.borrow();
        for spec in snapshot.desired.iter().flat_map(|it| &it.replicas) {
            let Some(Telemetry::Source { resource }) = &spec.telemetry else { continue };
            let Some(container) = crate::logs::container_of(&snapshot, &spec.replica_id) else { continue };
            if followed.insert(container.clone()) {
                let _ = std::fs::create_dir_all(&cursors);
                let forwarder = LogForwarder {
                    cursor: cursors.join(&container),
                    container,
                    spec: spec.clone(),
                    resource: resource.clone(),
                    snapshot: deps.snapshot.clone(),
                };
                tasks.spawn(forwarder.follow(engine.clone()));
            }
        }
    }
}

struct LogForwarder {
    container: String,
    cursor: PathBuf,
    spec: ReplicaSpec,
    resource: Resource,
    snapshot: watch::Receiver<Snapshot>,
}

impl LogForwarder {
    /// Forwards lines until the container is removed, then returns its id.
    async fn follow(self, engine: Arc<Engine>) -> String {
        let stored = std::fs::read_to_string(&self.cursor).ok().and_then(|it| it.parse().ok());
        // A reboot clears the cursors.
        let start = (u32::MAX, stored.or_else(boot_time_us));
        let mut follower = Follower::new(
            engine,
            self.spec.replica_id.clone(),
            self.container.clone(),
            start,
            Filter::default(),
        );
        while let FollowEvent::Line(first) = follower.next().await {
            let (mut lines, deadline) = (vec![first], Instant::now() + BATCH_INTERVAL);
            while lines.len() < MAX_BATCH_LINES
                && let Ok(FollowEvent::Line(line)) = timeout_at(deadline, follower.next()).await
            {
                lines.push(line);
            }
            let records: Vec<_> = lines.iter().map(record).collect();
            let body =
                json!({ "resourceLogs": [resource_logs(&self.resource, "muster.container", &records)] });
            while !export(&self.collectors(), "logs", &body).await && self.exists() {
                sleep(BATCH_INTERVAL).await;
            }
            let next = lines.iter().map(|it| it.ts_us + 1).max().unwrap_or_default();
            let _ = std::fs::write(&self.cursor, next.to_string());
        }
        let _ = std::fs::remove_file(&self.cursor);
        self.container
    }

    fn exists(&self) -> bool {
        self.snapshot
            .borrow()
            .desired
            .iter()
            .flat_map(|it| &it.replicas)
            .any(|it| it.replica_id == self.spec.replica_id)
    }

    fn collectors(&self) -> Vec<Ipv4Addr> {
        let snapshot = self.snapshot.borrow();
        let all = snapshot.desired.iter().flat_map(|it| &it.replicas);
        let project_collectors =
            all.filter(|it| it.project == self.spec.project && it.telemetry == Some(Telemetry::Collector));
        project_collectors.filter_map(|it| Some(it.networks.first()?.ip)).collect()
    }
}

fn record(line: &LogLine) -> Value {
    let body = line
        .b64
        .as_ref()
        .map_or_else(|| json!({ "stringValue": line.text }), |it| json!({ "bytesValue": it }));
    json!({ "timeUnixNano": nanos(line.ts_us), "body": body, "attributes": attributes(&json!({ "log.iostream": line.stream })) })
}

fn boot_time_us() -> Option<u64> {
    let stat = std::fs::read_to_string("/proc/stat").ok()?;
    stat.lines().find_map(|it| it.strip_prefix("btime ")?.parse::<u64>().ok()?.checked_mul(1_000_000))
}
