//! Checks a source's settings, so that nothing in them can become an option of `git` or `ssh`, and seals its credentials.

use std::path::{Component, Path};

use hosting_api::services::git::{ForgeSettings, SetSource, SourceSettings};
use hosting_model::states::{ForgeKind, SourceKind};
use model::text;
use serde::{Deserialize, Serialize};
use server_base::http::problem::ApiError;
use server_base::secrets::Sealer;
use store::SealedSecret;
use url::{Host, Url};

use super::StoredSource;
use super::forge::Forge;
use super::forge::setup::is_same_server;

/// The secrets of a source.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Credentials {
    pub(super) token: Option<String>,
    pub(super) ssh_key: Option<String>,
    pub(super) hook_secret: String,
    #[serde(default)]
    pub(super) forge_token: Option<String>,
}

impl Credentials {
    pub(super) fn open(sealer: &Sealer, source: &StoredSource) -> Result<Self, ApiError> {
        let bytes = sealer.open(&format!("git-source/{}", source.name), &source.sealed);
        serde_json::from_slice(&bytes.map_err(|error| ApiError::internal(&error))?)
            .map_err(|error| ApiError::internal(&error))
    }

    pub(super) fn seal(&self, sealer: &Sealer, name: &str) -> Result<SealedSecret, ApiError> {
        let bytes = serde_json::to_vec(self).map_err(|error| ApiError::internal(&error))?;
        sealer.seal(&format!("git-source/{name}"), &bytes).map_err(|error| ApiError::internal(&error))
    }

    pub(super) fn forge(&self, source: &StoredSource) -> Option<Forge> {
        Forge::new(&source.settings, source.extensions.forge.as_ref()?, self.forge_token.as_ref()?)
    }

    /// Without a token of its own, Git uses the forge's.
    pub(super) fn for_git(mut self, source: &StoredSource) -> Self {
        if source.extensions.forge.as_ref().is_some_and(|forge| is_same_server(&source.settings.url, forge)) {
            self.token = self.token.or(self.forge_token.clone());
        }
        self
    }

    /// Applies the credentials of a request, and checks that they suit its URL.
    pub(super) fn update(&mut self, new: &SetSource) -> Result<(), ApiError> {
        let stored = [&mut self.token, &mut self.ssh_key, &mut self.forge_token];
        for (stored, provided) in stored.into_iter().zip([&new.token, &new.ssh_key, &new.forge_token]) {
            if let Some(provided) = provided.as_deref().map(text::trim) {
                *stored = (!provided.is_empty()).then(|| provided.to_owned());
            }
        }
        if let Some(problem) = new.ssh_key.as_ref().and(self.ssh_key.as_deref()).and_then(key_problem) {
            return Err(invalid("ssh_key", problem));
        }
        let is_token =
            |token: &String| token.len() <= 4096 && token.bytes().all(|byte| byte.is_ascii_graphic());
        let text = "the forge token must be one word, alone in its file";
        require(self.forge_token.iter().all(is_token), "forge_token", text)?;
        let is_ssh = is_ssh(&new.settings.url)?;
        let has_key = self.ssh_key.as_ref().is_some_and(|key| key.contains("PRIVATE KEY"));
        require(is_ssh || self.ssh_key.is_none(), "ssh_key", "an SSH key needs an SSH URL")?;
        require(!is_ssh || self.token.is_none(), "token", "a token needs an HTTPS URL")?;
        require(!is_ssh || has_key, "ssh_key", "an SSH URL needs the private half of a deploy key")?;
        let has_host_keys = new.settings.known_hosts.as_ref().is_some_and(|hosts| !hosts.trim().is_empty());
        let text = "an SSH URL needs the server's host keys; see ssh-keyscan";
        require(!is_ssh || has_host_keys, "known_hosts", text)
    }
}

