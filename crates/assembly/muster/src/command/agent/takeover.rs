//! What `muster agent join` says about a takeover.

use cli_base::output::sanitize;
use host_proto::join::handover::{HandoverReport, ProjectOutcome};

pub(super) const HINT: &str = "If its server is lost, let the new one take it over; no container restarts. Where you use the \
    new server, not here, get the join command from one of these:\n  \
    muster hosts add --recovery-file FILE\n  \
    muster hosts add --take-over\n\
    To give up what it serves instead: muster agent leave --remove-containers";

pub(super) fn describe(report: &HandoverReport) -> String {
    if !report.awaited.is_empty() {
        return format!(
            "Its containers keep running. The takeover ends once these hosts have joined with --take-over too: {}",
            sanitize(&report.awaited.join(", "))
        );
    }
    let mut lines = vec!["Its containers keep running.".to_owned()];
    for project in &report.projects {
        let (outcome, label) = match project.outcome {
            ProjectOutcome::Recorded => ("imported from its record", "lost"),
            ProjectOutcome::Rebuilt => ("rebuilt from its containers", "lost"),
            ProjectOutcome::Unmanaged => ("not imported; see muster approve", "reason"),
        };
        lines.push(format!("project/{} {outcome}", sanitize(&project.name)));
        lines.extend(project.notes.iter().map(|note| format!("  {label}: {}", sanitize(note))));
    }
    if !report.lost.is_empty() {
        lines.push("Lost with the server:".to_owned());
        lines.extend(report.lost.iter().map(|line| format!("  {}", sanitize(line))));
    }
    lines.join("\n")
}
