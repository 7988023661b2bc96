//! The simulated host of `muster dev` on a machine without Docker. Its replicas can crash, and they have logs.
//! It refuses everything else that needs a container engine, and says why.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use host_proto::desired::{DesiredRun, DesiredState, ReplicaSpec, VolumeState};
use host_proto::id::{ReplicaId, TaskId};
use host_proto::image_check::{self, ImageChecked};
use host_proto::inventory::Inventory;
use host_proto::message::{LogLine, LogLines, LogStream, LogsResult};
use host_proto::report::{ReplicaReport, ReplicaState};
use host_proto::stream::{self, Payload, Reset, ResetCode};
use host_proto::task::{self, Outcome, TaskResult};
use host_proto::{Frame, ToAgent, ToServer};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::machine;
use crate::target::Target;

/// Enough restarts to count as a crash loop.
const CRASHES: u64 = 5;
/// Announced only to be refused. Without them, the server would tell the user to upgrade this host.
pub(super) const FEATURES: [&str; 4] = [stream::FEATURE, task::JOBS, task::BUILDS, image_check::FEATURE];

/// What a replica prints when it starts. After an error it exits.
type Program = fn(&ReplicaSpec) -> Result<String, String>;

/// Joins a server on this machine as a simulated host, and runs until the connection ends.
pub async fn run_demo_host(url: &str, name: &str, join_token: &str, program: Program) -> anyhow::Result<()> {
    let target = Target::new(url, None, None, false)?;
    let mut facts = machine::facts(name, None);
    "Simulated by muster dev".clone_into(&mut facts.os_release);
    let engine = Engine { program, logs: BTreeMap::new() };
    let host =
        super::join_and_connect(&target, &facts, join_token, Arc::default(), Duration::ZERO, Some(engine));
    Err(host.await?.run().await)
}

pub(super) fn now() -> String {
    OffsetDateTime::now_utc().format(&Rfc3339).unwrap_or_default()
}

/// Every volume exists as soon as it is wanted.
pub(super) fn inventory(state: &DesiredState) -> Inventory {
    let kept = state.volumes.iter().filter(|volume| volume.state != VolumeState::Delete);
    Inventory { volumes: kept.map(|volume| volume.name.clone()).collect(), ..Inventory::default() }
}

fn refusal(what: &str) -> String {
    format!("the demo's simulated host cannot {what}; for a real host, start muster dev as root, with Docker")
}

fn refused_task(id: TaskId, what: &str) -> TaskResult {
    TaskResult { id, log_size: 0, outcome: Outcome::failed(refusal(what)) }
}

/// The binary frame that refuses a request for a shell or a tunnel.
pub(super) fn refused_stream(request: &ToAgent) -> Option<Vec<u8>> {
    let (stream_id, what) = match request {
        ToAgent::ExecOpen(open) => (open.stream_id, "open a shell"),
        ToAgent::TcpOpen(open) => (open.stream_id, "forward a port"),
        _ => return None,
    };
    Some(Payload::Reset(Reset::new(ResetCode::Failed, refusal(what))).encode(stream_id))
}

pub(super) struct Engine {
    program: Program,
    /// The first report of each replica, and its output.
    logs: BTreeMap<ReplicaId, (ReplicaReport, Vec<LogLine>)>,
}

impl Engine {
    pub(super) fn run(&mut self, spec: &ReplicaSpec) -> ReplicaReport {
        if spec.desired != DesiredRun::Running {
            return ReplicaReport { state: ReplicaState::Exited, ..machine::running(spec) };
        }
        let (report, _) =
            self.logs.entry(spec.replica_id.clone()).or_insert_with(|| start(self.program, spec));
        ReplicaReport {
            spec_hash: spec.spec_hash.clone(),
            release_id: spec.release_id.clone(),
            ..report.clone()
        }
    }

    /// Answers requests for logs, and refuses tasks and image checks.
    pub(super) fn answer(&self, request: Frame<ToAgent>) -> Option<Frame<ToServer>> {
        match request.body {
            ToAgent::LogsQuery(query) => {
                let mut lines = self.lines(
                    |it| query.replica_ids.contains(&it.replica_id),
                    query.since_us,
                    query.contains.as_deref(),
                );
                lines.retain(|line| query.until_us.is_none_or(|until| line.ts_us < until));
                let result =
                    LogsResult { query_id: query.query_id, seq: 0, lines, eof: true, truncated_reason: None };
                Some(Frame::response(request.id, ToServer::LogsResult(result)))
            }
            ToAgent::LogsSubscribe(query) => {
                let is_wanted = |it: &ReplicaReport| {
                    query.replica_ids.contains(&it.replica_id)
                        || query.service_id.as_ref() == Some(&it.service_id)
                };
                let lines = self.lines(is_wanted, query.since_us, query.contains.as_deref());
                let batch = LogLines { subscription_id: query.subscription_id, seq: 0, lines, dropped: 0 };
                Some(Frame::notification(ToServer::LogLines(batch)))
            }
            ToAgent::Job(job) => {
                let result = refused_task(job.id, "run jobs, backups or restores");
                Some(Frame::notification(ToServer::JobResult(result)))
            }
            ToAgent::Build(build) => {
                Some(Frame::notification(ToServer::BuildResult(refused_task(build.id, "build images"))))
            }
            ToAgent::ImageCheck(check) => {
                let error = refusal("reach a registry");
                let checked = ImageChecked { image: check.image, digest: None, error };
                Some(Frame::notification(ToServer::ImageChecked(checked)))
            }
            _ => None,
        }
    }

    fn lines(
        &self,
        is_wanted: impl Fn(&ReplicaReport) -> bool,
        since_us: Option<u64>,
        part: Option<&str>,
    ) -> Vec<LogLine> {
        let all = self.logs.values().filter(|(report, _)| is_wanted(report)).flat_map(|(_, lines)| lines);
        let part = part.unwrap_or_default().to_lowercase();
        let matching =
            all.filter(|line| line.text.as_ref().is_some_and(|text| text.to_lowercase().contains(&part)));
        matching.filter(|line| Some(line.ts_us) >= since_us).cloned().collect()
    }
}

fn start(program: Program, spec: &ReplicaSpec) -> (ReplicaReport, Vec<LogLine>) {
    let mut report = ReplicaReport { started_at: Some(now()), ..machine::running(spec) };
    let output = program(spec).unwrap_or_else(|output| {
        report.state = ReplicaState::Restarting;
        report.exit_code = Some(1);
        report.restarts = CRASHES;
        report.last_log_lines = output.lines().map(str::to_owned).collect();
        output
    });
    let started_us =
        u64::try_from(OffsetDateTime::now_utc().unix_timestamp_nanos() / 1000).unwrap_or_default();
    let lines = output.lines().zip(started_us..).map(|(text, ts_us)| LogLine {
        ts_us,
        replica_id: spec.replica_id.clone(),
        stream: LogStream::Out,
        text: Some(text.to_owned()),
        b64: None,
        partial: false,
    });
    (report, lines.collect())
}
