//! Logs the CLI in to the development server, under a context of its own. The user's current context stays current.

use api_base::{Client, Trust};
use cli_base::context::{Context, Contexts, MakeCurrent};
use cli_base::failure::Failure;
use control_plane::dev::Dev;

use super::banner::program;

/// The context name that `muster dev` writes, and the fallback if that name belongs to another server.
const CONTEXT_NAMES: [&str; 2] = ["dev", "muster-dev"];

/// The CLI's login to the development server.
pub(super) struct CliLogin {
    /// Next steps to print.
    pub(super) next: String,
    /// `None` if there is no valid login.
    pub(super) client: Option<Client>,
}

pub(super) fn context_name(contexts: &Contexts) -> &'static str {
    let is_free =
        |name: &&str| contexts.contexts.get(*name).is_none_or(|existing| is_loopback(&existing.url));
    CONTEXT_NAMES.into_iter().find(is_free).unwrap_or(CONTEXT_NAMES[1])
}

/// Whether a URL is a loopback HTTP URL, as every `muster dev` URL is.
fn is_loopback(url: &str) -> bool {
    ["http://127.", "http://localhost:", "http://[::1]"].iter().any(|start| url.starts_with(start))
}

/// Keeps the stored login if it is valid, and otherwise gets a new one from `dev`, if given.
pub(super) async fn log_in(console: &str, dev: Option<&Dev>) -> CliLogin {
    let stored = Contexts::load().ok().and_then(|all| all.contexts.get(context_name(&all))?.token.clone());
    // The stored token may have expired or belong to another data directory.
    let (mut client, mut token) = (connect(console, stored.clone()).await, stored);
    if let Some(dev) = dev.filter(|_| client.is_none()) {
        token = dev.admin_token().await;
        client = connect(console, token.clone()).await;
    }
    let next = save(console, token, client.is_some()).unwrap_or_else(|error| {
        tracing::warn!("cannot log in the CLI: {error}");
        "Next: open the console.".to_owned()
    });
    CliLogin { next, client }
}

async fn connect(console: &str, token: Option<String>) -> Option<Client> {
    let client = Client::new(console, &Trust::System, Some(token?)).ok()?;
    client.session().await.is_ok().then_some(client)
}

/// Saves the context and returns usage instructions.
fn save(console: &str, token: Option<String>, is_logged_in: bool) -> Result<String, Failure> {
    let mut contexts = Contexts::load()?;
    let name = context_name(&contexts);
    let context = Context { url: console.to_owned(), token, spki_sha256: None };
    let is_current = contexts.put(name, context, MakeCurrent::IfUnset);
    contexts.save()?;
    let program = program();
    Ok(match (is_current, &contexts.current) {
        _ if !is_logged_in => {
            format!("Next: open the console, or log in the CLI:  {program} login {console} --context {name}")
        }
        (false, Some(current)) => format!(
            "Next: open the console, or run  {program} agents list --context {name}   (already logged in; \
             your current context stays {current})."
        ),
        _ => format!("Next: open the console, or run  {program} agents list   (already logged in)."),
    })
}
