//! Validates a stream request, selects the replica, writes the audit entry and opens the stream on the host.

use std::time::Duration;

use api_base::Problem;
use axum::response::IntoResponse;
use host_proto::report::ReplicaState;
use host_proto::stream::{ExecOpen, FEATURE, Reset, ResetCode, Stream, TcpOpen, TerminalSize};
use host_proto::{Secret, ToAgent};
use hosting_api::streams::{ExecRequest, StreamEvent, StreamRequest};
use hosting_core::live::LinkCommand;
use hosting_model::hosting::{Phase, ProjectSnapshot, Replica, Service};
use serde_json::json;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use tokio::sync::oneshot;

use crate::Context;
use crate::services::actions::find_service;

/// Timeout for a host to start a command or connect.
const OPEN_TIMEOUT: Duration = Duration::from_secs(45);

/// The caller and the target service.
pub(super) struct StreamClient {
    pub(super) context: Context,
    pub(super) caller: Caller,
    pub(super) project: String,
    pub(super) service: String,
}

/// Why a stream failed: an HTTP status and the cause.
pub(super) struct StreamFailure(pub(super) u16, pub(super) String);

impl From<Reset> for StreamFailure {
    fn from(reset: Reset) -> Self {
        let status = match reset.code {
            ResetCode::Forbidden => 403,
            ResetCode::Busy | ResetCode::Disconnected => 503,
            ResetCode::Aborted | ResetCode::Protocol | ResetCode::Failed => 502,
        };
        Self(status, reset.reason)
    }
}

impl StreamFailure {
    async fn from_api_error(error: ApiError) -> Self {
        let (head, body) = error.into_response().into_parts();
        let body = axum::body::to_bytes(body, usize::MAX).await.unwrap_or_default();
        Self(
            head.status.as_u16(),
            serde_json::from_slice::<Problem>(&body).map(|it| it.detail).unwrap_or_default(),
        )
    }
}

async fn map_failure<T>(result: Result<T, impl Into<ApiError>>) -> Result<T, StreamFailure> {
    match result.map_err(Into::into) {
        Ok(value) => Ok(value),
        Err(error) => Err(StreamFailure::from_api_error(error).await),
    }
}

impl StreamClient {
    /// Opens the stream. Returns the `opened` event, and the stream unless this is a dry run.
    pub(super) async fn open(
        &self,
        request: &StreamRequest,
    ) -> Result<(StreamEvent, Option<Stream>), StreamFailure> {
        let Self { context, caller, project, service: name } = self;
        let (number, allowed) = match request {
            StreamRequest::Exec(exec) => validate(exec).map(|()| (exec.replica, exec.allow_host_access))?,
            StreamRequest::Tcp(tcp) if tcp.port > 0 => (tcp.replica, tcp.allow_host_access),
            StreamRequest::Tcp(_) => return Err(StreamFailure(422, "port must be 1 to 65535".to_owned())),
            _ => return Err(StreamFailure(400, "the first message must be `exec` or `tcp`".to_owned())),
        };
        let (snapshot, service) = map_failure(find_service(context, project, name).await).await?;
        let replica = self.select_replica(&snapshot, &service, number)?;
        let host = map_failure(context.store.host(replica.host_id.as_str()).await).await?;
        let host = host.map_or_else(|| replica.host_id.to_string(), |host| host.name);
        match context.services.live.has_feature(&replica.host_id, FEATURE) {
            None => return Err(StreamFailure(503, format!("host {host} is not connected"))),
            Some(false) => {
                let text =
                    format!("the agent on {host} is too old; upgrade this host with muster hosts upgrade");
                return Err(StreamFailure(409, text));
            }
            Some(true) => {}
        }
        let host_access = snapshot.release_of(replica).is_some_and(crate::context::scope::has_host_access);
        if host_access {
            map_failure(caller.require_unscoped("entering a service with host access")).await?;
        }
        if host_access && !allowed {
            let text =
                format!("{project}/{name} has host access, so entering it gives access to host {host}");
            return Err(StreamFailure(428, text));
        }
        let label = format!("{name}-{}", replica.number);
        let opened = StreamEvent::Opened { replica: label.clone(), host: host.clone() };
        let Some((action, mut detail, message)) = open_message(request, replica) else {
            return Ok((opened, None));
        };
        detail["replica"] = label.into();
        detail["host"] = host.into();
        detail["host_access"] = host_access.into();

        let entry = caller.entry(action, format!("service/{project}/{name}")).with(None, Some(detail));
        map_failure(context.store.record_action(entry).await).await?;
        let (reply, stream) = oneshot::channel();
        context
            .services
            .live
            .send_command(&replica.host_id, LinkCommand::OpenStream(Box::new(message), reply));
        let opening = async {
            let stream = stream
                .await
                .map_err(|_| StreamFailure(503, "the host is busy or disconnected".to_owned()))??;
            // The first payload of a stream is `Opened`.
            stream.recv().await?;
            Ok((opened, Some(stream)))
        };
        let timed_out = |_| StreamFailure(504, "the host did not answer in time".to_owned());
        tokio::time::timeout(OPEN_TIMEOUT, opening).await.map_err(timed_out)?
    }

