//! GitHub Enterprise Server and GitLab, as their REST API references describe them, with one repository. Both accept the
//! repository's token.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::{Arc, Mutex, MutexGuard};

use serde_json::{Value, json};

use crate::Request;
use crate::fake_server::Reply;
use crate::git::{Repository, TOKEN};

const GITHUB: &str = "/api/v3/repos/acme/shop";
const GITLAB: &str = "/api/v4/projects/acme%2Fshop";

pub struct Forge {
    pub repository: Repository,
    state: Arc<Mutex<State>>,
    /// Its word for an open request.
    open: &'static str,
}

/// What the forge knows. Each item has the field `sha`, which names its commit.
#[derive(Default)]
pub struct State {
    /// GitHub's commit statuses, or GitLab's jobs. The latest is the last.
    pub statuses: Vec<Value>,
    pub workflow_runs: Vec<Value>,
    /// Each is also a job of the workflow run with its suite.
    pub check_runs: Vec<Value>,
    pub pipelines: Vec<Value>,
    /// GitLab's trigger jobs, each with its `pipeline_id`.
    pub bridges: Vec<Value>,
    /// Pull or merge requests; the first has the number 1. The list omits those with the field `unlisted`.
    pub pulls: Vec<Value>,
    /// The number of its request and the text of each comment.
    pub comments: Vec<(usize, String)>,
    /// The permissions that the token lacks: `contents`, `actions`, `checks`, `statuses` or `pulls`.
    pub denied: BTreeSet<&'static str>,
    /// The answer to every request to the API.
    pub outage: Option<Reply>,
    /// How many of the next statuses meet another update of their commit.
    pub conflicts: usize,
    pub requests: usize,
    /// How many of them were answered with 304, which GitHub does not count against its limit.
    pub not_modified: usize,
    /// When the token expires, in the format of GitHub's header.
    pub token_expiry: Option<String>,
    commits: BTreeSet<String>,
}

struct Call<'a> {
    is_post: bool,
    path: Vec<&'a str>,
    query: BTreeMap<&'a str, &'a str>,
    body: Value,
}

impl Forge {
    pub async fn github() -> Self {
        Self::serve(GITHUB, State::github).await
    }

    pub async fn gitlab() -> Self {
        Self::serve(GITLAB, State::gitlab).await
    }

    async fn serve(base: &'static str, route: fn(&mut State, &Call<'_>) -> Reply) -> Self {
        let state = Arc::<Mutex<State>>::default();
        let shared = state.clone();
        let api = move |request: &Request| {
            let target = request.line.split(' ').nth(1).filter(|target| target.starts_with("/api/"))?;
            let (path, query) = target.split_once('?').unwrap_or((target, ""));
            let Some(path) = path.strip_prefix(base) else { return Some(refuse(404)) };
            let mut state = shared.lock().unwrap();
            state.requests += 1;
            if request.header("authorization") != Some(&format!("Bearer {TOKEN}")) {
                return Some(refuse(401));
            }
            let call = Call {
                is_post: request.line.starts_with("POST "),
                path: path.split('/').skip(1).collect(),
                query: query.split('&').filter_map(|pair| pair.split_once('=')).collect(),
                body: serde_json::from_slice(&request.body).unwrap_or_default(),
            };
            let reply = state.outage.clone().unwrap_or_else(|| route(&mut state, &call));
            Some(state.with_headers(request, reply))
        };
        Self {
            repository: Repository::serve_beside("acme/shop", api).await,
            state,
            open: if base == GITLAB { "opened" } else { "open" },
        }
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    pub fn commit(&self, files: &[(&str, &str)]) -> String {
        let commit = self.repository.commit(files);
        self.state().commits.insert(commit.clone());
        commit
    }

    /// Pushes a commit on top of `main` to a request, and opens it if it is the next one. Its fields are those of both forges.
    pub fn push_request(&self, number: usize, is_fork: bool, files: &[(&str, &str)]) -> String {
        self.repository.git(&["checkout", "-q", "--detach", "main"]);
        let commit = self.commit(files);
        for kind in ["pull", "merge-requests"] {
            self.repository.git(&["update-ref", &format!("refs/{kind}/{number}/head"), &commit]);
        }
        self.repository.git(&["checkout", "-q", "main"]);
        let source = if is_fork { 2 } else { 1 };
        let request = json!({
            "number": number, "head": { "sha": commit, "repo": { "id": source } }, "base": { "ref": "main", "repo": { "id": 1 } },
            "iid": number, "sha": commit, "source_project_id": source, "target_project_id": 1, "target_branch": "main",
            "state": self.open, "draft": false,
        });
        let pulls = &mut self.state().pulls;
        pulls.resize(pulls.len().max(number), Value::Null);
        pulls[number - 1] = request;
        commit
    }

    /// The statuses that were posted for a commit.
    pub fn posted(&self, commit: &str) -> Vec<Value> {
        let mut all = of_commit(&self.state().statuses, commit);
        all.retain(|status| status["target_url"].is_string());
        all
    }
}

