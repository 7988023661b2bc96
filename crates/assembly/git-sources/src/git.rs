//! Runs the `git` program without hooks, submodules, foreign redirects, local transports or any configuration of this
//! machine. Credentials reach it through its environment or a private file, never as arguments. Queries run in a new,
//! empty repository, and a [`Checkout`] comes from the source's [`cache`].

pub(super) mod cache;
mod checkout;

use std::fs;
use std::io::{self, Seek as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Component, Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hosting_api::services::git::SourceSettings;
use model::text;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use tempfile::TempDir;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::process::Command;

pub(super) use self::checkout::Checkout;
use super::SyncError;
use super::calls::temporary;
use super::redirect::{self, Redirect};
use super::settings::Credentials;

/// Maximum size in bytes of one fetch, and of the files that are checked out.
const MAX_BYTES: u64 = 512 << 20;
/// Maximum output of a command in bytes, which bounds the number of files.
const MAX_OUTPUT_BYTES: u64 = 32 << 20;
const QUERY_TIMEOUT: Duration = Duration::from_secs(30);
const FETCH_TIMEOUT: Duration = Duration::from_mins(10);

/// How many commits of each branch are searched for the one at which they parted.
pub(super) const MERGE_DEPTH: u32 = 100;
/// How far back on its branch a commit can be that a person names.
pub(super) const MAX_DEPTH: u32 = 1000;
/// What GitHub, GitLab and Gitea take as a request to run no CI, in lowercase.
const SKIP_MARKERS: [&str; 5] = ["[skip ci]", "[ci skip]", "[no ci]", "[skip actions]", "[actions skip]"];
/// The local names of what is fetched.
const TIP: &str = "refs/fetched/tip";
const BASE: &str = "refs/fetched/base";

/// GitLab takes two for a project that was moved, if the URL lacks `.git`.
const MAX_REDIRECTS: usize = 3;
/// Receives the HTTP headers. Git masks the credentials in it.
const TRACE_FILE: &str = "http-trace";
/// The working tree and its index.
const FILES: &str = "files";
const INDEX: &str = "index";

const INHERITED_ENV: [&str; 5] = ["PATH", "HTTPS_PROXY", "https_proxy", "NO_PROXY", "no_proxy"];
const CONFIG: [(&str, &str); 9] = [
    ("core.hooksPath", "/dev/null"),
    ("http.followRedirects", "false"),
    ("transfer.fsckObjects", "true"),
    ("fetch.unpackLimit", "1"),
    ("fetch.recurseSubmodules", "false"),
    ("gc.auto", "0"),
    ("maintenance.auto", "false"),
    // A merge asks for these even if it makes no commit.
    ("user.name", "muster"),
    ("user.email", "muster@localhost"),
];
/// The SSH command. Its paths are relative to the working directory, so that none needs quoting.
const SSH_COMMAND: &str = "ssh -F /dev/null -i key -o IdentitiesOnly=yes -o IdentityAgent=none -o BatchMode=yes \
    -o StrictHostKeyChecking=yes -o UserKnownHostsFile=known_hosts -o GlobalKnownHostsFile=/dev/null \
    -o UpdateHostKeys=no";

/// A temporary directory with the files that `git` needs to access one repository.
pub(super) struct Git<'a> {
    directory: TempDir,
    /// In that directory, or in the cache.
    repository: PathBuf,
    settings: &'a SourceSettings,
    credentials: &'a Credentials,
}

/// Kills `git` and its helper processes on drop.
struct ProcessGroup(Option<Pid>);

/// The latest commit of a branch, or the one that a source follows in its place.
#[derive(Debug, Clone)]
pub(super) struct Tip {
    pub(super) commit: String,
    pub(super) branch: String,
    /// The repository's URL, after any redirects.
    pub(super) url: String,
}

/// A commit in a branch's history.
#[derive(Debug, Clone)]
pub(super) struct LogEntry {
    pub(super) commit: String,
    /// Whether its message asks for no CI.
    pub(super) skips_ci: bool,
}

impl Tip {
    /// Fetches its branch as `TIP`.
    fn refspec(&self) -> String {
        format!("+{}:{TIP}", reference_of(&self.branch))
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if let Some(leader) = self.0 {
            let _ = killpg(leader, Signal::SIGKILL);
        }
    }
}

