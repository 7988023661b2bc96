//! `muster dev`: a one-command trial setup. Runs a loopback server without TLS and an in-process demo agent, adds this
//! machine as a host if it has a container engine, and logs in the CLI.

mod agent;
mod demo_health;
#[cfg_attr(not(target_os = "linux"), path = "dev/host_unsupported.rs")]
mod host;
#[cfg(target_os = "linux")]
mod tls_proxy;

use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::time::Duration;

use cli_base::context::{Context, Contexts, MakeCurrent};
use cli_base::failure::{Failure, Kind};
use cli_base::output;
use cli_base::runtime::stop_signal;
use control_plane::{Config, RawConfig};
use tokio::sync::watch;

use crate::cli::DevArgs;
use crate::logging;
use crate::server::{BoundServer, config_failure, runtime, with_common};

/// The context name that `muster dev` writes, and the fallback if that name belongs to another server.
const CONTEXT_NAMES: [&str; 2] = ["dev", "muster-dev"];

/// Timeout for the demo host's graceful shutdown.
const HOST_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(8);

/// Runs the server with its demo agent.
pub(crate) fn run(args: DevArgs, debug: bool) -> Result<(), Failure> {
    logging::start(args.common.log_format, debug);
    runtime()?.block_on(dev(args))
}

async fn dev(args: DevArgs) -> Result<(), Failure> {
    let config = config(&args)?;
    let started = BoundServer::new(config, &args.common).await?;
    let token = demo_token(&args.data_dir, &started)?;
    let admin_password = started.app.first_start().admin_password.clone();
    let stop = stop_signal()?;
    let (opamp, console) = (started.addresses.opamp.clone(), started.addresses.console.clone());
    let host = match args.no_demo_host {
        true => Err("disabled by --no-demo-host".to_owned()),
        false => host::options(&args.data_dir),
    };
    let banner_text = banner(&started, &args.data_dir, &host);
    let server = started.listeners.console.local_addr().map_err(|error| Failure::of(&error))?;
    let (ready_tx, ready_rx) = tokio::sync::oneshot::channel();
    let (stopping, stopped) = tokio::sync::watch::channel(false);
    let demo = {
        let (data_dir, with_agent) = (args.data_dir.clone(), !args.no_demo_agent);
        tokio::spawn(async move {
            if ready_rx.await.is_err() {
                return;
            }
            let context = log_in_cli(&console, admin_password).await;
            let next = context.as_ref().map_or("Next: open the console.", |cli| cli.next.as_str());
            let stop_hint = if host.is_ok() {
                "Ctrl-C stops the server; deployed containers keep running."
            } else {
                "Ctrl-C stops the server."
            };
            let _ = output::line(&format!("{banner_text}\n{next}\n{stop_hint}"));
            if let Err(error) = &context {
                tracing::warn!("cannot log in the CLI: {error}");
            }
            let client = context.ok().and_then(|cli| cli.client);
            let host = run_demo_host(host.ok(), server, client, stopped);
            let agent = async {
                match (with_agent, token) {
                    (true, Some(token)) => agent::run(&opamp, &token, &data_dir.join("demo-agent")).await,
                    (true, None) => {
                        tracing::warn!(
                            "the demo agent's token file is missing; create a token in the console"
                        );
                    }
                    (false, _) => {}
                }
            };
            tokio::join!(host, agent);
        })
    };
    let stop = async move {
        stop.await;
        // Let the host disconnect before the server stops.
        let _ = stopping.send(true);
        let _ = tokio::time::timeout(HOST_SHUTDOWN_TIMEOUT, stopping.closed()).await;
    };
    let served = started
        .serve(&args.common, stop, move || {
            let _ = ready_tx.send(());
        })
        .await;
    demo.abort();
    served
}

