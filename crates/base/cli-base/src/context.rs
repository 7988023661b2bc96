//! Saved logins, in `~/.config/muster/contexts.json` with mode 0600. `MUSTER_URL` and `MUSTER_TOKEN` take precedence.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use api_base::client::Credential;
use api_base::{Client, Trust};
use atomic_write_file::AtomicWriteFile;
use atomic_write_file::unix::OpenOptionsExt as _;
use serde::{Deserialize, Serialize};

use crate::args::{Connection, Global};
use crate::failure::{Failure, Kind};

/// A server URL with its credential and trust settings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Context {
    pub url: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// SHA-256 of the public key to trust; `None` means the system roots.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spki_sha256: Option<String>,
}

/// Whether a newly saved context becomes the current one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MakeCurrent {
    Always,
    /// Only if there is no current context.
    IfUnset,
}

/// The contents of the contexts file.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Contexts {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub current: Option<String>,
    #[serde(default)]
    pub contexts: BTreeMap<String, Context>,
}

impl Contexts {
    /// `$MUSTER_CONFIG_DIR`, else `$XDG_CONFIG_HOME/muster`, else `~/.config/muster`.
    pub(crate) fn path() -> Result<PathBuf, Failure> {
        let dir = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
        dir("MUSTER_CONFIG_DIR")
            .or_else(|| dir("XDG_CONFIG_HOME").map(|config| config.join("muster")))
            .or_else(|| dir("HOME").map(|home| home.join(".config/muster")))
            .map(|dir| dir.join("contexts.json"))
            .ok_or_else(|| {
                Failure::new(Kind::Failed, "cannot store logins: HOME is not set")
                    .hint("Set MUSTER_CONFIG_DIR.")
            })
    }

    /// Reads the file. A missing file counts as empty.
    pub fn load() -> Result<Self, Failure> {
        let path = Self::path()?;
        let read_error = |reason: String| {
            Failure::new(Kind::Failed, format!("cannot read {}: {reason}", path.display()))
                .hint("Move the file aside and run muster login again.")
        };
        match fs::read_to_string(&path) {
            Ok(text) => {
                serde_json::from_str(model::text::trim(&text)).map_err(|error| read_error(error.to_string()))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(read_error(error.to_string())),
        }
    }

    /// Replaces the file atomically.
    pub fn save(&self) -> Result<(), Failure> {
        let path = Self::path()?;
        write(&path, self)
            .map_err(|error| Failure::new(Kind::Failed, format!("cannot write {}: {error}", path.display())))
    }

    /// Inserts a context and returns whether it is the current one. It always becomes current if there is none.
    pub fn put(&mut self, name: &str, context: Context, make_current: MakeCurrent) -> bool {
        self.contexts.insert(name.to_owned(), context);
        let has_no_current = self.current.as_ref().is_none_or(|current| !self.contexts.contains_key(current));
        if make_current == MakeCurrent::Always || has_no_current {
            self.current = Some(name.to_owned());
        }
        self.current.as_deref() == Some(name)
    }

    /// The context called `name`, or else the current one, with its name.
    pub(crate) fn find(&self, name: Option<&str>) -> Result<Option<(&str, &Context)>, Failure> {
        let Some(name) = name.or(self.current.as_deref()) else { return Ok(None) };
        let context = self.named(name)?;
        Ok(self.contexts.get_key_value(name).map(|(name, _)| (name.as_str(), context)))
    }

    /// Looks up a context by name.
    pub(crate) fn named(&self, name: &str) -> Result<&Context, Failure> {
        self.contexts.get(name).ok_or_else(|| {
            Failure::new(Kind::NotFound, format!("context {name:?} not found"))
                .hint(format!("Available: {}", self.names()))
        })
    }

    fn names(&self) -> String {
        if self.contexts.is_empty() {
            return "none yet; run muster login <url>".to_owned();
        }
        self.contexts.keys().cloned().collect::<Vec<_>>().join(", ")
    }
}

fn write(path: &Path, contexts: &Contexts) -> io::Result<()> {
    if let Some(dir) = path.parent() {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    }
    let mut file = AtomicWriteFile::options().preserve_mode(false).mode(0o600).open(path)?;
    file.write_all(&serde_json::to_vec_pretty(contexts)?)?;
    file.write_all(b"\n")?;
    file.commit()
}

/// Builds a client from the flags, the environment and the saved contexts.
pub fn client(connection: &Connection, global: &Global) -> Result<Client, Failure> {
    let contexts = Contexts::load()?;
    let stored = stored(&contexts, connection, global)?;
    let url = connection.url.clone().or_else(|| stored.map(|(_, context)| context.url.clone()));
    let url = url.ok_or_else(|| {
        Failure::new(Kind::Refused, "not logged in to any server")
            .hint("Run: muster login <url>, or set MUSTER_URL and MUSTER_TOKEN.")
    })?;
    let fingerprint = connection
        .fingerprint
        .clone()
        .or_else(|| stored.and_then(|(_, context)| context.spki_sha256.clone()));
    let stored_token = stored.and_then(|(_, context)| context.token.clone());
    let explicit_token = connection.token.as_deref().map(clean_token).transpose()?;
    let credential = match (explicit_token, &stored_token, stored) {
        (Some(token), _, _) => Some(explicit_credential(token, stored)),
        (None, Some(_), Some((name, context))) => Some(Credential {
            description: format!("the login of context {name:?}"),
            hint: format!("Log in again: muster login {} --context {name}", context.url),
        }),
        _ => None,
    };
    let token = explicit_token.map(str::to_owned).or(stored_token);
    let client = Client::new(&url, &trust(fingerprint.as_deref())?, token)?.with_credential(credential);
    Ok(client.with_trace(global.debug.then_some(print_trace)).on_older_server(Some(warn_of_older_server)))
}

/// The selected context and its name. With an explicit URL, a context saved for another server is never used.
pub(crate) fn stored<'c>(
    contexts: &'c Contexts,
    connection: &Connection,
    global: &Global,
) -> Result<Option<(&'c str, &'c Context)>, Failure> {
    let matches_url = |url: &String, context: &Context| context.url == url.trim_end_matches('/');
    match (&connection.url, global.context.as_deref()) {
        (None, name) => contexts.find(name),
        (Some(url), Some(name)) => {
            Ok(contexts.find(Some(name))?.filter(|(_, context)| matches_url(url, context)))
        }
        (Some(url), None) => {
            let mut all = contexts.contexts.iter();
            Ok(all
                .find(|(_, context)| matches_url(url, context))
                .map(|(name, context)| (name.as_str(), context)))
        }
    }
}

