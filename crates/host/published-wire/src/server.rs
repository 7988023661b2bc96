//! The server's edge: it makes an agent of the published format look like one of ours with fewer features.

mod logs;
mod reports;
mod state;
mod tasks;

use std::collections::BTreeMap;
use std::net::IpAddr;

use host_proto::desired::{AcmeOrder, RegistryAuth};
use host_proto::id::{HostId, ReplicaId, TaskId};
use host_proto::limits::TOKEN_GRACE;
use host_proto::message::{CertFailed, CertFailure, CertIssued, CloseCode, Goodbye, Pong, TokenRotated};
use host_proto::stream::{self, Mux, Side};
use host_proto::upgrade::{DOWNLOAD_PATH, Upgrade, UpgradePhase, UpgradeStatus};
use host_proto::{DesiredState, Frame, Secret, ToAgent, ToServer};

use crate::channel::{Channel, Edge, Envelope};
use crate::format::{self, TcpClose, set};
use crate::streams::Kind;
use crate::{Codecs, Result, limits, metrics};

/// A host downloads a build's context from this path, followed by `/` and the build's ID.
pub const UPLOADS_PATH: &str = "/api/agent/v1/uploads";
/// The name of the Dockerfile in such a context.
pub const DOCKERFILE: &str = ".muster.Dockerfile";

/// What the translation needs to know about the server and the host.
#[derive(Debug, Clone)]
pub struct Settings {
    pub host_id: HostId,
    pub hostname: String,
    pub mesh_ip: IpAddr,
    pub epoch: String,
    pub version: String,
    pub public_url: String,
    /// The built-in registry, with the host's credential.
    pub registry: RegistryAuth,
    /// The ranges of containers and of the mesh.
    pub ranges: [String; 2],
    /// The address of the primary ingress host, if that is another host.
    pub acme_primary: Option<IpAddr>,
    pub codecs: Codecs,
}

/// The server's end of one connection.
#[derive(Debug)]
pub struct ServerEdge {
    pub settings: Settings,
    channel: Channel,
    /// The last state that was sent; empty before the first.
    state: DesiredState,
    known: Known,
}

#[derive(Debug, Default)]
struct Known {
    /// The ID of the host's `hello`, and its architecture.
    hello: (String, String),
    /// Why that message was refused.
    refusal: Option<String>,
    sent: state::Sent,
    /// The last status of each replica that the host has.
    statuses: BTreeMap<ReplicaId, format::Status>,
    /// A timestamp of the host, which shows its unit.
    clock: i64,
    tasks: BTreeMap<TaskId, tasks::Task>,
    logs: logs::Requests,
    counters: metrics::Counters,
    /// Certificates that the host obtained before the server ordered them, by name.
    issued: BTreeMap<String, format::Certificate>,
    /// The request ID and the token of a rotation in progress.
    rotation: Option<(String, Secret)>,
    /// When to reconnect, unless a state has given the host the registry's new password by then.
    reconnect_at: Option<u64>,
    /// The upgrade that was requested, and why it failed.
    upgrade: (String, Option<String>),
}

/// The message for a setting that the format lacks.
fn lacks(setting: &str) -> String {
    format!("this host uses the published wire format, which cannot express {setting}")
}

impl ServerEdge {
    pub fn new(settings: Settings, streams: Mux) -> Self {
        let (channel, state) = (Channel::new(streams, Side::Server), DesiredState::empty("", 0));
        Self { settings, channel, state, known: Known::default() }
    }

    /// The code and the reason of the close frame.
    pub fn close(&self, code: CloseCode) -> (CloseCode, &str) {
        match (&self.known.refusal, code) {
            (Some(reason), _) => (CloseCode::BadMessage, reason),
            (None, CloseCode::HostRemoved) => (code, "revoked"),
            (None, _) => (code, code.reason()),
        }
    }

    fn goodbye(&mut self, reason: String) {
        self.channel.notify(ToServer::Goodbye(Goodbye { reason, reconnect_after_ms: None }));
    }

    /// Ends the certificate orders that the host has a certificate or an error for.
    fn complete_orders(&mut self, status: &format::CertStatus) {
        let acme = self.state.ingress.iter().flat_map(|it| &it.acme);
        for AcmeOrder { cert_id, name, .. } in acme.flat_map(|it| it.orders.clone()) {
            if let Some(format::Certificate { cert_pem: chain_pem, key_pem, .. }) =
                self.known.issued.remove(&name)
            {
                self.channel.notify(ToServer::CertIssued(CertIssued { cert_id, chain_pem, key_pem }));
            } else if let Some(it) = status.domains.get(&name).filter(|it| it.status == "error") {
                let (code, message, retry_after_ms) = (CertFailure::CaError, it.error.clone(), 0);
                self.channel.notify(ToServer::CertFailed(CertFailed {
                    cert_id,
                    code,
                    message,
                    retry_after_ms,
                }));
            }
        }
    }

