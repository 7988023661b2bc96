//! The client with message attestation: refusals on both transports, redirects, and trust on first use.

use std::fs;
use std::path::Path;

use opamp_client::attestation::{AttestationError as Cause, TrustAnchor};
use opamp_client::proto::frame;
use opamp_client::proto::wire::{self, AgentCapabilities as Bit, AgentToServer, Message, ServerToAgent};
use opamp_client::{Builder, Event, Events, FileStorage, Notification};
use testkit::signing::SigningCa;
use testkit::{FakeServer, Peer, opcode};

use crate::support::*;

const FIRST_USE: u64 = Bit::AcceptsPayloadTrustAnchorTofu as u64;

/// A new connection and the agent's first message on it.
struct Exchange {
    peer: Peer,
    first: AgentToServer,
    is_websocket: bool,
}

impl Exchange {
    async fn accept(server: &FakeServer, scheme: &str) -> Self {
        let mut peer = server.accept().await;
        let is_websocket = scheme == "ws";
        let first = if is_websocket {
            peer.upgrade().await;
            peer.message().await
        } else {
            peer.request().await.message()
        };
        Self { peer, first, is_websocket }
    }

    fn offer(&self, hash: &'static str) -> ServerToAgent {
        let config = wire::AgentRemoteConfig { config: Some(Default::default()), config_hash: hash.into() };
        ServerToAgent { remote_config: Some(config), ..ack_for(&self.first) }
    }

    async fn answer(&mut self, message: &impl Message) {
        if self.is_websocket {
            return self.peer.send_frame(opcode::BINARY, &frame::encode(message)).await;
        }
        self.peer.respond(200, &[("content-type", "application/x-protobuf")], &message.encode_to_vec()).await;
    }

    /// Answers, and waits until the client ends the connection.
    async fn answer_in_vain(mut self, message: &impl Message) {
        self.answer(message).await;
        if self.is_websocket {
            while self.peer.frame().await.opcode != opcode::CLOSE {}
        } else {
            assert!(self.peer.wait_for_close().await);
        }
    }
}

fn requiring(url: String, root: &SigningCa) -> Builder {
    builder(url).require_attestation(TrustAnchor::from_pem(root.pem().as_bytes()).unwrap())
}

fn first_use(server: &FakeServer, directory: &Path) -> Builder {
    builder(server.url("http")).storage(FileStorage::new(directory)).trust_on_first_use()
}

/// The hash of the next configuration, or the cause of the next refusal.
async fn outcome(events: &mut Events) -> Result<String, Cause> {
    let pick = |notification| match notification {
        Notification::Event(Event::RemoteConfig(offer)) => {
            Some(Ok(String::from_utf8(offer.hash.to_vec()).unwrap()))
        }
        Notification::AttestationFailed(cause) => Some(Err(cause)),
        _ => None,
    };
    notification(events, "a configuration or a refusal", pick).await
}

#[tokio::test]
async fn att_26_a_refused_message_changes_nothing_and_the_client_connects_again() {
    let root = SigningCa::root();
    let leaf = root.leaf();
    for scheme in ["ws", "http"] {
        let server = FakeServer::plain().await;
        let (_client, mut events) = requiring(server.url(scheme), &root).start().await.unwrap();

        let exchange = Exchange::accept(&server, scheme).await;
        let bad = exchange.offer("bad");
        exchange.answer_in_vain(&bad).await;
        assert_eq!(outcome(&mut events).await, Err(Cause::Unsigned));
        assert!(disconnected(&mut events).await.0.contains("the message is unsigned"));

        let mut altered = leaf.sign(&ServerToAgent { flags: 1, ..bad.clone() });
        altered.payload = bad.encode_to_vec().into();
        let replayed = leaf.sign(&ServerToAgent { instance_uid: vec![7; 16].into(), ..bad.clone() });
        let foreign = SigningCa::root().leaf().sign(&bad);
        for (envelope, cause) in
            [(altered, Cause::BadSignature), (replayed, Cause::OtherAgent), (foreign, Cause::UntrustedChain)]
        {
            Exchange::accept(&server, scheme).await.answer_in_vain(&envelope).await;
            assert_eq!(outcome(&mut events).await, Err(cause));
        }

        let mut exchange = Exchange::accept(&server, scheme).await;
        assert_eq!(exchange.first.remote_config_status, None);
        let good = leaf.sign(&exchange.offer("good"));
        exchange.answer(&good).await;
        assert_eq!(outcome(&mut events).await.unwrap(), "good");
    }
}