/// Trims a captured token. Rejects inner whitespace, which means that other output was captured with it.
fn clean_token(token: &str) -> Result<&str, Failure> {
    let token = model::text::trim(token);
    match token.contains(|c: char| c.is_whitespace() || c.is_control()) {
        true => {
            Err(Failure::usage("MUSTER_TOKEN or --token must contain only the token, without whitespace")
                .hint("muster api-tokens create NAME -o name prints only the token."))
        }
        false => Ok(token),
    }
}

/// Describes a token from `--token` or `MUSTER_TOKEN`, for error messages.
fn explicit_credential(token: &str, stored: Option<(&str, &Context)>) -> Credential {
    let is_in_environment =
        std::env::var("MUSTER_TOKEN").is_ok_and(|value| model::text::trim(&value) == token);
    let (name, remedy) = match is_in_environment {
        true => ("MUSTER_TOKEN", "unset it"),
        false => ("--token", "omit it"),
    };
    let alternative = stored.map_or_else(
        || format!("{remedy} and run: muster login <url>"),
        |(context, _)| format!("{remedy} to use the login of context {context:?}"),
    );
    Credential {
        description: format!("the token in {name}"),
        hint: format!("Set {name} to another API token (see muster api-tokens create), or {alternative}."),
    }
}

/// Pins `fingerprint`, or trusts the system roots without one.
pub(crate) fn trust(fingerprint: Option<&str>) -> Result<Trust, Failure> {
    let Some(text) = fingerprint else { return Ok(Trust::System) };
    let digits: String = text.chars().filter(|c| !matches!(c, ':' | ' ')).collect();
    let mut pin = [0; 32];
    let digits = digits.strip_prefix("sha256").unwrap_or(&digits);
    hex::decode_to_slice(digits, &mut pin)
        .map_err(|_| Failure::usage("--fingerprint: expected 64 hexadecimal digits"))?;
    Ok(Trust::Pinned(pin))
}

/// Warns once that the server may lack what a command needs.
pub(crate) fn warn_of_older_server(version: Option<&str>) {
    static WARNING: std::sync::Once = std::sync::Once::new();
    WARNING.call_once(|| {
        crate::output::warning(&format!(
            "this CLI ({}) is newer than the server ({}), which may refuse or ignore what it does not know; \
             upgrade the server, or use its version of the CLI",
            model::release::CURRENT,
            version.unwrap_or("0.2.0 or earlier")
        ));
    });
}

/// Prints a `--debug` trace line.
pub(crate) fn print_trace(line: &str) {
    crate::output::note(line);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn context(url: &str) -> Context {
        Context { url: url.to_owned(), token: Some("t".to_owned()), spki_sha256: None }
    }

    #[test]
    fn a_context_becomes_the_current_one_when_asked_or_when_there_is_none() {
        let mut contexts = Contexts::default();
        assert!(contexts.put("dev", context("http://a"), MakeCurrent::IfUnset));
        assert!(!contexts.put("other", context("http://b"), MakeCurrent::IfUnset));
        assert!(contexts.put("prod", context("http://c"), MakeCurrent::Always));
        contexts.contexts.remove("prod");
        assert!(contexts.put("dev", context("http://a"), MakeCurrent::IfUnset), "the current one is gone");
    }

    #[test]
    fn explicit_url_never_uses_another_servers_context() {
        let mut contexts = Contexts::default();
        contexts.put("prod", context("http://a"), MakeCurrent::Always);
        let connection_to =
            |url: &str| Connection { url: Some(url.to_owned()), token: None, fingerprint: None };
        let named = |name: Option<&str>| Global { debug: false, context: name.map(str::to_owned) };
        let found = |url: &str, name| {
            stored(&contexts, &connection_to(url), &named(name)).unwrap().map(|(name, _)| name)
        };
        assert_eq!(found("http://a/", None), Some("prod"));
        assert_eq!(found("http://a", Some("prod")), Some("prod"));
        assert_eq!((found("http://b", None), found("http://b", Some("prod"))), (None, None));
        assert!(stored(&contexts, &connection_to("http://a"), &named(Some("nope"))).is_err());
    }
}
