//! The agent's edge: it makes a server of the published format look like one of ours. It outlives connections, as the
//! jobs, the trash and the certificates that it adds to the server's state do.

mod ingress;
mod logs;
mod resources;
mod state;
mod tasks;

use std::collections::BTreeMap;
use std::net::SocketAddr;

use host_proto::desired::DesiredRun;
use host_proto::id::{HostId, ReplicaId, TaskId};
use host_proto::message::{ErrorCode, ErrorMessage, Hello, Ping, Pong, ProtocolVersion, TokenRotate};
use host_proto::report::ReplicaReport;
use host_proto::report::ReplicaState::{Creating, Exited, Held, Removed};
use host_proto::stream::{Mux, Side, TcpOpen, TerminalSize};
use host_proto::{DesiredState, Frame, Secret, ToAgent, ToServer};
use serde_json::json;

use crate::channel::{Channel, Envelope, parse};
use crate::format::{self, Status, set, timestamp};
use crate::mirror::Mirror as _;
use crate::streams::Kind;
use crate::{Codecs, Edge, Result, ids, join, metrics};

/// What the translation needs to know about the host.
#[derive(Debug, Clone)]
pub struct Settings {
    pub host_id: HostId,
    pub data_dir: String,
    /// The key of an ACME account, and its thumbprint. The format leaves the account to the host.
    pub acme_account: (Secret, String),
    pub codecs: Codecs,
    /// When to renew a certificate, from its chain and key. `None` if it is unusable.
    pub renew_at: fn(&str, &Secret) -> Option<u64>,
}

/// The agent's end of its connections.
#[derive(Debug)]
pub struct AgentEdge {
    settings: Settings,
    channel: Channel,
    /// The session's last state. It has generations of its own; `base_generation` is the server's, also in the cache.
    local: DesiredState,
    states: state::States,
    reports: BTreeMap<ReplicaId, ReplicaReport>,
    tasks: BTreeMap<TaskId, tasks::Task>,
    logs: logs::Logs,
    certs: ingress::Certificates,
    metrics: (metrics::Counters, u32),
}

impl AgentEdge {
    /// `cached` is the state that the host last received.
    pub fn new(settings: Settings, cached: Option<&DesiredState>) -> Self {
        let local = cached.cloned().unwrap_or_else(|| DesiredState::empty("", 0));
        let (states, tasks) =
            (state::States::new(&local), local.replicas.iter().filter_map(tasks::resume).collect());
        let (reports, logs, certs, metrics) = Default::default();
        let channel = Channel::new(Mux::new(Side::Agent), Side::Agent);
        Self { settings, channel, local, states, reports, tasks, logs, certs, metrics }
    }

    /// Starts a connection.
    pub fn connected(&mut self, streams: Mux) {
        self.channel = Channel::new(streams, Side::Agent);
        self.logs = logs::Logs::default();
        self.states.fresh = None;
    }

    /// Handles the reason of the server's close frame.
    pub fn closed(&mut self, reason: &str) {
        let code = match reason {
            "duplicate_host" => ErrorCode::DuplicateHost,
            "unknown_host" => ErrorCode::Unauthorized,
            "revoked" => ErrorCode::HostRemoved,
            _ => return,
        };
        let (message, retry_after_ms) = (reason.to_owned(), Some(60_000));
        self.channel.notify(ToAgent::Error(ErrorMessage { code, message, fatal: true, retry_after_ms }));
    }

    fn hello(&mut self, hello: Hello) {
        self.metrics.1 = hello.facts.cpu_count;
        self.reports = hello.replicas.into_iter().map(|it| (it.replica_id.clone(), it)).collect();
        self.channel.publish(&format::Hello {
            host_id: ids::published(&self.settings.host_id),
            machine_id: hello.identity.machine_id,
            wg_public_key: hello.identity.wg_public_key,
            facts: join::published_facts(&hello.facts, &hello.agent.version, &self.settings.data_dir),
            epoch: self.local.epoch.clone(),
            applied: self.local.base_generation.unwrap_or(0),
            cached: hello.from_cache,
            replicas: self.reports.values().filter_map(|it| self.status(it)).collect(),
        });
    }

