//! Builds an image with BuildKit, through the Docker CLI, and pushes it. A build that an agent restart interrupted
//! starts again from its cached layers.

mod diagnosis;
mod tarball;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};
use std::{fs, io};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use host_drivers::docker::BuiltInRegistry as _;
use host_drivers::docker::build_steps::{BuildSteps, oom_kills};
use host_drivers::uploads::BlobSource as _;
use host_proto::desired::{RegistryAuth, is_sha256, registry_of};
use host_proto::task::{BUILT_IN_REGISTRY, Build, Outcome, QuotingFailure, RESULT_WAIT, Source, is_remote};
use serde_json::json;
use sha2::{Digest as _, Sha256};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::process::Command;
use tokio::sync::Semaphore;
use tokio_util::io::{StreamReader, SyncIoBridge};

use super::Task;
use crate::blobs::ServerBlobs;
use crate::registry::ServerRegistry;

/// Maximum length of an output line that is read in one piece.
const MAX_LINE: u64 = 64 << 10;
/// How long a push to an external registry is retried.
const EXTERNAL_PUSH_RETRY_PERIOD: Duration = Duration::from_secs(60);
/// Parts of Docker's errors that mean a registry was not reached, as opposed to a refusal.
const NETWORK_ERRORS: [&str; 10] = [
    "dial tcp",
    "timeout",
    "Timeout",
    "deadline exceeded",
    "connection reset",
    "broken pipe",
    "EOF",
    "502 ",
    "503 ",
    "504 ",
];

/// The memory of a host that runs two builds at once. One build of a JavaScript app can take 2 to 4 GiB, and the kernel of
/// an 8 GB machine reports a little less than that.
const LARGE_HOST_BYTES: u64 = 7 << 30;

pub(super) const fn max_concurrent(memory_bytes: u64) -> usize {
    if memory_bytes < LARGE_HOST_BYTES { 1 } else { 2 }
}

pub(super) async fn run(task: &Task, build: &Build, slots: &Semaphore) -> Outcome {
    if slots.available_permits() == 0 {
        task.log.line("waiting for other builds on this host");
    }
    if task.resumed {
        task.log.line("the agent restarted; building again");
    }
    // Credentials and secrets stay in memory.
    let (work_dir, private_dir) =
        (task.directory.join("work"), task.context.options.run_dir.join(build.id.as_str()));
    let clean = || [&work_dir, &private_dir].map(fs::remove_dir_all);
    let _ = clean();
    let built = task.run_with_limits(async {
        let _slot = slots.acquire().await;
        build_and_push(task, build, &work_dir, &private_dir).await
    });
    let outcome = match built.await {
        Ok(Ok(digest)) => Outcome { digest: Some(digest), ..Outcome::default() },
        Ok(Err(error)) => Outcome::failed(error.to_string()),
        Err(stopped) => stopped,
    };
    let _ = clean();
    outcome
}

