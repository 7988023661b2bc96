//! Detects a ufw or firewalld configuration that blocks the ingress ports. The host's own checks cannot, because they
//! use loopback. Only the summaries are read, so the result is a hint and never stops an order.

use std::io::ErrorKind;
use std::time::Duration;

use host_proto::message::{CertFailed, CertFailure, CertIssued};

const TIMEOUT: Duration = Duration::from_secs(120);
/// The exit code of `firewall-cmd` while firewalld is stopped.
const NOT_RUNNING: i32 = 252;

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

fn hint(ufw: &str, firewalld: &str, ports: [u16; 2]) -> Option<String> {
    let blocked_ports = |blocks: fn(&str, u16) -> bool, summary| {
        let blocked: Vec<_> = ports.iter().filter(|it| blocks(summary, **it)).map(u16::to_string).collect();
        (!blocked.is_empty()).then(|| blocked.join(","))
    };
    if let Some(ports) = blocked_ports(ufw_blocks, ufw) {
        return Some(format!("ufw on the ingress host blocks port {ports}; run `ufw allow {ports}/tcp`"));
    }
    let ports = blocked_ports(firewalld_blocks, firewalld)?;
    let add: Vec<_> = ports.split(',').map(|port| format!("--add-port={port}/tcp")).collect();
    Some(format!(
        "firewalld on the ingress host blocks port {ports}; run `firewall-cmd --permanent {}` and reload it",
        add.join(" ")
    ))
}

/// Whether a port specification such as `80`, `80,443/tcp` or `1-99/tcp` includes a TCP port.
fn includes(port_spec: &str, port: u16) -> bool {
    port_spec.trim_end_matches("/tcp").split(',').any(|range| {
        let (low, high) = range.split_once([':', '-']).unwrap_or((range, range));
        !port_spec.ends_with("/udp")
            && matches!((low.parse(), high.parse()), (Ok(low), Ok(high)) if (low..=high).contains(&port))
    })
}

/// The first rule for the port and all sources decides, and otherwise the default.
fn ufw_blocks(status: &str, port: u16) -> bool {
    let rule = |line: &str| {
        let (head, from) = line.split_once(" IN ").filter(|_| !line.contains("(v6)"))?;
        let (to, action) = head.rsplit_once(' ')?;
        let matches = to.split(' ').any(|port_spec| port_spec == "Anywhere" || includes(port_spec, port));
        (matches && from.trim_start().starts_with("Anywhere")).then_some(matches!(action, "DENY" | "REJECT"))
    };
    status.contains("Status: active")
        && status.lines().find_map(rule).unwrap_or_else(|| !status.contains("allow (incoming)"))
}

fn firewalld_blocks(zone: &str, port: u16) -> bool {
    let values =
        |name: &str| zone.lines().find_map(|it| it.trim().strip_prefix(name)).unwrap_or_default().split(' ');
    values("target:").any(|it| matches!(it, "default" | "DROP" | "REJECT" | "%%REJECT%%"))
        && !values("services:").any(|it| matches!((it, port), ("http", 80) | ("https", 443)))
        && !values("ports:").any(|it| includes(it, port))
}

#[cfg(test)]
mod tests {
    use super::*;

    const UFW: &str = "Status: active\nDefault: deny (incoming), allow (outgoing), deny (routed)\n\n\
        To                         Action      From\n22/tcp                     LIMIT IN    Anywhere\n";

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

    #[test]
    fn ufw_hint_lists_the_blocked_ports() {
        let hint = |rules: &str| hint(&format!("{UFW}{rules}"), "", [80, 443]).unwrap_or_default();
        assert!(hint("").ends_with("blocks port 80,443; run `ufw allow 80,443/tcp`"));
        assert!(
            hint("443  ALLOW IN  Anywhere\n80/tcp  ALLOW IN  10.0.0.0/8\n80/udp  ALLOW IN  Anywhere")
                .contains("port 80;")
        );
        assert!(hint("443/tcp  DENY IN  Anywhere\n1:999/tcp  ALLOW IN  Anywhere").contains("port 443;"));
        assert_eq!(hint("80,443/tcp (WWW Full)  ALLOW IN  Anywhere"), "");
        assert!(
            !ufw_blocks("Status: inactive\n", 80) && !ufw_blocks(&UFW.replace("deny (in", "allow (in"), 80)
        );
    }

    #[test]
    fn firewalld_hint_lists_the_blocked_ports() {
        let zone = |target, services, ports| {
            let zone =
                format!("public (active)\n  target: {target}\n  services: {services}\n  ports: {ports}\n");
            hint("", &zone, [80, 443]).unwrap_or_default()
        };
        assert!(zone("default", "ssh https", "").contains("--permanent --add-port=80/tcp`"));
        assert_eq!(zone("default", "http", "400-500/tcp") + &zone("ACCEPT", "", ""), "");
        assert_eq!(hint("", "", [80, 443]), None);
    }
}
