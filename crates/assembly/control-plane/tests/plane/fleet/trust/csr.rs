//! Certificate signing requests.

use opamp_proto::InstanceUid;
use opamp_proto::wire::{self, ServerErrorResponseType};
use rcgen::{CertificateParams, DnType, KeyPair, PublicKeyData};
use serde_json::{from_value, json};
use x509_parser::pem::parse_x509_pem;

use super::{Agent, Server};
use crate::fixture::uid;

/// Returns a CSR that requests far more privileges than an agent may have.
fn csr(key: &KeyPair, common_name: &str, dns_name: &str) -> String {
    let mut params = CertificateParams::new([dns_name.to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.key_usages = vec![rcgen::KeyUsagePurpose::KeyCertSign];
    params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth];
    // Basic constraints with CA:TRUE.
    params.custom_extensions =
        vec![rcgen::CustomExtension::from_oid_content(&[2, 5, 29, 19], vec![0x30, 3, 1, 1, 0xff])];
    params.serialize_request(key).unwrap().pem().unwrap()
}

fn attach(agent: &mut Agent, csr: String) {
    let certificate_request = Some(wire::CertificateRequest { csr: csr.into() });
    let opamp = Some(wire::OpAmpConnectionSettingsRequest { certificate_request });
    agent.report.connection_settings_request = Some(wire::ConnectionSettingsRequest { opamp });
}

async fn assert_refused(agent: &mut Agent, server: &Server, reason: &str) {
    let error = agent.exchange(server).await.error_response.expect(reason);
    assert_eq!(error.r#type, ServerErrorResponseType::BadRequest as i32);
    assert!(error.error_message.contains(reason), "{error:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn csr_7_cert_7_an_approved_csr_yields_only_a_client_auth_leaf_for_the_sender() {
    let server = Server::start(json!({})).await;
    let key = KeyPair::generate().unwrap();
    let mut agent = Agent { key: key.serialize_pem().into(), ..server.agent(1) };
    attach(&mut agent, csr(&key, "admin", "localhost"));
    let announced = agent.exchange(&server).await.capabilities;
    assert_ne!(announced & wire::ServerCapabilities::AcceptsConnectionSettingsRequest as u64, 0);
    let waiting = server.wait_for_trust(1, |one| one.csr_fingerprint.is_some()).await;
    assert_eq!(waiting.offered, None);
    for (fingerprint, changed) in [(Some("00".to_owned()), 0), (waiting.csr_fingerprint, 1)] {
        let decision = json!({ "action": "approve", "selector": "", "csr_fingerprint": fingerprint });
        assert_eq!(server.admin.decide_trust(&from_value(decision).unwrap()).await.unwrap().changed, changed);
    }

    let offer = agent.offer(&server).await;
    let offered = offer.certificate.as_ref().unwrap();
    assert!(offered.private_key.is_empty());
    let [leaf, ca] = [&offered.cert, &offered.ca_cert].map(|pem| parse_x509_pem(pem).unwrap().1);
    let (leaf, ca) = (leaf.parse_x509().unwrap(), ca.parse_x509().unwrap());
    leaf.verify_signature(Some(ca.public_key())).unwrap();
    assert_eq!(leaf.public_key().raw, key.subject_public_key_info());
    assert_eq!(leaf.subject().to_string(), format!("CN={}", uid(1)));
    let names = &leaf.subject_alternative_name().unwrap().unwrap().value.general_names;
    assert_eq!(names[..], [x509_parser::prelude::GeneralName::URI(&format!("urn:uuid:{}", uid(1)))]);
    let usage = leaf.extended_key_usage().unwrap().unwrap().value;
    assert!(usage.client_auth && !usage.server_auth && !usage.any);
    assert!(!leaf.is_ca() && !leaf.key_usage().unwrap().unwrap().value.key_cert_sign());

    // A renewal needs no approval.
    let mut agent = agent.with_credential(&offer);
    attach(&mut agent, csr(&KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap(), "a", "a"));
    assert_ne!(agent.offer(&server).await.certificate.unwrap().cert, offered.cert);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn csr_17_csr_21_csr_28_a_bad_or_rejected_csr_is_answered_with_bad_request() {
    let server = Server::start(json!({ "trust_on_first_use": true })).await;
    let (key, other) = (KeyPair::generate().unwrap(), uid(9).to_string());
    let good = csr(&key, "a", "a");
    let mut damaged = good.clone().into_bytes();
    let end = good.find("-----END").unwrap() - 12;
    let letter = damaged[..end].iter_mut().rfind(|byte| byte.is_ascii_alphabetic()).unwrap();
    *letter ^= 0x20;
    let mut agent = server.agent(1);
    for (bad, reason) in [
        (String::new(), "PEM"),
        (key.serialize_pem(), "PEM"),
        (good.repeat(100), "16 KiB"),
        (String::from_utf8(damaged).unwrap(), "signature"),
        (csr(&key, &other, "a"), other.as_str()),
        (csr(&key, &format!("agent-{}", other.replace('-', "")), "a"), other.as_str()),
        (csr(&key, &uid(1).to_string(), &format!("{other}.example")), other.as_str()),
    ] {
        attach(&mut agent, bad);
        assert_refused(&mut agent, &server, reason).await;
    }
    for (number, mut agent, state) in [(1, agent, "approved"), (2, Agent::anonymous(2), "rejected")] {
        attach(&mut agent, good.clone());
        assert_eq!(agent.exchange(&server).await.error_response, None);
        server.wait_for_trust(number, |one| one.csr_fingerprint.is_some()).await;
        server.decide("reject", number).await;
        assert_refused(&mut agent, &server, "rejected").await;
        server.wait_for_trust(number, |one| one.state == state && one.offered.is_none()).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn csr_23_csr_24_csr_25_a_renamed_agent_requests_a_certificate_with_its_old_one() {
    let server = Server::start(json!({ "issue": "certificate" })).await;
    let mut agent = server.register(1, server.agent(1)).await;
    agent.report.flags = wire::AgentToServerFlags::RequestInstanceUid as u64;
    let new = agent.exchange(&server).await.agent_identification.unwrap().new_instance_uid;
    let name = InstanceUid::try_from_slice(&new).unwrap().to_string();
    agent.report.instance_uid = new;
    agent.report.flags = 0;
    let key = KeyPair::generate().unwrap();
    attach(&mut agent, csr(&key, &name, "a"));
    assert_eq!(agent.exchange(&server).await.error_response, None);
    testkit::until_some("the CSR", async || server.admin.agent_trust(&name).await.unwrap().csr_fingerprint)
        .await;

    let server = server.restart().await;
    server
        .admin
        .decide_trust(&from_value(json!({ "action": "approve", "agents": [name] })).unwrap())
        .await
        .unwrap();
    let offer = agent.offer(&server).await;
    let mut renamed = Agent { key: key.serialize_pem().into(), ..agent }.with_credential(&offer);
    assert_eq!(renamed.poll(&server).await.status, 200);
}
