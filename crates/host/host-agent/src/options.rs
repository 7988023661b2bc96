//! The agent's paths and settings. All are configurable, so that two agents can share a machine.

use std::path::{Path, PathBuf};

/// The directories and sockets of one agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    /// The identity: `/etc/5050/agent.json` (JOIN-5).
    pub identity: PathBuf,
    /// Persistent data: `/var/lib/5050`.
    pub data_dir: PathBuf,
    /// Runtime data, in memory: `/run/5050`.
    pub run_dir: PathBuf,
    /// The container engine's socket: `/var/run/docker.sock`.
    pub docker: PathBuf,
    /// The machine id file: `/etc/machine-id`.
    pub machine_id: PathBuf,
    /// The address pool for all networks of all hosts, such as `10.208.0.0/12`.
    pub network_range: String,
    /// Host directories that services may mount, including their subdirectories.
    pub allow_host_paths: Vec<PathBuf>,
    /// The `nft` command line, including any wrapper.
    pub nft: Vec<String>,
    /// The command that starts netd if it is not running; `None` if a supervisor such as systemd does.
    pub netd_command: Option<Vec<String>>,
    /// The installed binary, which an upgrade replaces; `None` if the agent is part of another program.
    pub program: Option<PathBuf>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            identity: "/etc/5050/agent.json".into(),
            data_dir: "/var/lib/5050".into(),
            run_dir: "/run/5050".into(),
            docker: "/var/run/docker.sock".into(),
            machine_id: "/etc/machine-id".into(),
            network_range: "10.208.0.0/12".to_owned(),
            allow_host_paths: Vec::new(),
            nft: vec!["nft".to_owned()],
            netd_command: None,
            program: None,
        }
    }
}

/// One setting of the `muster agent` commands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Setting {
    /// The command-line flag, such as `--data-dir`.
    pub flag: &'static str,
    /// The environment variable, such as `MUSTER_AGENT_DATA_DIR`.
    pub variable: &'static str,
    /// Multiple values are comma-separated; empty if there are none.
    pub value: String,
    /// Whether the value is the default.
    pub is_default: bool,
}

impl Options {
    /// The ingress's access log.
    pub(crate) fn access_log(&self) -> PathBuf {
        self.data_dir.join("access.log")
    }

    /// Returns the flags that make another `muster agent` command address the same agent.
    pub fn settings(&self) -> Vec<Setting> {
        let defaults = Self::default();
        let path = |path: &Path| path.display().to_string();
        let paths = |all: &[PathBuf]| all.iter().map(|item| path(item)).collect::<Vec<_>>().join(",");
        let all = [
            ("--identity", "MUSTER_AGENT_IDENTITY", path(&self.identity), path(&defaults.identity)),
            ("--data-dir", "MUSTER_AGENT_DATA_DIR", path(&self.data_dir), path(&defaults.data_dir)),
            ("--run-dir", "MUSTER_AGENT_RUN_DIR", path(&self.run_dir), path(&defaults.run_dir)),
            ("--docker", "MUSTER_AGENT_DOCKER", path(&self.docker), path(&defaults.docker)),
            (
                "--network-range",
                "MUSTER_AGENT_NETWORK_RANGE",
                self.network_range.clone(),
                defaults.network_range.clone(),
            ),
            (
                "--allow-host-path",
                "MUSTER_AGENT_ALLOW_HOST_PATHS",
                paths(&self.allow_host_paths),
                paths(&defaults.allow_host_paths),
            ),
        ];
        let setting = |(flag, variable, value, defaults)| {
            let is_default = value == defaults;
            Setting { flag, variable, value, is_default }
        };
        all.map(setting).into()
    }

    /// The file whose existence permits host access.
    pub fn host_access_file(&self) -> PathBuf {
        self.identity.with_extension("host-access")
    }

    /// The identity of a host that has left its server and kept its containers, without its tokens.
    pub fn left_identity(&self) -> PathBuf {
        self.identity.with_extension("left")
    }

    /// The public keys that may sign an upgrade.
    pub fn upgrade_keys_file(&self) -> PathBuf {
        self.identity.with_extension("upgrade-keys")
    }

    /// The last upgrade and its result.
    pub fn upgrade_record(&self) -> PathBuf {
        self.data_dir.join("upgrade.json")
    }

    /// The encrypted copy of the last desired state (STATE-3).
    pub fn cache(&self) -> PathBuf {
        self.data_dir.join("state.cache")
    }

    /// Exists while the server refuses this machine. It keeps netd out of the mesh, also after a reboot.
    pub fn refused_marker(&self) -> PathBuf {
        self.data_dir.join("refused")
    }

    /// The record of pulled images (R43).
    pub fn images(&self) -> PathBuf {
        self.data_dir.join("images.json")
    }

    /// The directory with what the agent remembers about containers and volumes.
    pub fn markers(&self) -> PathBuf {
        self.data_dir.join("markers")
    }

    /// The directory with the records that it keeps for the server.
    pub fn records(&self) -> PathBuf {
        self.data_dir.join("records")
    }

    /// The directory with the logs of removed containers.
    pub fn log_archive(&self) -> PathBuf {
        self.data_dir.join("logs")
    }

    /// The directory of files mounted into containers.
    pub fn files(&self) -> PathBuf {
        self.data_dir.join("files")
    }

    /// The directory of secrets mounted into containers; never on disk.
    pub fn secrets(&self) -> PathBuf {
        self.run_dir.join("secrets")
    }

    /// netd's control socket.
    pub fn netd_socket(&self) -> PathBuf {
        self.run_dir.join("netd.sock")
    }

    /// The running agent's status file.
    pub fn status(&self) -> PathBuf {
        self.run_dir.join("agent.status")
    }

    /// Reads the machine id, trimmed.
    ///
    /// # Errors
    /// If the file cannot be read or is empty.
    pub fn read_machine_id(&self) -> std::io::Result<String> {
        let text = std::fs::read_to_string(&self.machine_id)?;
        let text = text.trim();
        if text.is_empty() {
            return Err(std::io::Error::other(
                "it is empty; generate one with systemd-machine-id-setup or dbus-uuidgen",
            ));
        }
        Ok(text.to_owned())
    }
}

/// Creates a directory with mode 0700.
pub(crate) fn create_private_dir(path: &Path) -> std::io::Result<()> {
    use std::os::unix::fs::DirBuilderExt as _;
    std::fs::DirBuilder::new().recursive(true).mode(0o700).create(path)
}
