//! Finds a repository's API, and tries each permission that a source needs. Nothing is written: the trial status is for a
//! commit that does not exist, which a forge notices only after it has checked the token.

use hosting_api::services::git::{ForgeSettings, SourceSettings};
use hosting_model::states::ForgeKind;
use http::{Method, StatusCode};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde_json::{Value, json};
use url::Url;

use super::{Forge, ForgeError, OWN_PREFIX};
use crate::settings::parse_url;

const NO_COMMIT: &str = "0123456789012345678901234567890123456789";
const NO_REQUEST: u64 = 999_999_999;
const GITHUB_STATUSES: &str = "Commit statuses: read and write (repo:status for a classic token)";
const GITLAB_DEVELOPER: &str = "the scope api, and the role Developer";
const GITLAB_MAINTAINER_LEVEL: u64 = 40;
/// What must be escaped to make a URL's path one segment of another.
const SLASH: &AsciiSet = &CONTROLS.add(b'/');

/// The scheme and authority of a repository's web pages, and its path without `.git`.
fn split(url: &str) -> Option<(String, String)> {
    let url = parse_url(url)?;
    let origin = match url.scheme() {
        "ssh" => format!("https://{}", url.host_str()?.to_ascii_lowercase()),
        _ => url.origin().ascii_serialization(),
    };
    let path = url.path().trim_matches('/');
    Some((origin, path.strip_suffix(".git").unwrap_or(path).to_owned()))
}

/// Whether the forge's token may be sent to the repository's URL.
pub(crate) fn is_same_server(url: &str, forge: &ForgeSettings) -> bool {
    let Some(url) = parse_url(url).filter(|url| url.scheme() != "ssh") else { return false };
    forge.url.as_ref().is_none_or(|home| Url::parse(home).is_ok_and(|home| home.origin() == url.origin()))
}

/// The URL of a repository in its forge's API. `home` is the forge's home page, if that is not the repository's host.
pub(super) fn api_url(kind: ForgeKind, url: &str, home: Option<&str>) -> Option<String> {
    let (origin, path) = split(url)?;
    let mut segments: Vec<&str> = path.split('/').collect();
    if segments.len() < 2 || segments.contains(&"") {
        return None;
    }
    let home = home.map(|home| home.trim_end_matches('/'));
    if kind == ForgeKind::GitLab {
        // Groups nest, so only the home page can say where a project's path begins.
        let home = home.unwrap_or(&origin);
        let prefix = format!("{}/", Url::parse(home).ok()?.path().trim_matches('/'));
        let path = if url.starts_with("http") { path.strip_prefix(&prefix).unwrap_or(&path) } else { &path };
        return Some(format!("{home}/api/v4/projects/{}", utf8_percent_encode(path, SLASH)));
    }
    let repository = segments.split_off(segments.len() - 2).join("/");
    let home = home.map_or_else(|| [vec![origin.as_str()], segments].concat().join("/"), str::to_owned);
    let api = match (kind, Url::parse(&home).ok()?.domain()) {
        (ForgeKind::Gitea, _) => format!("{home}/api/v1"),
        (_, Some("github.com" | "www.github.com" | "ssh.github.com")) => "https://api.github.com".to_owned(),
        (_, Some(host)) if host.ends_with(".ghe.com") => format!("https://api.{host}"),
        _ => format!("{home}/api/v3"),
    };
    Some(format!("{api}/repos/{repository}"))
}

/// What is known about a token after its trial.
pub(crate) struct TokenTrial {
    pub(crate) kind: ForgeKind,
    pub(crate) warnings: Vec<String>,
}

/// What else a token is for.
#[derive(Clone, Copy)]
pub(crate) struct Uses {
    /// Git uses it too.
    pub(crate) fetches: bool,
    pub(crate) previews: bool,
}

