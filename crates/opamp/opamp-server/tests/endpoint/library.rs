//! Tests for embedding the crate: in another application's router, over any byte stream, and with TLS.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use opamp_proto::wire::{AgentToServer, Message, ServerErrorResponseType, ServerToAgent};
use opamp_server::{Agent, Direction, Peer, Server, Settings};
use testkit::raw::Connection;
use testkit::with_deadline;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::runtime::{Handle, Id};
use tokio::sync::oneshot;

use crate::application::{Fixture, RecordingHandler, full_report, heartbeat, uid};

#[tokio::test]
async fn s32_the_service_is_mounted_in_a_router_of_another_application() {
    let server = Server::new(RecordingHandler(Arc::default()), Settings::default());
    let router = axum::Router::new()
        .route("/other", axum::routing::get(|| async { "hello" }))
        .route_service("/agents/here", server.service());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move { axum::serve(listener, router).await });
    let mut connection = Connection::to(address).await;
    let body = full_report(1, 0).encode_to_vec();
    let headers = [("content-type", "application/x-protobuf")];
    let response = connection.request("POST /agents/here", &headers, &body).await;
    assert_eq!((response.status, response.message().error_response), (200, None), "model_8");
    let mut connection = Connection::to(address).await;
    assert_eq!(connection.upgrade("/agents/here", &[]).await.status, 101);
    assert_eq!(connection.round_trip(&full_report(2, 0)).await.error_response, None);
    assert_eq!(server.agents().len(), 2);
}

#[tokio::test]
async fn any_byte_stream_carries_a_connection() {
    let fixture = Fixture::new().await;
    let (client_end, server_end) = tokio::io::duplex(4096);
    let server = fixture.server.clone();
    tokio::spawn(async move { server.serve_stream(server_end, Peer::default()).await });
    let mut connection = Connection::over(client_end);
    assert_eq!(connection.upgrade("/v1/opamp", &[]).await.status, 101);
    assert_eq!(connection.round_trip(&full_report(1, 0)).await.error_response, None);
}

#[tokio::test]
async fn handler_observes_every_message_of_an_agent() {
    let fixture = Fixture::new().await;
    let mut websocket = Connection::websocket(fixture.address, &[]).await;
    let mut plain = Connection::to(fixture.address).await;
    let responses =
        [websocket.round_trip(&full_report(1, 0)).await, websocket.round_trip(&heartbeat(1, 1)).await];
    let polled = plain.exchange(&[], &full_report(2, 0)).await.message();
    let observed = fixture.application.messages.lock().unwrap().clone();
    let sent = |message: AgentToServer| (Direction::FromAgent, message.encode_to_vec());
    let received = |message: &ServerToAgent| (Direction::ToAgent, message.encode_to_vec());
    let messages_of = |number: u8| {
        let matching = observed.iter().filter(|(agent, ..)| *agent == uid(number));
        matching.map(|(_, direction, bytes)| (*direction, bytes.clone())).collect::<Vec<_>>()
    };
    assert_eq!(
        messages_of(1),
        [sent(full_report(1, 0)), received(&responses[0]), sent(heartbeat(1, 1)), received(&responses[1])]
    );
    assert_eq!(messages_of(2), [sent(full_report(2, 0)), received(&polled)]);
}

