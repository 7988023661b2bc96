//! `muster login`, `muster whoami` and `muster logout`.

mod ci;
mod sso;

use std::io::{self, IsTerminal, Write};

use api_base::client::presented_keys;
use api_base::session::sign_in::{TOTP_REQUIRED, TotpLogin};
use api_base::session::{Login, Session};
use api_base::{Client, ClientError, Trust};
use serde::Serialize;
use url::Url;

use crate::args::{Connection, Global, LoginArgs, WhoamiArgs};
use crate::context::{self, Context, Contexts, MakeCurrent, trust};
use crate::failure::{Failure, Kind};
use crate::output::{self, sanitize};
use crate::runtime::runtime;

/// Logs in and saves the server as a context.
pub fn login(args: LoginArgs, global: &Global) -> Result<(), Failure> {
    runtime()?.block_on(log_in(args, global))
}

async fn log_in(args: LoginArgs, global: &Global) -> Result<(), Failure> {
    let url = args.url.trim_end_matches('/').to_owned();
    let (client, pin) = trusted_client(&url, args.fingerprint.as_deref(), global).await?;
    let client = client.on_older_server(Some(context::warn_of_older_server));
    let (token, identity, expires_at) = if let Some(rule) = &args.method.ci {
        let issued = ci::log_in(&client, rule, args.method.audience.as_deref()).await?;
        (Some(issued.token), format!("ci:{rule}"), issued.expires_at)
    } else {
        let session = match args.method.sso {
            true => sso::log_in(&client, args.method.no_browser).await?,
            false => with_password(&client, &args).await?,
        };
        (session.token, session.user.name, session.expires_at)
    };
    let name = global.context.clone().or_else(|| host_of(&url)).unwrap_or_else(|| url.clone());
    let mut contexts = Contexts::load()?;
    let previous = contexts.current.clone();
    let switch = if args.keep_current { MakeCurrent::IfUnset } else { MakeCurrent::Always };
    let context = Context { url: url.clone(), token, spki_sha256: pin };
    let is_current = contexts.put(&name, context, switch);
    contexts.save()?;
    let context_note = match (is_current, previous.filter(|previous| *previous != name)) {
        (true, Some(previous)) => {
            format!("Switched to context {name}; switch back with muster context use {previous}.")
        }
        (true, None) => format!("Current context: {name}."),
        (false, _) => {
            format!("Context {name} saved but not selected; use it with --context {name}.")
        }
    };
    output::line(&format!("Logged in to {url} as {identity} until {expires_at}.\n{context_note}"))
}

async fn with_password(client: &Client, args: &LoginArgs) -> Result<Session, Failure> {
    if !client.sign_in_methods().await?.password {
        return Err(Failure::new(Kind::Refused, "password login is off on this server")
            .hint("Add --sso. To recover, run on the server's machine: muster admin reset-login"));
    }
    let password = password(args.password_stdin, &args.user)?;
    let login = Login { username: args.user.clone(), password, want_token: true };
    match client.login(&login).await {
        Err(ClientError::Problem(problem)) if problem.kind == TOTP_REQUIRED => {}
        other => return other.map_err(login_failure),
    }
    let code = match args.method.code.clone() {
        Some(code) => code,
        None if io::stdin().is_terminal() => {
            prompt_line("Code from your authenticator app, or a recovery code: ")?
        }
        None => {
            return Err(Failure::usage("this user has a second factor").hint("Pass its code with --code."));
        }
    };
    let Login { username, password, want_token } = login;
    client.login_with_totp(&TotpLogin { username, password, code, want_token }).await.map_err(login_failure)
}

/// Shows a prompt and reads one line.
pub(super) fn prompt_line(question: &str) -> Result<String, Failure> {
    prompt(question)?;
    let mut answer = String::new();
    match io::stdin().read_line(&mut answer).map_err(|error| Failure::of(&error))? {
        0 => Err(Failure::usage("standard input ended without an answer")),
        _ => Ok(answer.trim_end_matches(['\r', '\n']).to_owned()),
    }
}

