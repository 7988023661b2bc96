//! Runs the `git` program in a new, empty repository, without hooks, submodules, foreign redirects, local transports or any
//! configuration of this machine. Credentials reach it through its environment or a private file, never as arguments.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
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

use super::SyncError;
use super::calls::temporary;
use super::redirect::{self, Redirect};
use super::settings::Credentials;

/// Maximum size of a commit in bytes, both as fetched and as checked out.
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
    settings: &'a SourceSettings,
    credentials: &'a Credentials,
}

/// The files of a commit. They are deleted when it is dropped.
pub(super) struct Checkout {
    _directory: TempDir,
    /// Canonical path of the working tree.
    pub(super) root: PathBuf,
    pub(super) commit: String,
    pub(super) subject: String,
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

impl Checkout {
    /// What its deployment and its revisions are described with.
    pub(super) fn message(&self) -> String {
        format!("commit {}: {}", super::short_commit(&self.commit), self.subject)
    }
}

impl Tip {
    /// Fetches its branch as `TIP`.
    fn refspec(&self) -> String {
        format!("{}:{TIP}", reference_of(&self.branch))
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
            fs::create_dir(directory.path().join("files"))?;
            io::Result::Ok(Self { directory, settings, credentials })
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
            let listed = self
                .run(&["ls-remote", "--symref", "--", url.as_str(), reference, "HEAD"], QUERY_TIMEOUT)
                .await;
            let error = match listed {
                Ok(listed) => return Ok(listed),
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

    /// Fetches the tip of a branch.
    pub(super) async fn check_out(self, tip: &Tip) -> Result<Checkout, SyncError> {
        self.fetch(tip, 1, &[]).await?;
        self.read_tree().await
    }

    /// Fetches a commit that need not be the tip of its branch.
    pub(super) async fn check_out_exactly(self, wanted: &Tip) -> Result<Checkout, SyncError> {
        match self.download(wanted, &["--depth=1"], &[&format!("{}:{TIP}", wanted.commit)]).await {
            // A server with the first version of Git's protocol gives only what a reference names.
            Err(SyncError::Temporary(_)) => {
                self.download(wanted, &[&format!("--depth={MAX_DEPTH}")], &[&wanted.refspec()]).await?;
                if self.run(&["update-ref", TIP, &wanted.commit], QUERY_TIMEOUT).await.is_err() {
                    let (commit, branch) = (super::short_commit(&wanted.commit), &wanted.branch);
                    let text =
                        format!("commit {commit} is not among the last {MAX_DEPTH} of the branch {branch}");
                    return Err(SyncError::Permanent(text));
                }
            }
            fetched => fetched?,
        }
        self.check_size().await?;
        self.read_tree().await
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

    async fn read_tree(self) -> Result<Checkout, SyncError> {
        self.run(&["--work-tree=files", "read-tree", "--reset", "-u", TIP], FETCH_TIMEOUT).await?;
        self.into_checkout().await
    }

    /// The files of the branch `base` with `tip` merged into it. `None` if Git cannot merge them by itself.
    pub(super) async fn check_out_merged(self, tip: &Tip, base: &str) -> Result<Option<Checkout>, SyncError> {
        self.fetch(tip, MERGE_DEPTH, &[&format!("refs/heads/{base}:{BASE}")]).await?;
        if self.merge().await? { self.into_checkout().await.map(Some) } else { Ok(None) }
    }

    /// Merges `TIP` into `BASE`. Returns false if the commits themselves prevent that.
    async fn merge(&self) -> Result<bool, SyncError> {
        self.run(&["--work-tree=files", "checkout", "--quiet", "--detach", BASE], FETCH_TIMEOUT).await?;
        let merge = ["--work-tree=files", "merge", "--quiet", "--no-commit", "--no-ff", TIP];
        let Err(error) = self.run(&merge, FETCH_TIMEOUT).await else { return Ok(true) };
        // A merge also fails for reasons that pass, such as a full disk.
        let has_conflicts = !self.run(&["ls-files", "--unmerged"], QUERY_TIMEOUT).await?.is_empty();
        if has_conflicts || !self.has_common_ancestor().await? { Ok(false) } else { Err(error) }
    }

    /// Whether the fetched histories of `BASE` and `TIP` meet.
    async fn has_common_ancestor(&self) -> Result<bool, SyncError> {
        let all = self.run(&["rev-list", "--count", TIP], QUERY_TIMEOUT).await?;
        let own = self.run(&["rev-list", "--count", TIP, "--not", BASE], QUERY_TIMEOUT).await?;
        Ok(all != own)
    }

    /// Fetches a tip as `TIP`.
    async fn fetch(&self, tip: &Tip, depth: u32, other_references: &[&str]) -> Result<(), SyncError> {
        let own = tip.refspec();
        let refspecs = [&[own.as_str()][..], other_references].concat();
        self.download(tip, &[&format!("--depth={depth}")], &refspecs).await?;
        self.check_size().await
    }

    /// Runs `git fetch` on a tip's repository. The length of its hash determines the hash function.
    async fn download(&self, tip: &Tip, options: &[&str], refspecs: &[&str]) -> Result<(), SyncError> {
        let format = if tip.commit.len() == 64 { "--object-format=sha256" } else { "--object-format=sha1" };
        self.run(&["init", "--quiet", "--bare", "--template=", format], QUERY_TIMEOUT).await?;
        let mut fetch = vec!["fetch", "--quiet", "--no-tags"];
        fetch.extend_from_slice(options);
        fetch.extend(["--", tip.url.as_str()]);
        fetch.extend_from_slice(refspecs);
        tokio::select! {
            fetched = self.run(&fetch, FETCH_TIMEOUT) => fetched.map(drop),
            () = self.until_too_large() => Err(too_large()),
        }
    }

    async fn check_size(&self) -> Result<(), SyncError> {
        let sizes = self.run(&["ls-tree", "-r", "-t", "-l", TIP], QUERY_TIMEOUT).await?;
        let sizes = sizes.lines().filter_map(|line| line.split_whitespace().nth(3)?.parse().ok());
        if sizes.fold(0, u64::saturating_add) > MAX_BYTES {
            return Err(too_large());
        }
        Ok(())
    }

    async fn into_checkout(self) -> Result<Checkout, SyncError> {
        let line = self.run(&["log", "-1", "--format=%H %s", TIP], QUERY_TIMEOUT).await?;
        let (commit, subject) = line.split_once(' ').unwrap_or((&line, ""));
        // The checkout can be kept for retries, which need neither the objects nor the key.
        let _ = tokio::fs::remove_dir_all(self.directory.path().join("git")).await;
        let _ = tokio::fs::remove_file(self.directory.path().join("key")).await;
        let visible = subject.chars().filter(|character| !model::name::is_invisible(*character));
        Ok(Checkout {
            root: self.directory.path().join("files"),
            commit: commit.to_owned(),
            subject: visible.take(100).collect(),
            _directory: self.directory,
        })
    }

    async fn until_too_large(&self) {
        let packs = self.directory.path().join("git/objects/pack");
        let size = || {
            let files = fs::read_dir(&packs).into_iter().flatten().flatten();
            files.filter_map(|file| Some(file.metadata().ok()?.len())).sum::<u64>()
        };
        while size() <= MAX_BYTES {
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    }

    fn command(&self) -> Command {
        let (mut command, directory) = (Command::new("git"), self.directory.path());
        command.env_clear().current_dir(directory);
        command.envs(INHERITED_ENV.iter().filter_map(|name| Some((name, std::env::var_os(name)?))));
        command.env("HOME", directory).env("GIT_DIR", directory.join("git")).envs([
            ("LC_ALL", "C"),
            ("GIT_CONFIG_NOSYSTEM", "1"),
            ("GIT_ATTR_NOSYSTEM", "1"),
            ("GIT_TERMINAL_PROMPT", "0"),
            ("GIT_ALLOW_PROTOCOL", "https:http:ssh"),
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

    /// Runs `git` and returns its standard output. Only too much output is a fault of the commit.
    async fn run(&self, arguments: &[&str], limit: Duration) -> Result<String, SyncError> {
        let _hold = server_base::simulation::hold_clock();
        let mut child = self.command().args(arguments).spawn().map_err(|error| {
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
        if status.success() { Ok(out) } else { Err(SyncError::Temporary(self.describe_failure(err))) }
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

fn too_large() -> SyncError {
    SyncError::Permanent(format!("the commit is larger than {} MiB", MAX_BYTES >> 20))
}

/// A preview follows the reference of its pull request in place of a branch.
fn reference_of(branch: &str) -> String {
    let is_request = ["refs/pull/", "refs/merge-requests/"].iter().any(|prefix| branch.starts_with(prefix));
    if is_request { branch.to_owned() } else { format!("refs/heads/{branch}") }
}

async fn read(pipe: Option<impl AsyncRead + Unpin>) -> io::Result<String> {
    let mut bytes = Vec::new();
    if let Some(pipe) = pipe
        && pipe.take(MAX_OUTPUT_BYTES).read_to_end(&mut bytes).await? as u64 == MAX_OUTPUT_BYTES
    {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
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