    /// Selects a running replica, preferring one on a connected host, then one that serves traffic, then the lowest
    /// number.
    fn select_replica<'w>(
        &self,
        snapshot: &'w ProjectSnapshot,
        service: &'w Service,
        number: Option<u32>,
    ) -> Result<&'w Replica, StreamFailure> {
        let name = format!("{}/{}", self.project, self.service);
        let all: Vec<_> =
            snapshot.replicas_of(&service.id).filter(|it| number.is_none_or(|n| it.number == n)).collect();
        if let (Some(number), true) = (number, all.is_empty()) {
            return Err(StreamFailure(404, format!("{name} has no replica {number}; see `muster ps`")));
        }
        let is_running = |it: &&Replica| {
            let state = it.report.as_ref().map(|report| report.state);
            matches!(state, Some(ReplicaState::Starting | ReplicaState::Running | ReplicaState::Unhealthy))
        };
        let rank = |it: &&Replica| {
            let capable = self.context.services.live.has_feature(&it.host_id, FEATURE);
            (std::cmp::Reverse(capable), it.phase != Phase::Serving, it.number)
        };
        let best = all.into_iter().filter(is_running).min_by_key(rank);
        best.ok_or_else(|| StreamFailure(409, format!("{name} has no running replica; see `muster ps`")))
    }
}

fn validate(exec: &ExecRequest) -> Result<(), StreamFailure> {
    if let Some(name) = exec.env.keys().find(|name| name.is_empty() || name.contains('=')) {
        return Err(StreamFailure(422, format!("invalid environment variable name {name:?}")));
    }
    if exec.workdir.as_ref().is_some_and(|path| !path.starts_with('/')) {
        return Err(StreamFailure(422, "the working directory must be an absolute path".to_owned()));
    }
    Ok(())
}

/// Returns the audit action and details, and the message for the host; `None` for a dry run.
fn open_message(
    request: &StreamRequest,
    replica: &Replica,
) -> Option<(&'static str, serde_json::Value, ToAgent)> {
    let (stream_id, replica_id) = (0, replica.id.clone());
    match request {
        StreamRequest::Exec(exec) => {
            let ExecRequest { command, env, user, workdir, tty, .. } = exec.clone();
            let names: Vec<_> = env.keys().collect();
            // Arguments can hold secrets, and audit entries cannot be edited.
            let logged = redact::redact_arguments(&command);
            let detail = json!({ "command": logged, "user": user, "env": names, "tty": tty.is_some() });
            let env = env.into_iter().map(|(name, value)| (name, Secret::new(value))).collect();
            let open = ExecOpen { stream_id, replica_id, command, tty: tty.map(size), env, user, workdir };
            Some(("service.exec", detail, ToAgent::ExecOpen(Box::new(open))))
        }
        StreamRequest::Tcp(tcp) if !tcp.dry_run => {
            let open = TcpOpen { stream_id, replica_id, port: tcp.port };
            Some(("service.port-forward", json!({ "port": tcp.port }), ToAgent::TcpOpen(open)))
        }
        _ => None,
    }
}

/// Converts a terminal size, defaulting to 80x24.
pub(super) fn size(size: hosting_api::streams::TerminalSize) -> TerminalSize {
    match (size.cols, size.rows) {
        (0, _) | (_, 0) => TerminalSize { cols: 80, rows: 24 },
        (cols, rows) => TerminalSize { cols, rows },
    }
}
