//! A second, short-lived Collector process with bounded memory and one CPU, and the loopback listener to which it, or a
//! tap in the first one, exports.

use std::fs::File;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use agent_config::sampling::wire::MAX_OUTPUT_BYTES;
use agent_config::sampling::{SINK_PATH, STREAM_HEADER, Sink, Stream};
use bytes::Bytes;
use http::StatusCode;
use model::document::tree::Node;
use nix::sys::signal::Signal;
use opamp_server::Server;
use tokio::process::Command;
use tokio::sync::{mpsc, oneshot};

use crate::collector::CONFIG_FILE;
use crate::collector::link::{Endpoint, token};
use crate::component_errors::ComponentErrors;
use crate::process::{Event, ExitError, Process};

/// Resident memory, without the pages of the binary.
const MAX_MEMORY_MIB: u64 = 512;
const MEMORY_CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// What the Collector logs once all components have started.
const READY: &str = "Everything is ready";

/// A Collector binary, and how to start it.
pub(crate) struct Program {
    pub(crate) executable: PathBuf,
    pub(crate) args: Vec<String>,
    pub(crate) env: Vec<(String, String)>,
    /// Where its configuration is written.
    pub(crate) directory: PathBuf,
    /// Held until the process has ended.
    pub(crate) lock: File,
    pub(crate) exporter_type: &'static str,
}

/// The name of the OTLP/HTTP exporter in a Collector, given a test for the components that it has.
pub(crate) fn exporter_type(has: impl Fn(&str) -> bool) -> &'static str {
    if has("otlp_http") { "otlp_http" } else { "otlphttp" }
}

/// Why a sidecar did not finish its work.
pub(crate) struct SidecarError {
    pub(crate) message: String,
    pub(crate) killed_by: Option<Signal>,
}

impl From<String> for SidecarError {
    fn from(message: String) -> Self {
        Self { message, killed_by: None }
    }
}

/// Dropping it kills the process and deletes its configuration.
pub(crate) struct Sidecar {
    process: Process,
    events: mpsc::UnboundedReceiver<Event>,
    pub(crate) errors: ComponentErrors,
    _directory: tempfile::TempDir,
}

impl Sidecar {
    /// Returns once the pipelines run. Only this error quotes the output, which later may hold records.
    pub(crate) async fn start(program: &Program, config: &Node) -> Result<Self, String> {
        let failed = |error| format!("cannot write in {}: {error}", program.directory.display());
        crate::storage::create_private(&program.directory).map_err(failed)?;
        let directory = tempfile::tempdir_in(&program.directory).map_err(failed)?;
        let path = directory.path().join(CONFIG_FILE);
        std::fs::write(&path, crate::yaml::print(config)?).map_err(failed)?;
        let mut command = Command::new(&program.executable);
        command.arg("--config").arg(path).args(&program.args).envs(program.env.iter().cloned());
        command.env("GOMAXPROCS", "1").env("GOMEMLIMIT", format!("{}MiB", MAX_MEMORY_MIB * 3 / 4));
        let (sender, events) = mpsc::unbounded_channel();
        let mut ready = Some(sender.clone());
        let errors = ComponentErrors::default();
        let logged = errors.clone();
        let watch_output = move |line: &str| {
            logged.read_line(line);
            if let Some(ready) = ready.take_if(|_| line.contains(READY)) {
                let _ = ready.send(Event::Checked(Ok(())));
            }
        };
        let process = Process::spawn(command, &program.lock, sender, watch_output)
            .map_err(|error| format!("cannot run {}: {error}", program.executable.display()))?;
        // If the machine or the container runs out of memory first, the kernel kills this process and not the agent.
        let _ = std::fs::write(format!("/proc/{}/oom_score_adj", process.pid), "1000");
        let mut sidecar = Self { process, events, errors, _directory: directory };
        match sidecar.next_event().await? {
            Event::Checked(_) => Ok(sidecar),
            _ => Err(sidecar.process.tail.explain("the Collector does not start")),
        }
    }

    /// Safe to cancel.
    async fn next_event(&mut self) -> Result<Event, String> {
        loop {
            if let Ok(event) = tokio::time::timeout(MEMORY_CHECK_INTERVAL, self.events.recv()).await {
                return event.ok_or_else(|| "the Collector was lost".to_owned());
            }
            if memory_kib(self.process.pid) > MAX_MEMORY_MIB << 10 {
                return Err(format!("the Collector used more than {MAX_MEMORY_MIB} MiB and was stopped"));
            }
        }
    }