    fn hello_ack(&mut self) -> Result {
        self.channel.notify(ToAgent::HelloAck(parse(json!({
            "session_id": "ses_published", "session_secret": "", "protocol": ProtocolVersion::CURRENT,
            "time_at": (self.settings.codecs.format_time)(self.channel.now),
        }))?));
        self.resume_tasks();
        self.certs.unconfirmed().for_each(|it| self.channel.publish(it));
        std::mem::take(&mut self.reports).into_values().for_each(|it| self.report(it));
        Ok(())
    }

    /// `None` for the container of a job, which the server does not know.
    fn status(&self, report: &ReplicaReport) -> Option<Status> {
        let spec = self.local.replicas.iter().find(|it| it.replica_id == report.replica_id);
        let mut status = Status { at: timestamp(self.channel.now), ..Status::of(report) };
        let is_idle = matches!(report.state, Creating | Held | Exited) && report.container_id.is_some();
        if is_idle && spec.is_none_or(|it| it.desired == DesiredRun::Stopped) {
            status.state = "stopped".to_owned();
        }
        let mut all = report.last_error.iter().chain(&report.held_reason).chain(report.last_log_lines.last());
        status.diagnosis = all.next().cloned().unwrap_or_default();
        status.image = spec.map(|it| it.image.reference.clone()).unwrap_or_default();
        let started_at = report.started_at.as_deref().and_then(self.settings.codecs.parse_time);
        status.started_at = started_at.map_or(0, timestamp);
        (!tasks::is_job(report.replica_id.as_str())).then_some(status)
    }

    /// Sends a status that has changed, with its event.
    fn report(&mut self, report: ReplicaReport) {
        let before = self.reports.remove(&report.replica_id).and_then(|it| self.status(&it));
        let status = self.status(&report).filter(|it| Some(it) != before.as_ref());
        self.reports.extend((report.state != Removed).then(|| (report.replica_id.clone(), report)));
        status.iter().for_each(|it| self.channel.publish(it));
        let Some((status, before)) = status.zip(before) else { return };
        let kind = match &*status.state {
            _ if status.oom_killed && !before.oom_killed => "oom",
            _ if status.restarts > before.restarts => "restart",
            "crashed" if status.state != before.state => "die",
            "unhealthy" if status.state != before.state => "health_status",
            _ => return,
        };
        self.event(kind, status.replica_id, set(status.diagnosis).unwrap_or(status.state));
    }

    fn event(&mut self, kind: &str, replica_id: String, text: String) {
        let (kind, at) = (kind.to_owned(), timestamp(self.channel.now));
        self.channel.publish(&format::Event { kind, text, at, replica_id });
    }

    fn exec(&mut self, request: &str, it: &format::ExecOpen) -> Result {
        let size = TerminalSize { cols: set(it.cols).unwrap_or(80), rows: set(it.rows).unwrap_or(24) };
        let open = parse(json!({
            "replica_id": ids::local::<ReplicaId>("replicaId", &it.replica_id)?, "command": it.cmd,
            "stream_id": self.channel.streams.accept(Kind::Exec, it.stream_id, request)?, "tty": it.tty.then_some(size),
        }))?;
        self.channel.notify(ToAgent::ExecOpen(open));
        Ok(())
    }

    /// A tunnel leads only to a replica of this host, so that a server cannot reach the host's network.
    fn tunnel(&mut self, request: &str, open: &format::TcpOpen) -> Result {
        let stream_id = self.channel.streams.accept(Kind::Tcp, open.stream_id, request)?;
        let find = |target: SocketAddr| {
            let replica_id = resources::replica_at(&self.local, target.ip())?;
            Some(TcpOpen { stream_id, replica_id, port: target.port() })
        };
        match open.target.parse().ok().and_then(find) {
            Some(open) => self.channel.notify(ToAgent::TcpOpen(open)),
            None => self.channel.streams.fail(stream_id, "target is not an address of this host's replicas"),
        }
        Ok(())
    }

    /// The `ack` confirms only the request. A failure follows as an event.
    fn upgrade(&mut self, request: &str, it: format::Upgrade) -> Result {
        self.channel.notify(ToAgent::Upgrade(parse(json!({
            "upgrade_id": format!("{} {request}", it.sha256), "url": set(it.url).ok_or("url is missing")?,
            "sha256": it.sha256.to_lowercase(), "size": 0, "signature": "", "confirm_timeout_ms": 120_000,
        }))?));
        Ok(())
    }
}

