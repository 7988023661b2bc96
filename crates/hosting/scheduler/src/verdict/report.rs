//! Words for what a host reports about a container.

use host_proto::report::{ReplicaReport, ReplicaState};

pub(super) fn timeout_reason(report: &ReplicaReport) -> String {
    let text = match report.state {
        ReplicaState::Unhealthy => return failure_reason(report),
        ReplicaState::Creating => {
            "its container was not created in time; the image pull may still be in progress"
        }
        _ => "it did not become healthy in time",
    };
    with_log_lines(last_error_or(report, text), report)
}

pub(super) fn last_error_or(report: &ReplicaReport, fallback: &str) -> String {
    match &report.last_error {
        Some(error) => error.clone(),
        None => fallback.to_owned(),
    }
}

/// Describes a replica that is unhealthy or has exited, with its last log lines.
pub(crate) fn failure_reason(report: &ReplicaReport) -> String {
    let text = match report.state {
        ReplicaState::Unhealthy => {
            format!("it is unhealthy: {}", last_error_or(report, "its health check is failing"))
        }
        _ => exit_reason(report),
    };
    with_log_lines(text, report)
}

fn exit_reason(report: &ReplicaReport) -> String {
    let mut text = if report.oom_killed {
        "it exceeded its memory limit and was OOM-killed".to_owned()
    } else {
        match report.exit_code {
            Some(code) => format!("it exited with code {code}"),
            None => "it exited".to_owned(),
        }
    };
    if report.restarts > 0 {
        text.push_str(&format!(" after {} restarts", report.restarts));
        if report.exit_code == Some(0) {
            text.push_str("; set restart: \"no\" if it is meant to run once");
        }
    }
    text
}

/// Appends the container's last log lines to a reason.
pub(super) fn with_log_lines(mut text: String, report: &ReplicaReport) -> String {
    for line in &report.last_log_lines {
        text.push_str("\n  ");
        text.push_str(line);
    }
    text
}