/// Why `ssh` could not use a private key without a person.
fn key_problem(key: &str) -> Option<&'static str> {
    const PASSPHRASE: &str =
        "the SSH key has a passphrase; remove it from a copy with ssh-keygen -p -N '' -f FILE";
    /// OpenSSH's format begins with a magic string and the cipher's name.
    const UNENCRYPTED: &[u8] = b"openssh-key-v1\0\0\0\0\x04none";
    let key = text::pem(key);
    if key.starts_with("PuTTY-User-Key-File") {
        return Some(
            "the SSH key is in PuTTY's format; convert it with puttygen KEY.ppk -O private-openssh -o FILE",
        );
    }
    if !key.contains("PRIVATE KEY-----") {
        return Some("this is not the private half of a deploy key; give the file without .pub");
    }
    if key.contains("ENCRYPTED PRIVATE KEY") || key.contains("Proc-Type: 4,ENCRYPTED") {
        return Some(PASSPHRASE);
    }
    let blocks = pem::parse_many(&key).unwrap_or_default();
    let Some(block) = blocks.iter().find(|block| block.tag().ends_with("PRIVATE KEY")) else {
        return Some("the SSH key is incomplete or damaged; copy the whole file again");
    };
    (block.tag().starts_with("OPENSSH") && !block.contents().starts_with(UNENCRYPTED)).then_some(PASSPHRASE)
}

pub(super) fn invalid(field: &str, text: impl Into<String>) -> ApiError {
    ApiError::unprocessable(Some(field.to_owned()), text)
}

pub(super) fn require(condition: bool, field: &str, text: &str) -> Result<(), ApiError> {
    if condition { Ok(()) } else { Err(invalid(field, text)) }
}

/// Checks everything but the URL and the credentials, and fills in the project's name.
pub(super) fn validate_and_complete(name: &str, settings: &mut SourceSettings) -> Result<(), ApiError> {
    const NAME: &str =
        "a name must be at most 55 lowercase letters and digits, with _ and - allowed in between";
    require(hosting_model::service::is_name(name), "name", NAME)?;
    match SourceKind::of(&settings.kind) {
        Some(SourceKind::Project) => {
            let project = settings.project.get_or_insert_with(|| name.to_owned());
            require(hosting_model::service::is_name(project), "project", NAME)?;
        }
        Some(SourceKind::Configs) => {
            let is_bare =
                settings.project.is_none() && settings.files.is_empty() && settings.profiles.is_empty();
            require(is_bare, "kind", "project, files and profiles apply only to a Compose project")?;
        }
        None => require(false, "kind", "the kind must be project or configs")?,
    }
    let branch = &settings.branch;
    let is_branch = (1..=200).contains(&branch.len())
        && !branch.contains("..")
        && branch.chars().all(|character| character.is_alphanumeric() || "._-/+".contains(character));
    require(is_branch, "branch", "a branch name must consist of letters, digits and . _ - / +")?;
    let goes_down = |component: Component<'_>| matches!(component, Component::Normal(_) | Component::CurDir);
    let is_inside = |path: &String| Path::new(path).components().all(goes_down);
    let text = "the path must be relative to the repository's root, without ..";
    require(is_inside(&settings.path), "path", text)?;
    require(settings.files.iter().all(is_inside), "files", "files must be relative to the path, without ..")?;
    let is_valid_interval = matches!(settings.poll_seconds, 0 | 5..=86_400);
    require(is_valid_interval, "poll_seconds", "the poll interval must be 5 seconds to 1 day, or 0 for none")
}

pub(super) fn validate_forge(forge: &ForgeSettings) -> Result<(), ApiError> {
    let is_kind = forge.kind.as_deref().is_none_or(|kind| ForgeKind::of(kind).is_some());
    require(is_kind, "forge.kind", "the forge must be github, gitlab or gitea")?;
    let is_home_page = |url: &String| url.starts_with("http") && is_ssh(&format!("{url}/repository")).is_ok();
    let text = "the forge's URL must be like https://git.example.com";
    require(forge.url.iter().all(is_home_page), "forge.url", text)?;
    let checks = &forge.required_checks;
    let are_names = checks.len() <= 50 && checks.iter().all(|name| (1..=200).contains(&name.chars().count()));
    require(are_names, "forge.required_checks", "name at most 50 checks, with 1 to 200 characters each")?;
    let text = "required checks need wait_for_ci";
    require(checks.is_empty() || forge.wait_for_ci, "forge.required_checks", text)
}

