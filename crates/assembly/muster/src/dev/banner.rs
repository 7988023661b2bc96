//! What `muster dev` prints when it is ready.

use std::path::{Path, PathBuf};

use super::host;
use crate::server::BoundServer;

/// The lines that are known before the server listens.
pub(super) fn addresses(
    started: &BoundServer,
    data_dir: &Path,
    host: &Result<host::Options, String>,
) -> String {
    let first_start = started.app.first_start();
    let mut lines = vec![
        format!("Muster {} in development mode, on this machine only", env!("CARGO_PKG_VERSION")),
        format!("console   {}", started.addresses.console),
        format!("agents    {}", started.addresses.opamp),
    ];
    lines.push(match host {
        #[cfg(not(target_os = "linux"))]
        Ok(options) => match *options {},
        #[cfg(target_os = "linux")]
        Ok(options) => format!("host      this machine, with the engine at {}", options.docker.display()),
        Err(reason) => format!("host      none: {reason}"),
    });
    match &first_start.admin_password {
        Some(password) => {
            lines.push(format!("login     admin / {password}   (shown once)"));
        }
        None => lines.push(format!(
            "login     admin, as before; {} admin reset-login --data-dir {} resets the password",
            program(),
            data_dir.display()
        )),
    }
    if let Some(token) = &first_start.enrolment_token {
        lines.push(format!("token     {token}   (shown once; agents connect with it)"));
    }
    lines.join("\n")
}

/// The command that runs this binary from the current directory.
pub(super) fn program() -> String {
    let Ok(program) = std::env::current_exe() else { return "muster".to_owned() };
    let path = std::env::var_os("PATH").unwrap_or_default();
    let cwd = std::env::current_dir().unwrap_or_default();
    invocation(&program, &cwd, std::env::split_paths(&path))
}

/// The binary's name if `PATH` resolves to it, otherwise its path.
fn invocation(program: &Path, cwd: &Path, mut path: impl Iterator<Item = PathBuf>) -> String {
    // A shell runs the first match.
    let first = path.find_map(|dir| dir.join("muster").canonicalize().ok());
    match first {
        Some(first) if first == program => "muster".to_owned(),
        _ => program.strip_prefix(cwd).unwrap_or(program).display().to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binary_name_is_used_only_if_path_resolves_to_it() {
        let dir = tempfile::tempdir().unwrap();
        let cwd = dir.path().canonicalize().unwrap();
        let (built, path) = (cwd.join("target/quick/muster"), cwd.join("bin"));
        std::fs::create_dir_all(&path).unwrap();
        let command_for = |program: &Path, cwd: &Path| invocation(program, cwd, [path.clone()].into_iter());
        assert_eq!(command_for(&built, &cwd), "target/quick/muster");
        assert_eq!(command_for(&built, Path::new("/nowhere")), built.display().to_string());
        let installed = path.join("muster");
        std::fs::write(&installed, "").unwrap();
        assert_eq!(command_for(&installed, &cwd), "muster");
        assert_eq!(command_for(&built, &cwd), "target/quick/muster", "another one is installed");
    }
}