impl Edge for AgentEdge {
    type Local = ToServer;

    fn channel(&mut self) -> &mut Channel {
        &mut self.channel
    }

    fn handle(&mut self, message: &mut Envelope) -> Result {
        let id = message.id.clone();
        match &*message.kind {
            "hello_ack" => self.hello_ack()?,
            "desired_state" => self.receive_state(message),
            "token_rotate" => {
                let host_token =
                    set(message.read::<format::TokenRotate>()?.token).ok_or("token is missing")?;
                let rotate = TokenRotate { host_token, grace_ms: 600_000 };
                self.channel.deliver(&Frame::request(&id, ToAgent::TokenRotate(rotate)));
            }
            "maintenance" => self.start_maintenance(Some(id.clone()), message.read()?),
            "build" => self.start_build(&id, message.read()?)?,
            "job" => self.start_job(&id, message.read()?)?,
            "build_cancel" => self.cancel(&message.read::<format::BuildCancel>()?.build_id, message),
            "job_cancel" => self.cancel(&message.read::<format::JobCancel>()?.job_id, message),
            "logs_query" => self.query_logs(&id, &message.read()?)?,
            "logs_subscribe" => self.subscribe(&id, &message.read()?)?,
            "logs_unsubscribe" => self.unsubscribe(&message.read()?, message),
            "exec_open" => self.exec(&id, &message.read()?)?,
            "tcp_open" => self.tunnel(&id, &message.read()?)?,
            "upgrade" => self.upgrade(&id, message.read()?)?,
            // A newer server may send what this agent does not know.
            _ if id.is_empty() => {}
            _ => return Err("this agent does not know the type".to_owned()),
        }
        let has_no_result = ["build_cancel", "job_cancel", "logs_unsubscribe", "tcp_open", "upgrade"];
        if !id.is_empty() && has_no_result.contains(&&*message.kind) {
            self.channel.ack(&id, Ok(()));
        }
        self.advance();
        Ok(())
    }

    fn refuse(&mut self, message: &Envelope, reason: String) {
        if message.kind != "ack" {
            self.channel.ack(&message.id, Err(reason));
        }
    }

    fn translate(&mut self, Frame { re, body, .. }: Frame<ToServer>) {
        match body {
            ToServer::Hello(hello) => return self.hello(*hello),
            ToServer::Ping(Ping { seq, t_us }) => {
                self.channel.answer(ToAgent::Pong(Pong { seq, t_us, reconcile_lag_ms: None }));
            }
            ToServer::TokenRotated(it) => {
                self.channel.ack(&re.unwrap_or_default(), it.error.map_or(Ok(()), Err))
            }
            ToServer::StateApplied(applied) => self.state_applied(&applied),
            ToServer::ReplicaStatus(status) => status.replicas.into_iter().for_each(|it| self.report(it)),
            ToServer::CertIssued(it) => self.finish_order(&it.cert_id, Ok((it.chain_pem, it.key_pem))),
            ToServer::CertFailed(it) => self.finish_order(&it.cert_id, Err(it.message)),
            ToServer::BuildResult(it) | ToServer::JobResult(it) => self.finish_task(&it.id, it.outcome),
            ToServer::BuildLog(log) | ToServer::JobLog(log) => return self.task_log(&log),
            ToServer::LogsResult(result) => return self.logs_result(result),
            ToServer::LogLines(lines) => return self.log_lines(lines),
            ToServer::HostLogsTail(tail) => return self.host_logs(&tail.lines),
            ToServer::Metrics(mut sample) => {
                sample.replicas.retain(|it| !tasks::is_job(it.replica_id.as_str()));
                self.channel.publish(&self.metrics.0.write(*sample, self.metrics.1, self.channel.now));
            }
            ToServer::UpgradeStatus(it) => {
                it.error.into_iter().for_each(|it| self.event("upgrade.failed", String::new(), it));
            }
            // The format has no message for the others.
            _ => return,
        }
        self.advance();
    }
}
