//! Tests published ports over real loopback sockets.

use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;

use host_proto::desired::{RouteKind, Upstream};
use testkit::until_async;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::time::timeout;

use super::*;

const TIMEOUT: Duration = Duration::from_secs(5);

/// Starts a replica that sends its name on connect, and echoes the input after EOF.
async fn replica(name: &'static str) -> (SocketAddr, JoinSet<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let mut task = JoinSet::new();
    task.spawn(async move {
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            tokio::spawn(async move {
                stream.write_all(name.as_bytes()).await.unwrap();
                let mut all = Vec::new();
                if stream.read_to_end(&mut all).await.is_ok() {
                    let _ = stream.write_all(&all).await;
                }
            });
        }
    });
    (address, task)
}

fn route(kind: RouteKind, listen: &str, upstreams: &[SocketAddr]) -> Route {
    let listen: SocketAddr = listen.parse().unwrap();
    let upstream = |address: &SocketAddr| Upstream {
        replica_id: "rep_1".parse().unwrap(),
        ip: address.ip(),
        port: address.port(),
    };
    Route {
        id: format!("rte_{}", listen.ip().to_string().replace('.', "-")).parse().unwrap(),
        kind,
        listen_ip: Some(listen.ip()),
        listen_port: Some(listen.port()),
        hosts: Vec::new(),
        upstreams: upstreams.iter().map(upstream).collect(),
    }
}

fn config(routes: Vec<Route>) -> Config {
    Config { routes, ..Config::empty("10.208.0.0/12".parse().unwrap()) }
}

fn listening(results: Vec<PortResult>) -> SocketAddr {
    results.into_iter().next().unwrap().listening.unwrap()
}

async fn connect_and_read_name(address: SocketAddr) -> io::Result<(TcpStream, String)> {
    let mut stream = TcpStream::connect(address).await?;
    let mut name = [0; 1];
    timeout(TIMEOUT, stream.read_exact(&mut name)).await??;
    Ok((stream, String::from_utf8_lossy(&name).into_owned()))
}

#[tokio::test]
async fn connections_are_round_robin_and_skip_a_down_replica() {
    let ((a, _a), (b, b_task)) = (replica("a").await, replica("b").await);
    let mut ports = Ports::new(4096);
    let address = listening(ports.set(&config(vec![route(RouteKind::Tcp, "127.0.0.1:0", &[a, b])])).await);
    let mut names = Vec::new();
    for _ in 0..4 {
        names.push(connect_and_read_name(address).await.unwrap().1);
    }
    assert_eq!(names.concat(), "abab");
    drop(b_task);
    for _ in 0..6 {
        assert_eq!(connect_and_read_name(address).await.unwrap().1, "a");
    }
    let counters = ports.counters();
    let port_counters = counters.values().next().unwrap();
    assert_eq!((port_counters.accepted, port_counters.failed, port_counters.bytes_out), (10, 0, 10));
}

#[tokio::test]
async fn half_close_keeps_the_other_direction_open() {
    let (a, _task) = replica("a").await;
    let mut ports = Ports::new(4096);
    let address = listening(ports.set(&config(vec![route(RouteKind::Tcp, "127.0.0.1:0", &[a])])).await);
    let (stream, _) = connect_and_read_name(address).await.unwrap();
    // More than all socket buffers hold, to exercise backpressure in both directions.
    let sent: Vec<u8> = (0..16_000_000_u32).map(|n| (n % 251) as u8).collect();
    let (mut read, mut write) = stream.into_split();
    let copy = sent.clone();
    let writer = tokio::spawn(async move {
        write.write_all(&copy).await.unwrap();
        write.shutdown().await.unwrap();
    });
    let mut received = Vec::new();
    timeout(Duration::from_secs(30), read.read_to_end(&mut received)).await.unwrap().unwrap();
    writer.await.unwrap();
    assert!(received == sent, "{} of {} bytes came back", received.len(), sent.len());
    timeout(TIMEOUT, ports.sessions.wait_idle()).await.unwrap();
}

#[tokio::test]
async fn changing_upstreams_does_not_affect_open_connections() {
    let ((a, _a), (b, _b)) = (replica("a").await, replica("b").await);
    let mut ports = Ports::new(4096);
    let address = listening(ports.set(&config(vec![route(RouteKind::Tcp, "127.0.0.1:0", &[a])])).await);
    let (mut old, name) = connect_and_read_name(address).await.unwrap();
    assert_eq!(name, "a");
    assert_eq!(
        listening(ports.set(&config(vec![route(RouteKind::Tcp, "127.0.0.1:0", &[b])])).await),
        address
    );
    assert_eq!(connect_and_read_name(address).await.unwrap().1, "b");
    // Remove the route. The upstreams share one IP address, so the old replica is still known.
    let other_address = config(vec![route(RouteKind::Tcp, "127.0.0.3:0", &[b])]);
    ports.set(&other_address).await;
    assert!(TcpStream::connect(address).await.is_err(), "the port is closed");
    old.write_all(b"still here").await.unwrap();
    old.shutdown().await.unwrap();
    let mut rest = String::new();
    timeout(TIMEOUT, old.read_to_string(&mut rest)).await.unwrap().unwrap();
    assert_eq!(rest, "still here");
}

