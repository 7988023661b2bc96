//! `muster server`: validates the flags, builds the server, prints its addresses and serves until a signal.

use std::io::IsTerminal;
use std::num::NonZero;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cli_base::failure::{Failure, Kind};
use cli_base::output;
use cli_base::runtime::stop_signal;
use control_plane::admin::first_login;
use control_plane::{Addresses, App, BuildError, Config, ConfigError, Listeners, RawConfig, ServeError};
use tokio::sync::Notify;

use crate::cli::{CommonArgs, ServerArgs};
use crate::{logging, ready_file};

/// Worker threads for the console, API and background tasks. Agent connections use separate threads.
const WORKERS: usize = 2;
const LOST_PASSWORD: &str = "If you lost the initial password, reset it:";
const REJOIN_RETRY: Duration = Duration::from_secs(2);

/// Runs the server.
pub(crate) fn run(args: ServerArgs, debug: bool) -> Result<(), Failure> {
    crate::huge_pages::reexec_without_thp();
    let (common, data_dir) = (args.common.clone(), args.data_dir.clone());
    logging::start(common.log_format, debug);
    let config = raw_config(args).check().map_err(config_failure)?;
    runtime()?.block_on(async {
        let server = BoundServer::new(config, &common).await?;
        server.print_banner(&data_dir)?;
        server.serve(&common, stop_signal()?, || {}).await
    })
}

fn raw_config(args: ServerArgs) -> RawConfig {
    let ServerArgs {
        data_dir,
        opamp_listen,
        listen,
        common,
        insecure_http,
        public_url,
        tls_cert,
        tls_key,
        acme,
        public_metrics,
        trusted_proxy,
        storage,
        cluster_listen,
        cluster_advertise,
        drain_timeout,
        max_admissions,
    } = args;
    RawConfig {
        database_url: storage.database.database_url,
        blob_store: storage.blobs.blob_store,
        cluster_listen,
        cluster_advertise,
        drain_timeout,
        max_admissions,
        insecure_http,
        public_url,
        tls_cert,
        tls_key,
        public_metrics,
        acme: acme.into_settings(),
        trusted_proxies: trusted_proxy,
        ..with_common(RawConfig::new(data_dir, opamp_listen, listen, env!("CARGO_PKG_VERSION")), &common)
    }
}

/// Applies the settings that `server` and `dev` share.
pub(crate) fn with_common(raw: RawConfig, common: &CommonArgs) -> RawConfig {
    RawConfig {
        key_file: common.key_file.clone(),
        max_message: common.max_message.clone(),
        max_agents: common.max_agents,
        disk_reserve: common.disk_reserve.clone(),
        agent_expiry: common.agent_expiry.clone(),
        audit_retention: common.audit_retention.clone(),
        release_retention: common.release_retention.clone(),
        deployment_retention: common.deployment_retention.clone(),
        revision_retention: common.revision_retention.clone(),
        rollout_patience: common.rollout_patience.clone(),
        trash_retention: common.trash_retention.clone(),
        host_offline_after: common.host_offline_after.clone(),
        failover_after: common.failover_after.clone(),
        network_range: common.network_range.clone(),
        mesh_range: common.mesh_range.clone(),
        ..raw
    }
}

/// Converts a configuration error, which names its flag, to a usage error.
pub(crate) fn config_failure(error: ConfigError) -> Failure {
    Failure::usage(error)
}

/// Builds the runtime for the console, API and background tasks.
pub(crate) fn runtime() -> Result<tokio::runtime::Runtime, Failure> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(WORKERS)
        .thread_name("muster")
        .enable_all()
        .build()
        .map_err(|error| Failure::of(&error))
}

/// A server whose sockets are open.
pub(crate) struct BoundServer {
    pub(crate) app: App,
    pub(crate) listeners: Listeners,
    pub(crate) addresses: Addresses,
}

impl BoundServer {
    /// Builds the server and opens its sockets.
    pub(crate) async fn new(config: Config, common: &CommonArgs) -> Result<Self, Failure> {
        let threads = common.agent_threads.map_or_else(cores, usize::from);
        // Bind first, so that a port conflict is detected before anything is created.
        let listeners = Listeners::open(&config, threads).map_err(|error| Failure::of(&error))?;
        let app = App::build(config).await.map_err(|error| match error {
            error @ (BuildError::Files(_) | BuildError::Shared { .. }) => Failure::usage(error),
            other => Failure::of(&other),
        })?;
        let addresses = app.local_addresses(&listeners).map_err(|error| Failure::of(&error))?;
        Ok(Self { app, listeners, addresses })
    }