    /// Any request can be refused with an `ack`, so each request's ID says what it was for.
    fn acknowledged(&mut self, format::Ack { ok, error }: format::Ack, request: &str) {
        let error = set(error).unwrap_or_else(|| "the host refused the request".to_owned());
        if let Some((id, token)) = self.known.rotation.take_if(|(id, _)| id == request) {
            if ok {
                self.settings.registry.password = token;
                self.known.reconnect_at = Some(self.channel.now + TOKEN_GRACE.as_secs() * 1000 / 2);
            }
            let rotated = TokenRotated { ok, error: (!ok).then_some(error) };
            return self.channel.deliver(&Frame::response(Some(id), ToServer::TokenRotated(rotated)));
        }
        let (kind, id) = request.split_once('_').unwrap_or_default();
        let close = TcpClose { stream_id: id.parse().unwrap_or(0), error: error.clone() };
        match kind {
            _ if ok => {}
            "exec" => self.channel.streams.close(Kind::Exec, close),
            "tcp" => self.channel.streams.close(Kind::Tcp, close),
            "upgrade" => self.known.upgrade.1 = Some(error),
            "tsk" => self.finish(request, host_proto::task::Outcome::failed(error)),
            "sub" => self.end_subscription(request, Some(error)),
            _ => self.log_error(format!("the request {request:?} failed: {error}")),
        }
    }

    fn exec(&mut self, open: stream::ExecOpen) {
        if let Err(option) = limits::exec(&open) {
            return self.channel.streams.fail(open.stream_id, &lacks(&option));
        }
        let (stream_id, replica_id, tty) =
            (open.stream_id.into(), open.replica_id.to_string(), open.tty.is_some());
        let (cols, rows) = open.tty.map_or((0, 0), |it| (it.cols, it.rows));
        let cmd = set(open.command).unwrap_or_else(|| vec!["/bin/sh".to_owned()]);
        let request =
            format::ExecOpen { stream_id, replica_id, cmd, tty, cols, rows, session: String::new() };
        self.channel.request(&format!("exec_{stream_id}"), &request);
        self.channel.streams.open(open.stream_id, Kind::Exec);
    }

    fn tunnel(&mut self, open: &stream::TcpOpen) {
        let Some(it) = self.spec(&open.replica_id).and_then(|it| it.networks.first()) else {
            return self.channel.streams.fail(open.stream_id, "the replica is not running on this host");
        };
        let request =
            format::TcpOpen { stream_id: open.stream_id.into(), target: format!("{}:{}", it.ip, open.port) };
        self.channel.request(&format!("tcp_{}", open.stream_id), &request);
        self.channel.streams.open(open.stream_id, Kind::Tcp);
    }

    /// The format has no answer for success: the host comes back with another version.
    fn upgrade(&mut self, Upgrade { upgrade_id, sha256, .. }: Upgrade) {
        if self.known.upgrade.0 != upgrade_id {
            let url = format!("{}{DOWNLOAD_PATH}/{sha256}", self.settings.public_url);
            let request = format::Upgrade { version: self.settings.version.clone(), url, sha256 };
            self.channel.request(&format!("upgrade_{upgrade_id}"), &request);
            self.known.upgrade = (upgrade_id, None);
        } else if let error @ Some(_) = self.known.upgrade.1.clone() {
            let status = UpgradeStatus { upgrade_id, phase: UpgradePhase::Failed, version: None, error };
            self.channel.answer(ToServer::UpgradeStatus(status));
        }
    }
}

impl Edge for ServerEdge {
    type Local = ToAgent;

    fn channel(&mut self) -> &mut Channel {
        &mut self.channel
    }