impl<'a> Git<'a> {
    pub(super) fn new(
        parent: &Path,
        settings: &'a SourceSettings,
        credentials: &'a Credentials,
    ) -> Result<Self, String> {
        let prepare = || {
            fs::DirBuilder::new().recursive(true).mode(0o700).create(parent)?;
            let directory = tempfile::tempdir_in(parent.canonicalize()?)?;
            let files = [
                ("key", credentials.ssh_key.as_deref().map(text::pem)),
                (
                    "known_hosts",
                    settings.known_hosts.as_deref().map(|hosts| text::unix_lines(hosts).into_owned()),
                ),
                ("ca", settings.ca.as_deref().map(text::pem)),
            ];
            for (name, text) in files.iter().filter_map(|(name, text)| Some((name, text.as_ref()?))) {
                let path = directory.path().join(name);
                writeln!(fs::File::options().write(true).create_new(true).mode(0o600).open(path)?, "{text}")?;
            }
            fs::create_dir(directory.path().join(FILES))?;
            let repository = directory.path().join("git");
            io::Result::Ok(Self { directory, repository, settings, credentials })
        };
        prepare().map_err(|error| format!("cannot write to {}: {error}", parent.display()))
    }

    /// The tip of the branch. `main` is what a source gets without a choice, so a repository without it is followed on
    /// its default branch.
    pub(super) async fn head(&self) -> Result<Tip, String> {
        let wanted = self.settings.branch.as_str();
        let reference = reference_of(wanted);
        let mut url = self.settings.url.clone();
        let listed = self.list(&mut url, &reference).await?;
        let values =
            |name| listed.lines().filter_map(move |line| line.strip_suffix(name)?.strip_suffix('\t'));
        let tip = |name, branch: &str| {
            let commit = values(name).find(|value| !value.starts_with("ref:"))?;
            Some(Tip { commit: commit.to_owned(), branch: branch.to_owned(), url: url.clone() })
        };
        let default = values("HEAD")
            .find_map(|value| value.strip_prefix("ref: refs/heads/"))
            .filter(|default| wanted == "main" && !default.contains([':', '*']));
        tip(reference.as_str(), wanted)
            .or_else(|| tip("HEAD", default?))
            .ok_or_else(|| format!("the repository has no branch {wanted}"))
    }

    /// Lists a reference and `HEAD`. A redirect changes `url`.
    async fn list(&self, url: &mut String, reference: &str) -> Result<String, String> {
        let trace_file = self.directory.path().join(TRACE_FILE);
        for _ in 0..=MAX_REDIRECTS {
            let mut list = self.command(&["ls-remote", "--symref", "--", url.as_str(), reference, "HEAD"]);
            allow_network(&mut list);
            let listed = self.execute(list, QUERY_TIMEOUT).await;
            let error = match listed {
                Ok(listed) => return Ok(String::from_utf8_lossy(&listed).into_owned()),
                Err(error) => error.to_string(),
            };
            let trace = fs::read(&trace_file).unwrap_or_default();
            let _ = fs::remove_file(&trace_file);
            match redirect::find(&String::from_utf8_lossy(&trace), url) {
                Some(Redirect::SameServer(target)) => *url = target,
                Some(Redirect::Elsewhere) => {
                    return Err(format!(
                        "{error}; it redirects to another server or a login page, so check the URL and the token"
                    ));
                }
                None => return Err(error),
            }
        }
        Err(format!("the repository redirects more than {MAX_REDIRECTS} times; set its clone URL"))
    }

    /// The last commits that a branch has had, newest first. Those of merged branches are left out.
    pub(super) async fn history(self, tip: &Tip, depth: u32) -> Result<Vec<LogEntry>, SyncError> {
        self.download(tip, &[&format!("--depth={depth}"), "--filter=tree:0"], &[&tip.refspec()]).await?;
        let log = self.run(&["log", "-z", "--first-parent", "--format=%H %B", TIP], QUERY_TIMEOUT).await?;
        let entry = |(commit, message): (&str, &str)| {
            let message = message.to_lowercase();
            let skips_ci = SKIP_MARKERS.iter().any(|marker| message.contains(marker));
            LogEntry { commit: commit.to_owned(), skips_ci }
        };
        Ok(log.split('\0').filter_map(|record| record.split_once(' ')).map(entry).collect())
    }

    /// The full IDs of the commits on a branch that begin with `prefix`.
    pub(super) async fn find_commits(self, tip: &Tip, prefix: &str) -> Result<Vec<String>, SyncError> {
        self.download(tip, &[&format!("--depth={MAX_DEPTH}"), "--filter=tree:0"], &[&tip.refspec()]).await?;
        let all = self.run(&["rev-list", TIP], QUERY_TIMEOUT).await?;
        Ok(all.lines().filter(|commit| commit.starts_with(prefix)).map(str::to_owned).collect())
    }