    /// Prints the server's addresses and, on first start, setup instructions.
    fn print_banner(&self, data_dir: &Path) -> Result<(), Failure> {
        let public = self.app.public_addresses(&self.listeners).map_err(|error| Failure::of(&error))?;
        let mut lines = vec![format!("Muster {}", env!("CARGO_PKG_VERSION"))];
        match self.app.config().acme_url() {
            Some(url) => lines.extend([
                format!("console   {url} (once it has its public certificate)"),
                format!("API       {} (for hosts; also serves the console)", public.console),
            ]),
            None => lines.push(format!("console   {}", public.console)),
        }
        lines.push(format!("agents    {}", public.opamp));
        if let Some(fingerprint) = self.app.ca_fingerprint() {
            lines.push(format!("CA        {fingerprint} (SHA-256 of its public key)"));
        }
        if let Some(file) = self.app.ca_file() {
            lines.push(format!("CA file   {}", std::path::absolute(&file).unwrap_or(file).display()));
        }
        lines.extend(self.login_instructions(&public.opamp, data_dir)?);
        output::line(&lines.join("\n"))
    }

    /// The credentials of the first start are valid until someone changes them, so they never go into a log.
    fn login_instructions(&self, opamp: &str, data_dir: &Path) -> Result<Vec<String>, Failure> {
        let credentials = self.credentials(opamp);
        let file = first_login::path(data_dir);
        if !credentials.is_empty() {
            if !may_be_logged() {
                return Ok([
                    vec![String::new(), "First start. These are shown once:".to_owned()],
                    credentials,
                ]
                .concat());
            }
            first_login::write(data_dir, &credentials.join("\n")).map_err(|error| {
                Failure::new(Kind::Failed, format!("cannot write {}: {error}", file.display()))
            })?;
        } else if !self.app.first_start().is_login_lost {
            first_login::remove(data_dir);
            return Ok(Vec::new());
        }
        let data_dir = data_dir.display();
        let (advice, command) = if file.exists() {
            (
                "To show the admin password and an enrolment token, run:",
                format!("first-login --data-dir {data_dir}"),
            )
        } else if self.app.config().database_url.is_some() {
            (LOST_PASSWORD, "reset-login --database-url URL".to_owned())
        } else {
            (LOST_PASSWORD, format!("reset-login --data-dir {data_dir}"))
        };
        Ok(vec![
            String::new(),
            format!("Nobody has logged in yet. {advice}"),
            format!("  muster admin {command}"),
        ])
    }

    /// What this start has created, and how to use it.
    fn credentials(&self, opamp: &str) -> Vec<String> {
        let first_start = self.app.first_start();
        let mut lines = Vec::new();
        if let Some(password) = &first_start.admin_password {
            lines.push(format!("login     admin / {password}"));
        }
        if let Some(token) = &first_start.enrolment_token {
            lines.push(format!("token     {token}"));
            lines.push(String::new());
            lines.push(
                "To connect an agent, give it this endpoint, the token and the CA file. A Collector:"
                    .to_owned(),
            );
            lines.push(String::new());
            lines.extend(collector_snippet(opamp, token, self.app.ca_file().as_deref()));
        }
        lines
    }

    /// Serves until `stop` resolves.
    pub(crate) async fn serve(
        self,
        common: &CommonArgs,
        stop: impl Future<Output = ()>,
        on_listening: impl FnOnce(),
    ) -> Result<(), Failure> {
        let Self { app, listeners, addresses } = self;
        let (first_start, ca_file) = (app.first_start().clone(), app.ca_file());
        let failed = Arc::new(Notify::new());
        let mut failure = None;
        let ready = || {
            let written = common
                .ready_file
                .as_deref()
                .map_or(Ok(()), |path| ready_file::write(path, &addresses, &first_start, ca_file.as_deref()));
            if let Err(error) = written {
                failure =
                    Some(Failure::new(Kind::Failed, format!("--ready-file: cannot write the file: {error}")));
                failed.notify_one();
            }
            on_listening();
        };
        let stop = async {
            tokio::select! {
                () = stop => {}
                () = failed.notified() => {}
            }
        };
        serve_and_rejoin(app, listeners, ready, stop).await?;
        failure.map_or(Ok(()), Err)
    }
}