#[tokio::test]
async fn connections_to_a_removed_replica_close_after_the_grace_period() {
    let (a, _task) = replica("a").await;
    let mut ports = Ports { sessions: SessionTracker::new(Duration::from_millis(100)), ..Ports::new(4096) };
    let address = listening(ports.set(&config(vec![route(RouteKind::Tcp, "127.0.0.1:0", &[a])])).await);
    let (mut stream, _) = connect_and_read_name(address).await.unwrap();
    let started = std::time::Instant::now();
    ports.set(&config(vec![route(RouteKind::Tcp, "127.0.0.1:0", &[])])).await;
    let ended = timeout(TIMEOUT, stream.read_u8()).await.unwrap();
    assert!(ended.is_err() && started.elapsed() >= Duration::from_millis(100), "{ended:?}");

    // If the replica returns in time, its sessions continue.
    ports.set(&config(vec![route(RouteKind::Tcp, "127.0.0.1:0", &[a])])).await;
    let (mut stream, _) = connect_and_read_name(address).await.unwrap();
    ports.set(&config(vec![route(RouteKind::Tcp, "127.0.0.1:0", &[])])).await;
    ports.set(&config(vec![route(RouteKind::Tcp, "127.0.0.1:0", &[a])])).await;
    assert!(timeout(Duration::from_millis(300), stream.read_u8()).await.is_err());
}

#[tokio::test]
async fn a_port_without_replicas_is_held_and_resets() {
    let mut ports = Ports::new(4096);
    let address = listening(ports.set(&config(vec![route(RouteKind::Tcp, "127.0.0.1:0", &[])])).await);
    let error = connect_and_read_name(address).await.unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::ConnectionReset);
    assert!(TcpListener::bind(address).await.is_err());
}

#[tokio::test]
async fn port_in_use_fails_alone_and_binds_once_free() {
    let (a, _task) = replica("a").await;
    let foreign = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let taken = foreign.local_addr().unwrap();
    let mut ports = Ports::new(4096);
    let routes = vec![
        route(RouteKind::Tcp, &taken.to_string(), &[a]),
        route(RouteKind::Tcp, "127.0.0.2:0", &[a]),
        route(RouteKind::Tcp, "127.0.0.2:0", &[a]),
    ];
    let results = ports.set(&config(routes.clone())).await;
    assert_eq!(results[0].name, format!("port {taken}/tcp"));
    assert_eq!(results[0].listening.as_ref().unwrap_err().kind(), io::ErrorKind::AddrInUse);
    assert!(results[1].listening.is_ok());
    let error = results[2].listening.as_ref().unwrap_err();
    assert_eq!(
        (error.kind(), &*error.to_string()),
        (io::ErrorKind::AddrInUse, "already in use by another service on this host")
    );
    drop(foreign);
    assert_eq!(listening(ports.set(&config(routes)).await), taken);
    assert_eq!(connect_and_read_name(taken).await.unwrap().1, "a");
}

#[tokio::test]
async fn without_an_address_a_port_is_open_on_both_families() {
    let (a, _task) = replica("a").await;
    let mut ports = Ports::new(4096);
    let mut open = route(RouteKind::Tcp, "127.0.0.1:0", &[a]);
    open.listen_ip = None;
    let results = ports.set(&config(vec![open])).await;
    assert_eq!(results[0].name, "port 0/tcp");
    let port = listening(results).port();
    assert_eq!(connect_and_read_name(SocketAddr::from(([127, 0, 0, 1], port))).await.unwrap().1, "a");
    if std::net::UdpSocket::bind("[::1]:0").is_ok() {
        assert_eq!(
            connect_and_read_name(SocketAddr::from((Ipv6Addr::LOCALHOST, port))).await.unwrap().1,
            "a"
        );
    }
}

/// Starts a replica that echoes packets, prefixed with its name.
async fn udp_replica(name: &'static str) -> (SocketAddr, JoinSet<()>) {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap();
    let mut task = JoinSet::new();
    task.spawn(async move {
        let mut buffer = [0; 2048];
        loop {
            let (length, from) = socket.recv_from(&mut buffer).await.unwrap();
            let response = [name.as_bytes(), &buffer[..length]].concat();
            socket.send_to(&response, from).await.unwrap();
        }
    });
    (address, task)
}