impl State {
    fn with_headers(&mut self, request: &Request, (status, mut headers, body): Reply) -> Reply {
        let expiry = self.token_expiry.clone();
        headers.extend(expiry.map(|date| ("github-authentication-token-expiration", date)));
        if status != 200 || !request.line.starts_with("GET ") {
            return (status, headers, body);
        }
        let etag = format!("W/\"{:x}\"", BuildHasherDefault::<DefaultHasher>::default().hash_one(&body));
        if request.header("if-none-match") == Some(etag.as_str()) {
            self.not_modified += 1;
            return (304, headers, Vec::new());
        }
        headers.push(("etag", etag));
        (status, headers, body)
    }

    fn github(&mut self, call: &Call<'_>) -> Reply {
        let permission = match call.path[..] {
            ["commits"] => "contents",
            ["actions", ..] => "actions",
            [.., "check-runs"] => "checks",
            ["statuses", _] => "statuses",
            ["pulls" | "issues", ..] => "pulls",
            _ => "metadata",
        };
        if self.denied.contains(permission) {
            return refuse(403);
        }
        match (call.is_post, &call.path[..]) {
            (false, []) => answer(200, &json!({ "id": 1 })),
            (_, ["pulls" | "issues", ..]) => self.pull_requests(call),
            (false, ["commits"]) => answer(200, &json!([])),
            (_, ["commits" | "statuses", sha, ..]) if !self.commits.contains(*sha) => refuse(422),
            (false, ["commits", sha, "status"]) => {
                let all = of_commit(&self.statuses, sha);
                let latest: BTreeMap<_, _> =
                    all.into_iter().map(|status| (status["context"].to_string(), status)).collect();
                page(call, latest.into_values().collect(), Some("statuses"))
            }
            (false, ["commits", sha, "check-runs"]) => {
                page(call, of_commit(&self.check_runs, sha), Some("check_runs"))
            }
            (false, ["actions", "runs"]) => {
                let sha = call.query.get("head_sha").unwrap_or(&"");
                page(call, of_commit(&self.workflow_runs, sha), Some("workflow_runs"))
            }
            (false, ["actions", "runs", id, "jobs"]) => {
                let run =
                    self.workflow_runs.iter().find(|run| run["id"].as_u64() == id.parse().ok()).unwrap();
                let jobs =
                    self.check_runs.iter().filter(|job| job["check_suite"]["id"] == run["check_suite_id"]);
                page(call, jobs.cloned().collect(), Some("jobs"))
            }
            (true, ["statuses", sha]) => {
                if !["error", "failure", "pending", "success"]
                    .iter()
                    .any(|state| call.body["state"] == *state)
                {
                    return refuse(422);
                }
                self.add_status(sha, call.body.clone())
            }
            _ => refuse(404),
        }
    }

