//! Serves exec sessions and tunnel connections (REQ-4), each in a task that ends with its stream (REQ-13).

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use host_drivers::docker::Engine;
use host_drivers::docker::exec::{Exec, Process};
use host_proto::DesiredState;
use host_proto::id::ReplicaId;
use host_proto::report::ReplicaReport;
use host_proto::stream::{Channel, ExecOpen, Payload, Reset, ResetCode, Stream, TcpOpen};
use tokio::io::{AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Maximum bytes per socket read.
const READ_BUFFER_SIZE: usize = 64 << 10;
/// Maximum output buffered after a process exits. This exceeds what the engine and the pipes can hold.
const MAX_FINAL_OUTPUT: usize = 4 << 20;

/// A container that exec sessions and tunnels may access.
pub(crate) struct Target {
    engine: Arc<Engine>,
    container: String,
}

impl Target {
    pub(crate) fn find(
        id: &ReplicaId,
        engine: Option<Arc<Engine>>,
        desired: Option<&DesiredState>,
        reports: &[ReplicaReport],
    ) -> Result<Self, Reset> {
        let engine = engine.ok_or_else(|| failed("the container engine is not responding"))?;
        let spec = desired.and_then(|state| state.replicas.iter().find(|it| it.replica_id == *id));
        let container = reports.iter().find(|it| it.replica_id == *id).and_then(|it| it.container_id.clone());
        let (Some(desired), Some(spec), Some(container)) = (desired, spec, container) else {
            return Err(failed("the replica is not running on this host"));
        };
        if !engine.permits_exec(desired, spec) {
            let reason = "the replica has host access, which its host denies; to allow it, run there: \
                          sudo muster agent host-access allow";
            return Err(Reset::new(ResetCode::Forbidden, reason));
        }
        Ok(Self { engine, container })
    }
}

pub(crate) async fn exec(stream: Stream, target: Result<Target, Reset>, open: ExecOpen) {
    let session = async {
        let Target { engine, container } = target?;
        let Exec { input, output, process } =
            engine.exec(&container, &open).await.map_err(|it| failed(it.text))?;
        stream.notify(Payload::Opened);
        tokio::select! {
            result = copy_output(&stream, output, &process) => result,
            result = copy_input(&stream, input, open.tty.is_some()) => result,
            reset = forward_controls(&stream, &process) => Err(reset),
        }
    };
    if let Err(reset) = session.await {
        stream.reset(reset);
    }
}

/// The output of an exec. Two seconds after the process exits, the engine discards what it could not deliver.
pub(crate) struct Output<'a> {
    stream: BoxStream<'static, (Channel, Bytes)>,
    process: &'a Process,
    backlog: VecDeque<(Channel, Bytes)>,
    buffered: usize,
}

impl<'a> Output<'a> {
    pub(crate) fn new(stream: BoxStream<'static, (Channel, Bytes)>, process: &'a Process) -> Self {
        Self { stream, process, backlog: VecDeque::new(), buffered: 0 }
    }

    pub(crate) async fn next(&mut self) -> Option<(Channel, Bytes)> {
        let Some(item) = self.backlog.pop_front() else { return self.stream.next().await };
        self.buffered -= item.1.len();
        Some(item)
    }

    /// Waits for a slow receiver. If the process exits meanwhile, the rest of its output is buffered.
    pub(crate) async fn deliver<T>(&mut self, delivery: impl Future<Output = T>) -> T {
        let drain_after_exit = async {
            while !self.process.has_exited() {
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
            while self.buffered < MAX_FINAL_OUTPUT
                && let Some(item) = self.stream.next().await
            {
                self.buffered += item.1.len();
                self.backlog.push_back(item);
            }
            std::future::pending().await
        };
        tokio::select! {
            biased;
            delivered = delivery => delivered,
            never = drain_after_exit => never,
        }
    }
}

/// Sends the output, then the exit code.
async fn copy_output(
    stream: &Stream,
    output: BoxStream<'static, (Channel, Bytes)>,
    process: &Process,
) -> Result<(), Reset> {
    let mut output = Output::new(output, process);
    while let Some((channel, data)) = output.next().await {
        output.deliver(stream.send(channel, &data)).await?;
    }
    let code =
        process.exit_code().await.map_err(|it| failed(format!("the exit code is unknown: {}", it.text)))?;
    stream.notify(Payload::Eof);
    stream.notify(Payload::Exit(code));
    Ok(())
}

/// Ends only when the stream is reset. Input that the process no longer takes is discarded.
async fn copy_input(stream: &Stream, mut input: impl AsyncWrite + Unpin, tty: bool) -> Result<(), Reset> {
    loop {
        let _ = match stream.recv().await? {
            Payload::Data(_, data) => input.write_all(&data).await,
            // Closing a terminal's input would end its output too. Ctrl-D is its end of file.
            Payload::Eof if tty => input.write_all(b"\x04").await,
            _ => input.shutdown().await,
        };
    }
}

async fn forward_controls(stream: &Stream, process: &Process) -> Reset {
    loop {
        match stream.control().await {
            Ok(Payload::Resize(size)) => process.resize(size).await,
            Ok(Payload::Signal(name)) => process.signal(&name),
            Ok(_) => {}
            Err(reset) => return reset,
        }
    }
}

pub(crate) async fn tunnel(stream: Stream, target: Result<Target, Reset>, open: TcpOpen) {
    let session = async {
        let Target { engine, container } = target?;
        let mut socket = engine.dial(&container, open.port).await.map_err(|it| failed(it.text))?;
        stream.notify(Payload::Opened);
        let aborted = async {
            loop {
                stream.control().await?;
            }
        };
        let result = tokio::select! {
            biased;
            result = copy_both(&stream, &mut socket) => result,
            result = aborted => result,
        };
        if result.is_err() {
            let _ = socket.set_zero_linger();
        }
        result
    };
    if let Err(reset) = session.await {
        stream.reset(reset);
    }
}

async fn copy_both(stream: &Stream, socket: &mut TcpStream) -> Result<(), Reset> {
    let aborted =
        |error: std::io::Error| Reset::new(ResetCode::Aborted, format!("the replica aborted: {error}"));
    let (mut reader, mut writer) = socket.split();
    let upload = async {
        while let Payload::Data(_, data) = stream.recv().await? {
            if let Err(error) = writer.write_all(&data).await {
                return Ok(Err(aborted(error)));
            }
        }
        Ok(writer.shutdown().await.map_err(aborted))
    };
    let download = async {
        let mut buffer = Vec::with_capacity(READ_BUFFER_SIZE);
        while reader.read_buf(&mut buffer).await.map_err(aborted)? > 0 {
            stream.send(Channel::Out, &buffer).await?;
            buffer.clear();
        }
        stream.notify(Payload::Eof);
        Ok::<(), Reset>(())
    };
    // After a failed write, what the replica sent before it closed is still delivered.
    tokio::try_join!(upload, download)?.0
}

fn failed(reason: impl Into<String>) -> Reset {
    Reset::new(ResetCode::Failed, reason)
}