/// Reads a repository's URL. Git also takes `USER@HOST:PATH` for SSH, unless the first part is like a directory.
pub(super) fn parse_url(text: &str) -> Option<Url> {
    if text.contains("://") {
        return Url::parse(text).ok();
    }
    let (authority, path) = text.split_once(':').filter(|(authority, _)| !authority.contains('/'))?;
    Url::parse(&format!("ssh://{authority}/{path}")).ok()
}

/// For `USER@HOST:2222/PATH`, in which Git reads the number as a directory.
pub(super) fn port_hint(url: &str) -> Option<String> {
    let (authority, path) = url.split_once(':')?;
    let port: u16 = path.split_once('/')?.0.parse().ok()?;
    Some(format!(
        "in this form of URL, {port} is a directory; if it is the port, use ssh://{authority}:{path}"
    ))
}

/// Validates a repository URL and returns whether it uses SSH rather than HTTP(S). Other schemes are rejected.
fn is_ssh(text: &str) -> Result<bool, ApiError> {
    const FORMS: &str = "use https://HOST/PATH, ssh://USER@HOST/PATH or USER@HOST:PATH";
    let is_safe = |text: &str, others: &str| {
        !text.is_empty()
            && !text.starts_with('-')
            && text.chars().all(|character| character.is_ascii_alphanumeric() || others.contains(character))
    };
    let url = parse_url(text).ok_or_else(|| invalid("url", FORMS))?;
    // Git gets the text as it is, so it must have nothing that the parser drops or escapes.
    require(text.len() <= 2000 && is_safe(text, "._-/~%+@:[]"), "url", FORMS)?;
    let (host, path) = (url.host_str().unwrap_or_default(), url.path().strip_prefix('/').unwrap_or_default());
    require(is_safe(host, ".-_:[]") && is_safe(path, "._-/~%+@"), "url", FORMS)?;
    if url.scheme() == "ssh" {
        return require(is_safe(url.username(), "._-") && url.password().is_none(), "url", FORMS)
            .map(|()| true);
    }
    require(matches!(url.scheme(), "https" | "http"), "url", FORMS)?;
    let text = "the URL must not contain credentials; remove USER@, and use --git-user and --git-token-file";
    require(url.username().is_empty() && url.password().is_none(), "url", text)?;
    let is_loopback = match url.host() {
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        _ => host == "localhost",
    };
    let text = "plain HTTP would let the network change what is deployed; use HTTPS or SSH";
    require(url.scheme() == "https" || is_loopback, "url", text).map(|()| false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_in_the_short_ssh_form_gets_a_hint() {
        assert!(
            port_hint("git@git.test:2222/a/b.git").unwrap().ends_with(" ssh://git@git.test:2222/a/b.git")
        );
        for url in ["git@git.test:a/b.git", "ssh://git@git.test:2222/a/b", "https://git.test:443/a"] {
            assert_eq!(port_hint(url), None, "{url}");
        }
    }

    #[test]
    fn only_urls_that_git_reads_as_https_or_ssh_are_accepted() {
        for url in
            ["git@git.test:a/b.git", "git@git.test:/srv/b", "git@git.test:22/b", "ssh://git@[::1]:22/~a/b"]
        {
            assert_eq!(is_ssh(url).ok(), Some(true), "{url}");
        }
        for url in
            ["https://git.test:443/a/b", "http://localhost:3000/a", "http://127.0.0.2/a", "http://[::1]/a"]
        {
            assert_eq!(is_ssh(url).ok(), Some(false), "{url}");
        }
        for url in [
            "git.test:a/b",
            "git@git.test/a:b",
            "git@git.test:-a",
            "ssh://git:secret@git.test/a",
            "ssh://git@%2dx/a",
            "https://git.test",
            "https://:secret@git.test/a",
            "https://git.test/a?b",
            " https://git.test/a",
            "https://git.\ttest/a",
            "http://localhost.test/a",
        ] {
            assert!(is_ssh(url).is_err(), "{url}");
        }
    }
}
