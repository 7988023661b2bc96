//! Joining a machine as a host.

use host_agent::{Identity, JoinFailure, WireFormat};
use host_proto::join::{JoinError, JoinRequest, TrustAnchor};
use testkit::{FakeServer, TestCa};

use crate::fixture::{Agent, TestEnv};

async fn join(env: &TestEnv, trust: TrustAnchor) -> Result<host_agent::Joined, JoinFailure> {
    host_agent::join(&env.join_options(trust)).await
}

#[tokio::test]
async fn join_sends_the_identity_and_stores_the_response() {
    let env = TestEnv::new().await;
    let (joined, request) = tokio::join!(join(&env, env.ca()), async {
        let mut peer = env.server.accept().await;
        let request = peer.request().await;
        let response = serde_json::to_vec(&env.join_response()).unwrap();
        peer.respond(201, &[("content-type", "application/json")], &response).await;
        request
    });
    let joined = joined.unwrap();
    assert_eq!(request.line, "POST /api/agent/v1/join HTTP/1.1");
    assert!(
        !request.headers.iter().any(|(_, value)| value.contains("mst_join")),
        "the token is in the body only"
    );
    let sent: JoinRequest = serde_json::from_slice(&request.body).unwrap();
    assert_eq!((sent.join_token.expose(), sent.machine_id.as_str()), ("mst_join_secret", "machine-1"));
    assert!(!sent.facts.hostname.is_empty());
    let (identity, on_disk) = Identity::read_joined(&env.options().identity).unwrap();
    assert_eq!(on_disk, joined);
    assert_eq!(on_disk.host_token.expose(), "mst_host_first");
    assert_eq!((identity.wg_public_key(), identity.instance_id), (sent.wg_public_key, sent.instance_id));
    let text = std::fs::read_to_string(env.options().identity).unwrap();
    assert!(!text.contains("mst_join_secret"), "the join token is not kept");
    let again = join(&env, env.ca()).await;
    assert!(matches!(again, Err(JoinFailure::AlreadyJoined { .. })), "{again:?}");
}

#[tokio::test]
async fn join_is_retried_with_the_same_identity_after_a_lost_response() {
    let env = TestEnv::new().await;
    let mut sent: Vec<JoinRequest> = Vec::new();
    for _ in 0..2 {
        let (failed, request) = tokio::join!(join(&env, env.ca()), async {
            let mut peer = env.server.accept().await;
            // Close the connection without responding.
            peer.request().await
        });
        assert!(matches!(failed, Err(JoinFailure::Unreachable(_))), "{failed:?}");
        sent.push(serde_json::from_slice(&request.body).unwrap());
    }
    // Compare only the identity, because disk facts may differ between attempts.
    let identity_of = |request: &JoinRequest| {
        let JoinRequest { join_token, machine_id, instance_id, wg_public_key, .. } = request.clone();
        (join_token, machine_id, instance_id, wg_public_key)
    };
    assert_eq!(identity_of(&sent[0]), identity_of(&sent[1]));
}

#[tokio::test]
async fn join_7_rejection_includes_advice() {
    let env = TestEnv::new().await;
    let (failed, ()) = tokio::join!(join(&env, env.ca()), async {
        let mut peer = env.server.accept().await;
        peer.request().await;
        let problem =
            r#"{"title":"Duplicate host","status":409,"code":"duplicate_host","detail":"it is berlin's"}"#;
        peer.respond(409, &[("content-type", "application/problem+json")], problem.as_bytes()).await;
    });
    let Err(JoinFailure::Refused { code, .. }) = &failed else { panic!("{failed:?}") };
    assert_eq!(*code, JoinError::DuplicateHost);
    let text = failed.unwrap_err().to_string();
    assert_eq!(
        text,
        "duplicate_host: it is berlin's; for a rebuilt machine, use `muster hosts add --replace NAME`; a \
         cloned machine needs its own machine-id"
    );
}

