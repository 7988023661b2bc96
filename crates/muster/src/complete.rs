//! Shell completion. Commands and flags come from `cli`; resource names come from the server that the command would
//! use, with a short timeout. Errors are ignored and yield no candidates.

use std::ffi::OsStr;
use std::io;
use std::time::Duration;

use api::Client;
use api::agents::AgentQuery;
use api::assignments::AssignmentQuery;
use api::client::ClientError;
use api::configs::ConfigQuery;
use clap_complete::env::{CompleteEnv, Shells};
use clap_complete::{ArgValueCompleter, CompletionCandidate, Shell};

use crate::cli::{Cli, Connection, Global};
use crate::context::{self, Contexts};

/// Set by the calling shell to its own name.
const COMPLETE_ENV: &str = "MUSTER_COMPLETE";
/// Timeout for fetching candidates from the server.
const FETCH_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Maximum number of candidates to fetch.
const MAX_CANDIDATES: u32 = 200;

/// The kind of resource that an argument names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Noun {
    Agent,
    ApiToken,
    Assignment,
    Config,
    ConfigSecret,
    Connection,
    Context,
    Deployment,
    EnrolmentToken,
    Host,
    JoinToken,
    Package,
    Project,
    Registry,
    /// `PROJECT/NAME`
    Secret,
    /// `PROJECT/SERVICE`
    Service,
    /// `PROJECT/SERVICE=`
    ServiceCount,
    /// `PROJECT` or `PROJECT/SERVICE`
    ProjectOrService,
    User,
    View,
}

/// A candidate and its help text.
type Candidate = (String, String);

/// Completes the names of resources of this kind.
pub(crate) fn names(noun: Noun) -> ArgValueCompleter {
    ArgValueCompleter::new(move |typed: &OsStr| {
        let typed = typed.to_string_lossy();
        let mut found = find(noun, &typed).unwrap_or_default();
        found.retain(|(name, _)| name.starts_with(&*typed));
        found.sort();
        found.dedup_by(|a, b| a.0 == b.0);
        let candidate = |(name, help): Candidate| {
            CompletionCandidate::new(name).help((!help.is_empty()).then(|| help.into()))
        };
        found.into_iter().map(candidate).collect()
    })
}

/// Handles a completion request from a shell and exits. Returns if there is no request.
pub(crate) fn handle_request() {
    CompleteEnv::with_factory(Cli::full_command).var(COMPLETE_ENV).complete();
}

/// The script that registers completion with a shell.
pub(crate) fn script(shell: Shell) -> io::Result<Vec<u8>> {
    let shells = Shells::builtins();
    let name = shell.to_string();
    let shell =
        shells.completer(&name).ok_or_else(|| io::Error::other(format!("unsupported shell {name}")))?;
    let mut script = Vec::new();
    shell.write_registration(COMPLETE_ENV, "muster", "muster", &program(), &mut script)?;
    Ok(script)
}

/// The binary as it was invoked. A name found on `PATH` stays unresolved, so that completion survives upgrades.
fn program() -> String {
    let invoked = std::env::args_os().next().unwrap_or_else(|| "muster".into());
    let path = std::path::PathBuf::from(invoked);
    let is_path = path.components().count() > 1;
    let path = if is_path { std::path::absolute(&path).unwrap_or(path) } else { path };
    path.to_string_lossy().into_owned()
}

fn find(noun: Noun, typed: &str) -> Option<Vec<Candidate>> {
    let (connection, global) = connection_flags();
    if noun == Noun::Context {
        let contexts = Contexts::load().ok()?.contexts;
        return Some(contexts.into_iter().map(|(name, context)| (name, context.url)).collect());
    }
    let client = context::client(&connection, &global).ok()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
    let request = async { tokio::time::timeout(FETCH_TIMEOUT, fetch_candidates(&client, noun, typed)).await };
    runtime.block_on(request).ok()?.ok()
}

/// Extracts the connection flags from the command line, which is incomplete and so cannot be parsed with clap.
fn connection_flags() -> (Connection, Global) {
    let words: Vec<String> = std::env::args().skip_while(|word| word != "--").collect();
    let value = |flag: &str, variable: &str| {
        let given = words.iter().enumerate().find_map(|(at, word)| match word.strip_prefix(flag)? {
            "" => words.get(at + 1).cloned(),
            rest => rest.strip_prefix('=').map(str::to_owned),
        });
        given.or_else(|| std::env::var(variable).ok()).filter(|value| !value.is_empty())
    };
    let connection = Connection {
        url: value("--url", "MUSTER_URL"),
        token: value("--token", "MUSTER_TOKEN"),
        fingerprint: value("--fingerprint", "MUSTER_FINGERPRINT"),
    };
    (connection, Global { debug: false, context: value("--context", "MUSTER_CONTEXT") })
}