    fn handle(&mut self, message: &mut Envelope) -> Result {
        match message.kind.as_str() {
            "hello" => self.hello(message.read()?, &message.id)?,
            "state_applied" => self.state_applied(message.read()?)?,
            "replica_status" => self.replica_status(message.read()?)?,
            "metrics" => self.metrics(&message.read()?)?,
            "event" => self.event(&message.read()?),
            "host_logs_tail" => self.host_logs(message.read::<format::HostLogsTail>()?.lines),
            "logs_result" => self.logs_result(message.read()?, &message.reference),
            "log_lines" => self.log_lines(message.read()?),
            "build_log" => {
                message.read().map(|it: format::BuildLog| self.task_log(&it.build_id, &it.lines))?
            }
            "job_log" => message.read().map(|it: format::JobLog| self.task_log(&it.job_id, &it.lines))?,
            "build_result" => self.build_result(message.read()?),
            "job_result" => self.job_result(message.read()?),
            "cert_issued" => {
                let it: format::Certificate = message.read()?;
                let mut routes = self.state.ingress.iter().flat_map(|it| &it.routes);
                routes
                    .find(|route| route.domain.name == it.domain)
                    .ok_or("domain has no route on this host")?;
                self.known.issued.insert(it.domain.clone(), it);
                self.complete_orders(&format::CertStatus::default());
            }
            "cert_status" => self.complete_orders(&message.read()?),
            "ack" => self.acknowledged(message.read()?, &message.reference),
            _ => return Err("this server does not know the type".to_owned()),
        }
        Ok(())
    }

    /// A server has no message for this, so it answers only what has an ID. Before `hello`, it closes the connection.
    fn refuse(&mut self, message: &Envelope, reason: String) {
        if self.known.hello.1.is_empty() {
            self.known.refusal = Some(reason.clone());
            return self.goodbye(reason);
        }
        self.log_error(format!("the server refused a message: {reason}"));
        if !message.id.is_empty() && message.kind != "ack" {
            self.channel.ack(&message.id, Err(reason));
        }
    }

    fn translate(&mut self, Frame { id, body, .. }: Frame<ToAgent>) {
        match body {
            ToAgent::HelloAck(_) => {
                let Settings { host_id, version: server_version, epoch, .. } = self.settings.clone();
                let (host_id, protocol_version) = (host_id.to_string(), format::VERSION);
                let ack = format::HelloAck { host_id, server_version, protocol_version, epoch };
                self.channel.reply(&self.known.hello.0, &ack);
            }
            ToAgent::Ping(it) => {
                self.channel.answer(ToServer::Pong(Pong {
                    seq: it.seq,
                    t_us: it.t_us,
                    reconcile_lag_ms: None,
                }));
                if self.known.reconnect_at.take_if(|at| *at <= self.channel.now).is_some() {
                    self.goodbye("it needs the registry password of its new token".to_owned());
                }
            }
            ToAgent::TokenRotate(it) => {
                let (id, token) = self.known.rotation.insert((id.unwrap_or_default(), it.host_token));
                self.channel.request(id, &format::TokenRotate { token: token.clone() });
            }
            ToAgent::DesiredState(state) => self.send_state(*state),
            ToAgent::Maintenance(drain) => {
                self.channel.answer(ToServer::MaintenanceStatus(drain.status(Some(&self.reports()))));
            }
            ToAgent::Build(it) => self.start(&it.id, it.timeout_ms, self.build(&it)),
            ToAgent::Job(it) => self.start(&it.id, it.timeout_ms, self.job(&it)),
            ToAgent::BuildCancel(it) => {
                self.cancel(&it.id, &format::BuildCancel { build_id: it.id.to_string() })
            }
            ToAgent::JobCancel(it) => self.cancel(&it.id, &format::JobCancel { job_id: it.id.to_string() }),
            ToAgent::ResultAck(it) => drop(self.known.tasks.remove(&it.id)),
            ToAgent::LogsQuery(it) => self.query_logs(it),
            ToAgent::LogsSubscribe(it) => self.subscribe(it),
            ToAgent::LogsUnsubscribe(it) => self.end_subscription(it.subscription_id.as_str(), None),
            ToAgent::ExecOpen(it) => self.exec(*it),
            ToAgent::TcpOpen(it) => self.tunnel(&it),
            ToAgent::Upgrade(it) => self.upgrade(it),
            // The close reason says what these would.
            ToAgent::Goodbye(_) | ToAgent::Error(_) | ToAgent::HostRemoved(_) => {}
            // The format has no flow control for logs, and the host announces no feature that needs the last five.
            ToAgent::Pong(_) | ToAgent::LogsAck(_) | ToAgent::LogsCancel(_) => {}
            ToAgent::ImageCheck(_)
            | ToAgent::LogsOpen(_)
            | ToAgent::VolumeCheck(_)
            | ToAgent::RecordsRequest(_)
            | ToAgent::StateDelta(_) => {}
        }
    }
}
