//! A Git repository, served by `git http-backend` to clients that have its token.

use std::io::{Seek as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use base64::Engine as _;

use crate::Request;
use crate::fake_server::{Reply, serve};

pub const TOKEN: &str = "token-of-the-repository";

pub struct Repository {
    dir: tempfile::TempDir,
    traffic: Arc<Traffic>,
    pub url: String,
}

#[derive(Default)]
struct Traffic {
    packs: AtomicUsize,
    bytes: AtomicUsize,
}

impl Repository {
    /// Serves an empty repository with the branch `main`.
    pub async fn serve() -> Self {
        Self::serve_beside("", |_| None).await
    }

    /// The repository is at `PATH.git`. `other` may answer a request first.
    pub(crate) async fn serve_beside(
        path: &'static str,
        other: impl Fn(&Request) -> Option<Reply> + Send + Sync + 'static,
    ) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().to_owned();
        let traffic = Arc::<Traffic>::default();
        let counter = traffic.clone();
        let address =
            serve(move |request| other(request).unwrap_or_else(|| backend(&root, path, &counter, request)))
                .await;
        let this = Self { dir, traffic, url: format!("http://{address}/{path}.git") };
        this.git(&["init", "-q", "-b", "main"]);
        this
    }

    /// Runs `git` in the repository, and returns its output. Commits have a fixed date, so their IDs repeat.
    pub fn git(&self, arguments: &[&str]) -> String {
        let identity = ["-c", "user.name=Test", "-c", "user.email=test@example.com"];
        let dates = ["GIT_AUTHOR_DATE", "GIT_COMMITTER_DATE"].map(|name| (name, "2027-01-01T00:00:00Z"));
        let output = git(self.dir.path()).envs(dates).args(identity).args(arguments).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }

    /// The number of packs that have been sent.
    pub fn fetches(&self) -> usize {
        self.traffic.packs.load(Ordering::Relaxed)
    }

    /// The bytes that have been sent since the last call.
    pub fn take_sent_bytes(&self) -> usize {
        self.traffic.bytes.swap(0, Ordering::Relaxed)
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Writes the files, commits all changes, and returns the commit's ID.
    pub fn commit(&self, files: &[(&str, &str)]) -> String {
        for (name, text) in files {
            std::fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
            std::fs::write(self.path(name), text).unwrap();
        }
        self.git(&["add", "-A"]);
        self.git(&["commit", "-q", "--allow-empty", "-m", "Change it"]);
        self.git(&["rev-parse", "HEAD"])
    }
}

fn git(directory: &Path) -> Command {
    let mut command = Command::new("git");
    command.env_clear().env("PATH", std::env::var_os("PATH").unwrap()).env("GIT_CONFIG_NOSYSTEM", "1");
    command.current_dir(directory);
    command
}

fn backend(root: &Path, prefix: &str, traffic: &Traffic, request: &Request) -> Reply {
    let expected = base64::engine::general_purpose::STANDARD.encode(format!("git:{TOKEN}"));
    if request.header("authorization") != Some(&format!("Basic {expected}")) {
        return (401, vec![("www-authenticate", "Basic".to_owned())], Vec::new());
    }
    let mut input = tempfile::tempfile().unwrap();
    input.write_all(&request.body).and_then(|()| input.rewind()).unwrap();
    let words: Vec<_> = request.line.split(' ').collect();
    let (path, query) = words[1].split_once('?').unwrap_or((words[1], ""));
    // As GitLab does for a URL without `.git`.
    if let Some(rest) = words[1].strip_prefix("/moved/") {
        let location = format!("http://{}/.git/{rest}", request.header("host").unwrap());
        return (301, vec![("location", location)], Vec::new());
    }
    let variables = [
        ("GIT_PROJECT_ROOT", root.to_str().unwrap()),
        ("GIT_HTTP_EXPORT_ALL", "1"),
        ("REQUEST_METHOD", words[0]),
        ("PATH_INFO", &path.replacen(prefix, "", 1)),
        ("QUERY_STRING", query),
        ("CONTENT_TYPE", request.header("content-type").unwrap_or_default()),
        ("HTTP_CONTENT_ENCODING", request.header("content-encoding").unwrap_or_default()),
    ];
    let output = git(root).arg("http-backend").envs(variables).stdin(input).output().unwrap().stdout;
    traffic.bytes.fetch_add(output.len(), Ordering::Relaxed);
    traffic.packs.fetch_add(usize::from(output.windows(4).any(|it| it == b"PACK")), Ordering::Relaxed);
    let end = output.windows(4).position(|it| it == b"\r\n\r\n").unwrap();
    let kind =
        str::from_utf8(&output[..end]).unwrap().lines().find_map(|it| it.strip_prefix("Content-Type: "));
    (200, vec![("content-type", kind.unwrap().to_owned())], output[end + 4..].to_vec())
}
