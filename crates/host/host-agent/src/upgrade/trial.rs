//! Trial run of a staged binary. The old agent is its parent process, so a rollback does not depend on the new agent.

use std::fs::File;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::time::Duration;

use host_proto::upgrade::{UpgradePhase, UpgradeStatus};
use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout};

use super::{UpgradeRecord, stage};
use crate::options::Options;
use crate::run::{RunError, lock};

/// Set in the environment of the agent on trial.
const ON_TRIAL: &str = "MUSTER_AGENT_ON_TRIAL";
/// How long the new agent must stay connected.
const STABLE_PERIOD: Duration = Duration::from_secs(10);
/// Timeout for the new agent to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// What the process does after `resume_upgrade`.
pub(crate) enum Startup {
    /// Runs the agent, with the status of the last upgrade.
    Run(Option<UpgradeStatus>),
    /// Exits, because shutdown was requested.
    Exit,
}

/// Whether this process runs a staged binary, which is not installed yet.
pub(crate) fn is_on_trial() -> bool {
    std::env::var_os(ON_TRIAL).is_some()
}

/// Replaces this process with the installed binary. Returns only if that fails.
pub(crate) fn restart(program: &Path) -> RunError {
    let source = std::process::Command::new(program).args(std::env::args_os().skip(1)).exec();
    RunError::File { path: program.to_owned(), source }
}

/// Completes an unfinished upgrade before the agent starts. After a successful trial it does not return.
pub(crate) async fn resume_upgrade(
    options: &Options,
    shutdown: impl Future<Output = ()>,
) -> Result<Startup, RunError> {
    let Some(mut record) = UpgradeRecord::load(options) else { return Ok(Startup::Run(None)) };
    let unfinished = !record.status.phase.is_final() && !is_on_trial();
    let Some(program) = options.program.as_deref().filter(|_| unfinished) else {
        return Ok(Startup::Run(Some(record.status)));
    };
    let _lock = lock(options, "upgrade.lock")?;
    let (first_attempt, mut stopped) = (!record.tried, false);
    let result = match first_attempt {
        true => {
            let shutdown = async {
                shutdown.await;
                stopped = true;
            };
            run_trial(options, program, &mut record, shutdown).await
        }
        false => recover(program, &record).await,
    };
    record.status.phase = if result.is_ok() { UpgradePhase::Upgraded } else { UpgradePhase::RolledBack };
    record.status.error = result.err();
    if let Err(error) = record.save(options) {
        tracing::warn!("cannot record the result of the upgrade: {error}");
    }
    match &record.status.error {
        None if first_attempt => return Err(restart(program)),
        None => {}
        Some(error) => tracing::error!("upgrade rolled back: {error}"),
    }
    stage::discard(options);
    Ok(if stopped { Startup::Exit } else { Startup::Run(Some(record.status)) })
}

async fn run_trial(
    options: &Options,
    program: &Path,
    record: &mut UpgradeRecord,
    shutdown: impl Future<Output = ()>,
) -> Result<(), String> {
    let staged = stage::staged_path(program);
    record.tried = true;
    record.save(options).map_err(|error| format!("cannot record the upgrade: {error}"))?;
    tracing::info!("starting {} on trial", staged.display());
    let mut command = Command::new(&staged);
    command
        .args(std::env::args_os().skip(1))
        .env(ON_TRIAL, "1")
        .process_group(0)
        .stdin(std::process::Stdio::null());
    let mut child = command.spawn().map_err(|error| format!("cannot start the new agent: {error}"))?;
    let pid = child.id().and_then(|id| i32::try_from(id).ok()).ok_or("the new agent has no process ID")?;
    record.child = start_time(pid).map(|time| (pid, time));
    let _ = record.save(options);
    let time_limit = Duration::from_millis(record.request.confirm_timeout_ms.min(3_600_000));
    let connected = tokio::select! {
        status = child.wait() => Err(match status {
            Ok(status) => format!("the new agent crashed ({status}); see the host's journal"),
            Err(error) => format!("cannot watch the new agent: {error}"),
        }),
        result = until_stable(options, pid, time_limit) => result,
        () = shutdown => Err("the agent was stopped during the upgrade".to_owned()),
    };
    // An agent that connected and then hung does not stop when it is asked to.
    let clean =
        stop(&mut child, pid, if connected.is_ok() { STOP_TIMEOUT } else { Duration::from_secs(2) }).await;
    connected?;
    if !clean {
        return Err("the new agent connected, but then stopped responding".to_owned());
    }
    install(&staged, program).map_err(|error| format!("cannot replace {}: {error}", program.display()))?;
    tracing::info!("installed the new agent as {}", program.display());
    Ok(())
}

