//! `muster dev`: a one-command trial setup. Runs a loopback server without TLS and demo agents, adds this machine as a
//! host if it has a container engine, logs in the CLI and prints a link that logs in the browser.

mod agent;
mod args;
mod bad_rollout;
mod banner;
mod collector;
mod demo_health;
mod fleet;
#[cfg_attr(not(target_os = "linux"), path = "dev/host_unsupported.rs")]
mod host;
mod login;
mod ottl;
mod processors;
mod records;
mod samples;
mod shop;
#[cfg(target_os = "linux")]
mod tls_proxy;
mod traffic;
mod usage;

use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use cli_base::args::Global;
use cli_base::failure::{Failure, Kind};
use cli_base::output;
use cli_base::runtime::stop_signal;
use control_plane::dev::{Dev, app, demo};
use control_plane::{Addresses, Config, RawConfig};
use tokio::sync::watch;

pub(crate) use self::args::DevArgs;
use self::args::DevVerb;
use crate::logging;
use crate::server::{BoundServer, config_failure, runtime, with_common};

/// Timeout for the graceful shutdown of the demo's host and agents.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(8);

/// Runs the server with its demo, or the subcommand.
pub(crate) fn run(args: DevArgs, global: &Global) -> Result<(), Failure> {
    match &args.verb {
        Some(DevVerb::BadRollout(connection)) => return bad_rollout::run(connection, global),
        Some(DevVerb::Shop) => return cli_base::runtime::runtime()?.block_on(shop::serve()),
        None => {}
    }
    // Each demo agent would log its connection.
    logging::start_with(args.common.log_format, global.debug, ",opamp_client=warn");
    runtime()?.block_on(dev(args))
}

async fn dev(args: DevArgs) -> Result<(), Failure> {
    let config = config(&args)?;
    let mut started = BoundServer::new(config, &args.common).await?;
    let stop = stop_signal()?;
    let host = match (args.no_demo, args.no_demo_host) {
        (true, _) => Err("disabled by --no-demo".to_owned()),
        (_, true) => Err("disabled by --no-demo-host".to_owned()),
        _ => host::options(&args.data_dir),
    };
    let with_agent = !args.no_demo && !args.no_demo_agent;
    let (stopping, stopped) = watch::channel(false);
    let trial = Trial {
        dev: started.app.enable_dev(),
        token: demo_token(&args.data_dir, &started)?,
        banner: banner::addresses(&started, &args.data_dir, &host),
        server: started.listeners.console.local_addr().map_err(|error| Failure::of(&error))?,
        addresses: started.addresses.clone(),
        data_dir: args.data_dir.clone(),
        with_agent,
        with_fleet: with_agent && !args.no_demo_fleet,
        with_app: !args.no_demo_host,
    };
    let (ready_tx, ready_rx) = tokio::sync::oneshot::channel();
    let trial = tokio::spawn(async move {
        if ready_rx.await.is_ok() {
            trial.run(host.ok(), stopped).await;
        }
    });
    let stop = async move {
        stop.await;
        // Let the host and the agents disconnect before the server stops.
        let _ = stopping.send(true);
        let _ = tokio::time::timeout(SHUTDOWN_TIMEOUT, stopping.closed()).await;
    };
    let served = started
        .serve(&args.common, stop, move || {
            let _ = ready_tx.send(());
        })
        .await;
    trial.abort();
    served
}

/// Everything that runs beside the server.
struct Trial {
    dev: Dev,
    /// `None` if `muster dev` did not create the data directory. It may then be a real server's, which gets no demo
    /// agents and no login without a password.
    token: Option<String>,
    banner: String,
    server: SocketAddr,
    addresses: Addresses,
    data_dir: PathBuf,
    with_agent: bool,
    with_fleet: bool,
    with_app: bool,
}

