//! Which messages the server signs, and which of them carry certificates.

use std::sync::Arc;
use std::time::SystemTime;

use opamp_proto::envelope::Envelope;
use opamp_proto::frame;
use opamp_proto::server::ConfigOffer;
use opamp_proto::wire::{self, AgentCapabilities as Bit, AgentToServer, ServerToAgent, TrustChainResponse};
use opamp_server::attestation::{Recipient, Signer, TrustAnchor, Verifier};
use opamp_server::{Overload, Rejection};
use testkit::raw::Connection;
use testkit::signing::{SigningCa, provider};

use crate::application::{Fixture, full_report, heartbeat, uid};

const OFFERS: u64 = wire::ServerCapabilities::OffersPayloadTrustVerification as u64;

struct Signing {
    fixture: Fixture,
    root: SigningCa,
}

impl Signing {
    async fn start() -> Self {
        let signing = Self { fixture: Fixture::new().await, root: SigningCa::root() };
        signing.rotate();
        signing
    }

    fn anchor(&self) -> TrustAnchor {
        TrustAnchor::from_pem(self.root.pem().as_bytes()).unwrap()
    }

    /// Returns the new chain.
    fn rotate(&self) -> String {
        let leaf = self.root.intermediate(|_| {}).leaf();
        let key = leaf.key.serialize_pem();
        let signer =
            Signer::new(leaf.chain.as_bytes(), key.as_bytes(), self.anchor(), &provider(), SystemTime::now());
        self.fixture.server.set_signer(Arc::new(signer.unwrap()));
        leaf.chain
    }

    fn verifier(&self) -> Verifier {
        Verifier::new(Some(self.anchor()), &provider())
    }

    async fn websocket(&self) -> Connection {
        Connection::websocket(self.fixture.address, &[]).await
    }

    fn offer_config(&self, number: u8) {
        let file = wire::AgentConfigFile { body: "a: 1".into(), ..Default::default() };
        let offer = ConfigOffer::new(wire::AgentConfigMap { config_map: [(String::new(), file)].into() });
        self.fixture.server.agents().get(uid(number)).unwrap().offer_config(Some(offer));
    }
}

fn asking(mut message: AgentToServer) -> AgentToServer {
    message.capabilities |= Bit::RequiresPayloadTrustVerification as u64;
    message
}

async fn receive(connection: &mut Connection) -> Vec<u8> {
    frame::data(&connection.next().await.unwrap().payload).unwrap().to_vec()
}

async fn round_trip(connection: &mut Connection, message: &AgentToServer) -> Vec<u8> {
    connection.send_message(message).await;
    receive(connection).await
}

fn open(verifier: &mut Verifier, number: u8, data: &[u8]) -> ServerToAgent {
    let recipient = Recipient { instance_uid: uid(number), host: "127.0.0.1", now: SystemTime::now() };
    verifier.open(data, &recipient).unwrap()
}

fn certificates(data: &[u8]) -> Option<TrustChainResponse> {
    let Envelope::Signed(envelope) = Envelope::decode(data).unwrap() else { panic!("unsigned") };
    envelope.trust_chain_response
}

#[tokio::test]
async fn att_3_att_16_a_websocket_gets_the_chain_first_and_after_each_rotation() {
    let signing = Signing::start().await;
    let mut verifier = signing.verifier();
    let mut connection = signing.websocket().await;
    let first = round_trip(&mut connection, &asking(full_report(1, 0))).await;
    assert_eq!(open(&mut verifier, 1, &first).capabilities & OFFERS, OFFERS);
    let idle = round_trip(&mut connection, &asking(heartbeat(1, 1))).await;
    assert_eq!(Envelope::decode(&idle).unwrap(), Envelope::Heartbeat(uid(1)));

    let chain = signing.rotate();
    let rotated = round_trip(&mut connection, &asking(heartbeat(1, 2))).await;
    assert_eq!(certificates(&rotated).unwrap().certificate_chain, chain);
    assert_eq!(open(&mut verifier, 1, &rotated), ServerToAgent::acknowledge(uid(1)));

    signing.offer_config(1);
    let pushed = receive(&mut connection).await;
    assert_eq!(certificates(&pushed), None);
    assert!(open(&mut verifier, 1, &pushed).remote_config.is_some());
}

