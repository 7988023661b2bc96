//! Local policy for offered settings, certificate renewal and export timeouts. The full flows run in `interop/`.

use opamp_client::proto::wire::{
    self, ConnectionSettingsOffers as Offers, OpAmpConnectionSettings as Opamp, ServerToAgent,
};
use opamp_client::{Builder, Client, ConnectionState, FileStorage, SpkiPin, Storage as _, Tls};
use testkit::{FakeServer, Peer, TestCa};

use crate::support::*;

async fn accept(server: &FakeServer) -> Peer {
    let mut peer = server.accept().await;
    peer.upgrade().await;
    peer.message().await;
    peer.push(&ServerToAgent { capabilities: 0x7f, ..Default::default() }).await;
    peer
}

async fn start(server: &FakeServer, builder: Builder) -> (Client, Peer) {
    (builder.accept_connection_settings().start().await.unwrap().0, accept(server).await)
}

/// Pushes an offer and follows a reconnect to `server`. Returns the error, which is empty on success.
async fn apply(server: &FakeServer, peer: &mut Peer, offer: Offers) -> String {
    peer.push(&ServerToAgent { connection_settings: Some(offer), ..Default::default() }).await;
    loop {
        let message = peer.message().await;
        if message.agent_disconnect.is_some() {
            peer.frame().await;
            peer.send_close(1000, "").await;
            *peer = accept(server).await;
        } else if let Some(status) = message.connection_settings_status
            && status.status() != wire::ConnectionSettingsStatuses::Applying
        {
            return status.error_message;
        }
    }
}

fn offer(change: impl FnOnce(&mut Opamp)) -> Offers {
    let mut offer = Offers::default();
    change(offer.opamp.insert(Opamp::default()));
    offer
}

/// A certificate that was issued 1,000 days ago and expires in `days`.
fn certificate(days: i64) -> Offers {
    let (key, mut params) = (rcgen::KeyPair::generate().unwrap(), rcgen::CertificateParams::default());
    let now = time::OffsetDateTime::now_utc();
    params.not_before = now - time::Duration::days(1000);
    params.not_after = now + time::Duration::days(days);

    let (cert, private_key) = (params.self_signed(&key).unwrap().pem().into(), key.serialize_pem().into());
    offer(|opamp| opamp.certificate = Some(wire::TlsCertificate { cert, private_key, ..Default::default() }))
}

fn storage_with(directory: &tempfile::TempDir, accepted: Offers) -> FileStorage {
    let (mut storage, mut state) = (FileStorage::new(directory), ConnectionState::default());
    let instance_uid = opamp_client::proto::InstanceUid::generate(1, [1; _]);
    state.accepted = accepted;
    state.certified_uid = instance_uid.to_bytes();
    storage.save(&opamp_client::Saved { instance_uid, remote_config: None }).unwrap();
    storage.save_connection(&state).unwrap();
    storage
}

#[tokio::test]
async fn conn_25_settings_that_cannot_be_stored_are_rejected() {
    let (server, directory) = (FakeServer::plain().await, tempfile::tempdir().unwrap());
    assert!(builder(server.url("ws")).request_certificate().start().await.is_err());
    let (_in_memory, mut peer) = start(&server, builder(server.url("ws"))).await;
    assert!(apply(&server, &mut peer, certificate(1)).await.contains("no durable storage"));
    std::fs::create_dir(directory.path().join("opamp-connection.new")).unwrap();
    let (_unwritable, mut peer) =
        start(&server, builder(server.url("ws")).storage(FileStorage::new(&directory))).await;
    assert!(apply(&server, &mut peer, certificate(1)).await.contains("cannot store"));
}

#[tokio::test]
async fn sec_1_an_offer_cannot_override_pins_or_the_allow_list() {
    let authority = TestCa::new("pinned");
    let server = FakeServer::tls(authority.server_config(&["127.0.0.1", "localhost"])).await;
    let tls = Tls::new().with_pin(SpkiPin::of_certificate(&authority.der()).unwrap());
    let (_client, mut peer) =
        start(&server, builder(server.url("wss")).tls(tls).allowed_hosts(["*.host"])).await;
    for (reason, offer) in [
        ("allow list", offer(|it| it.destination_endpoint = server.url_for("wss", "localhost"))),
        (
            "allow list",
            offer(|it| it.proxy.get_or_insert_default().url = server.url_for("http", "localhost")),
        ),
        ("pinned", offer(|it| it.tls.get_or_insert_default().ca_pem_contents = TestCa::new("other").pem())),
        ("system's CAs", offer(|it| it.tls.get_or_insert_default().include_system_ca_certs_pool = true)),
    ] {
        let error = apply(&server, &mut peer, offer).await;
        assert!(error.contains(reason), "{error}");
    }
}