#[tokio::test]
async fn handler_also_observes_rejected_messages() {
    let fixture = Fixture::new().await;
    let mut websocket = Connection::websocket(fixture.address, &[]).await;
    websocket.round_trip(&full_report(1, 0)).await;
    let mut broken = heartbeat(1, 1).encode_to_vec();
    // Field 5 (health) with two bytes of invalid Protobuf.
    broken.extend([0x2a, 2, 0xff, 0xff]);
    websocket.send(2, &[&[0], &broken[..]].concat()).await;
    let response = websocket.next().await.unwrap().message();
    let error = response.error_response.clone().unwrap();
    assert_eq!(error.r#type, ServerErrorResponseType::BadRequest as i32);
    let observed = fixture.application.messages.lock().unwrap().clone();
    let expected =
        [(uid(1), Direction::FromAgent, broken), (uid(1), Direction::ToAgent, response.encode_to_vec())];
    assert_eq!(observed[2..], expected);
}

/// Serves on a separate thread until the sender is dropped. Returns the address and the runtime's ID.
fn serve_on_thread(server: Server<RecordingHandler>) -> (SocketAddr, Id, oneshot::Sender<()>) {
    let socket = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    socket.set_nonblocking(true).unwrap();
    let address = socket.local_addr().unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let id = runtime.handle().id();
    let (stop, stopped) = oneshot::channel::<()>();
    std::thread::spawn(move || {
        runtime.block_on(async {
            let listener = TcpListener::from_std(socket).unwrap();
            server.serve(listener, None, async { drop(stopped.await) }).await
        })
    });
    (address, id, stop)
}

#[tokio::test]
async fn agents_are_visited_where_they_are_served_and_pollers_by_the_caller() {
    let fixture = Fixture::new().await;
    let (other_address, id, _stop) = serve_on_thread(fixture.server.clone());
    let mut local = Connection::websocket(fixture.address, &[]).await;
    local.round_trip(&full_report(1, 0)).await;
    let mut remote = Connection::websocket(other_address, &[]).await;
    remote.round_trip(&full_report(2, 0)).await;
    Connection::to(other_address).await.exchange(&[], &full_report(3, 0)).await;
    let mut agents = Vec::new();
    fixture.server.agents().for_each(|agent| agents.push(agent.clone()));
    let visited = Arc::new(Mutex::new(BTreeMap::new()));
    let recorder = visited.clone();
    let record = move |agent: &Arc<Agent<RecordingHandler>>| {
        recorder.lock().unwrap().insert(agent.instance_uid(), Handle::current().id().to_string());
    };
    fixture.server.visit(agents, record).await;
    let (own, other) = (Handle::current().id().to_string(), id.to_string());
    let expected = [(uid(1), own.clone()), (uid(2), other), (uid(3), own)];
    assert_eq!(*visited.lock().unwrap(), BTreeMap::from(expected));
}

/// Starts a TLS server. Returns its address and a client configuration.
async fn with_tls(settings: Settings) -> (SocketAddr, Arc<rustls::ClientConfig>) {
    let key = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let chain = vec![key.cert.der().clone()];
    let private = rustls::pki_types::PrivateKeyDer::try_from(key.signing_key.serialize_der()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let server_config = rustls::ServerConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(chain.clone(), private)
        .unwrap();
    let server_config = Arc::new(server_config);
    let server = Server::new(RecordingHandler(Arc::default()), settings);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        server.serve(listener, Some(Arc::new(move || server_config.clone())), std::future::pending()).await
    });

    let mut roots = rustls::RootCertStore::empty();
    roots.add(chain[0].clone()).unwrap();
    let client_config = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    (address, Arc::new(client_config))
}

#[tokio::test]
async fn estab_1_tls_carries_both_transports() {
    let (address, client_config) = with_tls(Settings::default()).await;
    let connector = tokio_rustls::TlsConnector::from(client_config);
    let connect = async || {
        let tcp = tokio::net::TcpStream::connect(address).await.unwrap();
        Connection::over(connector.connect("localhost".try_into().unwrap(), tcp).await.unwrap())
    };
    assert_eq!(connect().await.exchange(&[], &full_report(1, 0)).await.status, 200);
    let mut connection = connect().await;
    assert_eq!(connection.upgrade("/v1/opamp", &[]).await.status, 101, "estab_2");
    assert_eq!(connection.round_trip(&full_report(2, 0)).await.error_response, None);
}

#[tokio::test]
async fn stalled_tls_handshakes_do_not_block_other_clients() {
    let (address, client_config) = with_tls(Settings { max_handshakes: 1, ..Settings::default() }).await;
    let mut client =
        rustls::ClientConnection::new(client_config.clone(), "localhost".try_into().unwrap()).unwrap();
    let mut hello = Vec::new();
    client.write_tls(&mut hello).unwrap();
    let mut silent = Vec::new();
    for sent in [&hello[..0], &hello[..40], &hello] {
        let mut tcp = tokio::net::TcpStream::connect(address).await.unwrap();
        tcp.write_all(sent).await.unwrap();
        silent.push(tcp);
    }
    let mut response = [0];
    with_deadline("the server's hello", silent[2].read_exact(&mut response)).await.unwrap();
    let tcp = tokio::net::TcpStream::connect(address).await.unwrap();
    let connector = tokio_rustls::TlsConnector::from(client_config);
    let tls =
        with_deadline("a handshake", connector.connect("localhost".try_into().unwrap(), tcp)).await.unwrap();
    assert_eq!(Connection::over(tls).exchange(&[], &full_report(1, 0)).await.status, 200);
}
