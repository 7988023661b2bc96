//! Child processes that cannot outlive the supervisor.
//!
//! Each runs in a process group led by a watchdog: a shell that reads from a pipe which only the supervisor holds. When
//! the supervisor dies, even by SIGKILL, the pipe closes and the watchdog kills the group. Unlike a parent-death signal,
//! this also reaches grandchildren and works on macOS. The watchdog holds the storage lock meanwhile, so the next
//! supervisor waits until the old agent has released its ports.

use std::fs::File;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;
use std::{fmt, io};

use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;
use tokio::process::{Child, Command};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

use crate::collector::link::Report;
use crate::output::{self, Tail};

const WATCHDOG: &str = "trap '' HUP INT TERM; read -r _; kill -TERM 0; sleep 2; kill -KILL 0";
/// Bounds the waits for a killed group and for its output. A process that left the group can keep the pipe open.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(1);

/// An event from one process.
pub(crate) enum Event {
    Exited(Result<(), ExitError>),
    Report(Box<Report>),
    Checked(Result<(), String>),
    ReloadFailed(String),
    /// The output contains `reload.error_output`.
    ErrorOutput(String),
}

pub(crate) type Events = mpsc::UnboundedSender<Event>;

/// Dropping it kills the process group.
pub(crate) struct Process {
    signals: mpsc::UnboundedSender<Signal>,
    pub(crate) tail: Tail,
    pub(crate) pid: u32,
}

impl Process {
    /// Passes each line of output to `sink`, and sends [`Event::Exited`] when the group is gone.
    pub(crate) fn spawn(
        mut command: Command,
        lock: &File,
        events: Events,
        sink: impl FnMut(&str) + Send + 'static,
    ) -> io::Result<Self> {
        let watchdog = spawn_watchdog(lock)?;
        let (reader, writer) = io::pipe()?;
        // An agent blocks once nothing reads its output, so a paused supervisor gets the most room that Linux allows.
        #[cfg(target_os = "linux")]
        let _ = nix::fcntl::fcntl(&writer, nix::fcntl::FcntlArg::F_SETPIPE_SZ(1 << 20));
        let leader = watchdog.as_ref().and_then(pid);
        command.stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer);
        command.process_group(leader.map_or(0, Pid::as_raw)).kill_on_drop(true);
        let child = crate::huge_pages::allowed_during(|| command.spawn())?;
        let pid = child.id().unwrap_or_default();
        let (tail, (drained, output_closed)) = (Tail::default(), oneshot::channel::<()>());
        let thread_tail = tail.clone();
        std::thread::Builder::new().name("output".to_owned()).spawn(move || {
            output::pump(reader, &thread_tail, sink);
            drop(drained);
        })?;
        let (signals, requested) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            let status = supervise(child, watchdog, requested).await;
            let _ = timeout(CLEANUP_TIMEOUT, output_closed).await;
            let _ = events.send(Event::Exited(status.map_err(ExitError::Wait).and_then(exit_result)));
        });
        Ok(Self { signals, tail, pid })
    }

    pub(crate) fn signal(&self, signal: Signal) {
        let _ = self.signals.send(signal);
    }
}

/// `None` on a system without a shell, such as a distroless image, where the container's end kills the agent.
fn spawn_watchdog(lock: &File) -> io::Result<Option<Child>> {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", WATCHDOG, "muster-watchdog"]).env_clear().env("PATH", "/usr/bin:/bin");
    command.stdin(Stdio::piped()).stdout(lock.try_clone()?).stderr(Stdio::null());
    match command.process_group(0).kill_on_drop(true).spawn() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        spawned => spawned.map(Some),
    }
}

fn pid(child: &Child) -> Option<Pid> {
    Some(Pid::from_raw(child.id()?.try_into().ok()?))
}

/// The one task that both signals and reaps the child, so a signal never reaches a reused pid (V23).
async fn supervise(
    mut child: Child,
    mut watchdog: Option<Child>,
    mut signals: mpsc::UnboundedReceiver<Signal>,
) -> io::Result<ExitStatus> {
    let group = pid(watchdog.as_ref().unwrap_or(&child));
    let status = loop {
        let signal = tokio::select! {
            status = child.wait() => break status,
            signal = signals.recv() => signal,
        };
        let _ = pid(&child).map(|pid| kill(pid, signal.unwrap_or(Signal::SIGKILL)));
        if signal.is_none() {
            break child.wait().await;
        }
    };
    let Some(group) = group else { return status };
    let _ = killpg(group, Signal::SIGKILL);
    if let Some(watchdog) = &mut watchdog {
        let _ = watchdog.wait().await;
    }
    let emptied = async {
        while killpg(group, None).is_ok() {
            sleep(Duration::from_millis(5)).await;
        }
    };
    let _ = timeout(CLEANUP_TIMEOUT, emptied).await;
    status
}

/// How a process ended that should have succeeded, or kept running.
pub(crate) enum ExitError {
    Code(i32),
    Killed(Signal),
    Unknown(ExitStatus),
    Wait(io::Error),
}

impl fmt::Display for ExitError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Code(code) => write!(f, "exited with code {code}"),
            Self::Killed(signal) => write!(f, "was killed by {signal}"),
            Self::Unknown(status) => write!(f, "ended with {status}"),
            Self::Wait(error) => write!(f, "{error}"),
        }
    }
}

fn exit_result(status: ExitStatus) -> Result<(), ExitError> {
    match (status.code(), status.signal().and_then(|number| Signal::try_from(number).ok())) {
        (Some(0), _) => Ok(()),
        (Some(code), _) => Err(ExitError::Code(code)),
        (None, Some(signal)) => Err(ExitError::Killed(signal)),
        (None, None) => Err(ExitError::Unknown(status)),
    }
}
