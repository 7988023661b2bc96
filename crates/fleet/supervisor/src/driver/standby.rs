//! Shortens the telemetry gap of a restart. The next Collector is started while the old one still runs, with a FIFO as
//! its configuration file. It loads and initialises its binary, then blocks on the FIFO until the old one has exited.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use nix::sys::stat::Mode;
use tokio::io::AsyncWriteExt as _;
use tokio::net::unix::pipe;
use tokio::time::{sleep, timeout};

use super::agent::Run;
use super::launcher::{CONFIG, Launcher};
use crate::collector::CONFIG_FILE;
use crate::plan::LaunchPlan;

/// A Collector that takes longer to open its configuration is started the ordinary way.
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Standby {
    run: Run,
    path: PathBuf,
    fifo: pipe::Sender,
}

impl Standby {
    /// `None` if anything fails, because an ordinary start then works or reports the cause.
    pub(super) async fn start(launcher: &Launcher, plan: Arc<LaunchPlan>) -> Option<Self> {
        let path = launcher.storage.directory.join(CONFIG_FILE);
        let _ = std::fs::remove_file(&path);
        nix::unistd::mkfifo(&path, Mode::S_IRUSR | Mode::S_IWUSR).ok()?;
        let run = Run::spawn(launcher, plan, &launcher.agent_command(None, "{state_dir}"), None).ok()?;
        let opened = async {
            while run.events.is_empty() {
                if let Ok(fifo) = pipe::OpenOptions::new().open_sender(&path) {
                    return Some(fifo);
                }
                sleep(Duration::from_millis(5)).await;
            }
            None
        };
        let fifo = timeout(OPEN_TIMEOUT, opened).await.ok()??;
        Some(Self { run, path, fifo })
    }

    /// Hands over the configuration. Later reads, as after SIGHUP, find a link to the real file.
    pub(super) fn release(self, plan: &LaunchPlan) -> Option<Run> {
        let Self { run, path, mut fifo } = self;
        let body = plan.files.as_ref()?.get(CONFIG_FILE)?.clone();
        link_to_config(&path).ok()?;
        tokio::spawn(async move { fifo.write_all(&body).await });
        Some(run)
    }

    /// Ends the process. The running Collector may have been started from the same path, so the link is restored.
    pub(super) fn cancel(self) {
        let _ = link_to_config(&self.path);
    }
}

fn link_to_config(path: &Path) -> std::io::Result<()> {
    std::fs::remove_file(path)?;
    std::os::unix::fs::symlink(format!("{CONFIG}/{CONFIG_FILE}"), path)
}