/// Returns the digest of the pushed manifest.
async fn build_and_push(
    task: &Task,
    build: &Build,
    work_dir: &Path,
    private_dir: &Path,
) -> io::Result<String> {
    [work_dir, private_dir].into_iter().try_for_each(crate::options::create_private_dir)?;
    let registry = ServerRegistry(task.context.options.identity.clone());
    let (mut image, mut auth) = (build.image.clone(), build.auth.clone());
    let builtin_auth = registry.credential()?;
    if let Some(rest) = image.strip_prefix(BUILT_IN_REGISTRY).filter(|it| it.starts_with('/')) {
        image = format!("{}{rest}", builtin_auth.registry);
    }
    let is_built_in = registry_of(&image) == builtin_auth.registry;
    if is_built_in || build.recipe.dockerfile.contains(&builtin_auth.registry) {
        registry.trust()?;
    }
    // The last credential for a registry wins.
    auth.insert(if registry.is_fallback() { 0 } else { auth.len() }, builtin_auth);
    fs::write(private_dir.join("config.json"), docker_config(&auth))?;
    let mut docker = Docker::find(task, work_dir, private_dir).await?;
    docker.secrets = secrets_to_mask(build, &auth);
    let mut arguments = options(build);
    for (index, (id, value)) in build.secrets.iter().enumerate() {
        let path = private_dir.join(format!("secret-{index}"));
        fs::write(&path, BASE64_STANDARD.decode(value.expose()).map_err(io::Error::other)?)?;
        arguments.push(format!("--secret=id={},src={}", validate_name(id)?, path.display()));
    }
    let recipe = &build.recipe;
    for (index, (name, source)) in recipe.additional_contexts.iter().enumerate() {
        let location = context(task, source, work_dir.join(index.to_string())).await?;
        arguments.push(format!("--build-context={}={location}", validate_name(name)?));
    }
    let mut context = context(task, &recipe.context, work_dir.join("context")).await?;
    if let Source::Tarball { directory, .. } = &recipe.context {
        let [directory, dockerfile] = tarball::locate(Path::new(&context), directory, &recipe.dockerfile)?;
        arguments.push(format!("--file={}", dockerfile.display()));
        context = directory.display().to_string();
    } else if let Source::Archive(_) = recipe.context {
        fs::write(work_dir.join("Dockerfile"), &recipe.dockerfile)?;
        // The archive is already filtered, possibly by another ignore file than the one in it.
        fs::write(work_dir.join("Dockerfile.dockerignore"), "# nothing\n")?;
        arguments.push(format!("--file={}", work_dir.join("Dockerfile").display()));
    } else if !recipe.dockerfile.is_empty() {
        if recipe.dockerfile.split('/').any(|it| matches!(it, "" | "..")) {
            return Err(io::Error::other("the Dockerfile of a remote context must be inside that context"));
        }
        arguments.push(format!("--file={}", recipe.dockerfile));
    }
    arguments.extend([format!("--tag={image}"), "--".to_owned(), context]);
    task.context
        .collector
        .track_build(&task.engine().await, build_at_low_priority(&docker, &arguments))
        .await?;
    let pushed =
        push(&docker, &image, if is_built_in { RESULT_WAIT } else { EXTERNAL_PUSH_RETRY_PERIOD }).await;
    // The layers stay in the build cache.
    let _ = docker.command().args(["rmi", "--", &image]).output().await;
    let hint = if is_built_in { "" } else { "; if the registry needs a login, see muster registries set" };
    let pushed = pushed.map_err(|error| io::Error::other(format!("{error}{hint}")))?;
    let digest = pushed.split(' ').find(|it| it.strip_prefix("sha256:").is_some_and(is_sha256));
    digest.map(str::to_owned).ok_or_else(|| io::Error::other("docker push did not report a digest"))
}

async fn build_at_low_priority(docker: &Docker<'_>, arguments: &[String]) -> io::Result<()> {
    let engine = docker.task.engine().await.info().await.map_err(|error| io::Error::other(error.text))?;
    let steps = BuildSteps::of_engine(Path::new(&engine.facts.root_dir));
    let kills_before = oom_kills();
    let built = tokio::select! {
        built = docker.run("build", arguments, QuotingFailure::Build) => built,
        never = steps.keep_low() => match never {},
    };
    match built {
        Ok(_) => Ok(()),
        // The build's own output says only that a command ended with 137.
        Err(error) if oom_kills() > kills_before => Err(io::Error::other(format!(
            "the kernel killed a process on the build's host for lack of memory, and builds go first; add memory or \
             swap, or choose another host with x-muster.build.host; {error}"
        ))),
        Err(error) => Err(error),
    }
}

/// Pushes an image, and retries while the registry cannot be reached: a dropped link must not lose the build.
async fn push(docker: &Docker<'_>, image: &str, retry_for: Duration) -> io::Result<String> {
    let (started, mut retry) = (Instant::now(), 0);
    loop {
        match docker.run("push", &["--".to_owned(), image.to_owned()], QuotingFailure::Push).await {
            Err(error)
                if started.elapsed() < retry_for
                    && NETWORK_ERRORS.iter().any(|it| error.to_string().contains(it)) =>
            {
                let delay = backoff::Exponential::seconds(1, 15).delay(retry);
                docker.task.log.line(&format!("retrying the push in {} s", delay.as_secs()));
                tokio::time::sleep(delay).await;
                retry += 1;
            }
            result => return result,
        }
    }
}

