//! Registers shell completion and answers its requests.

use std::io;

use clap_complete::Shell;
use clap_complete::env::{CompleteEnv, Shells};

use crate::cli::Cli;

/// Set by the calling shell to its own name.
const COMPLETE_ENV: &str = "MUSTER_COMPLETE";

/// Handles a completion request from a shell and exits. Returns if there is no request.
pub(crate) fn handle_request() {
    CompleteEnv::with_factory(Cli::full_command).var(COMPLETE_ENV).complete();
}

/// The script that registers completion with a shell.
pub(crate) fn script(shell: Shell) -> io::Result<Vec<u8>> {
    let shells = Shells::builtins();
    let name = shell.to_string();
    let shell =
        shells.completer(&name).ok_or_else(|| io::Error::other(format!("unsupported shell {name}")))?;
    let mut script = Vec::new();
    shell.write_registration(COMPLETE_ENV, "muster", "muster", &program(), &mut script)?;
    Ok(script)
}

/// The binary as it was invoked. A name found on `PATH` stays unresolved, so that completion survives upgrades.
fn program() -> String {
    let invoked = std::env::args_os().next().unwrap_or_else(|| "muster".into());
    let path = std::path::PathBuf::from(invoked);
    let is_path = path.components().count() > 1;
    let path = if is_path { std::path::absolute(&path).unwrap_or(path) } else { path };
    path.to_string_lossy().into_owned()
}
