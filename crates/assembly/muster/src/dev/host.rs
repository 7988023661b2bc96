//! The demo host: this machine, if it has a container engine and `muster dev` has the privileges to manage it. It is a
//! regular host with its own directories, so that it cannot interfere with a real agent.

use std::net::SocketAddr;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use bollard::query_parameters::CreateImageOptions;
use cli_base::output;
use control_plane::dev::app;
use futures_util::TryStreamExt as _;
pub(super) use host_agent::Options;
use host_agent::{Identity, JoinOptions};
use host_proto::Secret;
use host_proto::join::{CONNECT_PATH, TrustAnchor};
use hosting_api::Client;
use hosting_api::hosts::NewJoinToken;

use super::tls_proxy::TlsProxy;
use crate::command::agent::{engine_socket, with_netd};

/// The demo host's options, or the reason why there is no demo host.
pub(super) fn options(data_dir: &Path) -> Result<Options, String> {
    let defaults = Options::default();
    if Identity::read_joined(&defaults.identity).is_ok() {
        return Err("this machine is already a host of another control plane".to_owned());
    }
    let docker = engine_socket(None).map_err(|failure| failure.to_string())?;
    if let Err(error) = UnixStream::connect(&docker) {
        return Err(format!("cannot reach a container engine at {} ({error})", docker.display()));
    }
    if !nix::unistd::geteuid().is_root() {
        return Err("networks and firewall need root".to_owned());
    }
    let data_dir = std::path::absolute(data_dir).map_err(|error| error.to_string())?.join("host");
    Ok(with_netd(Options {
        identity: data_dir.join("agent.json"),
        run_dir: run_dir(&data_dir),
        data_dir,
        docker,
        ..defaults
    }))
}

/// Creates the image of the demo's app when it is asked for.
pub(super) fn app_host(options: &Options) -> app::Host {
    let socket = options.docker.to_string_lossy().into_owned();
    let (sender, mut requests) = tokio::sync::mpsc::channel(1);
    let host = app::Host::Docker(sender);
    tokio::spawn(async move {
        while let Some(answer) = requests.recv().await {
            let _ = answer.send(import_image(&socket).await.map_err(|error| format!("{error:#}")));
        }
    });
    host
}

/// This binary is static, so it makes an image without a registry.
async fn import_image(socket: &str) -> anyhow::Result<()> {
    const TIMEOUT_SECONDS: u64 = 300;
    let docker = bollard::Docker::connect_with_unix(socket, TIMEOUT_SECONDS, bollard::API_DEFAULT_VERSION)?;
    let docker = docker.negotiate_version().await?;
    if docker.inspect_image(app::IMAGE).await.is_ok() {
        return Ok(());
    }
    let archive = tokio::task::spawn_blocking(|| {
        let mut archive = tar::Builder::new(Vec::new());
        archive.mode(tar::HeaderMode::Deterministic);
        archive.sparse(false);
        archive.append_path_with_name("/proc/self/exe", "muster")?;
        archive.into_inner()
    });
    let body = bollard::body_full(archive.await??.into());
    let options = CreateImageOptions {
        from_src: Some("-".to_owned()),
        repo: Some(app::IMAGE.to_owned()),
        ..Default::default()
    };
    docker.create_image(Some(options), Some(body), None).try_collect::<Vec<_>>().await?;
    Ok(())
}

/// Returns a tmpfs directory that is unique to the data directory.
fn run_dir(data_dir: &Path) -> PathBuf {
    use std::hash::{DefaultHasher, Hash as _, Hasher as _};
    let mut hasher = DefaultHasher::new();
    data_dir.hash(&mut hasher);
    PathBuf::from(format!("/run/muster-dev-{:016x}", hasher.finish()))
}

/// Joins this machine as a host if necessary, and runs its agent until `stop` resolves.
pub(super) async fn run(
    options: Options,
    server: SocketAddr,
    client: Option<Client>,
    stop: impl Future<Output = ()>,
) -> anyhow::Result<()> {
    let proxy = TlsProxy::open().await?;
    let (address, ca) = (proxy.address, TrustAnchor::Ca { pem: proxy.ca_pem.clone() });
    let proxy_task = tokio::spawn(proxy.serve(server));
    if Identity::read_joined(&options.identity).is_err() {
        let client = client.ok_or_else(|| anyhow::anyhow!("the CLI is not logged in"))?;
        let for_host = previous_host(&client, &options).await?;
        let created = client.create_join_token(&NewJoinToken { for_host, ..NewJoinToken::default() }).await?;
        let join_options = JoinOptions {
            agent: options.clone(),
            server: format!("https://{address}"),
            token: Secret::new(created.token),
            trust: vec![ca.clone()],
            name: None,
            format: Some(host_agent::WireFormat::Native),
        };
        host_agent::join(&join_options).await?;
    }
    // The proxy has a new port and certificate on every start.
    let (mut identity, joined) = Identity::read_joined(&options.identity)?;
    identity.joined = Some(host_agent::Joined {
        connect_url: format!("wss://{address}{CONNECT_PATH}"),
        trust_anchors: vec![ca],
        ..joined
    });
    identity.write(&options.identity)?;
    let result = host_agent::run(options.clone(), stop).await;
    proxy_task.abort();
    result?;
    // Deployed containers keep running and need the network daemon. If there are none, stop it too.
    if !host_agent::stop_net_if_idle(&options).await? {
        let _ = output::line(&exit_message(&options));
    }
    Ok(())
}

/// This machine's host record from before `muster agent leave`, if any, so that it can rejoin as the same host.
async fn previous_host(client: &Client, options: &Options) -> anyhow::Result<Option<String>> {
    let machine_id = options.read_machine_id()?;
    let previous = client.hosts().await?.items.into_iter().find(|host| host.machine_id == machine_id);
    Ok(previous.map(|host| host.name))
}

/// The message printed on exit if containers keep running.
fn exit_message(options: &Options) -> String {
    let Options { identity, data_dir, run_dir, .. } = options;
    format!(
        "Deployed containers keep running and reappear in the next muster dev; remove them with muster \
         projects rm NAME.\nOr remove everything except volumes now:  muster agent leave \
         --remove-containers --identity {} --data-dir {} --run-dir {}",
        identity.display(),
        data_dir.display(),
        run_dir.display()
    )
}