async fn fetch_candidates(client: &Client, noun: Noun, typed: &str) -> Result<Vec<Candidate>, ClientError> {
    fn named<T>(items: Vec<T>, name: impl Fn(T) -> Candidate) -> Vec<Candidate> {
        items.into_iter().map(name).collect()
    }
    Ok(match noun {
        Noun::Agent => agents(client, typed).await?,
        Noun::ApiToken => named(client.api_tokens().await?.items, |it| (it.id, it.label)),
        Noun::Assignment => {
            let query = AssignmentQuery { limit: Some(MAX_CANDIDATES), ..AssignmentQuery::default() };
            let page = client.assignments(&query).await?.items;
            // Offer the ID only if the configuration name is ambiguous.
            let is_unique = |config: &str| page.iter().filter(|it| it.config == config).count() == 1;
            let name = |it: &api::assignments::Assignment| {
                let selector = if it.selector.is_empty() { "all agents" } else { &it.selector };
                match is_unique(&it.config) {
                    true => (it.config.clone(), selector.to_owned()),
                    false => (it.id.clone(), format!("{}, {selector}", it.config)),
                }
            };
            page.iter().map(name).collect()
        }
        Noun::Connection => named(client.connections().await?.items, |it| (it.name, it.kind)),
        Noun::Package => named(client.packages().await?.items, |it| (it.name, it.r#type)),
        Noun::Config => {
            let query = ConfigQuery { limit: Some(MAX_CANDIDATES), ..ConfigQuery::default() };
            named(client.configs(&query).await?.items, |it| (it.name, it.description))
        }
        Noun::ConfigSecret => {
            named(client.config_secrets().await?.items, |it| (it.name, format!("version {}", it.version)))
        }
        Noun::Context => Vec::new(),
        Noun::Deployment => named(client.deployments(None, Some(MAX_CANDIDATES)).await?.items, |it| {
            (it.id.to_string(), format!("{}, {}", it.project, it.state))
        }),
        Noun::EnrolmentToken => named(client.tokens().await?.items, |it| (it.id, it.label)),
        Noun::Host => named(client.hosts().await?.items, |it| (it.name, it.state)),
        Noun::JoinToken => named(client.join_tokens().await?.items, |it| (it.id, it.host_name)),
        Noun::Project => projects(client).await?,
        Noun::Registry => named(client.registries().await?.items, |it| (it.registry, it.username)),
        Noun::Secret => match typed.split_once('/') {
            Some((project, _)) => named(client.secrets(project).await?.items, |it| {
                (format!("{project}/{}", it.name), format!("version {}", it.version))
            }),
            None => named(projects(client).await?, |(name, help)| (format!("{name}/"), help)),
        },
        Noun::Service => services(client).await?,
        Noun::ServiceCount => named(services(client).await?, |(name, help)| (format!("{name}="), help)),
        Noun::ProjectOrService => {
            let mut found = services(client).await?;
            let project =
                |(name, _): &Candidate| name.split('/').next().map(|it| (it.to_owned(), String::new()));
            found.extend(found.iter().filter_map(project).collect::<Vec<_>>());
            found
        }
        Noun::User => named(client.users().await?.items, |it| (it.name, it.role)),
        Noun::View => {
            named(client.views().await?.items, |it| (it.name, it.query.selector.unwrap_or_default()))
        }
    })
}

/// Offers agents by name if it is unique, otherwise by `instance_uid`. Filters on the server by the typed text, for
/// large fleets.
async fn agents(client: &Client, typed: &str) -> Result<Vec<Candidate>, ClientError> {
    let text = (!typed.is_empty()).then(|| typed.to_owned());
    let query = AgentQuery { q: text, limit: Some(MAX_CANDIDATES), ..AgentQuery::default() };
    let found = client.agents(&query).await?.items;
    let mut names = Vec::new();
    for agent in &found {
        let name = agent.name.clone().unwrap_or_default();
        let is_unique = found.iter().filter(|it| it.name == agent.name).count() == 1;
        if is_unique && !name.is_empty() {
            names.push((name.clone(), format!("{}, {}", agent.instance_uid, agent.state)));
        } else {
            names.push((agent.instance_uid.clone(), format!("{name} {}", agent.state).trim().to_owned()));
        }
        if !typed.is_empty() && agent.instance_uid.starts_with(typed) {
            names.push((agent.instance_uid.clone(), format!("{name} {}", agent.state).trim().to_owned()));
        }
    }
    Ok(names)
}

async fn projects(client: &Client) -> Result<Vec<Candidate>, ClientError> {
    let found = client.projects().await?.items;
    Ok(found.into_iter().map(|it| (it.name, String::new())).collect())
}

async fn services(client: &Client) -> Result<Vec<Candidate>, ClientError> {
    let found = client.services(None).await?.items;
    Ok(found.into_iter().map(|it| (format!("{}/{}", it.project, it.name), it.state)).collect())
}
