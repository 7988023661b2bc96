//! `muster doctor`: diagnoses a server and suggests fixes. The local checks are in `control_plane::doctor`; this module
//! adds the remote checks, if a server is configured.

use std::time::{Duration, SystemTime};

use cli_base::args::{Format, Global};
use cli_base::failure::{Failure, Kind};
use cli_base::runtime::runtime;
use cli_base::{context, output};
use control_plane::doctor::{DoctorOptions, Finding, State, run_checks};
use serde::Serialize;

use crate::cli::operations::DoctorArgs;
use crate::installed::DEFAULT_DATA_DIR;

/// Clock skew above this makes timestamps misleading.
const WARNING_CLOCK_SKEW: Duration = Duration::from_secs(30);
/// Clock skew above this makes new certificates and sessions appear not yet valid.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(300);

/// The output of `-o json`.
#[derive(Serialize)]
struct Report<'a> {
    ok: bool,
    checks: &'a [Finding],
}

/// `muster doctor`. Exit code 1 when a check failed.
pub(crate) fn doctor(args: &DoctorArgs, global: &Global) -> Result<(), Failure> {
    let mut findings = run_checks(&DoctorOptions {
        storage: args.storage.check(args.data_dir.clone().unwrap_or_else(|| DEFAULT_DATA_DIR.into()))?,
        is_data_dir_explicit: args.data_dir.is_some(),
        key_file: args.key_file.clone(),
        opamp_listen: args.opamp_listen.clone(),
        listen: args.listen.clone(),
        public_url: args.public_url.clone(),
        tls_cert: args.tls_cert.clone(),
    });
    findings.extend(check_server(args, global)?);
    report(&findings, args.output.format)
}

/// Prints the findings, and returns an error if any check failed.
pub(super) fn report(findings: &[Finding], format: Format) -> Result<(), Failure> {
    let failed = findings.iter().filter(|finding| finding.state == State::Failed).count();
    let report = Report { ok: failed == 0, checks: findings };
    let names =
        || findings.iter().filter(|one| one.state == State::Failed).map(|one| one.check.to_owned()).collect();
    output::value(format, &report, || table(findings), names)?;
    match failed {
        0 => Ok(()),
        1 => Err(Failure::new(Kind::Failed, "one check failed")),
        failed => Err(Failure::new(Kind::Failed, format!("{failed} checks failed"))),
    }
}

pub(super) fn table(findings: &[Finding]) -> String {
    let mut lines = Vec::new();
    for Finding { check, state, finding, advice } in findings {
        let label = match state {
            State::Ok => "ok",
            State::Warning => "warning",
            State::Failed => "FAILED",
            State::Skipped => "skipped",
        };
        lines.push(format!("{label:<8}  {check}: {finding}"));
        if !advice.is_empty() {
            lines.push(format!("          {advice}"));
        }
    }
    lines.join("\n")
}

/// Checks the server given by the flags, environment or context. Skipped if there is none.
fn check_server(args: &DoctorArgs, global: &Global) -> Result<Vec<Finding>, Failure> {
    let is_named = args.connection.url.is_some() || global.context.is_some();
    let client = match context::client(&args.connection, global) {
        Ok(client) => client,
        Err(failure) if is_named => return Err(failure),
        Err(_) => {
            return Ok(vec![Finding::skipped("server", "no server configured (use --url or muster login)")]);
        }
    };
    let base = client.base().to_owned();
    let sent_at = SystemTime::now();
    let advice =
        "check that the server is running, and its log; an untrusted certificate needs --fingerprint";
    match runtime()?.block_on(client.server_time()) {
        Err(error) => Ok(vec![Finding::failed("server", error.to_string(), advice)]),
        Ok(remote) => {
            let local = sent_at + sent_at.elapsed().unwrap_or_default() / 2;
            Ok(vec![Finding::ok("server", format!("{base} answers")), check_clock(local, remote)])
        }
    }
}

fn check_clock(local: SystemTime, remote: SystemTime) -> Finding {
    let check = "clock";
    let skew = local.duration_since(remote).unwrap_or_else(|error| error.duration());
    // The `Date` header has a resolution of one second.
    let finding = format!("clock skew between this machine and the server is {} s", skew.as_secs());
    let advice = "synchronize both clocks with chrony or systemd-timesyncd";
    match skew {
        skew if skew > MAX_CLOCK_SKEW => Finding::failed(check, finding, advice),
        skew if skew > WARNING_CLOCK_SKEW => Finding::warning(check, finding, advice),
        _ => Finding::ok(check, "the clock is in sync with the server"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_skew_is_reported_in_both_directions() {
        let now = SystemTime::now();
        for (skew, state) in [(2, State::Ok), (60, State::Warning), (3600, State::Failed)] {
            let other = now + Duration::from_secs(skew);
            assert_eq!((check_clock(now, other).state, check_clock(other, now).state), (state, state));
        }
    }
}