#[tokio::test]
async fn att_3_every_http_response_has_the_chain_even_for_a_poll_without_capabilities() {
    let signing = Signing::start().await;
    let mut connection = Connection::to(signing.fixture.address).await;
    let bare = AgentToServer { instance_uid: uid(1).to_bytes(), ..Default::default() };
    for message in [asking(full_report(1, 0)), asking(heartbeat(1, 1)), bare] {
        let body = connection.exchange(&[], &message).await.body;
        assert_eq!(open(&mut signing.verifier(), 1, &body).capabilities & OFFERS, OFFERS);
    }
}

#[tokio::test]
async fn att_2_att_28_a_gateways_connection_carries_signed_and_plain_agents() {
    let signing = Signing::start().await;
    let mut connection = signing.websocket().await;
    for number in [1, 3] {
        let first = round_trip(&mut connection, &asking(full_report(number, 0))).await;
        open(&mut signing.verifier(), number, &first);
        let plain = connection.round_trip(&full_report(number + 1, 0)).await;
        assert_eq!(plain.instance_uid, uid(number + 1).to_bytes());
        assert_eq!(plain.capabilities & OFFERS, 0);
    }
    signing.offer_config(1);
    // With a new verifier, as after a reconnect to the gateway.
    assert!(open(&mut signing.verifier(), 1, &receive(&mut connection).await).remote_config.is_some());
    signing.offer_config(2);
    assert!(connection.next().await.unwrap().message().remote_config.is_some());
}

#[tokio::test]
async fn att_4_errors_and_new_identities_are_signed_too() {
    let signing = Signing::start().await;
    let mut connection = signing.websocket().await;
    let mut answer = async |message: AgentToServer| {
        open(&mut signing.verifier(), 1, &round_trip(&mut connection, &asking(message)).await)
    };
    signing.fixture.configure(|it| it.rejection = Some(Rejection::BadRequest("no".to_owned())));
    assert_eq!(answer(full_report(1, 0)).await.error_response.unwrap().error_message, "no");
    signing.fixture.configure(|it| it.overload = Some(Overload { retry_after: None }));
    assert!(answer(full_report(1, 0)).await.error_response.is_some());
    signing.fixture.configure(|it| *it = Default::default());
    let renamed = answer(AgentToServer { flags: 1, ..full_report(1, 0) }).await;
    assert!(renamed.agent_identification.is_some());
    assert_eq!(renamed.capabilities & OFFERS, OFFERS);

    let mut connection = signing.websocket().await;
    round_trip(&mut connection, &asking(full_report(2, 0))).await;
    connection.send(testkit::opcode::BINARY, &[0, 0xff]).await;
    assert!(open(&mut signing.verifier(), 2, &receive(&mut connection).await).error_response.is_some());
}

#[tokio::test]
async fn att_23_only_an_agent_that_trusts_on_first_use_gets_the_root() {
    let signing = Signing::start().await;
    let mut connection = Connection::to(signing.fixture.address).await;
    let mut first = asking(full_report(1, 0));
    first.capabilities |= Bit::AcceptsPayloadTrustAnchorTofu as u64;
    let body = connection.exchange(&[], &first).await.body;
    assert_eq!(certificates(&body).unwrap().tofu_trust_anchor, signing.root.pem());
    let body = connection.exchange(&[], &asking(heartbeat(1, 1))).await.body;
    assert!(certificates(&body).unwrap().tofu_trust_anchor.is_empty());
}

#[tokio::test]
async fn att_29_a_server_without_a_signer_neither_offers_nor_wraps() {
    let fixture = Fixture::new().await;
    let mut connection = Connection::websocket(fixture.address, &[]).await;
    let reply = connection.round_trip(&asking(full_report(1, 0))).await;
    assert_eq!(reply.instance_uid, uid(1).to_bytes());
    assert_eq!(reply.capabilities & OFFERS, 0);
}