#[tokio::test]
async fn join_10_server_without_the_pinned_key_receives_no_request() {
    let env = TestEnv::new().await;
    let other = TrustAnchor::Ca { pem: TestCa::new("Somebody else").pem() };
    let pin = TrustAnchor::Spki { sha256: "0".repeat(64) };
    for trust in [other, pin] {
        let (failed, handshake) = tokio::join!(join(&env, trust), env.server.handshake());
        assert!(handshake.is_err(), "the handshake succeeded");
        let text = failed.unwrap_err().to_string();
        assert!(text.contains("the server's certificate was rejected"), "{text}");
    }
}

#[tokio::test]
async fn join_10_server_whose_ca_has_the_pinned_key_is_trusted() {
    let env = TestEnv::new().await;
    let der = env.cert_authority.der();
    let key = rustls::server::ParsedCertificate::try_from(&der).unwrap();
    let digest = <sha2::Sha256 as sha2::Digest>::digest(key.subject_public_key_info());
    let pin = TrustAnchor::Spki { sha256: format!("sha256:{}", hex::encode(digest)) };
    let (joined, ()) = tokio::join!(join(&env, pin), async {
        let mut peer = env.server.accept().await;
        peer.request().await;
        let response = serde_json::to_vec(&env.join_response()).unwrap();
        peer.respond(200, &[], &response).await;
    });
    assert_eq!(joined.unwrap().name, "berlin");
}

#[tokio::test]
async fn h43_certificate_validity_errors_mention_the_clock() {
    for (valid, expected) in [((1, 91), "not valid yet"), ((-91, -1), "has expired")] {
        let mut env = TestEnv::new().await;
        env.server = FakeServer::tls(env.cert_authority.server_config_valid(&["localhost"], valid)).await;
        let (failed, handshake) = tokio::join!(join(&env, env.ca()), env.server.handshake());
        assert!(handshake.is_err(), "the handshake succeeded");
        let text = failed.unwrap_err().to_string();
        assert!(text.contains(expected) && text.contains("the clock of this machine is wrong"), "{text}");
    }
}

#[tokio::test]
async fn join_requires_tls() {
    let env = TestEnv::new().await;
    let mut options = env.join_options(env.ca());
    options.server = options.server.replace("https", "http");
    let text = host_agent::join(&options).await.unwrap_err().to_string();
    assert!(text.contains("must use https"), "{text}");
}

#[tokio::test]
async fn a_server_of_the_published_format_is_detected_and_then_spoken_to_in_it() {
    let env = TestEnv::new().await;
    let (joined, request) = tokio::join!(join(&env, env.ca()), async {
        let mut peer = env.server.accept().await;
        peer.request().await;
        peer.respond(401, &[], br#"{"error":"invalid token"}"#).await;
        let mut peer = env.server.accept().await;
        let request = peer.request().await;
        let response =
            br#"{"hostId":"h-7","hostToken":"first","roles":null,"mesh":{"address":"10.9.0.7/32"}}"#;
        peer.respond(200, &[], response).await;
        serde_json::from_slice::<serde_json::Value>(&request.body).unwrap()
    });
    assert_eq!([&request["token"], &request["hostname"]], ["mst_join_secret", "berlin"]);
    assert_eq!(joined.unwrap().format, WireFormat::Published);

    let agent = Agent::start(env.options());
    let request = env.server.accept().await.request().await;
    assert_eq!(request.header("authorization"), Some("Bearer first"));
    assert_eq!(request.header("x-5050-agent-version"), Some(env!("CARGO_PKG_VERSION")));
    assert_eq!(request.header("sec-websocket-protocol"), None);
    agent.stop().await;
}

#[tokio::test]
async fn a_refusal_of_our_own_server_is_not_retried_in_the_published_format() {
    let env = TestEnv::new().await;
    let (failed, ()) = tokio::join!(join(&env, env.ca()), async {
        let mut peer = env.server.accept().await;
        peer.request().await;
        let problem = br#"{"title":"Bad request","detail":"invalid name"}"#;
        peer.respond(400, &[("content-type", "application/problem+json")], problem).await;
    });
    assert_eq!(failed.unwrap_err().to_string(), "the control plane returned 400: invalid name");
}
