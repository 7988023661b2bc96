//! Runs the Collector that is installed on this machine under `muster supervisor`, as a child process.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use control_plane::dev::demo::COLLECTOR;
use serde_json::json;
use tokio::process::Command;
use tokio::sync::watch;

/// Runs its arguments, and terminates their process group when its standard input closes. The supervisor therefore
/// stops with `muster dev`, even if that is killed.
const UNTIL_EOF: &str = r#"exec 3<&0; (read -r _ <&3; kill 0) & exec "$0" "$@" 3<&- </dev/null"#;

/// The Collector in `PATH`, if any.
pub(super) fn find() -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let search = |name| std::env::split_paths(&path).map(|dir| dir.join(name)).find(|file| file.is_file());
    std::path::absolute(["otelcol-contrib", "otelcol"].into_iter().find_map(search)?).ok()
}

/// Starts the supervisor, which runs until `stopped` is set. Its settings, state and log are in `dir`.
pub(super) fn start(
    executable: &Path,
    (url, token): (&str, &str),
    dir: &Path,
    mut stopped: watch::Receiver<bool>,
) -> std::io::Result<()> {
    let dir = std::path::absolute(dir)?;
    std::fs::create_dir_all(&dir)?;
    // The supervisor expands `$` in its settings.
    let literal = |path: &Path| path.to_string_lossy().replace('$', "$$");
    let settings = json!({
        "server": {
            "endpoint": url.replacen("http", "ws", 1),
            "headers": { "Authorization": format!("Bearer {token}") },
        },
        "capabilities": {
            "accepts_remote_config": true,
            "accepts_restart_command": true,
            "reports_available_components": true,
        },
        "agent": {
            "executable": literal(executable),
            // Root would otherwise switch to a user who cannot read the data directory.
            "run_as": nix::unistd::geteuid().to_string(),
            "description": { "identifying_attributes": { "service.name": COLLECTOR.name } },
        },
        "allow": { "samples": true },
        "storage": { "directory": literal(&dir.join("storage")) },
    });
    let (settings_file, log_file) = (dir.join("supervisor.yaml"), dir.join("supervisor.log"));
    super::write_secret(&settings_file, &format!("{settings:#}\n"))?;
    let log = File::create(&log_file)?;
    let mut child = Command::new("/bin/sh")
        .args(["-c", UNTIL_EOF])
        .arg(std::env::current_exe()?)
        .args(["supervisor", "--config"])
        .arg(settings_file)
        .process_group(0)
        .stdin(Stdio::piped())
        .stdout(log.try_clone()?)
        .stderr(log)
        .spawn()?;
    let lifeline = child.stdin.take();
    tokio::spawn(async move {
        tokio::select! {
            _ = child.wait() => tracing::warn!("the Collector's supervisor has exited; see {}", log_file.display()),
            _ = stopped.changed() => {}
        }
        drop(lifeline);
        let _ = child.wait().await;
    });
    Ok(())
}
