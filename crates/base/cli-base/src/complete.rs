//! Shell completion. Commands and flags come from clap; resource names come from the server that the command would
//! use, with a short timeout. Errors are ignored and yield no candidates.

use std::ffi::OsStr;
use std::time::Duration;

use api_base::Client;
use api_base::client::ClientError;
use clap_complete::{ArgValueCompleter, CompletionCandidate};

use crate::args::{Connection, Global};
use crate::context::{self, Contexts};

/// Timeout for fetching candidates from the server.
const FETCH_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Maximum number of candidates to fetch.
pub const MAX_CANDIDATES: u32 = 200;

/// The kind of resource that an argument names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResourceKind {
    ApiToken,
    Context,
    User,
}

/// A candidate and its help text.
pub type Candidate = (String, String);

/// Completes the names of resources of this kind.
pub fn names(kind: ResourceKind) -> ArgValueCompleter {
    match kind {
        ResourceKind::ApiToken => from_server(async |client: Client, _: &str| {
            Ok(candidates(client.api_tokens().await?.items, |it| (it.id, it.label)))
        }),
        ResourceKind::User => from_server(async |client: Client, _: &str| {
            Ok(candidates(client.users().await?.items, |it| (it.name, it.role)))
        }),
        ResourceKind::Context => completer(|_| {
            Some(
                Contexts::load()
                    .ok()?
                    .contexts
                    .into_iter()
                    .map(|(name, context)| (name, context.url))
                    .collect(),
            )
        }),
    }
}

pub fn candidates<T>(items: Vec<T>, to_candidate: impl Fn(T) -> Candidate) -> Vec<Candidate> {
    items.into_iter().map(to_candidate).collect()
}

/// Completes with the candidates that `fetch` gets from the server for the typed text.
pub fn from_server(
    fetch: impl AsyncFn(Client, &str) -> Result<Vec<Candidate>, ClientError> + Send + Sync + 'static,
) -> ArgValueCompleter {
    completer(move |typed| {
        let (connection, global) = connection_flags();
        // A warning would land in the middle of the command line.
        let client = context::client(&connection, &global).ok()?.on_older_server(None);
        let request = async { tokio::time::timeout(FETCH_TIMEOUT, fetch(client, typed)).await };
        crate::runtime::runtime().ok()?.block_on(request).ok()?.ok()
    })
}

fn completer(find: impl Fn(&str) -> Option<Vec<Candidate>> + Send + Sync + 'static) -> ArgValueCompleter {
    ArgValueCompleter::new(move |typed: &OsStr| {
        let typed = typed.to_string_lossy();
        let mut found = find(&typed).unwrap_or_default();
        found.retain(|(name, _)| name.starts_with(&*typed));
        found.sort();
        found.dedup_by(|a, b| a.0 == b.0);
        let candidate = |(name, help): Candidate| {
            CompletionCandidate::new(name).help((!help.is_empty()).then(|| help.into()))
        };
        found.into_iter().map(candidate).collect()
    })
}

/// Extracts the connection flags from the command line, which is incomplete and so cannot be parsed with clap.
fn connection_flags() -> (Connection, Global) {
    let words: Vec<String> = std::env::args().skip_while(|word| word != "--").collect();
    let value = |flag: &str, variable: &str| {
        let from_flag = words.iter().enumerate().find_map(|(at, word)| match word.strip_prefix(flag)? {
            "" => words.get(at + 1).cloned(),
            rest => rest.strip_prefix('=').map(str::to_owned),
        });
        from_flag.or_else(|| std::env::var(variable).ok()).filter(|value| !value.is_empty())
    };
    let connection = Connection {
        url: value("--url", "MUSTER_URL"),
        token: value("--token", "MUSTER_TOKEN"),
        fingerprint: value("--fingerprint", "MUSTER_FINGERPRINT"),
    };
    (connection, Global { debug: false, context: value("--context", "MUSTER_CONTEXT") })
}
