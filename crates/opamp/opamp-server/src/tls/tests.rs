//! The stream against rustls's buffered client, through a relay that splits records.

use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, RootCertStore, SupportedProtocolVersion};
use testkit::certificates::TestCa;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::net::TcpListener;

use super::*;

type Client = tokio_rustls::client::TlsStream<DuplexStream>;

async fn sockets() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    client.set_nodelay(true).unwrap();
    (client, listener.accept().await.unwrap().0)
}

/// `fragment` limits the client's records, so that its handshake messages span several.
async fn connect(version: &'static SupportedProtocolVersion, fragment: Option<usize>) -> (Client, TlsStream) {
    let (authority, mut roots) = (TestCa::new("test"), RootCertStore::empty());
    roots.add(authority.der()).unwrap();
    let builder = ClientConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into());
    let mut config = builder
        .with_protocol_versions(&[version])
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.max_fragment_size = fragment;
    let ((mut socket, accepted), (near, mut far)) = (sockets().await, tokio::io::duplex(37));
    tokio::spawn(async move { tokio::io::copy_bidirectional(&mut socket, &mut far).await });
    let client =
        tokio_rustls::TlsConnector::from(Arc::new(config)).connect("a.test".try_into().unwrap(), near);
    let permits = Semaphore::new(1);
    tokio::try_join!(
        client,
        TlsStream::accept(accepted, authority.server_config(&["a.test"]).into(), &permits)
    )
    .unwrap()
}

#[tokio::test]
async fn data_survives_split_records_a_key_update_and_a_half_close() {
    let sent: Vec<u8> = (0..40_000_u32).flat_map(u32::to_le_bytes).collect();
    for (version, fragment) in [(&TLS12, None), (&TLS12, Some(64)), (&TLS13, None), (&TLS13, Some(64))] {
        let (mut client, mut server) = connect(version, fragment).await;
        let echo = tokio::spawn(async move {
            let mut all = Vec::new();
            server.read_to_end(&mut all).await.unwrap();
            let (head, body) = all.split_at(100);
            server.write_all_buf(&mut bytes::Buf::chain(head, body)).await.unwrap();
            server.shutdown().await.unwrap();
            server.partial.capacity() + server.plaintext.capacity() + server.unsent.capacity()
        });
        if version == &TLS13 {
            client.get_mut().1.refresh_traffic_keys().unwrap();
        }
        client.write_all(&sent).await.unwrap();
        client.shutdown().await.unwrap();
        let mut received = Vec::new();
        client.read_to_end(&mut received).await.unwrap();
        assert!(received == sent, "{version:?}");
        assert_eq!(echo.await.unwrap(), 0, "no buffer is kept");
    }
}

#[tokio::test]
async fn a_connection_that_ends_without_close_notify_is_an_error() {
    let (mut client, mut server) = connect(&TLS13, None).await;
    client.get_mut().0.shutdown().await.unwrap();
    assert_eq!(server.read(&mut [0]).await.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
}

#[tokio::test]
async fn a_corrupt_record_gets_an_alert_and_ends_the_stream() {
    let (mut client, mut server) = connect(&TLS13, None).await;
    client.get_mut().0.write_all(&[&[23, 3, 3, 0, 20][..], &[0; 20]].concat()).await.unwrap();
    assert_eq!(server.read_u8().await.unwrap_err().kind(), io::ErrorKind::InvalidData);
    assert!(server.write_u8(0).await.is_err());
    assert!(client.read_u8().await.unwrap_err().to_string().contains("BadRecordMac"));
}