    /// The files that `tip` has changed since it parted from the branch `base`.
    pub(super) async fn changed_files(self, tip: &Tip, base: &str) -> Result<Vec<String>, SyncError> {
        let (depth, base) = (format!("--depth={MERGE_DEPTH}"), format!("refs/heads/{base}:{BASE}"));
        self.download(tip, &[&depth, "--filter=blob:none"], &[&tip.refspec(), &base]).await?;
        if self.run(&["rev-parse", TIP], QUERY_TIMEOUT).await?.trim() != tip.commit {
            return Err(SyncError::Outdated);
        }
        let range = format!("{BASE}...{TIP}");
        let names =
            self.run(&["diff", "--name-only", "--no-renames", "-z", &range, "--"], QUERY_TIMEOUT).await?;
        Ok(names.split_terminator('\0').map(str::to_owned).collect())
    }

    /// Runs `git fetch` on a tip's repository. The length of its hash determines the hash function.
    async fn download(&self, tip: &Tip, options: &[&str], refspecs: &[&str]) -> Result<(), SyncError> {
        if !self.repository.exists() {
            let format =
                if tip.commit.len() == 64 { "--object-format=sha256" } else { "--object-format=sha1" };
            self.run(&["init", "--quiet", "--bare", "--template=", format], QUERY_TIMEOUT).await?;
        }
        let mut fetch = self.command(&["fetch", "--quiet", "--no-tags"]);
        fetch.args(options).args(["--", tip.url.as_str()]).args(refspecs);
        self.transfer(fetch).await
    }

    /// Runs a command that fetches, and stops it if it brings too much.
    async fn transfer(&self, mut command: Command) -> Result<(), SyncError> {
        allow_network(&mut command);
        let packs = self.repository.join("objects/pack");
        let limit = cache::bytes_in(&packs) + MAX_BYTES;
        let until_too_large = async {
            while cache::bytes_in(&packs) <= limit {
                tokio::time::sleep(Duration::from_millis(500)).await;
            }
        };
        tokio::select! {
            fetched = self.execute(command, FETCH_TIMEOUT) => fetched.map(drop),
            () = until_too_large => Err(too_large()),
        }
    }

    /// Lines or records for a command's standard input.
    fn input(&self, bytes: &[u8]) -> Result<fs::File, SyncError> {
        let write = || {
            let mut file = tempfile::tempfile_in(self.directory.path())?;
            file.write_all(bytes)?;
            file.rewind()?;
            io::Result::Ok(file)
        };
        write().map_err(|error| temporary(format!("cannot write to the data directory: {error}")))
    }

    /// It cannot use the network. Git would otherwise fetch missing objects by itself, without a limit, and from the
    /// working tree, whose files the paths in `SSH_COMMAND` would then name.
    fn command(&self, arguments: &[&str]) -> Command {
        let (mut command, directory) = (Command::new("git"), self.directory.path());
        command.args(arguments).env_clear().current_dir(directory);
        command.envs(INHERITED_ENV.iter().filter_map(|name| Some((name, std::env::var_os(name)?))));
        command.env("HOME", directory).env("GIT_DIR", &self.repository);
        command.env("GIT_INDEX_FILE", directory.join(INDEX)).envs([
            ("LC_ALL", "C"),
            ("GIT_CONFIG_NOSYSTEM", "1"),
            ("GIT_ATTR_NOSYSTEM", "1"),
            ("GIT_TERMINAL_PROMPT", "0"),
            ("GIT_ALLOW_PROTOCOL", ""),
            ("GIT_SSH_COMMAND", SSH_COMMAND),
        ]);
        command.env("GIT_TRACE_CURL", directory.join(TRACE_FILE)).env("GIT_TRACE_CURL_NO_DATA", "1");
        let own_ca = self.settings.ca.as_ref().map(|_| directory.join("ca").into_os_string());
        command
            .envs(own_ca.or_else(|| std::env::var_os("SSL_CERT_FILE")).map(|path| ("GIT_SSL_CAINFO", path)));
        let header = self.basic_auth().map(|credentials| format!("Authorization: Basic {credentials}"));
        let config: Vec<_> =
            CONFIG.into_iter().chain(header.as_deref().map(|header| ("http.extraHeader", header))).collect();
        command.env("GIT_CONFIG_COUNT", config.len().to_string());
        for (index, (key, value)) in config.into_iter().enumerate() {
            command
                .env(format!("GIT_CONFIG_KEY_{index}"), key)
                .env(format!("GIT_CONFIG_VALUE_{index}"), value);
        }
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).process_group(0);
        command
    }

    fn basic_auth(&self) -> Option<String> {
        let user = self.settings.username.as_deref().unwrap_or("git");
        Some(STANDARD.encode(format!("{user}:{}", self.credentials.token.as_ref()?)))
    }

    async fn run(&self, arguments: &[&str], limit: Duration) -> Result<String, SyncError> {
        let command = self.command(arguments);
        let output = self.execute(command, limit).await?;
        Ok(String::from_utf8_lossy(&output).into_owned())
    }

    /// Runs `git` and returns its standard output. Only too much output is a fault of the commit.
    async fn execute(&self, mut command: Command, limit: Duration) -> Result<Vec<u8>, SyncError> {
        let _hold = server_base::simulation::hold_clock();
        let mut child = command.spawn().map_err(|error| {
            temporary(format!(
                "cannot run git: {error}; the server needs Git 2.31 or newer, and ssh for SSH URLs"
            ))
        })?;
        let mut group = ProcessGroup(child.id().and_then(|id| i32::try_from(id).ok()).map(Pid::from_raw));
        let (out, err) = (child.stdout.take(), child.stderr.take());
        let ended = async {
            let (out, err) = tokio::try_join!(read(out), read(err))?;
            io::Result::Ok((child.wait().await?, out, err))
        };
        let ended = tokio::time::timeout(limit, ended).await;
        let ended =
            ended.map_err(|_| temporary(format!("git did not finish within {} seconds", limit.as_secs())))?;
        let (status, out, err) = ended.map_err(|error| match error.kind() {
            io::ErrorKind::FileTooLarge => SyncError::Permanent("the commit has too many files".to_owned()),
            _ => temporary(format!("git failed: {error}")),
        })?;
        // The process has exited, so its ID may be reused.
        group.0 = None;
        if status.success() {
            return Ok(out);
        }
        Err(SyncError::Temporary(self.describe_failure(String::from_utf8_lossy(&err).into_owned())))
    }

    fn describe_failure(&self, mut text: String) -> String {
        for secret in self.basic_auth().iter().chain(&self.credentials.token) {
            text = text.replace(secret, "***");
        }
        if text.contains("could not read Username") {
            return "the repository requires a token, or refused the one that is set".to_owned();
        }
        if text.contains("Host key verification failed") {
            return "the SSH server's host key is not among the source's known hosts".to_owned();
        }
        let words: Vec<_> = text.split_whitespace().collect();
        format!(
            "git: {}",
            words.join(" ").chars().filter(|character| !character.is_control()).take(500).collect::<String>()
        )
    }
}