impl Trial {
    async fn run(self, host: Option<host::Options>, stopped: watch::Receiver<bool>) {
        let dev = self.token.as_ref().map(|_| &self.dev);
        let login = login::log_in(&self.addresses.console, dev).await;
        let mut lines = vec![self.banner.clone()];
        let mut has_fleet = false;
        if let Some(client) = login.client.clone().filter(|_| self.with_fleet && dev.is_some()) {
            let app = self.start_app(client.clone().into(), host.as_ref()).await;
            let client = fleet_api::Client::from(client);
            let collector = self.start_collector(&client, &stopped).await;
            let fleet = self.start_fleet(&client, &stopped).await;
            has_fleet = fleet.is_ok();
            for (name, result) in [("demo", fleet), ("collector", collector), ("app", app)] {
                lines.push(format!("{name:10}{}", result.unwrap_or_else(|error| format!("none: {error:#}"))));
            }
        }
        lines.push(
            "\nTo accept connections from other machines, run  muster server --public-url https://NAME:5050"
                .to_owned(),
        );
        lines.push(login.next);
        if has_fleet {
            lines.push(format!(
                "To watch a bad revision roll back, run  {} dev bad-rollout",
                banner::program()
            ));
        }
        if let Some(dev) = dev
            && let Some(link) = dev.login_link().await
        {
            lines.push(format!("\nopen      {link}   (logs in once)\n"));
        }
        lines.push(match host {
            Some(_) => "Ctrl-C stops the server; deployed containers keep running.".to_owned(),
            None => "Ctrl-C stops the server.".to_owned(),
        });
        let _ = output::line(&lines.join("\n"));
        let host = run_demo_host(host, self.server, login.client.map(Into::into), stopped);
        tokio::join!(host, self.run_agent());
    }

    async fn run_agent(&self) {
        match (self.with_agent, &self.token) {
            (true, Some(token)) => {
                agent::run(&self.addresses.opamp, token, &self.data_dir.join("demo-agent")).await;
            }
            (true, None) => {
                tracing::warn!("the demo agent's token file is missing; create a token in the console");
            }
            (false, _) => {}
        }
    }

    /// Returns the text for the banner.
    async fn start_fleet(
        &self,
        client: &fleet_api::Client,
        stopped: &watch::Receiver<bool>,
    ) -> anyhow::Result<String> {
        let token = self.prepare(&demo::FLEET, client).await?;
        let agents = fleet::start(&self.addresses.opamp, &token, stopped).await?;
        let text = format!("{} simulated Collectors; --no-demo starts an empty server", agents.len());
        self.dev.offer_demo(agents);
        Ok(text)
    }

    /// Returns the text for the banner.
    async fn start_collector(
        &self,
        client: &fleet_api::Client,
        stopped: &watch::Receiver<bool>,
    ) -> anyhow::Result<String> {
        let executable = collector::find().context("no otelcol-contrib or otelcol in PATH")?;
        let token = self.prepare(&demo::COLLECTOR, client).await?;
        let dir = self.data_dir.join(demo::COLLECTOR.name);
        collector::start(&executable, (&self.addresses.opamp, &token), &dir, stopped.clone())?;
        Ok(format!("{}, as the agent {}", executable.display(), demo::COLLECTOR.name))
    }

    /// Returns the text for the banner.
    async fn start_app(
        &self,
        client: hosting_api::Client,
        host: Option<&host::Options>,
    ) -> anyhow::Result<String> {
        anyhow::ensure!(self.with_app, "disabled by --no-demo-host");
        if let Some(options) = host {
            shop::end_simulation(&client).await?;
            self.dev.offer_app(host::app_host(options));
            return Ok(format!("{}, which the console's first page deploys to this machine", app::PROJECT));
        }
        shop::simulate(&client).await?;
        self.dev.offer_app(app::Host::Simulated);
        Ok(format!("{}, on a simulated host", app::PROJECT))
    }

    /// Assigns a group its configuration, and returns its enrolment token, which is saved for later runs.
    async fn prepare(&self, group: &demo::Group, client: &fleet_api::Client) -> anyhow::Result<String> {
        group.assign(client).await?;
        let path = self.data_dir.join(format!("{}-token", group.name));
        if let Some(token) = read_secret(&path) {
            return Ok(token);
        }
        let token = group.create_token(client).await?;
        write_secret(&path, &token).with_context(|| format!("cannot write {}", path.display()))?;
        Ok(token)
    }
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
        None => Ok(read_secret(&path)),
    }
}

fn read_secret(path: &Path) -> Option<String> {
    std::fs::read_to_string(path).ok().map(|text| text.trim().to_owned()).filter(|text| !text.is_empty())
}

fn write_secret(path: &Path, text: &str) -> std::io::Result<()> {
    use std::io::Write;
    use std::os::unix::fs::OpenOptionsExt;
    let _ = std::fs::remove_file(path);
    let mut file = std::fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(text.as_bytes())
}
