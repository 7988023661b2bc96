//! The systemd units: network setup before the container engine (R41), netd and the agent. netd has its own unit, so
//! that stopping or upgrading the agent does not affect it. Containers belong to none of them (R39).

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use crate::options::{Options, Setting};

/// The three units, in the order in which they start.
pub const UNITS: [&str; 3] = ["muster-boot", "muster-netd", "muster-agent"];

/// Directory of the unit files.
const UNIT_DIR: &str = "/etc/systemd/system";
/// The proxy variables that `join` ran with. They may hold a password, and unit files are world-readable.
const PROXY_FILE: &str = "/etc/systemd/system/muster-agent.env";
/// Services that flush the ruleset when they start.
const FIREWALLS: &str =
    "nftables.service netfilter-persistent.service iptables.service firewalld.service ufw.service";
/// Exists if the machine runs systemd.
const SYSTEMD_MARKER: &str = "/run/systemd/system";

/// An error from installing or removing units.
#[derive(Debug, thiserror::Error)]
pub enum UnitError {
    /// A file cannot be written or removed.
    #[error("{}", path.display())]
    File {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// `systemctl` failed.
    #[error("`systemctl {arguments}` failed: {stderr}")]
    Systemctl {
        arguments: String,
        /// Its error output.
        stderr: String,
    },
}

/// Whether the machine runs systemd.
pub fn has_systemd() -> bool {
    Path::new(SYSTEMD_MARKER).exists()
}

/// Writes the units, enables and starts them.
///
/// # Errors
/// See [`UnitError`].
pub async fn install(program: &Path, options: &Options) -> Result<(), UnitError> {
    enable(program, options).await?;
    let [boot, netd, agent] = UNITS;
    // Restart, so that a second join with another binary takes effect.
    systemctl(&["restart", boot, netd, agent]).await
}

/// Like [`install`], but a netd that runs goes on serving. The agent replaces it if it is outdated.
///
/// # Errors
/// See [`UnitError`].
pub async fn install_beside_containers(program: &Path, options: &Options) -> Result<(), UnitError> {
    enable(program, options).await?;
    let [_, netd, agent] = UNITS;
    systemctl(&["start", netd]).await?;
    systemctl(&["restart", agent]).await
}

async fn enable(program: &Path, options: &Options) -> Result<(), UnitError> {
    for name in UNITS {
        let path = path_of(name);
        std::fs::write(&path, render_unit(name, program, options))
            .map_err(|source| UnitError::File { path, source })?;
    }
    save_proxy().map_err(|source| UnitError::File { path: PROXY_FILE.into(), source })?;
    systemctl(&["daemon-reload"]).await?;
    let [boot, netd, agent] = UNITS;
    systemctl(&["enable", "--quiet", boot, netd, agent]).await
}

/// Stops, disables and removes these units, skipping any that are not installed.
///
/// # Errors
/// See `UnitError`.
pub async fn remove(units: &[&str]) -> Result<(), UnitError> {
    let installed: Vec<&str> = units.iter().copied().filter(|name| path_of(name).exists()).collect();
    if installed.is_empty() || !has_systemd() {
        return Ok(());
    }
    systemctl(&[["disable", "--quiet", "--now"].as_slice(), &installed].concat()).await?;
    for name in installed {
        let path = path_of(name);
        // Only the agent has an environment file.
        let _ = std::fs::remove_file(path.with_extension("env"));
        std::fs::remove_file(&path).map_err(|source| UnitError::File { path, source })?;
    }
    systemctl(&["daemon-reload"]).await
}

fn save_proxy() -> io::Result<()> {
    let mut text = Vec::new();
    for name in outbound::proxy::VARIABLES.as_flattened() {
        if let Ok(value) = std::env::var(name) {
            writeln!(text, "{name}=\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\""))?;
        }
    }
    crate::atomic::replace(Path::new(PROXY_FILE), &[&text])
}

fn path_of(name: &str) -> PathBuf {
    Path::new(UNIT_DIR).join(format!("{name}.service"))
}

async fn systemctl(arguments: &[&str]) -> Result<(), UnitError> {
    let failed = |stderr: String| UnitError::Systemctl { arguments: arguments.join(" "), stderr };
    let output = tokio::process::Command::new("systemctl").args(arguments).output().await;
    let output = output.map_err(|error| failed(error.to_string()))?;
    if output.status.success() {
        return Ok(());
    }
    Err(failed(String::from_utf8_lossy(&output.stderr).trim().to_owned()))
}

fn render_unit(name: &str, program: &Path, options: &Options) -> String {
    let program = program.display();
    let environment = environment(options);
    match name {
        "muster-boot" => format!(
            "[Unit]\nDescription=Muster: the network of this host's containers, before there are any\n\
             After=local-fs.target {FIREWALLS}\nBefore=docker.service\n\n\
             [Service]\nType=oneshot\nRemainAfterExit=yes\n{environment}ExecStart={program} agent boot\n\n\
             [Install]\nWantedBy=multi-user.target\n"
        ),
        "muster-netd" => format!(
            "[Unit]\nDescription=Muster: names and ports of this host's containers\n\
             After=muster-boot.service\nBefore=docker.service\nStartLimitIntervalSec=0\n\n\
             [Service]\n{environment}ExecStart={program} agent netd\nRestart=always\nRestartSec=100ms\n\n\
             [Install]\nWantedBy=multi-user.target\n"
        ),
        _ => format!(
            "[Unit]\nDescription=Muster: the agent of this host\n\
             After=muster-netd.service network-online.target\nWants=muster-netd.service network-online.target\n\
             StartLimitIntervalSec=0\n\n\
             [Service]\n{environment}EnvironmentFile=-{PROXY_FILE}\n\
             ExecStart={program} agent run\nRestart=always\nRestartSec=2\nKillMode=process\n\n\
             [Install]\nWantedBy=multi-user.target\n"
        ),
    }
}

/// Renders the non-default settings as `Environment=` lines.
fn environment(options: &Options) -> String {
    let line = |it: Setting| format!("Environment={}={}\n", it.variable, it.value);
    options.settings().into_iter().filter(|it| !it.is_default).map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_set_only_non_default_variables_and_start_before_the_engine() {
        let program = Path::new("/usr/local/bin/muster");
        let default_unit = render_unit("muster-agent", program, &Options::default());
        assert!(
            default_unit.contains("\nExecStart=/usr/local/bin/muster agent run\n")
                && !default_unit.contains("Environment=")
        );
        let customized = Options {
            data_dir: "/data".into(),
            allow_host_paths: vec!["/srv".into(), "/mnt".into()],
            ..Options::default()
        };
        let netd = render_unit("muster-netd", program, &customized);
        // Published ports are refused while netd is down, so it restarts quickly and without limit.
        assert!(netd.contains("\nRestartSec=100ms\n") && netd.contains("\nStartLimitIntervalSec=0\n"));
        let boot = render_unit("muster-boot", program, &customized);
        assert!(boot.contains("\nBefore=docker.service\n"));
        assert!(boot.contains("\nEnvironment=MUSTER_AGENT_DATA_DIR=/data\n"));
        assert!(boot.contains("\nEnvironment=MUSTER_AGENT_ALLOW_HOST_PATHS=/srv,/mnt\n"));
    }
}