/// Serves, and starts over with a new epoch whenever the cluster evicts this server.
async fn serve_and_rejoin(
    mut app: App,
    mut listeners: Listeners,
    ready: impl FnOnce(),
    stop: impl Future<Output = ()>,
) -> Result<(), Failure> {
    let (config, mut ready) = (app.config().clone(), Some(ready));
    let (stop_requested, mut stop) = (AtomicBool::new(false), std::pin::pin!(stop));
    loop {
        let spare = listeners
            .cluster
            .as_ref()
            .map(|_| listeners.try_clone())
            .transpose()
            .map_err(|error| Failure::of(&error))?;
        let stopped = async {
            stop.as_mut().await;
            stop_requested.store(true, Ordering::Relaxed);
        };
        listeners = match (
            app.serve(listeners, || ready.take().into_iter().for_each(|ready| ready()), stopped).await,
            spare,
        ) {
            (Err(ServeError::Evicted), _) if stop_requested.load(Ordering::Relaxed) => return Ok(()),
            (Err(error @ ServeError::Evicted), Some(spare)) => {
                tracing::warn!("{error}; rejoining");
                spare
            }
            (result, _) => return result.map_err(|error| Failure::of(&error)),
        };
        (app, listeners) = tokio::select! {
            rebuilt = rebuild(&config, listeners) => rebuilt?,
            () = &mut stop => return Ok(()),
        };
    }
}

/// Whether the error may be a temporary outage of the database or blob store. Both worked before the eviction.
fn is_outage(error: &BuildError) -> bool {
    match error {
        BuildError::Store(error) => error.is_retryable(),
        other => matches!(other, BuildError::Blobs(_)),
    }
}

/// Builds the server as soon as its storage is reachable. Its ports are closed during an outage, because a load
/// balancer tries another server only if a connection is refused.
async fn rebuild(config: &Config, listeners: Listeners) -> Result<(App, Listeners), Failure> {
    let same_ports = listeners.with_bound_addresses(config).map_err(|error| Failure::of(&error))?;
    let threads = listeners.opamp.len();
    let mut kept = Some(listeners);
    let app = loop {
        match App::build(config.clone()).await {
            Err(error) if is_outage(&error) => {
                tracing::warn!(
                    error = &error as &dyn std::error::Error,
                    "cannot rejoin the cluster; retrying"
                );
                kept = None;
                tokio::time::sleep(REJOIN_RETRY).await;
            }
            result => break result.map_err(|error| Failure::of(&error))?,
        }
    };
    let listeners = kept.map_or_else(|| Listeners::open(&same_ports, threads), Ok);
    Ok((app, listeners.map_err(|error| Failure::of(&error))?))
}

/// A container's engine also logs what goes to its terminal.
fn may_be_logged() -> bool {
    let has_marker = ["/.dockerenv", "/run/.containerenv"].iter().any(|path| Path::new(path).exists());
    let is_in_pod = std::env::var_os("KUBERNETES_SERVICE_HOST").is_some();
    !std::io::stdout().is_terminal() || has_marker || is_in_pod || std::process::id() == 1
}

fn collector_snippet(opamp: &str, token: &str, ca_file: Option<&std::path::Path>) -> Vec<String> {
    let mut lines = vec![
        "  extensions:".to_owned(),
        "    opamp:".to_owned(),
        "      server:".to_owned(),
        "        ws:".to_owned(),
        format!("          endpoint: {}", opamp.replacen("http", "ws", 1)),
        "          headers:".to_owned(),
        format!("            Authorization: Bearer {token}"),
    ];
    if let Some(file) = ca_file {
        let file = std::path::absolute(file).unwrap_or_else(|_| file.to_owned());
        lines.push("          tls:".to_owned());
        lines.push(format!("            ca_file: {}", file.display()));
    }
    lines
}

fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, NonZero::get)
}
