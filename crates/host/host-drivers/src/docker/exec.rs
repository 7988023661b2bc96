//! Runs commands in containers, and terminates them when their client disconnects.

use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bollard::Docker;
use bollard::container::LogOutput;
use bollard::exec::{ResizeExecOptions, StartExecOptions, StartExecResults};
use bollard::models::{ExecConfig, ExecInspectResponse};
use bollard::query_parameters::ContainerArchiveInfoOptions;
use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, future};
use host_proto::desired::{DesiredState, ReplicaSpec};
use host_proto::stream::{Channel, ExecOpen, TerminalSize};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use reconcile::StepError;
use tokio::io::AsyncWrite;

use super::errors::{retryable, with_timeout};
use super::{ApiVersion, Engine, spec};

const TIMEOUT: Duration = Duration::from_secs(20);
/// How long a process has between the first signal and SIGKILL.
const GRACE_PERIOD: Duration = Duration::from_secs(10);
/// The first API version that creates a terminal with a size.
const CONSOLE_SIZE: ApiVersion = ApiVersion { major: 1, minor: 42 };
/// The engine has no way to turn detaching off, and its default swallows Ctrl-P.
const DETACH_KEYS: &str = "ctrl-^,ctrl-@,ctrl-^,ctrl-@,ctrl-_,ctrl-^";
const SHELL: &str = "if command -v bash >/dev/null 2>&1; then exec bash; else exec sh; fi";

/// A running command.
pub struct Exec {
    /// Standard input. Shutting it down closes the process's stdin, unless there is a terminal.
    pub input: Pin<Box<dyn AsyncWrite + Send>>,
    pub output: BoxStream<'static, (Channel, Bytes)>,
    pub process: Process,
}

/// The process of an exec. Dropping it before it exits sends SIGHUP with a terminal and SIGTERM without, then SIGKILL
/// to its process group after `GRACE_PERIOD`.
pub struct Process {
    docker: Docker,
    id: String,
    session: Session,
    tty: bool,
    exited: AtomicBool,
}

/// The runtime starts each exec as the leader of a session and a process group.
#[derive(Clone)]
struct Session {
    container: String,
    leader: Option<i32>,
}

impl Engine {
    /// Whether the host's current settings permit exec and tunnels into a replica. A session inherits the container's
    /// host access.
    pub fn permits_exec(&self, desired: &DesiredState, replica: &ReplicaSpec) -> bool {
        (!replica.host_access && spec::overrides::needed_host_access(desired, replica).is_empty())
            || spec::request(&self.options, self.api, desired, replica, String::new()).is_ok()
    }

    /// Starts a command in a container.
    pub async fn exec(&self, container: &str, open: &ExecOpen) -> Result<Exec, StepError> {
        let mut command = open.command.clone();
        if command.is_empty() {
            if !self.has_shell(container).await {
                return Err(retryable("the image has no /bin/sh; name a command to run".to_owned()));
            }
            command = ["/bin/sh", "-c", SHELL].map(str::to_owned).to_vec();
        }
        let late_size = open.tty.filter(|_| self.api < CONSOLE_SIZE);
        // A resize after the start would race with the command's first read of the terminal size.
        if let Some(TerminalSize { cols, rows }) = late_size
            && self.has_shell(container).await
        {
            let script = format!("stty cols {cols} rows {rows} 2>/dev/null; exec \"$@\"");
            command.splice(..0, ["/bin/sh", "-c", &script, "sh"].map(str::to_owned));
        }
        let config = ExecConfig {
            attach_stdin: Some(true),
            attach_stdout: Some(true),
            attach_stderr: Some(true),
            tty: Some(open.tty.is_some()),
            console_size: open
                .tty
                .filter(|_| late_size.is_none())
                .map(|it| vec![it.rows.into(), it.cols.into()]),
            detach_keys: Some(DETACH_KEYS.to_owned()),
            env: Some(open.env.iter().map(|(name, value)| format!("{name}={}", value.expose())).collect()),
            cmd: Some(command),
            user: open.user.clone(),
            working_dir: open.workdir.clone(),
            ..ExecConfig::default()
        };
        let id = with_timeout(TIMEOUT, "exec", self.docker.create_exec(container, config)).await?.id;
        // With `tty: false` the engine frames terminal output too. The library would misread raw output that starts
        // with a byte below 3.
        let options = StartExecOptions { detach: false, tty: false, output_capacity: Some(80 << 10) };
        let started = with_timeout(TIMEOUT, "exec", self.docker.start_exec(&id, Some(options))).await?;
        let StartExecResults::Attached { output, input } = started else {
            return Err(retryable("exec: the engine did not attach".to_owned()));
        };
        let session = Session { container: container.to_owned(), leader: None };
        let (docker, tty) = (self.docker.clone(), open.tty.is_some());
        let mut process = Process { docker, id, session, tty, exited: AtomicBool::new(false) };
        let started = process.poll_until(|it| it.pid.is_some_and(|pid| pid > 0) || it.exit_code.is_some());
        let started = tokio::time::timeout(TIMEOUT, started).await;
        let pid = started.map_err(|_| retryable("exec: the command did not start in time".to_owned()))??.pid;
        process.session.leader = pid.and_then(|pid| i32::try_from(pid).ok()).filter(|pid| *pid > 1);
        if let Some(size) = late_size {
            process.resize(size).await;
        }
        // The exit code tells whether a broken connection lost anything.
        let output = output.scan((), |(), item| {
            future::ready(item.ok().map(|item| match item {
                LogOutput::StdErr { message } => (Channel::Err, message),
                other => (Channel::Out, other.into_bytes()),
            }))
        });
        Ok(Exec { input, output: output.fuse().boxed(), process })
    }