/// Runs the demo host, if there is one, until `stopped` is set.
async fn run_demo_host(
    options: Option<host::Options>,
    server: SocketAddr,
    client: Option<hosting_api::Client>,
    mut stopped: watch::Receiver<bool>,
) {
    let Some(options) = options else { return };
    // The server keeps running until every receiver has been dropped.
    let _serving = stopped.clone();
    let stop = async move {
        let _ = stopped.wait_for(|stopped| *stopped).await;
    };
    if let Err(error) = host::run(options, server, client, stop).await {
        tracing::warn!("cannot add this machine as a host: {error:#}");
    }
}

fn config(args: &DevArgs) -> Result<Config, Failure> {
    let opamp_listen = available_address("--opamp-listen", &args.opamp_listen)?;
    let listen = available_address("--listen", &args.listen)?;
    let raw = RawConfig::new(args.data_dir.clone(), opamp_listen, listen, env!("CARGO_PKG_VERSION"));
    with_common(RawConfig { insecure_http: true, ..raw }, &args.common).check().map_err(config_failure)
}

/// Returns the address if its port is free. Otherwise prints a notice and returns one with an ephemeral port.
fn available_address(flag: &str, text: &str) -> Result<String, Failure> {
    let Ok(address) = text.parse::<SocketAddr>() else { return Ok(text.to_owned()) };
    match TcpListener::bind(address) {
        Ok(_) => Ok(text.to_owned()),
        Err(error) if error.kind() == std::io::ErrorKind::AddrInUse => {
            output::line(&format!("{flag}: port {} is in use; using another port", address.port()))?;
            Ok(SocketAddr::new(address.ip(), 0).to_string())
        }
        // Other errors are reported when the server binds.
        Err(_) => Ok(text.to_owned()),
    }
}

/// Returns the enrolment token from the first start, which is saved to a file for later runs of the demo agent. This is
/// acceptable only for a loopback trial; a real server stores only the token's hash.
fn demo_token(data_dir: &Path, started: &BoundServer) -> Result<Option<String>, Failure> {
    let path = data_dir.join("demo-token");
    match &started.app.first_start().enrolment_token {
        Some(token) => {
            write_secret(&path, token).map_err(|error| {
                Failure::new(Kind::Failed, format!("--data-dir: cannot write {}: {error}", path.display()))
            })?;
            Ok(Some(token.clone()))
        }
        None => Ok(std::fs::read_to_string(&path).ok().map(|text| text.trim().to_owned())),
    }
}

fn write_secret(path: &Path, text: &str) -> std::io::Result<()> {
    use std::io::Write;
    use std::os::unix::fs::OpenOptionsExt;
    let _ = std::fs::remove_file(path);
    let mut file = std::fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(text.as_bytes())
}

/// Logs in the CLI on first start, under a dedicated context, and returns usage instructions. The user's current
/// context stays current.
async fn log_in_cli(console: &str, password: Option<String>) -> Result<CliLogin, String> {
    let mut contexts = Contexts::load().map_err(|failure| failure.to_string())?;
    let is_free =
        |name: &&str| contexts.contexts.get(*name).is_none_or(|existing| is_loopback(&existing.url));
    let name = CONTEXT_NAMES.into_iter().find(is_free).unwrap_or(CONTEXT_NAMES[1]);
    let token = match password {
        Some(password) => {
            let client = api_base::Client::new(console, &api_base::Trust::System, None)
                .map_err(|error| error.to_string())?;
            let login = api_base::session::Login { username: "admin".to_owned(), password, want_token: true };
            client.login(&login).await.map_err(|error| error.to_string())?.token
        }
        None => contexts.contexts.get(name).and_then(|context| context.token.clone()),
    };
    let mut client = match &token {
        Some(token) => api_base::Client::new(console, &api_base::Trust::System, Some(token.clone()))
            .ok()
            .map(hosting_api::Client::from),
        None => None,
    };
    // The stored token may have expired or belong to another data directory.
    if let Some(candidate) = &client
        && candidate.hosts().await.is_err()
    {
        client = None;
    }
    let context = Context { url: console.to_owned(), token, spki_sha256: None };
    let is_current = contexts.put(name, context, MakeCurrent::IfUnset);
    contexts.save().map_err(|failure| failure.to_string())?;
    let program = program();
    let next = match (is_current, &contexts.current) {
        _ if client.is_none() => {
            format!("Next: open the console, or log in the CLI:  {program} login {console} --context {name}")
        }
        (false, Some(current)) => format!(
            "Next: open the console, or run  {program} agents list --context {name}   (already logged in; \
             your current context stays {current})."
        ),
        _ => format!("Next: open the console, or run  {program} agents list   (already logged in)."),
    };
    Ok(CliLogin { next, client })
}

