//! Message attestation: the built-in root, gateways' names, renewal, backups and imported chains.

use std::time::Duration;

use control_plane::RawConfig;
use model::alert::Rule;
use opamp_proto::wire::{AgentCapabilities as Bit, AgentToServer, ServerToAgent};
use opamp_server::attestation::{AttestationError, Recipient, TrustAnchor, Verifier};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose as Usage, IsCa, Issuer, KeyPair,
};
use serde_json::{Value, json};
use server_base::clock::now_utc;
use server_base::simulation::Simulation;
use testkit::Operator;
use testkit::raw::Connection;

use super::first_admin;
use crate::agreement::{views_agree, views_recover};
use crate::archive::{backup, restore};
use crate::fixture::{TestServer, bearer, full_report, is_on_postgres, settings, simulate, stored_text, uid};

async fn anchor(operator: &Operator) -> String {
    operator.call_ok("GET", "/attestation", Value::Null).await["trust_anchor"].as_str().unwrap().to_owned()
}

fn verifier(anchor: &str) -> Verifier {
    let anchor = TrustAnchor::from_pem(anchor.as_bytes()).unwrap();
    Verifier::new(Some(anchor), &rustls::crypto::aws_lc_rs::default_provider())
}

fn demanding(number: u8) -> AgentToServer {
    let mut report = full_report(number);
    report.capabilities |= Bit::RequiresPayloadTrustVerification as u64 | Bit::AcceptsRestartCommand as u64;
    report
}

fn open(
    verifier: &mut Verifier,
    data: &[u8],
    number: u8,
    host: &str,
) -> Result<ServerToAgent, AttestationError> {
    verifier.open(data, &Recipient { instance_uid: uid(number), host, now: now_utc().into() })
}

/// The answer to a new agent's first poll, which is never a mere heartbeat response.
async fn first_answer(server: &TestServer, token: &str, report: &AgentToServer) -> Vec<u8> {
    let response =
        Connection::to(server.opamp).await.exchange(&[("authorization", &bearer(token))], report).await;
    assert_eq!(response.status, 200);
    response.body
}

async fn accepts(server: &TestServer, anchor: &str, number: u8, host: &str) -> Result<(), AttestationError> {
    let answer = first_answer(server, &server.token(), &demanding(number)).await;
    open(&mut verifier(anchor), &answer, number, host).map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn server_signs_without_set_up_only_for_agents_that_ask_and_a_backup_has_the_key() {
    let dir = tempfile::tempdir().unwrap();
    let [data, archive, restored] = ["data", "backup", "restored"].map(|name| dir.path().join(name));
    let server = TestServer::start(&data).await;
    let operator = first_admin(&server).await;
    let token = server.token();
    let anchor = anchor(&operator).await;
    assert_eq!(accepts(&server, &anchor, 1, "127.0.0.1").await, Ok(()));
    let plain = first_answer(&server, &token, &full_report(2)).await;
    assert_eq!(open(&mut verifier(&anchor), &plain, 2, "127.0.0.1"), Err(AttestationError::Unsigned));
    for (number, is_signed) in [(1, true), (2, false)] {
        let agent = operator.call_ok("GET", &format!("/agents/{}", uid(number)), Value::Null).await;
        assert_eq!(agent["signed_messages"], is_signed);
    }

    backup(&data, &archive, "1").unwrap();
    server.stop().await;
    assert!(!stored_text(&data).contains("PRIVATE KEY"));
    restore(&archive, &restored, Some(&data.join("master.key"))).unwrap();
    let server =
        TestServer::start_with(RawConfig { key_file: Some(data.join("master.key")), ..settings(&restored) })
            .await;
    let answer = first_answer(&server, &token, &demanding(3)).await;
    open(&mut verifier(&anchor), &answer, 3, "localhost").unwrap();
    server.stop().await;
}

#[tokio::test]
async fn gateway_name_reaches_an_open_websocket_with_its_next_signed_message() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let anchor = anchor(&operator).await;
    let mut verifier = verifier(&anchor);
    let mut socket = Connection::websocket(server.opamp, &[("authorization", &server.bearer())]).await;
    socket.send_message(&demanding(1)).await;
    let first = socket.next().await.unwrap().payload;
    assert!(matches!(
        open(&mut verifier, &first[1..], 1, "gw.example"),
        Err(AttestationError::WrongHost { .. })
    ));
    open(&mut verifier, &first[1..], 1, "localhost").unwrap();

    for name in ["*.example", "gw.example:4320", ""] {
        assert_eq!(
            operator.call("POST", "/attestation/names", json!({ "name": name })).await.0,
            400,
            "{name}"
        );
    }
    let status = operator.call_ok("POST", "/attestation/names", json!({ "name": "GW.example" })).await;
    assert_eq!(status["extra_names"], json!(["gw.example"]));
    operator.call_ok("POST", "/restarts", json!({ "selector": "" })).await;
    let command = socket.next().await.unwrap().payload;
    assert!(open(&mut verifier, &command[1..], 1, "gw.example").unwrap().command.is_some());

    operator.call_ok("DELETE", "/attestation/names/gw.example", Value::Null).await;
    assert_eq!(operator.call("DELETE", "/attestation/names/gw.example", Value::Null).await.0, 404);
    assert!(matches!(
        accepts(&server, &anchor, 2, "gw.example").await,
        Err(AttestationError::WrongHost { .. })
    ));
    drop(socket);
    server.stop().await;
}