/// Reports a 401 as a wrong password, without the usual "log in first" hint.
fn login_failure(error: ClientError) -> Failure {
    match &error {
        ClientError::Problem(problem) if problem.status == 401 => {
            Failure::new(Kind::Refused, error.to_string()).hint(
                "To reset the password, run on the server's machine, with its data directory: muster \
                     admin reset-login --data-dir DIR",
            )
        }
        _ => error.into(),
    }
}

/// Returns a client that trusts the server, and the key that it pins. Without a fingerprint, it uses the system roots
/// and falls back to asking the user to confirm the key.
async fn trusted_client(
    url: &str,
    fingerprint: Option<&str>,
    global: &Global,
) -> Result<(Client, Option<String>), Failure> {
    let trace = global.debug.then_some(context::print_trace as api_base::client::Trace);
    let stored = Contexts::load()?.contexts.into_values().find(|context| context.url == url);
    let known_pin = fingerprint.map(str::to_owned).or_else(|| stored.and_then(|context| context.spki_sha256));
    if let Some(pin) = known_pin {
        let trust = trust(Some(&pin))?;
        let Trust::Pinned(bytes) = trust else { return Err(Failure::usage("--fingerprint is empty")) };
        let client = Client::new(url, &trust, None)?.with_trace(trace);
        probe(&client).await?;
        return Ok((client, Some(hex::encode(bytes))));
    }
    let client = Client::new(url, &Trust::System, None)?.with_trace(trace);
    match probe(&client).await {
        Err(ClientError::Untrusted { .. }) => {
            let pin = presented_ca_key(url).await?;
            let client = Client::new(url, &Trust::Pinned(pin), None)?.with_trace(trace);
            // Check that this is a Muster API before asking the user to trust it. The request contains no secrets.
            probe(&client).await?;
            confirm_fingerprint(url, &pin)?;
            Ok((client, Some(hex::encode(pin))))
        }
        Err(error) => Err(error.into()),
        Ok(()) => Ok((client, None)),
    }
}

/// Checks, without credentials, that the URL serves a Muster API.
async fn probe(client: &Client) -> Result<(), ClientError> {
    match client.session().await {
        Err(
            error @ (ClientError::Unreachable { .. }
            | ClientError::Unexpected { .. }
            | ClientError::Untrusted { .. }),
        ) => Err(error),
        _ => Ok(()),
    }
}

/// Fetches the fingerprint of the CA key that the server presents, without verifying it.
async fn presented_ca_key(url: &str) -> Result<[u8; 32], Failure> {
    let parsed = Url::parse(url).map_err(|error| Failure::of(&error))?;
    let keys = presented_keys(parsed.host_str().unwrap_or_default(), parsed.port().unwrap_or(443)).await;
    let keys = keys.map_err(|error| Failure::new(Kind::Failed, format!("cannot reach {url}: {error}")))?;
    keys.last().copied().ok_or_else(|| Failure::new(Kind::Failed, format!("{url} presented no certificate")))
}

/// Shows a key's fingerprint and asks the user to confirm it.
fn confirm_fingerprint(url: &str, key: &[u8; 32]) -> Result<(), Failure> {
    let fingerprint = hex::encode(key);
    if !io::stdin().is_terminal() {
        return Err(Failure::new(
            Kind::Refused,
            format!("the certificate authority of {url} is not trusted"),
        )
        .hint(format!(
            "If the server printed this fingerprint, run again with --fingerprint {fingerprint}"
        )));
    }
    prompt(&format!(
        "The certificate authority of {url} is not trusted. Its fingerprint is\n  {fingerprint}\nDoes it \
         match the one the server printed at startup? [y/N] "
    ))?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).map_err(|error| Failure::of(&error))?;
    match answer.trim() {
        "y" | "Y" | "yes" => Ok(()),
        _ => Err(Failure::new(Kind::Refused, "the server was not trusted")),
    }
}