/// The CLI's login to the development server.
struct CliLogin {
    /// Next steps to print.
    next: String,
    /// `None` if the CLI is not logged in.
    client: Option<hosting_api::Client>,
}

/// Whether a URL is a loopback HTTP URL, as every `muster dev` URL is.
fn is_loopback(url: &str) -> bool {
    ["http://127.", "http://localhost:", "http://[::1]"].iter().any(|start| url.starts_with(start))
}

fn banner(started: &BoundServer, data_dir: &Path, host: &Result<host::Options, String>) -> String {
    let first_start = started.app.first_start();
    let mut lines = vec![
        format!("Muster {} in development mode, on this machine only", env!("CARGO_PKG_VERSION")),
        format!("console   {}", started.addresses.console),
        format!("agents    {}", started.addresses.opamp),
    ];
    lines.push(match host {
        #[cfg(not(target_os = "linux"))]
        Ok(options) => match *options {},
        #[cfg(target_os = "linux")]
        Ok(options) => format!("host      this machine, with the engine at {}", options.docker.display()),
        Err(reason) => format!("host      none: {reason}"),
    });
    match &first_start.admin_password {
        Some(password) => {
            lines.push(format!("login     admin / {password}   (shown once)"));
        }
        None => lines.push(format!(
            "login     admin, as before; {} admin reset-login --data-dir {} resets the password",
            program(),
            data_dir.display()
        )),
    }
    if let Some(token) = &first_start.enrolment_token {
        lines.push(format!("token     {token}   (shown once; agents connect with it)"));
    }
    lines.push(String::new());
    lines.push(
        "To accept connections from other machines, run  muster server --public-url https://NAME:5050"
            .to_owned(),
    );
    lines.join("\n")
}

/// The command that runs this binary from the current directory.
fn program() -> String {
    let Ok(program) = std::env::current_exe() else { return "muster".to_owned() };
    let path = std::env::var_os("PATH").unwrap_or_default();
    let cwd = std::env::current_dir().unwrap_or_default();
    invocation(&program, &cwd, std::env::split_paths(&path))
}

/// The binary's name if `PATH` resolves to it, otherwise its path.
fn invocation(program: &Path, cwd: &Path, mut path: impl Iterator<Item = PathBuf>) -> String {
    // A shell runs the first match.
    let first = path.find_map(|dir| dir.join("muster").canonicalize().ok());
    match first {
        Some(first) if first == program => "muster".to_owned(),
        _ => program.strip_prefix(cwd).unwrap_or(program).display().to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binary_name_is_used_only_if_path_resolves_to_it() {
        let dir = tempfile::tempdir().unwrap();
        let cwd = dir.path().canonicalize().unwrap();
        let (built, path) = (cwd.join("target/quick/muster"), cwd.join("bin"));
        std::fs::create_dir_all(&path).unwrap();
        let command_for = |program: &Path, cwd: &Path| invocation(program, cwd, [path.clone()].into_iter());
        assert_eq!(command_for(&built, &cwd), "target/quick/muster");
        assert_eq!(command_for(&built, Path::new("/nowhere")), built.display().to_string());
        let installed = path.join("muster");
        std::fs::write(&installed, "").unwrap();
        assert_eq!(command_for(&installed, &cwd), "muster");
        assert_eq!(command_for(&built, &cwd), "target/quick/muster", "another one is installed");
    }
}
