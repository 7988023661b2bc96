//! Runs a short command in a database's container, over its host's connection. A job would leave a record each time.

use host_proto::ToAgent;
use host_proto::report::ReplicaState;
use host_proto::stream::{Channel, ExecOpen, FEATURE, Payload};
use host_proto::task::QuotingFailure;
use hosting_core::live::LinkCommand;
use hosting_model::dump::with_pipefail;
use hosting_model::hosting::{ProjectSnapshot, Replica};
use scheduler::restore::users;
use scheduler::storage::directories::with_directories;
use scheduler::storage::{database_in, primary_copy};

use crate::Context;

const STDERR_TAIL: usize = 400;

/// The running replica of the database in a volume. One that fails its health check may still take writes.
pub(in crate::volumes) fn database_replica(snapshot: &ProjectSnapshot, volume: &str) -> Option<Replica> {
    let snapshot = with_directories(snapshot);
    let service = database_in(&snapshot, volume)?.service;
    users(&snapshot, primary_copy(&snapshot, volume)?)
        .filter(|replica| replica.service_id == service.id && replica.is_active())
        .find(|replica| matches!(replica.state(), ReplicaState::Running | ReplicaState::Unhealthy))
        .cloned()
}

#[derive(Debug, thiserror::Error)]
pub(in crate::volumes) enum ExecError {
    #[error("its host is not connected")]
    NotConnected,
    #[error("its host is busy or disconnected")]
    NotOpened,
    /// The reason with which the stream was closed.
    #[error("{0}")]
    Closed(String),
    #[error("the command wrote too much")]
    TooMuchOutput,
    #[error("{}", QuotingFailure::Command.text(.code, .stderr))]
    Exited { code: i32, stderr: String },
}

/// Returns the command's output, which may have at most `limit` bytes.
pub(in crate::volumes) async fn run(
    context: &Context,
    replica: &Replica,
    command: &str,
    limit: usize,
) -> Result<Vec<u8>, ExecError> {
    let open = ExecOpen {
        stream_id: 0,
        replica_id: replica.id.clone(),
        command: vec!["/bin/sh".to_owned(), "-c".to_owned(), with_pipefail(command)],
        tty: None,
        env: Default::default(),
        user: None,
        workdir: None,
    };
    let live = &context.services.live;
    if !live.supports(&replica.host_id, FEATURE) {
        return Err(ExecError::NotConnected);
    }
    let (reply, opened) = tokio::sync::oneshot::channel();
    live.send_command(
        &replica.host_id,
        LinkCommand::OpenStream(Box::new(ToAgent::ExecOpen(Box::new(open))), reply),
    );
    let stream =
        opened.await.map_err(|_| ExecError::NotOpened)?.map_err(|closed| ExecError::Closed(closed.reason))?;
    let mut stdout = Vec::with_capacity(limit);
    let mut stderr = Vec::new();
    loop {
        match stream.recv().await.map_err(|closed| ExecError::Closed(closed.reason))? {
            Payload::Data(Channel::Err, bytes) => {
                stderr.extend(bytes);
                stderr.drain(..stderr.len().saturating_sub(STDERR_TAIL));
            }
            Payload::Data(_, bytes) if stdout.len() + bytes.len() > limit => {
                return Err(ExecError::TooMuchOutput);
            }
            Payload::Data(_, bytes) => stdout.extend(bytes),
            Payload::Exit(0) => return Ok(stdout),
            Payload::Exit(code) => {
                let stderr = String::from_utf8_lossy(&stderr).trim().replace(char::is_control, " ");
                return Err(ExecError::Exited { code, stderr });
            }
            _ => {}
        }
    }
}