/// The error says what to do.
pub(crate) async fn try_token(
    source: &SourceSettings,
    settings: &ForgeSettings,
    token: &str,
    Uses { fetches, previews }: Uses,
) -> Result<TokenTrial, String> {
    let forge = detect(source, settings, token).await?;
    let (to_post, to_comment) = match forge.kind {
        ForgeKind::GitHub => (GITHUB_STATUSES, "Pull requests: read and write"),
        ForgeKind::GitLab => (GITLAB_DEVELOPER, GITLAB_DEVELOPER),
        ForgeKind::Gitea => ("write:repository, for a user who may push", "write:issue"),
    };
    let is_github = forge.kind == ForgeKind::GitHub;
    let mut missing = Vec::new();
    for (is_needed, path, permission) in [
        (is_github && fetches, "/commits?per_page=1", "Contents: read"),
        (is_github && settings.wait_for_ci, "/actions/runs?per_page=1", "Actions: read"),
        (forge.kind == ForgeKind::GitLab, "/pipelines?per_page=1", GITLAB_DEVELOPER),
    ] {
        if is_needed && !is_allowed(forge.request(Method::GET, path, None).await.map(drop))? {
            missing.push(permission);
        }
    }
    if !may_post_statuses(&forge).await? {
        missing.push(to_post);
    }
    if previews && !is_allowed(forge.comment(NO_REQUEST, None, "permission").await.map(drop))? {
        missing.push(to_comment);
    }
    missing.dedup();
    if !missing.is_empty() {
        return Err(format!("the forge token lacks a permission; give it {}", missing.join(", and ")));
    }
    let mut warnings = Vec::new();
    if is_github && settings.wait_for_ci {
        let checks = forge.request(Method::GET, &format!("/commits/{NO_COMMIT}/check-runs"), None).await;
        if !is_allowed(checks.map(drop))? {
            let text = "the token cannot read checks, so only GitHub Actions and commit statuses count; checks of \
                        other apps need a classic token";
            warnings.push(text.to_owned());
        }
    }
    if forge.kind == ForgeKind::GitLab {
        warnings.extend(protected_branch_warning(&forge, &source.branch).await);
    }
    Ok(TokenTrial { kind: forge.kind, warnings })
}

/// GitLab takes a status only from a user who may push or merge to the branch, which the trial status cannot show. This
/// is no refusal, because the branch can name single users who may merge.
async fn protected_branch_warning(forge: &Forge, branch: &str) -> Option<String> {
    let project = forge.request(Method::GET, "", None).await.ok()?.body;
    // A repository without `main` is followed on its default branch.
    let default = project["default_branch"].as_str().filter(|_| branch == "main");
    for name in [Some(branch), default].into_iter().flatten() {
        let path = format!("/repository/branches/{}", utf8_percent_encode(name, SLASH));
        let Ok(found) = forge.request(Method::GET, &path, None).await else { continue };
        return (!may_update_branch(&project, &found.body)).then(|| {
            format!(
                "GitLab will refuse commit statuses, because the token's role may not push or merge to the protected \
                 branch {name}; give it the role Maintainer, or let it merge there"
            )
        });
    }
    None
}

fn may_update_branch(project: &Value, branch: &Value) -> bool {
    if branch["protected"] != true || branch["can_push"] == true || branch["developers_can_merge"] == true {
        return true;
    }
    let level = |kind: &str| project["permissions"][kind]["access_level"].as_u64();
    level("project_access").max(level("group_access")) >= Some(GITLAB_MAINTAINER_LEVEL)
}

fn is_allowed(response: Result<(), ForgeError>) -> Result<bool, String> {
    match response {
        Ok(()) | Err(ForgeError::Status(_)) => Ok(true),
        Err(ForgeError::Forbidden) => Ok(false),
        Err(error) => Err(error.to_string()),
    }
}

async fn may_post_statuses(forge: &Forge) -> Result<bool, String> {
    let body = json!({ "state": "pending", "context": format!("{OWN_PREFIX}permission") });
    match forge.request(Method::POST, &format!("/statuses/{NO_COMMIT}"), Some(&body)).await {
        // GitHub hides the route from a classic token that may not use it, and says 422 about the commit.
        Err(ForgeError::Status(StatusCode::NOT_FOUND)) if forge.kind == ForgeKind::GitHub => Ok(false),
        response => is_allowed(response.map(drop)),
    }
}

