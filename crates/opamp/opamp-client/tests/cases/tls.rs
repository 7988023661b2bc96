//! TLS: verification is on by default, and each common misconfiguration has its own error message.

use opamp_client::{SpkiPin, Tls};
use testkit::certificates::self_signed;
use testkit::{FakeServer, TestCa};

use crate::support::*;

async fn handshake_error(server: &FakeServer, url: String, tls: Tls) -> String {
    let (_client, mut events) = builder(url).tls(tls).start().await.unwrap();
    // An earlier client's attempt may still be queued ahead of this one's.
    let refusing = async {
        loop {
            assert!(server.handshake().await.is_err(), "nothing may be sent to a server that is not trusted");
        }
    };
    tokio::select! {
        (reason, _) = disconnected(&mut events) => reason,
        () = refusing => unreachable!(),
    }
}

async fn connects(server: &FakeServer, scheme: &str, host: &str, tls: Tls) {
    let (_client, mut events) = builder(server.url_for(scheme, host)).tls(tls).start().await.unwrap();
    let mut peer = server.accept().await;
    if scheme == "wss" {
        peer.upgrade().await;
        acknowledge(&mut peer).await;
    } else {
        acknowledge_request(&mut peer).await;
    }
    connected(&mut events).await;
}

fn trusting(authority: &TestCa) -> Tls {
    Tls::new().with_ca_pem(authority.pem().as_bytes()).unwrap()
}

#[tokio::test]
async fn c27_a_self_signed_certificate_is_not_accepted_on_either_transport() {
    let server = FakeServer::tls(self_signed(&["127.0.0.1"])).await;
    for scheme in ["wss", "https"] {
        let reason = handshake_error(&server, server.url(scheme), Tls::new()).await;
        assert!(reason.contains("is not trusted"), "{reason}");
    }
}

#[tokio::test]
async fn c27_unknown_ca_error_names_the_issuer_and_the_fix() {
    let authority = TestCa::new("Muster test CA");
    let server = FakeServer::tls(authority.server_config(&["127.0.0.1"])).await;
    let reason = handshake_error(&server, server.url("wss"), Tls::new()).await;
    assert!(reason.contains("was issued by \"CN=Muster test CA\", which is not trusted"), "{reason}");
    assert!(reason.contains("additional certificate authority"), "{reason}");
}

#[tokio::test]
async fn extra_ca_is_trusted_on_both_transports() {
    let authority = TestCa::new("test");
    let server = FakeServer::tls(authority.server_config(&["127.0.0.1"])).await;
    connects(&server, "wss", "127.0.0.1", trusting(&authority)).await;
    connects(&server, "https", "127.0.0.1", trusting(&authority).without_system_ca()).await;
}

#[tokio::test]
async fn name_mismatch_is_reported() {
    let authority = TestCa::new("test");
    let server = FakeServer::tls(authority.server_config(&["other.example"])).await;
    let reason = handshake_error(&server, server.url("https"), trusting(&authority)).await;
    assert!(reason.contains("is not valid for the name \"127.0.0.1\""), "{reason}");
}

#[tokio::test]
async fn only_the_pinned_ca_is_trusted() {
    let (authority, other) = (TestCa::new("test"), TestCa::new("test"));
    let server = FakeServer::tls(authority.server_config(&["localhost", "127.0.0.1"])).await;
    let pin: SpkiPin = SpkiPin::of_certificate(&authority.der()).unwrap().to_string().parse().unwrap();
    connects(&server, "wss", "127.0.0.1", Tls::new().with_pin(pin)).await;

    let wrong = SpkiPin::of_certificate(&other.der()).unwrap();
    let reason = handshake_error(&server, server.url("wss"), Tls::new().with_pin(wrong)).await;
    assert!(reason.contains("matches a pinned key"), "{reason}");

    // A matching pin does not excuse a name mismatch.
    let server = FakeServer::tls(authority.server_config(&["other.example"])).await;
    let reason = handshake_error(&server, server.url("wss"), Tls::new().with_pin(pin)).await;
    assert!(reason.contains("is not valid for the name"), "{reason}");
}

#[tokio::test]
async fn verification_can_be_disabled_explicitly() {
    let server = FakeServer::tls(self_signed(&["other.example"])).await;
    connects(&server, "wss", "127.0.0.1", Tls::new().danger_accept_any_certificate()).await;
}

#[tokio::test]
async fn c11_clients_do_not_share_trust_roots() {
    let (one, two) = (TestCa::new("one"), TestCa::new("two"));
    let first = FakeServer::tls(one.server_config(&["127.0.0.1"])).await;
    let second = FakeServer::tls(two.server_config(&["127.0.0.1"])).await;
    connects(&first, "https", "127.0.0.1", trusting(&one)).await;
    let reason = handshake_error(&second, second.url("https"), trusting(&one)).await;
    assert!(reason.contains("\"CN=two\""), "{reason}");
    connects(&second, "https", "127.0.0.1", trusting(&two)).await;
}

#[tokio::test]
async fn client_certificate_is_presented() {
    let authority = TestCa::new("test");
    let config = authority.server_config_for_clients(&["127.0.0.1"]);
    let server = FakeServer::tls(config).await;
    let (chain, key) = authority.issue_pem(&["agent-1"]);
    let tls = trusting(&authority).with_client_certificate_pem(chain.as_bytes(), key.as_bytes()).unwrap();
    connects(&server, "wss", "127.0.0.1", tls).await;

    let (_client, mut events) = builder(server.url("wss")).tls(trusting(&authority)).start().await.unwrap();
    let (reason, _) = tokio::join!(disconnected(&mut events), server.handshake());
    assert!(reason.0.contains("client certificate"), "{}", reason.0);
}

#[tokio::test]
async fn tls_to_a_plain_port_is_reported() {
    for (scheme, plain) in [("wss", "ws://"), ("https", "http://")] {
        let server = FakeServer::plain().await;
        let (_client, mut events) = builder(server.url(scheme)).start().await.unwrap();
        let script = async {
            let mut peer = server.accept().await;
            peer.write(b"HTTP/1.1 400 Bad Request\r\n\r\n").await;
            peer
        };
        let (reason, _peer) = tokio::join!(disconnected(&mut events), script);
        assert!(reason.0.contains("does not speak TLS on this port"), "{}", reason.0);
        assert!(reason.0.contains(plain), "{}", reason.0);
    }
}

#[tokio::test]
async fn plain_text_to_a_tls_port_is_reported() {
    let authority = TestCa::new("test");
    for (scheme, tls) in [("ws", "use wss://"), ("http", "use https://")] {
        let server = FakeServer::tls(authority.server_config(&["127.0.0.1"])).await;
        let (_client, mut events) = builder(server.url(scheme)).start().await.unwrap();
        let (reason, _) = tokio::join!(disconnected(&mut events), server.handshake());
        assert!(reason.0.contains(tls), "{}", reason.0);
    }
}

#[tokio::test]
async fn unusable_pem_and_pins_are_refused_with_a_reason() {
    assert!(Tls::new().with_ca_pem(b"no pem").unwrap_err().to_string().contains("no CERTIFICATE block"));
    assert!(Tls::new().with_client_certificate_pem(b"", b"").is_err());
    assert!("sha256/abc".parse::<SpkiPin>().is_err());
}