fn allow_network(command: &mut Command) {
    command.env("GIT_ALLOW_PROTOCOL", "https:http:ssh");
}

/// A source's path as Git writes it. Empty for the root.
pub(super) fn directory_of(settings: &SourceSettings) -> PathBuf {
    Path::new(&settings.path).components().filter(|part| *part != Component::CurDir).collect()
}

fn too_large() -> SyncError {
    SyncError::Permanent(format!("the commit is larger than {} MiB", MAX_BYTES >> 20))
}

/// A preview follows the reference of its pull request in place of a branch.
fn reference_of(branch: &str) -> String {
    let is_request = ["refs/pull/", "refs/merge-requests/"].iter().any(|prefix| branch.starts_with(prefix));
    if is_request { branch.to_owned() } else { format!("refs/heads/{branch}") }
}

async fn read(pipe: Option<impl AsyncRead + Unpin>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if let Some(pipe) = pipe
        && pipe.take(MAX_OUTPUT_BYTES).read_to_end(&mut bytes).await? as u64 == MAX_OUTPUT_BYTES
    {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_merge_that_fails_for_another_reason_than_its_commits_is_retried() {
        let parent = tempfile::tempdir().unwrap();
        let (settings, credentials) = (SourceSettings::default(), Credentials::default());
        let git = Git::new(parent.path(), &settings, &credentials).unwrap();
        let run = async |line: &str| {
            let arguments: Vec<_> = line.split(' ').collect();
            git.run(&arguments, QUERY_TIMEOUT).await.unwrap().trim().to_owned()
        };
        run("init --quiet --bare").await;
        let tree = run("mktree").await;
        let commit = format!("-c user.name=a -c user.email=a@example.com commit-tree {tree} -m");
        let base = run(&format!("{commit} base")).await;
        let unrelated = run(&format!("{commit} unrelated")).await;
        let child = run(&format!("{commit} child -p {base}")).await;
        run(&format!("update-ref {BASE} {base}")).await;

        run(&format!("update-ref {TIP} {unrelated}")).await;
        assert!(!git.merge().await.unwrap());
        run(&format!("update-ref {TIP} {child}")).await;
        assert!(git.merge().await.unwrap());
        run("config merge.verifySignatures true").await;
        assert!(matches!(git.merge().await, Err(SyncError::Temporary(_))));
    }

    #[tokio::test]
    async fn a_timeout_is_retried() {
        let parent = tempfile::tempdir().unwrap();
        let (settings, credentials) = (SourceSettings::default(), Credentials::default());
        let git = Git::new(parent.path(), &settings, &credentials).unwrap();
        let result = git.run(&["-c", "alias.slow=!sleep 30", "slow"], Duration::from_millis(50)).await;
        assert!(
            matches!(&result, Err(SyncError::Temporary(text)) if text.contains("did not finish")),
            "{result:?}"
        );
    }
}
