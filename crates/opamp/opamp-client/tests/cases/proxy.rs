//! `HTTPS_PROXY`. The client runs in a child process, because the environment is shared by all tests of a process.

use opamp_client::Tls;
use testkit::{FakeServer, TestCa, with_deadline};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

use crate::support::*;

/// Set in the child only.
const CA: &str = "PROXY_TEST_CA";

#[tokio::test]
async fn a_tls_connection_is_tunnelled_through_https_proxy() {
    if let Ok(pem) = std::env::var(CA) {
        let tls = Tls::new().with_ca_pem(pem.as_bytes()).unwrap();
        let (_client, mut events) = builder("wss://opamp.invalid/v1/opamp").tls(tls).start().await.unwrap();
        return connected(&mut events).await;
    }
    let authority = TestCa::new("Muster test CA");
    let server = FakeServer::tls(authority.server_config(&["opamp.invalid"])).await;
    let port = url::Url::parse(&server.url("wss")).unwrap().port().unwrap();
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut child = tokio::process::Command::new(std::env::current_exe().unwrap())
        .arg("a_tls_connection_is_tunnelled_through_https_proxy")
        .env(CA, authority.pem())
        .env("HTTPS_PROXY", proxy.local_addr().unwrap().to_string())
        .env("NO_PROXY", "other.invalid")
        .stdout(std::process::Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let (mut client, _) = with_deadline("a connection to the proxy", proxy.accept()).await.unwrap();
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(client.read_u8().await.unwrap());
    }
    assert!(head.starts_with(b"CONNECT opamp.invalid:443 HTTP/1.1\r\n"));
    client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
    let mut upstream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    tokio::spawn(async move { copy_bidirectional(&mut client, &mut upstream).await });
    let mut peer = server.accept().await;
    peer.upgrade().await;
    acknowledge(&mut peer).await;
    assert!(with_deadline("the client's exit", child.wait()).await.unwrap().success());
}
