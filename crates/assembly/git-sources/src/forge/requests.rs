//! Pull requests, which GitLab calls merge requests.

use hosting_model::states::ForgeKind;
use http::Method;
use model::WallTime;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use server_base::clock;

use super::{Forge, ForgeError};

const MAX_TITLE_CHARS: usize = 200;

/// How a request is shown. Anybody who can open one chooses its title.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RequestLink {
    pub(crate) title: Option<String>,
    pub(crate) url: Option<String>,
}

impl RequestLink {
    fn of(request: &Value) -> Self {
        let visible = |title: &str| {
            title
                .chars()
                .filter(|character| !model::name::is_invisible(*character))
                .take(MAX_TITLE_CHARS)
                .collect()
        };
        let url = request["html_url"].as_str().or(request["web_url"].as_str());
        let url = url.and_then(|url| url::Url::parse(url).ok());
        let url = url.filter(|url| matches!(url.scheme(), "https" | "http"));
        Self { title: request["title"].as_str().map(visible), url: url.map(String::from) }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Request {
    pub(crate) number: u64,
    pub(crate) link: RequestLink,
    /// Its latest commit.
    pub(crate) head: String,
    /// The branch that it is to be merged into.
    pub(crate) base: String,
    pub(crate) is_fork: bool,
    pub(crate) is_draft: bool,
    /// Its last push, comment or edit.
    pub(crate) updated_at: Option<WallTime>,
}

impl Forge {
    const fn requests_path(&self) -> &'static str {
        if matches!(self.kind, ForgeKind::GitLab) { "/merge_requests" } else { "/pulls" }
    }

    /// The Git reference of a request's latest commit.
    pub(crate) fn reference(&self, number: u64) -> String {
        let kind = if self.kind == ForgeKind::GitLab { "merge-requests" } else { "pull" };
        format!("refs/{kind}/{number}/head")
    }

    pub(crate) async fn open_requests(&self) -> Result<Vec<Request>, ForgeError> {
        let state = if self.kind == ForgeKind::GitLab { "opened" } else { "open" };
        let all: Vec<Value> = self.list(&format!("{}?state={state}", self.requests_path()), None).await?;
        let [number, head, base, source, target] = match self.kind {
            ForgeKind::GitLab => {
                ["/iid", "/sha", "/target_branch", "/source_project_id", "/target_project_id"]
            }
            ForgeKind::GitHub => ["/number", "/head/sha", "/base/ref", "/head/repo/id", "/base/repo/id"],
            ForgeKind::Gitea => ["/number", "/head/sha", "/base/ref", "/head/repo_id", "/base/repo_id"],
        };
        let read = |item: &Value| {
            let id = |path| item.pointer(path).and_then(Value::as_u64);
            let text = |path| item.pointer(path)?.as_str().map(str::to_owned);
            // Anybody who may read a repository on Gitea can open a request without a fork, and it has no branch.
            let has_no_branch = text("/head/ref").is_some_and(|branch| branch.starts_with("refs/pull/"));
            // Nobody has read the dependencies that a bot proposes, and its requests would fill every place.
            let is_bot = item["user"]["type"] == "Bot";
            Some(Request {
                number: id(number)?,
                link: RequestLink::of(item),
                head: text(head)?,
                base: text(base)?,
                is_fork: id(source).is_none() || id(source) != id(target) || has_no_branch || is_bot,
                is_draft: item["draft"] == true,
                updated_at: item["updated_at"].as_str().and_then(clock::parse),
            })
        };
        Ok(all.iter().filter_map(read).collect())
    }

    /// Only the forge's own word counts.
    pub(crate) async fn is_closed(&self, number: u64) -> Result<bool, ForgeError> {
        let page = self.request(Method::GET, &format!("{}/{number}", self.requests_path()), None).await?;
        Ok(matches!(page.body["state"].as_str(), Some("closed" | "merged")))
    }

    /// Writes a comment, or replaces the one with this ID. Returns its ID. GitLab runs lines such as `/merge`, so the text
    /// must not quote the branch.
    pub(crate) async fn comment(&self, number: u64, id: Option<u64>, text: &str) -> Result<u64, ForgeError> {
        let (method, path) = match (self.kind, id) {
            (ForgeKind::GitLab, None) => (Method::POST, format!("/merge_requests/{number}/notes")),
            (ForgeKind::GitLab, Some(id)) => (Method::PUT, format!("/merge_requests/{number}/notes/{id}")),
            (_, None) => (Method::POST, format!("/issues/{number}/comments")),
            (_, Some(id)) => (Method::PATCH, format!("/issues/comments/{id}")),
        };
        let page = self.request(method, &path, Some(&json!({ "body": text }))).await?;
        page.body["id"].as_u64().ok_or(ForgeError::Malformed)
    }
}
