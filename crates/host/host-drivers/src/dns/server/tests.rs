//! Tests the DNS server over real sockets, with gateways in 127/8 and ephemeral ports.

use std::path::Path;

use hickory_proto::op::{Message, Query, ResponseCode};
use hickory_proto::rr::{Name, RecordType};
use host_proto::desired::{DnsRecord, DnsValue, RecordType as Kind};
use tempfile::TempDir;

use super::*;
use crate::netd::Network;

const GATEWAY: Ipv4Addr = Ipv4Addr::new(127, 208, 1, 1);
const CLIENT_ADDR: &str = "127.208.1.7:0";

fn config() -> Config {
    let mut config = Config::empty("127.208.0.0/16".parse().unwrap());
    config.networks.push(Network {
        id: "net_1".parse().unwrap(),
        project_id: "prj_1".parse().unwrap(),
        project: "shop".to_owned(),
        subnet: "127.208.1.0/24".parse().unwrap(),
        gateway: GATEWAY,
        names: true,
    });
    let value = DnsValue { ip: [127, 208, 1, 2].into(), network_id: "net_1".parse().unwrap(), host_id: None };
    config.dns.records.push(DnsRecord {
        project_id: "prj_1".parse().unwrap(),
        name: "web".to_owned(),
        kind: Kind::A,
        values: vec![value],
        policy: Default::default(),
        forward_only: false,
    });
    config
}

struct Fixture {
    dir: TempDir,
    server: Server,
    address: SocketAddr,
}

/// Starts a server whose `resolv.conf` lists `servers`, all on `port`.
async fn setup(servers: &str, port: u16) -> Fixture {
    let dir = tempfile::tempdir().unwrap();
    write_servers(dir.path(), servers);
    let files = ResolverFiles { resolv_conf: dir.path().join("resolv.conf"), port };
    let mut server = Server::new(&config(), Some(0), files);
    let address = *server.set(&config()).await[0].1.as_ref().unwrap();
    Fixture { dir, server, address }
}

fn write_servers(dir: &Path, servers: &str) {
    let lines: String = servers.split_whitespace().map(|server| format!("nameserver {server}\n")).collect();
    std::fs::write(dir.join("resolv.conf"), lines).unwrap();
}

fn question(name: &str) -> Vec<u8> {
    let mut message = Message::query();
    message.metadata.recursion_desired = true;
    message.add_query(Query::query(Name::from_ascii(name).unwrap(), RecordType::A));
    message.to_vec().unwrap()
}

fn summary(question: &[u8], response: &[u8]) -> String {
    assert_eq!(question[..2], response[..2], "the number of the question");
    let response = Message::from_vec(response).unwrap();
    let data: Vec<_> = response.answers.iter().map(|record| record.data.to_string()).collect();
    format!("{} {}", u16::from(response.metadata.response_code), data.join(" ")).trim().to_owned()
}

async fn over_udp(address: SocketAddr, name: &str) -> io::Result<String> {
    let socket = UdpSocket::bind(CLIENT_ADDR).await?;
    socket.connect(address).await?;
    let question = question(name);
    socket.send(&question).await?;
    let mut buffer = [0; 4096];
    let length = timeout(Duration::from_secs(8), socket.recv(&mut buffer)).await??;
    Ok(summary(&question, &buffer[..length]))
}

async fn over_tcp(address: SocketAddr, names: &[&str]) -> Vec<String> {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(CLIENT_ADDR.parse().unwrap()).unwrap();
    let mut stream = socket.connect(address).await.unwrap();
    let mut answers = Vec::new();
    for name in names {
        let question = question(name);
        stream.write_u16(question.len().try_into().unwrap()).await.unwrap();
        stream.write_all(&question).await.unwrap();
        let mut response = vec![0; usize::from(stream.read_u16().await.unwrap())];
        stream.read_exact(&mut response).await.unwrap();
        answers.push(summary(&question, &response));
    }
    answers
}