/// Rejects a name that could inject fields into a CLI option.
fn validate_name(name: &str) -> io::Result<&str> {
    let is_plain = !name.contains([',', '=', '"']);
    is_plain.then_some(name).ok_or_else(|| io::Error::other(format!("invalid name {name:?}")))
}

fn options(build: &Build) -> Vec<String> {
    let recipe = &build.recipe;
    let flags = [
        ("--progress=plain", true),
        ("--no-cache", build.no_cache),
        ("--pull", build.pull),
        ("--network=none", recipe.no_network),
    ];
    let mut all: Vec<String> =
        flags.iter().filter(|(_, on)| *on).map(|(flag, _)| (*flag).to_owned()).collect();
    all.extend(recipe.target.iter().map(|it| format!("--target={it}")));
    all.extend(recipe.platform.iter().map(|it| format!("--platform={it}")));
    all.extend(recipe.args.iter().map(|(name, value)| format!("--build-arg={name}={}", value.expose())));
    all.extend(recipe.labels.iter().map(|(name, value)| format!("--label={name}={value}")));
    all.extend(recipe.extra_hosts.iter().map(|it| format!("--add-host={it}")));
    // Only image names: `type=local` would read a directory of this host.
    all.extend(
        recipe
            .cache_from
            .iter()
            .filter(|it| validate_name(it).is_ok())
            .map(|it| format!("--cache-from={it}")),
    );
    all
}

/// Downloads and unpacks an archive. Returns the context argument for the Docker CLI.
async fn context(task: &Task, source: &Source, directory: PathBuf) -> io::Result<String> {
    let chunks = match source {
        Source::Remote(url) if is_remote(url) => return Ok(url.clone()),
        Source::Remote(_) => return Err(io::Error::other("the build context is not a supported URL")),
        Source::Tarball { url, .. } => {
            tarball::fetch(&task.context.options.identity, url, &directory).await?;
            return Ok(directory.display().to_string());
        }
        Source::Archive(chunks) => chunks.clone(),
    };
    let identity = task.context.options.identity.clone();
    let download = move |sha256: String| download(ServerBlobs(identity.clone()), sha256);
    let blobs = stream::iter(chunks).map(download).buffered(4).map_ok(bytes::Bytes::from).boxed();
    let (reader, name) = (SyncIoBridge::new(StreamReader::new(blobs)), directory.display().to_string());
    let unpacked = tokio::task::spawn_blocking(move || unpack(reader, &directory)).await?;
    unpacked.map_err(|error| {
        io::Error::other(format!("cannot fetch the build context: {}", crate::link::chain(&error)))
    })?;
    Ok(name)
}

fn unpack(reader: impl io::Read, directory: &Path) -> io::Result<()> {
    fs::create_dir_all(directory)?;
    let mut archive = tar::Archive::new(reader);
    // Setuid files are harmless here: only root can enter the task's directory.
    archive.set_preserve_permissions(true);
    // The archive has no times, and caches that compare them must see a change.
    archive.set_preserve_mtime(false);
    archive.unpack(directory)
}

/// Retries for about four minutes, which outlasts a dropped link or a server restart.
async fn download(source: ServerBlobs, sha256: String) -> io::Result<Vec<u8>> {
    let mut delays = backoff::Exponential::seconds(1, 128).delays(8);
    loop {
        match (source.fetch(&sha256).await, delays.next()) {
            (Ok(blob), _) if hex::encode(Sha256::digest(&blob)) == sha256 => return Ok(blob),
            (Ok(_), _) => return Err(io::Error::other(format!("checksum mismatch in blob {sha256}"))),
            (Err(_), Some(delay)) => tokio::time::sleep(delay).await,
            (Err(error), None) => return Err(error),
        }
    }
}

fn docker_config(auth: &[RegistryAuth]) -> String {
    let entry = |it: &RegistryAuth| {
        let key = if it.is_for("docker.io") { "https://index.docker.io/v1/" } else { &it.registry };
        (
            key.to_owned(),
            json!({ "auth": BASE64_STANDARD.encode(format!("{}:{}", it.username, it.password.expose())) }),
        )
    };
    json!({ "auths": auth.iter().map(entry).collect::<BTreeMap<_, _>>() }).to_string()
}

