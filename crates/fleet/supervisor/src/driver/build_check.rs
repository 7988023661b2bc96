//! Validates a configuration with a build that is not installed, for the plan of an upgrade. The build passes the same
//! signature check as an installation, and the running agent is not touched.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use agent_config::build_check::{CAPABILITY, ID_BYTES, Request, Response};
use agent_config::renames::{self, Modules};
use bytes::Bytes;
use opamp_client::{Client, PackageFetcher};
use opamp_proto::wire::{self, AgentCapabilities as Bit, Message as _};
use tempfile::TempDir;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::Driver;
use super::custom::send;
use super::launcher::Launcher;
use crate::plan::{Desired, LaunchPlan};
use crate::process::Event;
use crate::settings::Mode;
use crate::uplink::executable_in;

const DIRECTORY: &str = "build-check";
const CONFIG_DIRECTORY: &str = "build-check-config";
const MAX_QUEUED: usize = 8;
/// How long one request waits for the download.
const DOWNLOAD_WAIT: Duration = Duration::from_secs(10);
/// How long an unused build is kept, since a plan is usually made more than once.
const KEEP: Duration = Duration::from_mins(15);

pub(super) struct Job {
    id: Bytes,
    name: String,
    build: wire::PackageAvailable,
    /// With the executable that runs.
    desired: Desired,
    available: Modules,
}

struct Build {
    hash: Bytes,
    download: JoinSet<Result<PathBuf, String>>,
    executable: Option<PathBuf>,
    _directory: TempDir,
}

struct Checker {
    launcher: Arc<Launcher>,
    fetcher: Option<PackageFetcher>,
    build: Option<Build>,
}

/// Answers one request at a time.
pub(super) fn checker(
    launcher: Arc<Launcher>,
    client: Client,
    fetcher: Option<PackageFetcher>,
) -> mpsc::Sender<Job> {
    let (sender, mut jobs) = mpsc::channel::<Job>(MAX_QUEUED);
    for name in [DIRECTORY, CONFIG_DIRECTORY] {
        let _ = std::fs::remove_dir_all(launcher.storage.directory.join(name));
    }
    let mut checker = Checker { launcher, fetcher, build: None };
    tokio::spawn(async move {
        loop {
            match timeout(KEEP, jobs.recv()).await {
                Ok(Some(job)) => {
                    let id = job.id.clone();
                    let response = checker.check(job).await.encode_to_vec();
                    send(&client, CAPABILITY, "response", [&id[..], &response[..]].concat().into()).await;
                }
                Ok(None) => break,
                Err(_) => checker.build = None,
            }
        }
    });
    sender
}

impl Checker {
    async fn check(&mut self, job: Job) -> Response {
        let executable = match self.executable(job.name, job.build).await {
            Ok(Some(executable)) => executable,
            Ok(None) => return Response { is_pending: true, ..Response::default() },
            Err(reason) => {
                self.build = None;
                return Response { build_error: Some(reason), ..Response::default() };
            }
        };
        let launcher = &self.launcher;
        let old = listed(launcher, &job.desired.executable).await;
        let new = listed(launcher, &executable).await;
        let desired = Desired { executable, ..job.desired };
        let result = match LaunchPlan::render(&launcher.settings, desired, launcher.port()) {
            Ok(plan) => launcher.validate_in(CONFIG_DIRECTORY, &plan).await,
            Err(reason) => Err(reason),
        };
        // The files may hold secrets of a revision that never runs here.
        let _ = std::fs::remove_dir_all(launcher.storage.directory.join(CONFIG_DIRECTORY));
        let renames = renames::declared(&job.available, &old, &new);
        Response { validation_error: result.err(), renames, ..Response::default() }
    }

    /// `None` while the download goes on.
    async fn executable(
        &mut self,
        name: String,
        offer: wire::PackageAvailable,
    ) -> Result<Option<PathBuf>, String> {
        let build = match self.build.take().filter(|build| build.hash == offer.hash) {
            Some(build) => build,
            None => self.start_download(name, offer)?,
        };
        let build = self.build.insert(build);
        if build.executable.is_none()
            && let Ok(Some(result)) = timeout(DOWNLOAD_WAIT, build.download.join_next()).await
        {
            build.executable = Some(result.map_err(|error| error.to_string())??);
        }
        Ok(build.executable.clone())
    }

    fn start_download(&self, name: String, offer: wire::PackageAvailable) -> Result<Build, String> {
        let fetcher = self.fetcher.clone().ok_or("the supervisor does not accept packages")?;
        let parent = self.launcher.storage.directory.join(DIRECTORY);
        let directory = std::fs::create_dir_all(&parent).and_then(|()| TempDir::new_in(&parent));
        let directory = directory.map_err(|error| format!("cannot write {}: {error}", parent.display()))?;
        let hash = offer.hash.clone();
        let path = directory.path().to_owned();
        let binary = self.launcher.settings.agent.package_binary.clone();
        let mut download: JoinSet<Result<PathBuf, String>> = JoinSet::new();
        download.spawn(async move {
            let mut package = fetcher.fetch(&offer, &path).await?;
            let found = executable_in(&package, &binary);
            // A name with a slash could lead out of the signed files.
            if found.is_ok() || name.contains('/') {
                return found;
            }
            package.name = name;
            executable_in(&package, &binary)
        });
        Ok(Build { hash, download, executable: None, _directory: directory })
    }
}

/// The components that a Collector lists; none for another program, or if the command fails.
async fn listed(launcher: &Launcher, executable: &Path) -> Modules {
    if !matches!(launcher.settings.mode, Mode::Collector(_)) {
        return Modules::new();
    }
    let (events, mut exits) = mpsc::unbounded_channel();
    let (lines, mut output) = mpsc::unbounded_channel::<String>();
    let argv = ["{executable}", "components"].map(str::to_owned);
    let sink = move |line: &str| {
        let _ = lines.send(line.trim_end().to_owned());
    };
    let Ok(_process) = launcher.spawn(&argv, executable, &launcher.storage.directory, events, sink) else {
        return Modules::new();
    };
    let exit = timeout(launcher.settings.agent.timing.startup, exits.recv()).await;
    if !matches!(exit, Ok(Some(Event::Exited(Ok(()))))) {
        return Modules::new();
    }
    let lines: Vec<_> = std::iter::from_fn(|| output.try_recv().ok()).collect();
    renames::listed(&lines.join("\n"))
}

impl Driver {
    pub(super) fn request_build_check(&self, data: &Bytes) {
        let Some(Ok(Request { build, config, name })) = data.get(ID_BYTES..).map(Request::decode) else {
            return;
        };
        let id = data.slice(..ID_BYTES);
        let mut desired = Desired { tap: None, ..self.current.desired.clone() };
        if config.is_some() && self.launcher.settings.capabilities.has(Bit::AcceptsRemoteConfig) {
            desired.remote = Some(wire::AgentRemoteConfig { config, config_hash: id.clone() });
            desired.fallback = false;
        }
        desired.reread(&self.launcher.settings.mode);
        let available = renames::available(&self.sampling.components);
        if self.build_checker.try_send(Job { id, name, build, desired, available }).is_err() {
            tracing::warn!("dropped a request to check a build: {MAX_QUEUED} are waiting");
        }
    }
}