/// Starts a fake upstream that returns one address for every name.
async fn fake_upstream(ip: &str, port: u16, code: ResponseCode) -> u16 {
    let udp = UdpSocket::bind((ip, port)).await.unwrap();
    let port = udp.local_addr().unwrap().port();
    let tcp = TcpListener::bind((ip, port)).await.unwrap();
    let reply = move |bytes: &[u8]| {
        let mut message = Message::from_vec(bytes).unwrap().into_response();
        message.metadata.response_code = code;
        if code == ResponseCode::NoError {
            let name = message.queries[0].name().clone();
            let data = hickory_proto::rr::RData::A(hickory_proto::rr::rdata::A(Ipv4Addr::new(192, 0, 2, 9)));
            message.add_answer(hickory_proto::rr::Record::from_rdata(name, 60, data));
        }
        message.to_vec().unwrap()
    };
    tokio::spawn(async move {
        let mut buffer = [0; 4096];
        loop {
            let (length, from) = udp.recv_from(&mut buffer).await.unwrap();
            // First send a spoofed response with another address and the wrong id.
            let mut forged = reply(&buffer[..length]);
            forged[0] ^= 0xFF;
            *forged.last_mut().unwrap() ^= 0xFF;
            udp.send_to(&forged, from).await.unwrap();
            udp.send_to(&reply(&buffer[..length]), from).await.unwrap();
        }
    });
    tokio::spawn(async move {
        loop {
            let (mut stream, _) = tcp.accept().await.unwrap();
            let mut bytes = vec![0; usize::from(stream.read_u16().await.unwrap())];
            stream.read_exact(&mut bytes).await.unwrap();
            let response = reply(&bytes);
            stream.write_u16(response.len().try_into().unwrap()).await.unwrap();
            stream.write_all(&response).await.unwrap();
        }
    });
    port
}

#[tokio::test]
async fn names_are_answered_over_udp_and_tcp_on_the_gateway() {
    let fixture = setup("", 53).await;
    assert_eq!(fixture.address.ip(), IpAddr::from(GATEWAY));
    assert_eq!(over_udp(fixture.address, "web").await.unwrap(), "0 127.208.1.2");
    assert_eq!(
        over_tcp(fixture.address, &["web", "nope", "web.shop.internal"]).await,
        ["0 127.208.1.2", "3", "0 127.208.1.2"]
    );
    let DnsCounters { found, no_name, .. } = fixture.server.counters();
    assert_eq!((found, no_name), (3, 1));
}

#[tokio::test]
async fn external_names_are_forwarded_to_the_host_resolvers() {
    let port = fake_upstream("127.0.0.21", 0, ResponseCode::NoError).await;
    fake_upstream("127.0.0.22", port, ResponseCode::ServFail).await;
    // The first upstream's port is closed, the second returns SERVFAIL, and the third is this server.
    let fixture = setup(&format!("127.0.0.20 127.0.0.22 {GATEWAY} 127.0.0.21"), port).await;
    assert_eq!(over_udp(fixture.address, "example.com").await.unwrap(), "0 192.0.2.9");
    assert_eq!(over_tcp(fixture.address, &["example.com"]).await, ["0 192.0.2.9"]);
    assert_eq!(fixture.server.counters().asked, 2);
}

#[tokio::test]
async fn returns_servfail_without_a_working_upstream() {
    let fixture = setup("", 53).await;
    assert_eq!(over_udp(fixture.address, "example.com").await.unwrap(), "2");
    assert_eq!(fixture.server.counters().failed, 1);
    // A newly configured upstream is used.
    let port = fake_upstream("127.0.0.23", 0, ResponseCode::NoError).await;
    let mut config = config();
    config.dns.upstreams = vec![SocketAddr::from(([127, 0, 0, 23], port))];
    let mut fixture = fixture;
    fixture.server.set(&config).await;
    assert_eq!(over_udp(fixture.address, "example.com").await.unwrap(), "0 192.0.2.9");
    assert!(fixture.dir.path().exists());
}

