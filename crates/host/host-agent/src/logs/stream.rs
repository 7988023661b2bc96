//! Serves `logs_open`: sends the past lines of replicas on a stream, which ends with an exit only if none is missing.

use std::sync::Arc;

use host_drivers::docker::Engine;
use host_drivers::docker::logs::{LogArchive, LogScan};
use host_proto::id::ReplicaId;
use host_proto::log_stream::LogsOpen;
use host_proto::stream::{Channel, Payload, Reset, ResetCode, Stream};

use super::{NO_ENGINE, containers_of};
use crate::handles::Snapshot;

/// Returns the task that serves a request.
pub(crate) fn serve(
    stream: Stream,
    engine: Option<Arc<Engine>>,
    snapshot: &Snapshot,
    archive: LogArchive,
    request: LogsOpen,
) -> impl Future<Output = ()> + Send + use<> {
    let known = engine.zip(containers_of(snapshot, &request.replica_ids));
    async move {
        stream.notify(Payload::Opened);
        let Some((engine, containers)) = known else {
            return stream.reset(Reset::new(ResetCode::Failed, NO_ENGINE));
        };
        let sent = tokio::select! {
            sent = send_lines(&stream, &engine, containers, archive, &request) => sent,
            // A search may send nothing for a long time, and must still stop when its reader has gone.
            reset = cancelled(&stream) => Err(reset),
        };
        match sent {
            Ok(()) => stream.notify(Payload::Exit(0)),
            Err(reset) => stream.reset(reset),
        }
    }
}

async fn send_lines(
    stream: &Stream,
    engine: &Engine,
    containers: Vec<(ReplicaId, String)>,
    archive: LogArchive,
    request: &LogsOpen,
) -> Result<(), Reset> {
    let mut scan = LogScan::start(engine, containers, archive, request).await;
    let mut records = Vec::new();
    while let Some(lines) = scan.next_batch().await {
        records.clear();
        for line in lines {
            request.encode(&line, &mut records);
        }
        stream.send(Channel::Out, &records).await?;
    }
    let errors = scan.into_errors();
    if errors.is_empty() { Ok(()) } else { Err(Reset::new(ResetCode::Failed, errors.join("; "))) }
}

async fn cancelled(stream: &Stream) -> Reset {
    loop {
        if let Err(reset) = stream.control().await {
            return reset;
        }
    }
}
