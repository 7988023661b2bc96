//! Tests netd through its control socket, as the agent uses it.

use std::net::{IpAddr, SocketAddr};

use host_proto::desired::{Route, RouteKind, Upstream};
use tempfile::TempDir;
use testkit::until_async;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream, UnixStream};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::*;
use crate::netd::Client;

const TIMEOUT: Duration = Duration::from_secs(10);

struct RunningNetd {
    dir: TempDir,
    client: Client,
    shutdown: oneshot::Sender<()>,
    task: JoinHandle<Result<(), NetdError>>,
}

fn config(routes: Vec<Route>) -> Config {
    Config { routes, ..Config::empty("10.208.0.0/12".parse().unwrap()) }
}

fn route(listen: SocketAddr, upstream: SocketAddr) -> Route {
    let ip: IpAddr = upstream.ip();
    Route {
        id: "rte_1".parse().unwrap(),
        kind: RouteKind::Tcp,
        listen_ip: Some(listen.ip()),
        listen_port: Some(listen.port()),
        hosts: Vec::new(),
        upstreams: vec![Upstream { replica_id: "rep_1".parse().unwrap(), ip, port: upstream.port() }],
    }
}

async fn start(config: Config) -> RunningNetd {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("netd.sock");
    // A stale socket file must not prevent startup.
    drop(std::os::unix::net::UnixListener::bind(&socket).unwrap());
    let (shutdown, shutdown_rx) = oneshot::channel::<()>();
    let options =
        Options { dns_port: Some(0), drain: Duration::from_secs(20), ..Options::new(&socket, config) };
    let task = tokio::spawn(serve(options, async {
        let _ = shutdown_rx.await;
    }));
    let client = Client::new(&socket);
    until_async("it is up", async || client.status().await.is_ok()).await;
    RunningNetd { dir, client, shutdown, task }
}

#[tokio::test]
async fn serves_initial_config_then_applies_updates() {
    let upstream = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let upstream_addr = upstream.local_addr().unwrap();
    let netd = start(config(vec![route("127.0.0.31:0".parse().unwrap(), upstream_addr)])).await;
    let status = netd.client.status().await.unwrap();
    assert_eq!(status.pid, process::id());
    let first = status.items[0].address.unwrap();
    assert!(TcpStream::connect(first).await.is_ok());

    let items =
        netd.client.set(&config(vec![route("127.0.0.32:0".parse().unwrap(), upstream_addr)])).await.unwrap();
    assert_eq!((items[0].section, items[0].id.as_str(), &items[0].error), (Section::Routes, "rte_1", &None));
    assert!(TcpStream::connect(items[0].address.unwrap()).await.is_ok());
    assert!(TcpStream::connect(first).await.is_err());
}

#[tokio::test]
async fn state_2_routes_are_applied_before_dns() {
    let address = "127.0.0.36:0".parse().unwrap();
    let mut config = config(vec![route(address, address)]);
    config.networks = serde_json::from_value(serde_json::json!([{
        "id": "net_1", "project_id": "prj_1", "project": "shop",
        "subnet": "127.208.7.0/24", "gateway": "127.208.7.1", "names": true,
    }]))
    .unwrap();
    let netd = start(config).await;
    let items = netd.client.status().await.unwrap().items;
    let applied: Vec<_> = items.iter().map(|it| (it.section, it.error.as_deref())).collect();
    assert_eq!(applied, [(Section::Routes, None), (Section::Dns, None)]);
}

#[tokio::test]
async fn port_in_use_is_reported_and_retried() {
    let foreign = TcpListener::bind("127.0.0.33:0").await.unwrap();
    let taken = foreign.local_addr().unwrap();
    let netd = start(config(vec![route(taken, taken)])).await;
    let status = netd.client.status().await.unwrap();
    assert_eq!(status.items[0].error.as_deref(), Some("address already in use"));
    drop(foreign);
    let free = async || netd.client.status().await.unwrap().items[0].error.is_none();
    until_async("the port is opened", free).await;
}

#[tokio::test]
async fn second_instance_is_rejected_and_socket_is_private() {
    use std::os::unix::fs::PermissionsExt as _;
    let netd = start(config(vec![])).await;
    let socket = netd.dir.path().join("netd.sock");
    assert_eq!(std::fs::metadata(&socket).unwrap().permissions().mode() & 0o777, 0o600);
    let second = serve(Options::new(&socket, config(vec![])), std::future::pending()).await;
    assert!(matches!(second, Err(NetdError::Socket { .. })));
    assert!(netd.client.status().await.is_ok(), "the first goes on");
}

#[tokio::test]
async fn invalid_request_returns_error() {
    let netd = start(config(vec![])).await;
    let mut stream = UnixStream::connect(netd.dir.path().join("netd.sock")).await.unwrap();
    stream.write_all(b"{\"format\": \"disk\"}\n").await.unwrap();
    let mut response = String::new();
    timeout(TIMEOUT, stream.read_to_string(&mut response)).await.unwrap().unwrap();
    assert!(response.starts_with("{\"error\":"), "{response}");
}

#[tokio::test]
async fn shutdown_closes_ports_and_drains_connections() {
    let upstream = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let upstream_addr = upstream.local_addr().unwrap();
    let netd = start(config(vec![route("127.0.0.34:0".parse().unwrap(), upstream_addr)])).await;
    let address = netd.client.status().await.unwrap().items[0].address.unwrap();
    let mut client = TcpStream::connect(address).await.unwrap();
    let (mut replica, _) = upstream.accept().await.unwrap();
    netd.shutdown.send(()).unwrap();
    until_async("the port is closed", async || TcpStream::connect(address).await.is_err()).await;
    assert!(!netd.task.is_finished(), "it waits for what goes on");
    replica.write_all(b"x").await.unwrap();
    assert_eq!(client.read_u8().await.unwrap(), b'x');
    drop((client, replica));
    timeout(TIMEOUT, netd.task).await.unwrap().unwrap().unwrap();
    assert!(netd.client.status().await.is_err());
}