    /// Returns only if the process ends or exceeds its memory. Safe to cancel.
    pub(crate) async fn failure(&mut self) -> String {
        self.exit().await.err().map_or_else(|| "the Collector exited early".to_owned(), |error| error.message)
    }

    async fn exit(&mut self) -> Result<(), SidecarError> {
        let Event::Exited(Err(error)) = self.next_event().await? else { return Ok(()) };
        let killed_by = match error {
            ExitError::Killed(signal) => Some(signal),
            _ => None,
        };
        Err(SidecarError { message: format!("the Collector {error}"), killed_by })
    }

    /// Shuts the Collector down, which flushes its processors.
    pub(crate) async fn stop(mut self) -> Result<(), SidecarError> {
        self.process.signal(Signal::SIGTERM);
        self.exit().await
    }
}

/// The memory of a process and its descendants, since the executable may be a wrapper. It is 0 without `/proc`.
fn memory_kib(pid: u32) -> u64 {
    let read = |name: &str| std::fs::read_to_string(format!("/proc/{pid}/{name}")).unwrap_or_default();
    let size = |line: &str| -> Option<u64> {
        let value = line.strip_prefix("RssAnon:").or_else(|| line.strip_prefix("VmSwap:"))?;
        value.split_whitespace().next()?.parse().ok()
    };
    let (status, children) = (read("status"), read(&format!("task/{pid}/children")));
    let children = children.split_whitespace().filter_map(|child| child.parse().ok());
    status.lines().filter_map(size).chain(children.map(memory_kib)).sum()
}

/// The body of an OTLP request, or `None` if it was too large.
pub(crate) type Export = (Stream, Option<Bytes>);

/// Accepts every export at once, and discards it unless somebody subscribes. Dropping it closes the port.
pub(crate) struct Listener {
    pub(crate) sink: Sink,
    subscriber: Arc<Mutex<mpsc::UnboundedSender<Export>>>,
    _stop: oneshot::Sender<()>,
}

impl Listener {
    pub(crate) fn bind(exporter_type: &'static str) -> Result<Self, String> {
        let failed = |error| format!("cannot listen on 127.0.0.1: {error}");
        let socket = std::net::TcpListener::bind(("127.0.0.1", 0)).map_err(failed)?;
        let sink = Sink { port: socket.local_addr().map_err(failed)?.port(), token: token()?, exporter_type };
        socket.set_nonblocking(true).map_err(failed)?;
        let socket = tokio::net::TcpListener::from_std(socket).map_err(failed)?;
        let subscriber = Arc::new(Mutex::new(mpsc::unbounded_channel::<Export>().0));
        let (current, expected) = (subscriber.clone(), format!("Bearer {}", sink.token));
        // No process is registered with this endpoint, so it serves only the uploads.
        let server = Server::new(Endpoint::default(), opamp_server::Settings::default());
        server.set_upload(SINK_PATH, MAX_OUTPUT_BYTES, move |_, headers| {
            let header = |name: &str| headers.get(name).and_then(|it| it.to_str().ok()).unwrap_or_default();
            let stream =
                Stream::from_header(header(STREAM_HEADER)).filter(|_| header("authorization") == expected);
            let stream =
                stream.ok_or((StatusCode::UNAUTHORIZED, "only the supervisor's Collectors may export"))?;
            let subscriber = current.lock().unwrap_or_else(PoisonError::into_inner).clone();
            if header("content-length").parse().is_ok_and(|length: usize| length > MAX_OUTPUT_BYTES) {
                let _ = subscriber.send((stream.clone(), None));
            }
            Ok(Box::new(move |body| {
                let _ = subscriber.send((stream, Some(body)));
                Ok(())
            }))
        });
        let (stop, stopped) = oneshot::channel();
        tokio::spawn(async move { server.serve(socket, None, async { stopped.await.unwrap_or(()) }).await });
        Ok(Self { sink, subscriber, _stop: stop })
    }

    /// Replaces the previous subscriber.
    pub(crate) fn subscribe(&self) -> mpsc::UnboundedReceiver<Export> {
        let (sender, exports) = mpsc::unbounded_channel();
        *self.subscriber.lock().unwrap_or_else(PoisonError::into_inner) = sender;
        exports
    }
}