async fn exchange(client: &UdpSocket, text: &str) -> Option<String> {
    let mut buffer = [0; 2048];
    client.send(text.as_bytes()).await.ok()?;
    let length = timeout(Duration::from_millis(500), client.recv(&mut buffer)).await.ok()?.ok()?;
    Some(String::from_utf8_lossy(&buffer[..length]).into_owned())
}

async fn udp_client(address: SocketAddr) -> UdpSocket {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    socket.connect(address).await.unwrap();
    socket
}

#[tokio::test]
async fn packets_of_a_client_go_to_one_replica_until_it_is_down() {
    let ((a, a_task), (b, _b)) = (udp_replica("a").await, udp_replica("b").await);
    let mut ports = Ports::new(4096);
    let routes = config(vec![route(RouteKind::Udp, "127.0.0.1:0", &[a, b])]);
    let address = listening(ports.set(&routes).await);
    let (one, two) = (udp_client(address).await, udp_client(address).await);
    for _ in 0..3 {
        assert_eq!(exchange(&one, "1").await.as_deref(), Some("a1"));
        assert_eq!(exchange(&two, "2").await.as_deref(), Some("b2"));
    }
    drop(a_task);
    // The kernel reports an unreachable port only after a send, so one or two packets are lost.
    let mut answers = Vec::new();
    for _ in 0..5 {
        answers.extend(exchange(&one, "1").await);
    }
    assert!(answers.len() >= 3 && answers.iter().all(|response| response == "b1"), "{answers:?}");
}

#[tokio::test]
async fn a_replica_that_left_a_route_gets_no_more_packets_and_a_closed_port_is_free() {
    let ((a, _a), (b, _b)) = (udp_replica("a").await, udp_replica("b").await);
    let mut ports = Ports::new(4096);
    let address = listening(ports.set(&config(vec![route(RouteKind::Udp, "127.0.0.1:0", &[a])])).await);
    let client = udp_client(address).await;
    assert_eq!(exchange(&client, "x").await.as_deref(), Some("ax"));
    ports.set(&config(vec![route(RouteKind::Udp, "127.0.0.1:0", &[b])])).await;
    assert_eq!(exchange(&client, "x").await.as_deref(), Some("bx"));
    ports.set(&config(vec![])).await;
    let free = async || UdpSocket::bind(address).await.is_ok();
    until_async("the port is free while the client's session goes on", free).await;
}

#[tokio::test]
async fn udp_reply_comes_from_the_destination_address() {
    let (a, _task) = udp_replica("a").await;
    let mut ports = Ports::new(4096);
    let mut open = route(RouteKind::Udp, "127.0.0.1:0", &[a]);
    open.listen_ip = None;
    let port = listening(ports.set(&config(vec![open])).await).port();
    // A connected socket accepts replies only from its peer address.
    for destination in ["127.0.0.1", "127.0.0.77", "127.9.9.9"] {
        let client = udp_client(SocketAddr::new(destination.parse().unwrap(), port)).await;
        assert_eq!(exchange(&client, "x").await.as_deref(), Some("ax"), "{destination}");
    }
}

/// Returns a wildcard and a single-address route with the same port and upstream.
fn wildcard_and_specific(kind: RouteKind, port: u16, upstream: SocketAddr) -> [Route; 2] {
    let specific = route(kind, &format!("127.0.0.1:{port}"), &[upstream]);
    [Route { id: "rte_wide".parse().unwrap(), listen_ip: None, ..specific.clone() }, specific]
}

/// A free TCP and UDP port below the ephemeral range, so that the kernel cannot assign it to another test meanwhile.
/// Each test process starts its search at a different port.
fn free_port() -> u16 {
    static TRIED: AtomicU32 = AtomicU32::new(0);
    let candidate = |_| 10_000 + (std::process::id() * 8 + TRIED.fetch_add(1, Relaxed)) % 10_000;
    let is_free = |port: &u16| {
        let address = (Ipv6Addr::UNSPECIFIED, *port);
        std::net::TcpListener::bind(address).is_ok() && std::net::UdpSocket::bind(address).is_ok()
    };
    (0..1_000).map(candidate).map(|port| port as u16).find(is_free).expect("a free port")
}

async fn set_and_assert_listening(ports: &mut Ports, routes: &[Route]) {
    for result in ports.set(&config(routes.to_vec())).await {
        assert!(result.listening.is_ok(), "{result:?}");
    }
}