    fn gitlab(&mut self, call: &Call<'_>) -> Reply {
        match (call.is_post, &call.path[..]) {
            (false, []) => answer(200, &json!({ "id": 1 })),
            (_, ["merge_requests", ..]) => self.pull_requests(call),
            (false, ["pipelines"]) => {
                page(call, of_commit(&self.pipelines, call.query.get("sha").unwrap_or(&"")), None)
            }
            (false, ["pipelines", id, "bridges"]) => {
                let own = self.bridges.iter().filter(|job| job["pipeline_id"].as_u64() == id.parse().ok());
                page(call, own.cloned().collect(), None)
            }
            (false, ["repository", "commits", sha, "statuses"]) => {
                page(call, of_commit(&self.statuses, sha), None)
            }
            (true, _) if self.denied.contains("statuses") => refuse(403),
            (true, ["statuses", sha]) if self.commits.contains(*sha) => {
                self.add_gitlab_job(sha, call.body.clone())
            }
            _ => refuse(404),
        }
    }

    fn pull_requests(&mut self, call: &Call<'_>) -> Reply {
        let number =
            |text: &str, count: usize| text.parse().ok().filter(|number| (1..=count).contains(number));
        let text = call.body["body"].as_str().unwrap_or_default().to_owned();
        let found = match call.path[..] {
            [_] => {
                let is_listed =
                    |pull: &&Value| pull["state"] == call.query["state"] && pull["unlisted"].is_null();
                return page(call, self.pulls.iter().filter(is_listed).cloned().collect(), None);
            }
            [_, pull] => number(pull, self.pulls.len()).map(|pull: usize| self.pulls[pull - 1].clone()),
            [_, "comments", id] | [_, _, "notes", id] => number(id, self.comments.len()).map(|id| {
                self.comments[id - 1].1 = text;
                json!({ "id": id })
            }),
            [_, pull, "comments" | "notes"] => number(pull, self.pulls.len()).map(|pull| {
                self.comments.push((pull, text));
                json!({ "id": self.comments.len() })
            }),
            _ => None,
        };
        found.map_or_else(|| refuse(404), |body| answer(200, &body))
    }

    fn add_gitlab_job(&mut self, sha: &str, mut job: Value) -> Reply {
        if self.conflicts > 0 {
            self.conflicts -= 1;
            return refuse(409);
        }
        let previous = of_commit(&self.statuses, sha).into_iter().rfind(|other| other["name"] == job["name"]);
        let transition = (previous.as_ref().and_then(|job| job["status"].as_str()), job["state"].as_str());
        match transition {
            (Some("pending" | "running"), Some("pending")) | (Some("running"), Some("running")) => {
                return refuse(400);
            }
            (_, Some("pending" | "running" | "success" | "failed" | "canceled" | "skipped")) => {}
            _ => return refuse(400),
        }
        if job["pipeline_id"].is_null() {
            job["pipeline_id"] = (9000 + self.pipelines.len()).into();
            self.pipelines.push(
                json!({ "id": job["pipeline_id"], "sha": sha, "ref": job["ref"], "source": "external" }),
            );
        }
        job["status"] = job["state"].clone();
        job["id"] = (9000 + self.statuses.len()).into();
        self.add_status(sha, job)
    }

    fn add_status(&mut self, sha: &str, mut status: Value) -> Reply {
        status["sha"] = sha.into();
        self.statuses.push(status.clone());
        answer(201, &status)
    }
}

fn of_commit(all: &[Value], sha: &str) -> Vec<Value> {
    all.iter().filter(|item| item["sha"] == sha).cloned().collect()
}

/// `key` is the field that holds the list, if the body is an object.
fn page(call: &Call<'_>, all: Vec<Value>, key: Option<&str>) -> Reply {
    let number = |name, default: usize| call.query.get(name).map_or(default, |text| text.parse().unwrap());
    let (size, page, total) = (number("per_page", 20).min(100), number("page", 1), all.len());
    let items: Value = all.into_iter().skip((page - 1) * size).take(size).collect();
    let body = key.map_or(items.clone(), |key| json!({ "total_count": total, key: items }));
    let mut reply = answer(200, &body);
    if page * size < total {
        reply.1.push(("link", format!("<http://forge.invalid/?page={}>; rel=\"next\"", page + 1)));
    }
    reply
}

fn answer(status: u16, body: &Value) -> Reply {
    (status, vec![("content-type", "application/json".to_owned())], body.to_string().into_bytes())
}

pub fn refuse(status: u16) -> Reply {
    answer(status, &json!({ "message": "refused" }))
}