#[tokio::test]
async fn signing_certificate_renews_itself_under_the_same_anchor() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let anchor = anchor(&operator).await;
    // PostgreSQL runs on the real clock, which cannot be moved.
    let steps: &[i64] = if is_on_postgres() { &[] } else { &[30, -60] };
    assert_eq!(accepts(&server, &anchor, 1, "localhost").await, Ok(()));
    for (number, days) in (2..).zip(steps) {
        Simulation::install(now_utc() + time::Duration::days(*days), u64::from(number));
        tokio::time::sleep(Duration::from_secs(130)).await;
        assert_eq!(accepts(&server, &anchor, number, "localhost").await, Ok(()), "{days} days");
    }
    server.stop().await;
}

/// A certificate of an operator's own hierarchy.
struct Own {
    pem: String,
    key: KeyPair,
}

impl Own {
    /// Signs `params` with `issuer`, or with its own key.
    fn new(params: &CertificateParams, issuer: Option<&Self>) -> Self {
        let key = KeyPair::generate().unwrap();
        let certificate = match issuer {
            Some(ca) => params.signed_by(&key, &Issuer::from_ca_cert_pem(&ca.pem, &ca.key).unwrap()),
            None => params.self_signed(&key),
        };
        Self { pem: certificate.unwrap().pem(), key }
    }

    fn ca(name: &str, issuer: Option<&Self>) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self::new(&params, issuer)
    }

    /// A leaf that began 90 days ago.
    fn leaf(&self, name: &str, usage: Usage, days_left: i64) -> Self {
        let mut params = CertificateParams::new([name.to_owned()]).unwrap();
        params.extended_key_usages = vec![usage];
        params.not_before = now_utc() - time::Duration::days(90);
        params.not_after = now_utc() + time::Duration::days(days_left);
        Self::new(&params, Some(self))
    }
}

async fn import(operator: &Operator, root: &Own, own: &Own, force: bool) -> u16 {
    let body = json!({ "root": root.pem, "chain": own.pem, "key": own.key.serialize_pem(), "force": force });
    operator.call("POST", "/attestation/chain", body).await.0
}

#[tokio::test]
async fn imported_chain_is_validated_and_locks_no_agent_out_without_force() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let built_in = anchor(&operator).await;
    let root = Own::ca("root", None);
    let good = root.leaf("opamp.example", Usage::CodeSigning, 90);
    for bad in [
        root.leaf("opamp.example", Usage::ServerAuth, 90),
        root.leaf("opamp.example", Usage::CodeSigning, -1),
        Own::ca("other", None).leaf("opamp.example", Usage::CodeSigning, 90),
        Own { pem: good.pem.clone(), key: KeyPair::generate().unwrap() },
    ] {
        assert_eq!(import(&operator, &root, &bad, true).await, 422);
    }
    assert_eq!(accepts(&server, &built_in, 1, "localhost").await, Ok(()));
    assert_eq!(import(&operator, &root, &good, false).await, 409);
    assert_eq!(anchor(&operator).await, built_in);

    assert_eq!(import(&operator, &root, &good, true).await, 200);
    assert_eq!(accepts(&server, &root.pem, 2, "opamp.example").await, Ok(()));
    assert_eq!(operator.call("POST", "/attestation/names", json!({ "name": "gw.example" })).await.0, 409);
    // The server's own certificates would lack the name, until it is added.
    let intermediate = Own::ca("intermediate", Some(&root));
    assert_eq!(import(&operator, &root, &intermediate, false).await, 409);
    operator.call_ok("POST", "/attestation/names", json!({ "name": "opamp.example" })).await;
    assert_eq!(import(&operator, &root, &intermediate, false).await, 200);
    assert_eq!(accepts(&server, &root.pem, 3, "opamp.example").await, Ok(()));
    assert_eq!(accepts(&server, &root.pem, 4, "localhost").await, Ok(()));

    assert_eq!(operator.call("DELETE", "/attestation/chain", Value::Null).await.0, 409);
    operator.call_ok("DELETE", "/attestation/chain?force=true", Value::Null).await;
    assert_eq!(accepts(&server, &built_in, 5, "localhost").await, Ok(()));
    server.stop().await;
    assert!(!stored_text(dir.path()).contains("PRIVATE KEY"));
}

#[tokio::test]
async fn expiring_chain_raises_an_alert_until_a_renewed_one_is_imported() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let root = Own::ca("root", None);
    assert_eq!(import(&operator, &root, &root.leaf("localhost", Usage::CodeSigning, 10), false).await, 200);
    let item = views_agree(&server, &operator, Rule::ServerDegraded, "server", &[]).await;
    assert_eq!(item["condition"]["reason"], "signing_chain");
    assert_eq!(accepts(&server, &root.pem, 1, "localhost").await, Ok(()));

    assert_eq!(import(&operator, &root, &root.leaf("localhost", Usage::CodeSigning, 90), false).await, 200);
    views_recover(&server, &operator, Rule::ServerDegraded, "server", &[]).await;
    server.stop().await;
}
