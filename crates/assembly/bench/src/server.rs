//! Starts the servers under test: Muster with a fresh data directory, and the baseline, an opamp-go server. Each is
//! stopped and its files are removed on drop.

use std::{
    fs::{self, File},
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context, bail};
use serde::Deserialize;

use super::process::kill_with_parent;

/// A server child process.
#[derive(Debug)]
pub(super) struct Server {
    child: Child,
    folder: PathBuf,
    /// The OpAMP endpoint.
    pub(super) opamp: String,
    /// The URL of Muster's console.
    pub(super) console: String,
    pub(super) token: Option<String>,
    pub(super) ca: Option<PathBuf>,
    /// URL and password of the API, if it has one.
    pub(super) api: Option<(String, String)>,
    /// The baseline server's endpoint for triggering a push.
    pub(super) control: Option<String>,
}

/// What `muster server --ready-file` writes.
#[derive(Debug, Deserialize)]
struct ReadyFile {
    opamp: String,
    console: String,
    admin_password: Option<String>,
    enrolment_token: Option<String>,
    ca_file: Option<PathBuf>,
}

const START_TIMEOUT: Duration = Duration::from_secs(60);

impl Server {
    /// Starts `muster server` on loopback, on ephemeral ports.
    pub(super) fn muster(program: &Path, tls: bool) -> anyhow::Result<Self> {
        let ephemeral = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let server = Self::launch(program, [ephemeral; 2], |command| {
            command.args((!tls).then_some("--insecure-http"));
        })?;
        server.wait_until_ready()
    }

    /// Starts `muster server` on these OpAMP and console addresses, without waiting for it.
    pub(super) fn launch(
        program: &Path,
        [opamp, console]: [SocketAddr; 2],
        configure: impl FnOnce(&mut Command),
    ) -> anyhow::Result<Self> {
        let folder = temporary_folder()?;
        let mut command = Command::new(program);
        command.args(["server", "--opamp-listen", &opamp.to_string(), "--listen", &console.to_string()]);
        command.arg("--data-dir").arg(folder.join("data")).arg("--ready-file").arg(folder.join("ready.json"));
        // Unset these, so that simulated agents never enrol in a real installation configured in the environment.
        for name in ["DATABASE_URL", "BLOB_STORE", "KEY_FILE", "CLUSTER_LISTEN", "CLUSTER_ADVERTISE"] {
            command.env_remove(format!("MUSTER_{name}"));
        }
        configure(&mut command);
        Self::start(command, folder)
    }

    /// Waits until a launched server listens.
    pub(super) fn wait_until_ready(mut self) -> anyhow::Result<Self> {
        let file = self.folder.join("ready.json");
        let text = self.wait_for(|_| fs::read_to_string(&file).ok())?;
        let ready: ReadyFile = serde_json::from_str(&text).context("invalid ready file")?;
        self.opamp = ready.opamp;
        self.console.clone_from(&ready.console);
        self.token = ready.enrolment_token;
        self.ca = ready.ca_file;
        self.api = ready.admin_password.map(|password| (ready.console, password));
        Ok(self)
    }

    /// Sends SIGKILL.
    pub(super) fn kill(&mut self) {
        let _ = self.child.kill();
    }

    /// Waits until the process has exited, for at most `limit`.
    pub(super) fn await_exit(&mut self, limit: Duration) {
        let end = Instant::now() + limit;
        while matches!(self.child.try_wait(), Ok(None)) && Instant::now() < end {
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Starts the baseline server. With `pushes`, it tracks its connections; otherwise it keeps no state.
    pub(super) fn baseline(program: &Path, tls: bool, pushes: bool) -> anyhow::Result<Self> {
        let (mut command, folder) = (Command::new(program), temporary_folder()?);
        let ca = tls.then(|| folder.join("certificate.pem"));
        if let Some(file) = &ca {
            command.arg("-tls").arg(file);
        }
        command.args(pushes.then_some("-push=127.0.0.1:0"));
        let mut server = Self::start(command, folder)?;
        let address = |name: &'static str| {
            move |log: &str| {
                let (_, rest) = log.split_once(name)?;
                rest.split_once('\n').map(|(address, _)| address.trim().to_owned())
            }
        };
        if pushes {
            server.control = Some(format!("http://{}", server.wait_for(address("pushing on "))?));
        }
        let scheme = if tls { "https" } else { "http" };
        server.opamp = format!("{scheme}://{}/v1/opamp", server.wait_for(address("listening on "))?);
        server.ca = ca;
        Ok(server)
    }

    /// Starts any other server and waits until it has logged `ready`.
    pub(super) fn start_until_logged(command: Command, ready: &str) -> anyhow::Result<Self> {
        let mut server = Self::start(command, temporary_folder()?)?;
        server.wait_for(|log| log.contains(ready).then(String::new))?;
        Ok(server)
    }

    /// Muster's data directory.
    pub(super) fn data(&self) -> PathBuf {
        self.folder.join("data")
    }

    /// A private directory that is removed with the server.
    pub(super) fn folder(&self) -> &Path {
        &self.folder
    }

    pub(super) fn pid(&self) -> u32 {
        self.child.id()
    }

    fn start(command: Command, folder: PathBuf) -> anyhow::Result<Self> {
        let log = File::create(folder.join("log"))?;
        let program = command.get_program().to_owned();
        let child = kill_with_parent(&command)?
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
            .with_context(|| format!("cannot start {}", program.display()))?;
        Ok(Self {
            child,
            folder,
            opamp: String::new(),
            console: String::new(),
            token: None,
            ca: None,
            api: None,
            control: None,
        })
    }

    /// Polls until `probe`, which is given the log, returns a value.
    fn wait_for(&mut self, probe: impl Fn(&str) -> Option<String>) -> anyhow::Result<String> {
        let end = Instant::now() + START_TIMEOUT;
        loop {
            let log = fs::read_to_string(self.folder.join("log")).unwrap_or_default();
            if let Some(text) = probe(&log) {
                return Ok(text);
            }
            if let Some(status) = self.child.try_wait()? {
                bail!("the server exited at startup ({status}): {log}");
            }
            if Instant::now() > end {
                bail!("the server was not ready after {} s: {log}", START_TIMEOUT.as_secs());
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = fs::remove_dir_all(&self.folder);
    }
}

/// Creates a directory that only this user can access, because it will hold the server's credentials.
pub(super) fn temporary_folder() -> anyhow::Result<PathBuf> {
    use std::os::unix::fs::DirBuilderExt;
    let folder = std::env::temp_dir().join(format!("muster-bench-{:016x}", getrandom::u64()?));
    fs::DirBuilder::new()
        .mode(0o700)
        .create(&folder)
        .with_context(|| format!("cannot create {}", folder.display()))?;
    Ok(folder)
}