pub fn password(from_stdin: bool, user: &str) -> Result<String, Failure> {
    let failed = |error: io::Error| Failure::new(Kind::Usage, format!("cannot read the password: {error}"));
    if from_stdin {
        let text =
            crate::input::text(io::stdin(), "the password").map_err(|it| Failure::usage(it.to_string()))?;
        return Ok(text.trim_end_matches(['\r', '\n']).to_owned());
    }
    if !io::stdin().is_terminal() {
        return Err(Failure::new(Kind::Usage, "cannot prompt for the password without a terminal")
            .hint("Pass it with --password-stdin."));
    }
    rpassword::prompt_password(format!("Password for {user}: ")).map_err(failed)
}

fn prompt(text: &str) -> Result<(), Failure> {
    let mut err = io::stderr().lock();
    err.write_all(text.as_bytes()).and_then(|()| err.flush()).map_err(|error| Failure::of(&error))
}

/// The host and port, with the URL's own spelling, which [`Url`] would normalise.
fn host_of(url: &str) -> Option<String> {
    Some(url.parse::<http::Uri>().ok()?.authority()?.to_string())
}

/// Output of `muster whoami`.
#[derive(Debug, Serialize)]
struct WhoamiOutput<'a> {
    user: &'a str,
    role: &'a str,
    /// `null` means unrestricted.
    scope: Option<api_base::scopes::Scope>,
    url: &'a str,
    /// The context that stores the login; `null` if a token was passed.
    context: Option<&'a str>,
    /// `null` for an API token that does not expire.
    expires_at: Option<&'a str>,
}

/// Shows the authenticated user.
pub fn whoami(args: &WhoamiArgs, global: &Global) -> Result<(), Failure> {
    let contexts = Contexts::load()?;
    let client = context::client(&args.connection, global)?;
    let runtime = runtime()?;
    let session = runtime.block_on(client.session())?;
    let scope = runtime.block_on(client.session_scope())?.scope;
    let context_name = context::stored(&contexts, &args.connection, global)?.map(|(name, _)| name);
    // A token that does not expire has the maximum timestamp.
    let expiry = Some(session.expires_at.as_str()).filter(|at| !at.starts_with("9999-"));
    let identity = WhoamiOutput {
        user: &session.user.name,
        role: &session.user.role,
        scope,
        url: client.base(),
        context: context_name.filter(|_| args.connection.token.is_none()),
        expires_at: expiry,
    };
    let table = || {
        let lines = [
            ("user", sanitize(identity.user)),
            ("role", sanitize(identity.role)),
            ("scope", super::users::scope_text(identity.scope.as_ref())),
            ("server", sanitize(identity.url)),
            ("context", identity.context.map_or_else(|| "none (using a token)".to_owned(), sanitize)),
            ("until", identity.expires_at.map_or_else(|| "never expires".to_owned(), sanitize)),
        ];
        lines.map(|(name, value)| format!("{name:<9}{value}")).join("\n")
    };
    output::value(args.output.format, &identity, table, || vec![identity.user.to_owned()])
}

/// Ends the session and removes its stored token.
pub fn logout(connection: &Connection, global: &Global) -> Result<(), Failure> {
    let mut contexts = Contexts::load()?;
    let client = context::client(connection, global)?;
    let result = runtime()?.block_on(client.logout());
    if connection.token.is_none() {
        let name = context::stored(&contexts, connection, global)?.map(|(name, _)| name.to_owned());
        if let Some(context) = name.and_then(|name| contexts.contexts.get_mut(&name)) {
            context.token = None;
            contexts.save()?;
        }
    }
    match result {
        Ok(()) => output::line("Logged out."),
        // The session had already ended.
        Err(error) if error.status() == Some(401) => output::line("Logged out."),
        Err(error) => Err(error.into()),
    }
}