#[tokio::test]
async fn error_from_the_only_upstream_is_passed_on() {
    let port = fake_upstream("127.0.0.24", 0, ResponseCode::Refused).await;
    let fixture = setup("127.0.0.24", port).await;
    assert_eq!(over_udp(fixture.address, "example.com").await.unwrap(), "5");
}

#[tokio::test]
async fn new_records_apply_immediately_and_a_removed_gateway_is_closed() {
    let mut fixture = setup("", 53).await;
    let mut other = config();
    other.dns.records[0].name = "api".to_owned();
    fixture.server.set(&other).await;
    assert_eq!(over_udp(fixture.address, "web").await.unwrap(), "3");
    assert_eq!(over_udp(fixture.address, "api").await.unwrap(), "0 127.208.1.2");
    other.networks[0].names = false;
    assert!(fixture.server.set(&other).await.is_empty());
    let closed = async {
        while over_udp(fixture.address, "api").await.err().map(|error| error.kind())
            != Some(io::ErrorKind::ConnectionRefused)
        {
            tokio::task::yield_now().await;
        }
    };
    timeout(Duration::from_secs(5), closed).await.unwrap();
}

#[tokio::test]
async fn bind_fails_while_the_port_is_in_use_and_succeeds_on_retry() {
    let foreign = UdpSocket::bind("127.208.1.1:0").await.unwrap();
    let port = foreign.local_addr().unwrap().port();
    let mut server = Server::new(&config(), Some(port), ResolverFiles::default());
    let results = server.set(&config()).await;
    assert_eq!(results[0].1.as_ref().unwrap_err().kind(), io::ErrorKind::AddrInUse);
    drop(foreign);
    assert!(server.set(&config()).await[0].1.is_ok());
}

#[tokio::test]
async fn survives_malformed_input() {
    let fixture = setup("", 53).await;
    let socket = UdpSocket::bind(CLIENT_ADDR).await.unwrap();
    for length in [0, 1, 11, 12, 13, 511, 4096, 4097, 60_000] {
        socket.send_to(&vec![0; length], fixture.address).await.unwrap();
    }
    let mut stream = TcpStream::connect(fixture.address).await.unwrap();
    stream.write_all(&[0, 3, 1, 2, 3]).await.unwrap();
    assert_eq!(stream.read(&mut [0; 8]).await.unwrap(), 0, "what is no question ends the connection");
    assert_eq!(over_udp(fixture.address, "web").await.unwrap(), "0 127.208.1.2");
}

#[tokio::test]
async fn hundreds_of_queries_wait_for_a_slow_upstream_after_trying_the_next() {
    const QUERIES: usize = 200;
    let slow = UdpSocket::bind("127.0.0.25:0").await.unwrap();
    let port = slow.local_addr().unwrap().port();
    let silent = UdpSocket::bind(("127.0.0.26", port)).await.unwrap();
    let fixture = setup("127.0.0.25 127.0.0.26", port).await;
    let (mut clients, mut held, mut buffer) = (JoinSet::new(), Vec::new(), [0; 512]);
    for _ in 0..QUERIES {
        clients.spawn(over_udp(fixture.address, "example.com"));
        let (length, from) = timeout(TCP_TIMEOUT, slow.recv_from(&mut buffer)).await.unwrap().unwrap();
        held.push((Message::from_vec(&buffer[..length]).unwrap().into_response(), from));
    }
    timeout(TCP_TIMEOUT, silent.recv(&mut buffer)).await.unwrap().unwrap();
    for (response, client_address) in held {
        slow.send_to(&response.to_vec().unwrap(), client_address).await.unwrap();
    }
    let answers: Vec<String> = clients.join_all().await.into_iter().map(Result::unwrap).collect();
    assert_eq!(answers, ["0"; QUERIES]);
}