/// The forge whose API shows the repository to this token.
async fn detect(source: &SourceSettings, settings: &ForgeSettings, token: &str) -> Result<Forge, String> {
    let host = parse_url(&source.url).and_then(|url| Some(url.host_str()?.to_ascii_lowercase()));
    let known = match host.unwrap_or_default().rsplit('.').take(2).collect::<Vec<_>>()[..] {
        ["com", "github" | "ghe"] => Some(ForgeKind::GitHub),
        ["com", "gitlab"] => Some(ForgeKind::GitLab),
        _ => None,
    };
    let kinds = match settings.kind.as_deref().and_then(ForgeKind::of).or(known) {
        Some(kind) => vec![kind],
        None => vec![ForgeKind::Gitea, ForgeKind::GitLab, ForgeKind::GitHub],
    };
    let mut refusal = None;
    for kind in kinds {
        let settings = ForgeSettings { kind: Some(kind.into()), ..settings.clone() };
        let forge = Forge::new(source, &settings, token).ok_or("the URL must end in OWNER/REPOSITORY")?;
        match forge.request(Method::GET, "", None).await {
            Ok(page) if page.body["id"].is_u64() => return Ok(forge),
            Err(error @ (ForgeError::Unreachable(_) | ForgeError::RateLimited)) => {
                return Err(error.to_string());
            }
            Err(ForgeError::Status(status)) if status.is_server_error() => {
                return Err(ForgeError::Status(status).to_string());
            }
            Err(ForgeError::Unauthorized) => refusal = Some(ForgeError::Unauthorized.to_string()),
            Err(ForgeError::Moved) => {
                refusal.get_or_insert_with(|| ForgeError::Moved.to_string());
            }
            Err(ForgeError::Forbidden) => {
                let scope = match kind {
                    ForgeKind::GitHub => "Metadata: read, and any single sign-on authorization",
                    ForgeKind::GitLab => "the scope api",
                    ForgeKind::Gitea => "write:repository",
                };
                refusal = Some(format!("the forge token may not read the repository; give it {scope}"));
            }
            _ => {}
        }
    }
    Err(refusal.unwrap_or_else(|| {
        "no API of GitHub, GitLab or Gitea shows this repository to the token; give it access to the repository, or name \
         the forge's home page with --forge-url"
            .to_owned()
    }))
}

#[cfg(test)]
mod tests {
    use ForgeKind::{GitHub, GitLab, Gitea};

    use super::*;

    #[test]
    fn the_api_is_found_from_any_clone_url() {
        for (kind, url, home, expected) in [
            (GitHub, "https://github.com/a/b.git", None, "https://api.github.com/repos/a/b"),
            (GitHub, "git@github.com:a/b", None, "https://api.github.com/repos/a/b"),
            (GitHub, "ssh://git@ssh.github.com:443/a/b.git", None, "https://api.github.com/repos/a/b"),
            (GitHub, "https://x.ghe.com/a/b/", None, "https://api.x.ghe.com/repos/a/b"),
            (GitHub, "https://git.test/a/b", None, "https://git.test/api/v3/repos/a/b"),
            (Gitea, "https://git.test:3000/git/a/b.git", None, "https://git.test:3000/git/api/v1/repos/a/b"),
            (
                Gitea,
                "ssh://git@git.test:22/a/b",
                Some("https://git.test:3000/"),
                "https://git.test:3000/api/v1/repos/a/b",
            ),
            (GitLab, "git@gitlab.com:a/b/c.git", None, "https://gitlab.com/api/v4/projects/a%2Fb%2Fc"),
            (
                GitLab,
                "https://git.test/lab/a/b",
                Some("https://git.test/lab"),
                "https://git.test/lab/api/v4/projects/a%2Fb",
            ),
        ] {
            assert_eq!(api_url(kind, url, home).as_deref(), Some(expected));
        }
        assert_eq!(api_url(Gitea, "https://git.test/a/../b", None), None);
        assert_eq!(api_url(Gitea, "https://git.test/b.git", None), None);
    }

    #[test]
    fn a_developer_may_post_to_a_protected_branch_only_if_developers_may_merge() {
        let member = |level: u64| json!({ "permissions": { "project_access": null, "group_access": { "access_level": level } } });
        for (level, branch, expected) in [
            (30, json!({ "protected": true, "can_push": false, "developers_can_merge": false }), false),
            (30, json!({ "protected": true, "can_push": false, "developers_can_merge": true }), true),
            (30, json!({ "protected": false, "can_push": true }), true),
            (40, json!({ "protected": true, "can_push": false, "developers_can_merge": false }), true),
        ] {
            assert_eq!(may_update_branch(&member(level), &branch), expected, "{level} {branch}");
        }
    }

    #[test]
    fn the_token_fetches_only_from_its_own_forge() {
        let at =
            |home: Option<&str>| ForgeSettings { url: home.map(str::to_owned), ..ForgeSettings::default() };
        assert!(is_same_server("https://git.test/a/b", &at(None)));
        assert!(is_same_server("https://git.test/lab/a/b", &at(Some("https://git.test/lab"))));
        assert!(!is_same_server("https://git.test/a/b", &at(Some("https://git.test.example"))));
        assert!(!is_same_server("git@git.test:a/b", &at(None)));
    }
}
