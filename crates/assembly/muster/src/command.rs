//! Commands that act on this machine: `admin`, `agent`, `backup`, `restore`, `doctor`, `supervisor`, `uninstall`,
//! `completion` and `version`.

mod admin;
#[cfg(target_os = "linux")]
pub(crate) mod agent;
mod archive;
mod doctor;
pub(crate) mod recover;
mod supervisor;
#[cfg(target_os = "linux")]
mod uninstall;

pub(crate) use admin::admin;
#[cfg(target_os = "linux")]
pub(crate) use agent::agent;
pub(crate) use archive::{backup, restore};
use cli_base::failure::Failure;
use cli_base::output;
pub(crate) use doctor::doctor;
pub(crate) use supervisor::supervisor;
#[cfg(target_os = "linux")]
pub(crate) use uninstall::uninstall;

use crate::cli::CompletionArgs;

/// `muster agent`, on a platform without the host agent.
#[cfg(not(target_os = "linux"))]
pub(crate) fn agent(_args: crate::cli::agent::AgentArgs, _debug: bool) -> Result<(), Failure> {
    Err(Failure::usage("the host agent runs only on Linux")
        .hint("To add a Linux host, run: muster hosts add"))
}

/// `muster uninstall`, on a platform without systemd.
#[cfg(not(target_os = "linux"))]
pub(crate) fn uninstall(_role: crate::cli::uninstall::Role) -> Result<(), Failure> {
    Err(Failure::usage("Muster installs services only on Linux; here, delete the binary"))
}

/// `muster completion`.
pub(crate) fn completion(args: &CompletionArgs) -> Result<(), Failure> {
    let script = crate::completion::script(args.shell).map_err(|error| Failure::of(&error))?;
    output::line(&String::from_utf8_lossy(&script))
}

/// `muster version`.
pub(crate) fn version(format: cli_base::args::Format) -> Result<(), Failure> {
    let version = env!("CARGO_PKG_VERSION");
    let value = serde_json::json!({ "version": version });
    output::value(format, &value, || format!("muster {version}"), || vec![version.to_owned()])
}