/// Waits until the agent has been connected for `STABLE_PERIOD`, on a connection that started within `time_limit`.
async fn until_stable(options: &Options, pid: i32, time_limit: Duration) -> Result<(), String> {
    let deadline = Instant::now() + time_limit;
    let mut connection: Option<(String, Instant)> = None;
    loop {
        sleep(POLL_INTERVAL).await;
        let running = crate::status(options).ok().and_then(|it| it.running);
        let running = running.filter(|it| i64::from(it.pid) == i64::from(pid)).unwrap_or_default();
        connection = connection.filter(|(since, _)| running.online && *since == running.since);
        match &connection {
            Some((_, connected_at)) if connected_at.elapsed() >= STABLE_PERIOD => return Ok(()),
            Some(_) => {}
            None if Instant::now() >= deadline => {
                let reason = running.reason.map(|reason| format!(": {reason}")).unwrap_or_default();
                return Err(format!(
                    "the new agent did not connect within {} s{reason}",
                    time_limit.as_secs()
                ));
            }
            None => connection = running.online.then(|| (running.since, Instant::now())),
        }
    }
}

/// Ends the child and its process group. Returns whether it exited cleanly in time.
async fn stop(child: &mut Child, pid: i32, time_limit: Duration) -> bool {
    if child.id().is_some() {
        let _ = kill(Pid::from_raw(pid), Signal::SIGTERM);
    }
    let clean = matches!(timeout(time_limit, child.wait()).await, Ok(Ok(status)) if status.success());
    let _ = killpg(Pid::from_raw(pid), Signal::SIGKILL);
    let _ = timeout(STOP_TIMEOUT, child.wait()).await;
    clean
}

fn install(staged: &Path, program: &Path) -> io::Result<()> {
    // Only a convenience for a manual rollback.
    let previous = program.with_added_extension("previous");
    let _ = std::fs::remove_file(&previous);
    let _ = std::fs::hard_link(program, &previous);
    std::fs::rename(staged, program)?;
    let _ = program.parent().map(|directory| File::open(directory)?.sync_all());
    Ok(())
}

/// Resolves a trial that was interrupted by the parent's death or a power loss.
async fn recover(program: &Path, record: &UpgradeRecord) -> Result<(), String> {
    if let Some((pid, time)) = &record.child
        && start_time(*pid).as_ref() == Some(time)
    {
        let _ = killpg(Pid::from_raw(*pid), Signal::SIGKILL);
        let deadline = Instant::now() + STOP_TIMEOUT;
        while start_time(*pid).is_some() && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
        }
    }
    match stage::matches_upgrade(program.to_owned(), &record.request).await {
        true => Ok(()),
        false => Err("the agent or its host restarted during the upgrade".to_owned()),
    }
}

/// Distinguishes a process from a later one with the same PID, by the boot id and field 22 of its `stat`.
fn start_time(pid: i32) -> Option<String> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let ticks = stat.rsplit_once(')')?.1.split_whitespace().nth(19)?;
    Some(format!("{} {ticks}", crate::machine::boot_id()))
}