/// Returns each line of every secret and the credentials in URLs, except those too short to distinguish from other
/// text.
fn secrets_to_mask(build: &Build, auth: &[RegistryAuth]) -> Vec<String> {
    let files = build
        .secrets
        .values()
        .filter_map(|it| String::from_utf8(BASE64_STANDARD.decode(it.expose()).ok()?).ok());
    let in_urls = build.recipe.sources().filter_map(|source| match source {
        Source::Remote(url) => {
            Some(url.split_once("://")?.1.split('/').next()?.rsplit_once('@')?.0.to_owned())
        }
        Source::Archive(_) | Source::Tarball { .. } => None,
    });
    let all: Vec<String> =
        files.chain(in_urls).chain(auth.iter().map(|it| it.password.expose().to_owned())).collect();
    all.iter()
        .flat_map(|it| it.lines())
        .map(str::trim)
        .filter(|it| it.len() >= 4)
        .map(str::to_owned)
        .collect()
}

/// A Docker CLI that can use BuildKit, set up for one build.
struct Docker<'a> {
    task: &'a Task,
    program: PathBuf,
    work: &'a Path,
    config: &'a Path,
    secrets: Vec<String>,
}

impl<'a> Docker<'a> {
    /// Finds a CLI in `PATH` that supports BuildKit. From version 23 that requires the buildx plugin, so the first one
    /// may not qualify.
    async fn find(task: &'a Task, work_dir: &'a Path, config: &'a Path) -> io::Result<Self> {
        let path = std::env::var_os("PATH").unwrap_or_default();
        for program in std::env::split_paths(&path).map(|it| it.join("docker")) {
            let docker = Self { task, program, work: work_dir, config, secrets: Vec::new() };
            let help = docker.command().args(["build", "--help"]).output().await;
            if help.is_ok_and(|it| {
                it.status.success() && String::from_utf8_lossy(&it.stdout).contains("--secret")
            }) {
                return Ok(docker);
            }
        }
        Err(io::Error::other(
            "this host has no Docker CLI with BuildKit, or its engine is down; install docker-buildx-plugin (docker-buildx on Debian and Ubuntu)",
        ))
    }

    fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command.current_dir(self.work).stdin(Stdio::null()).kill_on_drop(true);
        command.env("DOCKER_HOST", format!("unix://{}", self.task.context.options.docker.display()));
        command.env("DOCKER_CONFIG", self.config).env("DOCKER_BUILDKIT", "1");
        // Attestations would give every build of the same layers another digest.
        command.env("BUILDX_NO_DEFAULT_ATTESTATIONS", "1").env("BUILDX_GIT_INFO", "0");
        command
    }

    /// Runs a subcommand with its output in the log. Returns the last line, which is the cause if it fails.
    async fn run(&self, verb: &str, arguments: &[String], failure: QuotingFailure) -> io::Result<String> {
        let (reader, writer) = io::pipe()?;
        let mut child =
            self.command().arg(verb).args(arguments).stdout(writer.try_clone()?).stderr(writer).spawn()?;
        let mut output = BufReader::new(tokio::net::unix::pipe::Receiver::from_owned_fd(reader.into())?);
        let (mut line, mut last) = (Vec::new(), String::new());
        let mut needs_database = false;
        while (&mut output).take(MAX_LINE).read_until(b'\n', &mut line).await? > 0 {
            let text = String::from_utf8_lossy(&line).into_owned();
            let text = self.secrets.iter().fold(text, |text, secret| text.replace(secret, "***"));
            self.task.log.write(&text);
            needs_database |= failure == QuotingFailure::Build && diagnosis::is_database_error(&text);
            if !text.trim().is_empty() {
                last = text.trim().to_owned();
            }
            line.clear();
        }
        match child.wait().await?.success() {
            true => Ok(last),
            false if needs_database => {
                self.task.log.line(diagnosis::NEEDS_DATABASE);
                Err(io::Error::other(failure.text("", &format!("{}; {last}", diagnosis::NEEDS_DATABASE))))
            }
            false => Err(io::Error::other(failure.text("", &last))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::max_concurrent;

    #[test]
    fn a_small_host_runs_one_build_at_a_time() {
        assert_eq!([0, 4_000_000_000, 7_900_000_000].map(max_concurrent), [1, 1, 2]);
    }
}