#[tokio::test]
async fn port_moves_between_wildcard_and_specific_address() {
    let (a, _a) = replica("a").await;
    let port = free_port();
    let [wildcard, specific] = wildcard_and_specific(RouteKind::Tcp, port, a);
    let ipv4_wildcard = Route {
        listen_ip: Some(Ipv4Addr::UNSPECIFIED.into()),
        id: "rte_zero".parse().unwrap(),
        ..wildcard.clone()
    };
    let at = |last| SocketAddr::from(([127, 0, 0, last], port));
    let mut ports = Ports::new(4096);
    for (routes, open) in [
        (vec![wildcard.clone()], [true, true]),
        (vec![wildcard.clone(), specific.clone()], [true, true]),
        (vec![specific.clone()], [true, false]),
        (vec![specific.clone(), wildcard.clone()], [true, true]),
        (vec![ipv4_wildcard.clone(), wildcard.clone()], [true, true]),
        (vec![specific.clone(), ipv4_wildcard.clone()], [true, true]),
        (vec![specific.clone()], [true, false]),
    ] {
        set_and_assert_listening(&mut ports, &routes).await;
        let answers =
            [connect_and_read_name(at(1)).await.is_ok(), connect_and_read_name(at(2)).await.is_ok()];
        assert_eq!(answers, open, "{routes:?}");
    }
    // An open connection is unaffected.
    let (mut stream, _) = connect_and_read_name(at(1)).await.unwrap();
    set_and_assert_listening(&mut ports, &[wildcard.clone(), specific.clone()]).await;
    set_and_assert_listening(&mut ports, &[wildcard]).await;
    stream.write_all(b"x").await.unwrap();
    stream.shutdown().await.unwrap();
    let mut rest = String::new();
    timeout(TIMEOUT, stream.read_to_string(&mut rest)).await.unwrap().unwrap();
    assert_eq!(rest, "x");
}

#[tokio::test]
async fn unassigned_address_is_reported_while_the_wildcard_serves() {
    let (a, _a) = replica("a").await;
    let port = free_port();
    let [wildcard, specific] = wildcard_and_specific(RouteKind::Tcp, port, a);
    let other_address = Route { listen_ip: Some([192, 0, 2, 77].into()), ..specific };
    let mut ports = Ports::new(4096);
    let results = ports.set(&config(vec![wildcard, other_address])).await;
    assert!(results[0].listening.is_ok(), "{results:?}");
    let error = results[1].listening.as_ref().unwrap_err();
    assert_eq!(error.to_string(), "the address is not assigned to this host");
    assert!(connect_and_read_name(SocketAddr::from(([127, 0, 0, 1], port))).await.is_ok());
}

#[tokio::test]
async fn specific_port_stays_open_when_the_wildcard_bind_fails() {
    let (a, _a) = replica("a").await;
    let port = free_port();
    let _foreign = TcpListener::bind(("127.0.0.2", port)).await.unwrap();
    let [wildcard, specific] = wildcard_and_specific(RouteKind::Tcp, port, a);
    let mut ports = Ports::new(4096);
    set_and_assert_listening(&mut ports, std::slice::from_ref(&specific)).await;
    for _ in 0..2 {
        let results = ports.set(&config(vec![specific.clone(), wildcard.clone()])).await;
        assert!(results[0].listening.is_ok(), "{results:?}");
        assert_eq!(results[1].listening.as_ref().unwrap_err().kind(), io::ErrorKind::AddrInUse);
        assert!(connect_and_read_name(SocketAddr::from(([127, 0, 0, 1], port))).await.is_ok());
    }
}

#[tokio::test]
async fn routes_with_different_upstreams_do_not_share_a_socket() {
    let ((a, _a), (b, _b)) = (replica("a").await, replica("b").await);
    let port = free_port();
    let [wildcard, _] = wildcard_and_specific(RouteKind::Tcp, port, a);
    let [_, specific] = wildcard_and_specific(RouteKind::Tcp, port, b);
    let mut ports = Ports::new(4096);
    let results = ports.set(&config(vec![wildcard, specific])).await;
    assert!(results[0].listening.is_ok(), "{results:?}");
    assert_eq!(results[1].listening.as_ref().unwrap_err().kind(), io::ErrorKind::AddrInUse);
}

#[tokio::test]
async fn udp_is_served_while_moving_from_wildcard_to_specific_address() {
    let (a, _a) = udp_replica("a").await;
    let port = free_port();
    let [wildcard, specific] = wildcard_and_specific(RouteKind::Udp, port, a);
    let mut ports = Ports::new(4096);
    for routes in [
        vec![wildcard.clone()],
        vec![wildcard.clone(), specific.clone()],
        vec![specific.clone()],
        vec![specific, wildcard],
    ] {
        set_and_assert_listening(&mut ports, &routes).await;
        let client = udp_client(SocketAddr::from(([127, 0, 0, 1], port))).await;
        assert_eq!(exchange(&client, "x").await.as_deref(), Some("ax"), "{routes:?}");
    }
}