    async fn has_shell(&self, container: &str) -> bool {
        let path = ContainerArchiveInfoOptions { path: "/bin/sh".to_owned() };
        with_timeout(TIMEOUT, "stat", self.docker.get_container_archive_info(container, Some(path)))
            .await
            .is_ok()
    }
}

impl Process {
    /// Its ID on the host, unless it had exited before the engine said.
    pub const fn pid(&self) -> Option<i32> {
        self.session.leader
    }

    /// Resizes the terminal. Errors are ignored, since the process may have exited.
    pub async fn resize(&self, size: TerminalSize) {
        let size = ResizeExecOptions { height: size.rows, width: size.cols };
        let _ = with_timeout(TIMEOUT, "resize", self.docker.resize_exec(&self.id, size)).await;
    }

    /// Sends a signal, named without `SIG`, to the process group.
    pub fn signal(&self, name: &str) {
        if let Ok(signal) = format!("SIG{name}").parse() {
            self.session.signal(signal, false);
        }
    }

    /// Whether the process is gone. Its output may still be in flight.
    pub fn has_exited(&self) -> bool {
        self.session.leader.is_none_or(|pid| !is_in_container(pid, &self.session.container))
    }

    /// Waits for the exit code.
    pub async fn exit_code(&self) -> Result<i32, StepError> {
        let code = self.poll_until(|it| it.running != Some(true) && it.exit_code.is_some()).await?.exit_code;
        self.exited.store(true, Ordering::Relaxed);
        Ok(code.and_then(|code| i32::try_from(code).ok()).unwrap_or(255))
    }

    async fn poll_until(
        &self,
        done: fn(&ExecInspectResponse) -> bool,
    ) -> Result<ExecInspectResponse, StepError> {
        let mut delay = Duration::from_millis(5);
        loop {
            let found = with_timeout(TIMEOUT, "exec", self.docker.inspect_exec(&self.id)).await?;
            if done(&found) {
                return Ok(found);
            }
            tokio::time::sleep(delay).await;
            delay = (delay * 3 / 2).min(Duration::from_millis(500));
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if *self.exited.get_mut() {
            return;
        }
        // A shell with job control puts its jobs into groups of their own; a hangup reaches them too.
        self.session.signal(if self.tty { Signal::SIGHUP } else { Signal::SIGTERM }, self.tty);
        let session = self.session.clone();
        let _ = std::thread::Builder::new().spawn(move || {
            std::thread::sleep(GRACE_PERIOD);
            session.signal(Signal::SIGKILL, false);
        });
    }
}

impl Session {
    /// Signals the leader's group, or the whole session. A process ID alone could have been reused.
    fn signal(&self, signal: Signal, whole_session: bool) {
        let Some(leader) = self.leader else { return };
        for entry in std::fs::read_dir("/proc").into_iter().flatten().flatten() {
            let Some(pid) = entry.file_name().to_str().and_then(|name| name.parse().ok()) else { continue };
            let process = Some(Pid::from_raw(pid));
            let owner =
                if whole_session { nix::unistd::getsid(process) } else { nix::unistd::getpgid(process) };
            if owner == Ok(Pid::from_raw(leader)) && is_in_container(pid, &self.container) {
                let _ = kill(Pid::from_raw(pid), signal);
            }
        }
    }
}

/// Whether a process belongs to the container with this ID.
pub(crate) fn is_in_container(pid: i32, container: &str) -> bool {
    std::fs::read_to_string(format!("/proc/{pid}/cgroup")).is_ok_and(|groups| groups.contains(container))
}