#[tokio::test]
async fn att_27_a_new_websocket_needs_the_chain_again() {
    let root = SigningCa::root();
    let server = FakeServer::plain().await;
    let (_client, mut events) = requiring(server.url("ws"), &root).start().await.unwrap();
    let mut exchange = Exchange::accept(&server, "ws").await;
    let mut envelope = root.leaf().sign(&exchange.offer("good"));
    exchange.answer(&envelope).await;
    assert_eq!(outcome(&mut events).await.unwrap(), "good");
    drop(exchange);
    envelope.trust_chain_response = None;
    Exchange::accept(&server, "ws").await.answer_in_vain(&envelope).await;
    assert_eq!(outcome(&mut events).await, Err(Cause::NoChain));
}

#[tokio::test]
async fn att_11_after_a_redirect_the_certificate_must_name_the_new_host() {
    let root = SigningCa::root();
    for scheme in ["ws", "http"] {
        let old = FakeServer::plain().await;
        let new = FakeServer::plain().await;
        let (_client, mut events) = requiring(old.url_for(scheme, "localhost"), &root).start().await.unwrap();
        let mut peer = old.accept().await;
        peer.request().await;
        peer.respond(307, &[("location", new.url("http").as_str())], b"").await;
        let exchange = Exchange::accept(&new, scheme).await;
        let envelope = root.leaf_with(&["localhost"], |_| {}).sign(&exchange.offer("bad"));
        exchange.answer_in_vain(&envelope).await;
        let expected = Cause::WrongHost { host: "127.0.0.1".to_owned(), names: vec!["localhost".to_owned()] };
        assert_eq!(outcome(&mut events).await, Err(expected));
    }
}

/// Runs a process that trusts on first use against a server with this root. Returns whether it asked for the root.
async fn meet(directory: &Path, root: &SigningCa, hash: &'static str) -> (bool, Result<String, Cause>) {
    let server = FakeServer::plain().await;
    let (client, mut events) = first_use(&server, directory).start().await.unwrap();
    let mut exchange = Exchange::accept(&server, "http").await;
    let asked = exchange.first.capabilities & FIRST_USE != 0;
    let envelope = root.leaf().sign_with_anchor(&exchange.offer(hash), root);
    exchange.answer(&envelope).await;
    let result = outcome(&mut events).await;
    if result.is_ok() {
        assert_eq!(exchange.peer.request().await.message().capabilities & FIRST_USE, 0);
    }
    drop(exchange);
    drop(server);
    client.stop().await;
    (asked, result)
}

#[tokio::test]
async fn att_24_att_25_the_first_anchor_holds_across_restarts_until_its_file_is_deleted() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("opamp-trust-anchor.pem");
    let root = SigningCa::root();
    let other = SigningCa::root();
    assert_eq!(meet(directory.path(), &root, "1").await, (true, Ok("1".to_owned())));
    assert_eq!(meet(directory.path(), &other, "2").await, (false, Err(Cause::UntrustedChain)));
    assert_eq!(fs::read_to_string(&file).unwrap(), root.pem());
    fs::remove_file(&file).unwrap();
    assert_eq!(meet(directory.path(), &other, "3").await, (true, Ok("3".to_owned())));
}

#[tokio::test]
async fn att_24_an_anchor_that_cannot_be_stored_is_not_trusted() {
    let directory = tempfile::tempdir().unwrap();
    // A directory in place of the temporary file makes the write fail, also for root.
    fs::create_dir(directory.path().join("opamp-trust-anchor.new")).unwrap();
    let (_, result) = meet(directory.path(), &SigningCa::root(), "1").await;
    assert!(matches!(result, Err(Cause::AnchorNotStored(_))), "{result:?}");
}

#[tokio::test]
async fn att_22_trust_on_first_use_needs_intact_storage_and_yields_to_a_configured_anchor() {
    let server = FakeServer::plain().await;
    assert!(builder(server.url("http")).trust_on_first_use().start().await.is_err());
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("opamp-trust-anchor.pem"), "").unwrap();
    assert!(first_use(&server, directory.path()).start().await.is_err());

    let configured = requiring(server.url("http"), &SigningCa::root()).trust_on_first_use();
    let _running = configured.start().await.unwrap();
    assert_eq!(Exchange::accept(&server, "http").await.first.capabilities & FIRST_USE, 0);
}
