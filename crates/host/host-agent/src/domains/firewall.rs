//! Detects a ufw or firewalld configuration that blocks the ingress ports. The host's own checks cannot, because they
//! use loopback. Only the summaries are read, so the result is a hint and never stops an order.

mod summaries;

use std::io::ErrorKind;
use std::time::{Duration, SystemTime};

use host_proto::message::{CertFailed, CertFailure, CertIssued, HostFirewall};
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::summaries::{Summaries, hint};

const TIMEOUT: Duration = Duration::from_secs(120);
/// The exit code of `firewall-cmd` while firewalld is stopped.
const NOT_RUNNING: i32 = 252;
/// Both commands start Python, so they run rarely unless one of [`UFW_FILES`] changes.
const READ_INTERVAL: Duration = Duration::from_mins(1);
/// ufw writes its files before it loads the rules, so reading starts over with this delay after a change.
const FIRST_READ_DELAY: Duration = Duration::from_secs(2);
const UFW_FILES: [&str; 3] = ["/etc/ufw/ufw.conf", "/etc/ufw/user.rules", "/etc/default/ufw"];

/// Follows the firewalls of an ingress host in the background.
#[derive(Default)]
pub(super) struct Monitor {
    latest: Summaries,
    reading: JoinSet<Summaries>,
    read_at: Option<Instant>,
    delay: Duration,
    modified: [Option<SystemTime>; 3],
}

impl Monitor {
    /// Returns what blocks each port according to the latest reading, and starts another if one is due.
    pub(super) fn blockers(&mut self, ports: [u16; 2]) -> [Option<HostFirewall>; 2] {
        if let Some(Ok(summaries)) = self.reading.try_join_next() {
            self.latest = summaries;
        }
        let modified = UFW_FILES.map(|path| std::fs::metadata(path).and_then(|file| file.modified()).ok());
        if modified != self.modified {
            self.modified = modified;
            self.delay = Duration::ZERO;
        }
        if self.reading.is_empty() && self.read_at.is_none_or(|at| at.elapsed() >= self.delay) {
            self.read_at = Some(Instant::now());
            self.delay = (self.delay * 4).clamp(FIRST_READ_DELAY, READ_INTERVAL);
            self.reading.spawn(read_summaries());
        }
        ports.map(|port| self.latest.blocker(port))
    }
}

async fn read_summaries() -> Summaries {
    Summaries {
        ufw: output("ufw", &["status", "verbose"]).await.unwrap_or_default(),
        firewalld: output("firewall-cmd", &["--list-all-zones"]).await.unwrap_or_default(),
    }
}

/// Logs a firewall that blocks the HTTP or HTTPS port, and adds it to the reason of a failed order.
pub(super) async fn explain(
    mut result: Result<CertIssued, CertFailed>,
    ports: [u16; 2],
) -> Result<CertIssued, CertFailed> {
    if let Ok(Some(hint)) = find(ports).await {
        tracing::warn!("{hint}");
        if let Err(failure) = &mut result
            && failure.code != CertFailure::RateLimited
        {
            failure.message = format!("{hint}. {}", failure.message);
        }
    }
    result
}

/// Returns a hint that names the firewall blocking one of these ports and the command that opens it.
/// Fails if a firewall could not be checked.
pub(crate) async fn find(ports: [u16; 2]) -> Result<Option<String>, String> {
    let (ufw, firewalld) =
        tokio::join!(output("ufw", &["status", "verbose"]), output("firewall-cmd", &["--list-all"]));
    match hint(ufw.as_deref().unwrap_or_default(), firewalld.as_deref().unwrap_or_default(), ports) {
        None => ufw.and(firewalld).map(|_| None),
        found => Ok(found),
    }
}

/// Runs a firewall's command. The output is empty if that firewall is not installed or not running.
pub(crate) async fn output(program: &str, args: &[&str]) -> Result<String, String> {
    let output =
        tokio::process::Command::new(program).args(args).env("LC_ALL", "C").kill_on_drop(true).output();
    let cause = match tokio::time::timeout(TIMEOUT, output).await {
        Ok(Ok(done)) if done.status.success() => {
            return Ok(String::from_utf8_lossy(&done.stdout).into_owned());
        }
        Ok(Ok(done)) if done.status.code() == Some(NOT_RUNNING) => return Ok(String::new()),
        Ok(Err(error)) if error.kind() == ErrorKind::NotFound => return Ok(String::new()),
        Ok(Ok(done)) => {
            format!("failed ({}): {:.200}", done.status, String::from_utf8_lossy(&done.stderr).trim())
        }
        Ok(Err(error)) => format!("cannot be run: {error}"),
        Err(_) => format!("timed out after {} s", TIMEOUT.as_secs()),
    };
    Err(format!("`{program} {}` {cause}", args.join(" ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_command_that_fails_or_hangs_is_no_evidence() {
        assert_eq!(output("no-such-firewall", &[]).await.unwrap(), "");
        assert_eq!(output("sh", &["-c", "exit 252"]).await.unwrap(), "");
        assert!(
            output("sh", &["-c", "echo needs root >&2; exit 1"]).await.unwrap_err().ends_with("needs root")
        );
        tokio::time::pause();
        assert!(output("sleep", &["600"]).await.unwrap_err().contains("timed out"));
    }
}