#[tokio::test]
async fn tls_6_insecure_skip_verify_works_when_the_application_allows_it() {
    let (first, untrusted) =
        (FakeServer::plain().await, FakeServer::tls(TestCa::new("unknown").server_config(&["other"])).await);
    let (_client, mut peer) =
        start(&first, builder(first.url("ws")).tls(Tls::new().danger_allow_insecure_offers())).await;
    let offer = offer(|it| {
        it.destination_endpoint = untrusted.url("wss");
        it.tls.get_or_insert_default().insecure_skip_verify = true;
    });
    assert_eq!(apply(&untrusted, &mut peer, offer).await, "");
}

#[tokio::test]
async fn csr_18_a_certificate_is_renewed_at_two_thirds_of_its_lifetime_or_on_demand() {
    for (days, due) in [(490, true), (510, false)] {
        let (server, directory) = (FakeServer::plain().await, tempfile::tempdir().unwrap());
        let storage = storage_with(&directory, certificate(days));
        let (client, mut peer) =
            start(&server, builder(server.url("ws")).storage(storage).request_certificate()).await;
        if !due {
            assert!(peer.is_quiet(std::time::Duration::from_millis(100)).await);
            client.renew_certificate();
        }
        assert!(peer.message().await.connection_settings_request.is_some());
    }
}

#[tokio::test]
async fn expired_certificate_falls_back_to_bootstrap_and_is_not_accepted_again() {
    let (authority, directory) = (TestCa::new("CA"), tempfile::tempdir().unwrap());
    let server = FakeServer::tls(authority.server_config_for_clients(&["127.0.0.1"])).await;
    let (cert, key) = authority.issue_pem(&["bootstrap"]);
    let tls = Tls::new()
        .with_ca_pem(authority.pem().as_bytes())
        .unwrap()
        .with_client_certificate_pem(cert.as_bytes(), key.as_bytes())
        .unwrap();
    let (_client, mut peer) = start(
        &server,
        builder(server.url("wss")).tls(tls).storage(storage_with(&directory, certificate(-1))),
    )
    .await;
    assert!(apply(&server, &mut peer, certificate(-1)).await.contains("expired"));
}

#[test]
fn a_truncated_connection_file_is_an_error() {
    let directory = tempfile::tempdir().unwrap();
    let (mut storage, path) =
        (storage_with(&directory, Offers::default()), directory.path().join("opamp-connection"));
    let bytes = std::fs::read(&path).unwrap();
    for length in 0..bytes.len() {
        std::fs::write(&path, &bytes[..length]).unwrap();
        assert!(storage.load_connection().unwrap_err().to_string().contains("damaged"));
    }
}

#[cfg(feature = "own-telemetry")]
#[tokio::test]
async fn c35_periodic_exports_time_out_and_use_their_own_headers_and_proxy() {
    use std::time::Duration;

    let (server, proxy) = (FakeServer::plain().await, FakeServer::plain().await);
    let telemetry =
        opamp_client::OwnTelemetry::with_timing(Duration::from_millis(20), Duration::from_millis(500))
            .unwrap();
    let (_client, mut peer) =
        start(&server, builder(server.url("ws")).bearer_token("opamp").own_telemetry(telemetry)).await;
    let mut metrics =
        wire::TelemetryConnectionSettings { destination_endpoint: server.url("http"), ..Default::default() };
    metrics.proxy.get_or_insert_default().url = proxy.url("http");
    let offer = Offers { own_metrics: Some(metrics), ..offer(|it| it.headers = Some(Default::default())) };
    assert_eq!(apply(&server, &mut peer, offer).await, "");
    let mut exports = 0;
    while exports < 2 {
        // On a busy machine an export can time out before its request is written.
        let mut sink = proxy.accept().await;
        if sink.try_request().await.is_ok()
            && sink.try_write(b"HTTP/1.1 200 OK\r\n\r\n").await
            && let Ok(request) = sink.try_request().await
        {
            assert_eq!(request.header("authorization"), None);
            assert!(sink.wait_for_close().await);
            exports += 1;
        }
    }
}
