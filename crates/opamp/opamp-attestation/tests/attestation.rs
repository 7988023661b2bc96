//! The verifier against envelopes that the testkit signs, and the signer against the verifier.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::time::{Duration, SystemTime};

use opamp_attestation::{AttestationError as Error, Certificates, Recipient, Signer, TrustAnchor, Verifier};
use opamp_proto::InstanceUid;
use opamp_proto::wire::{Message, ServerToAgent, SignedServerToAgent, TrustChainResponse};
use rcgen::{ExtendedKeyUsagePurpose as Purpose, IsCa, KeyPair, KeyUsagePurpose, date_time_ymd};
use testkit::signing::{SigningCa, SigningLeaf, provider};

fn year(year: i32) -> SystemTime {
    date_time_ymd(year, 1, 1).into()
}

fn uid(number: u8) -> InstanceUid {
    InstanceUid::try_from_slice(&[number; 16]).unwrap()
}

fn recipient() -> Recipient<'static> {
    Recipient { instance_uid: uid(1), host: "127.0.0.1", now: year(2030) }
}

fn message() -> ServerToAgent {
    ServerToAgent { flags: 1, ..ServerToAgent::acknowledge(uid(1)) }
}

fn anchor(root: &SigningCa) -> TrustAnchor {
    TrustAnchor::from_pem(root.pem().as_bytes()).unwrap()
}

fn trusting(root: &SigningCa) -> Verifier {
    Verifier::new(Some(anchor(root)), &provider())
}

fn open(verifier: &mut Verifier, sent: &impl Message) -> Result<ServerToAgent, Error> {
    verifier.open(&sent.encode_to_vec(), &recipient())
}

fn check(root: &SigningCa, leaf: &SigningLeaf) -> Result<ServerToAgent, Error> {
    open(&mut trusting(root), &leaf.sign(&message()))
}

fn without_chain(leaf: &SigningLeaf) -> SignedServerToAgent {
    SignedServerToAgent { trust_chain_response: None, ..leaf.sign(&message()) }
}

fn signer(root: &SigningCa, chain: &str, key: &KeyPair) -> Result<Signer, Error> {
    Signer::new(chain.as_bytes(), key.serialize_pem().as_bytes(), anchor(root), &provider(), year(2030))
}

#[test]
fn att_5_att_6_only_a_heartbeat_response_passes_unsigned() {
    let root = SigningCa::root();
    let mut verifier = trusting(&root);
    let heartbeat = ServerToAgent::acknowledge(uid(1));
    assert_eq!(open(&mut verifier, &heartbeat), Ok(heartbeat.clone()));
    let mut with =
        |more: &[u8]| verifier.open(&[&heartbeat.encode_to_vec()[..], more].concat(), &recipient());
    assert_eq!(with(&[6 << 3, 0]), Ok(heartbeat.clone()), "flags that are zero");
    // Flags, capabilities, an empty command, and a field of a later version.
    for more in [[6 << 3, 1], [7 << 3, 1], [(9 << 3) | 2, 0], [12 << 3, 0]] {
        assert_eq!(with(&more), Err(Error::Unsigned), "{more:?}");
    }
    assert_eq!(with(&[0xff]), Err(Error::Malformed));
    assert_eq!(open(&mut verifier, &ServerToAgent::default()), Err(Error::Unsigned));
}

#[test]
fn att_7_att_27_the_first_signed_message_of_a_connection_needs_the_chain() {
    let root = SigningCa::root();
    let leaf = root.leaf();
    let mut verifier = trusting(&root);
    open(&mut verifier, &ServerToAgent::acknowledge(uid(1))).unwrap();
    assert_eq!(open(&mut verifier, &without_chain(&leaf)), Err(Error::NoChain));
    assert_eq!(open(&mut verifier, &leaf.sign(&message())), Ok(message()));
    assert_eq!(open(&mut verifier, &without_chain(&leaf)), Ok(message()));
    verifier.reset();
    assert_eq!(open(&mut verifier, &without_chain(&leaf)), Err(Error::NoChain));
}

#[test]
fn att_8_an_error_in_the_chain_response_is_refused() {
    let root = SigningCa::root();
    let mut envelope = root.leaf().sign(&message());
    envelope.trust_chain_response.as_mut().unwrap().error_message = "no\nkey".to_owned();
    let error = open(&mut trusting(&root), &envelope).unwrap_err();
    assert_eq!(error.to_string(), r#"the server cannot sign: "no\nkey""#);
}

#[test]
fn att_9_the_chain_must_be_a_valid_path_to_the_anchor() {
    let root = SigningCa::root();
    assert_eq!(check(&root, &root.intermediate(|_| {}).intermediate(|_| {}).leaf()), Ok(message()));
    assert_eq!(check(&root, &SigningCa::root().leaf()), Err(Error::UntrustedChain));

    let expired = root.leaf_with(&["127.0.0.1"], |leaf| leaf.not_after = date_time_ymd(2029, 1, 1));
    assert_eq!(check(&root, &expired), Err(Error::Expired(year(2029))));
    let early = root.leaf_with(&["127.0.0.1"], |leaf| leaf.not_before = date_time_ymd(2031, 1, 1));
    assert_eq!(check(&root, &early), Err(Error::NotYetValid(year(2031))));
    let old_issuer = root.intermediate(|ca| ca.not_after = date_time_ymd(2029, 1, 1));
    assert_eq!(check(&root, &old_issuer.leaf()), Err(Error::Expired(year(2029))));
    let old_root = SigningCa::root_with(|ca| ca.not_after = date_time_ymd(2029, 1, 1));
    assert_eq!(check(&old_root, &old_root.leaf()), Err(Error::Expired(year(2029))));

    let no_ca = root.intermediate(|ca| ca.is_ca = IsCa::ExplicitNoCa);
    let no_issuer = root.intermediate(|ca| ca.key_usages = vec![KeyUsagePurpose::DigitalSignature]);
    for issuer in [no_ca, no_issuer] {
        assert!(matches!(check(&root, &issuer.leaf()), Err(Error::InvalidChain(_))));
    }
}

#[test]
fn att_10_the_leaf_must_name_code_signing() {
    let root = SigningCa::root();
    for usages in [vec![], vec![Purpose::Any], vec![Purpose::ServerAuth]] {
        let leaf = root.leaf_with(&["127.0.0.1"], |leaf| leaf.extended_key_usages = usages);
        assert_eq!(check(&root, &leaf), Err(Error::NotForCodeSigning));
    }
    let tls_issuer = root.intermediate(|ca| ca.extended_key_usages = vec![Purpose::ServerAuth]);
    assert_eq!(check(&root, &tls_issuer.leaf()), Err(Error::NotForCodeSigning));
}

#[test]
fn att_11_the_leaf_must_name_the_connected_host_among_any_others() {
    let root = SigningCa::root();
    let leaf = root.leaf_with(&["origin.test", "*.gateway.test", "::1"], |_| {});
    let data = leaf.sign(&message()).encode_to_vec();
    let mut verifier = trusting(&root);
    for host in ["origin.test", "eu.gateway.test", "::1"] {
        assert_eq!(verifier.open(&data, &Recipient { host, ..recipient() }), Ok(message()));
    }
    let names = ["origin.test", "*.gateway.test", "::1"].map(str::to_owned).to_vec();
    for host in ["other.test", "a.b.gateway.test", "127.0.0.1"] {
        let expected = Error::WrongHost { host: host.to_owned(), names: names.clone() };
        assert_eq!(verifier.open(&data, &Recipient { host, ..recipient() }), Err(expected));
    }
}

#[test]
fn att_12_a_missing_signature_or_any_altered_byte_is_refused() {
    let root = SigningCa::root();
    let good = root.leaf().sign(&message());
    let mut verifier = trusting(&root);
    let unsigned = SignedServerToAgent { signature: Default::default(), ..good.clone() };
    assert_eq!(open(&mut verifier, &unsigned), Err(Error::NoSignature));
    for index in 0..good.payload.len() {
        let mut payload = good.payload.to_vec();
        payload[index] ^= 1;
        let altered = SignedServerToAgent { payload: payload.into(), ..good.clone() };
        assert_eq!(open(&mut verifier, &altered), Err(Error::BadSignature));
    }
}

#[test]
fn att_13_att_14_only_the_agents_own_uid_passes_and_its_previous_one_until_the_new_one_came() {
    let root = SigningCa::root();
    let leaf = root.leaf();
    let mut verifier = trusting(&root);
    let to = |number| leaf.sign(&ServerToAgent::acknowledge(uid(number)));
    assert_eq!(open(&mut verifier, &to(2)), Err(Error::OtherAgent));
    assert_eq!(open(&mut verifier, &ServerToAgent::acknowledge(uid(2))), Err(Error::OtherAgent));
    let nobody = ServerToAgent { flags: 1, ..Default::default() };
    assert_eq!(open(&mut verifier, &leaf.sign(&nobody)), Err(Error::OtherAgent));
    open(&mut verifier, &to(1)).unwrap();

    let renamed = Recipient { instance_uid: uid(2), ..recipient() };
    let accepted = [1, 3, 2, 1].map(|number| verifier.open(&to(number).encode_to_vec(), &renamed).is_ok());
    assert_eq!(accepted, [true, false, true, false]);
}

#[test]
fn att_15_a_pinned_leaf_stops_working_at_its_expiry() {
    let root = SigningCa::root();
    let leaf = root.leaf_with(&["127.0.0.1"], |leaf| leaf.not_after = date_time_ymd(2031, 1, 1));
    let data = leaf.sign(&message()).encode_to_vec();
    let mut verifier = trusting(&root);
    let just_before = Recipient { now: year(2031) - Duration::from_secs(1), ..recipient() };
    assert_eq!(verifier.open(&data, &just_before), Ok(message()));
    let at_expiry = Recipient { now: year(2031), ..recipient() };
    assert_eq!(verifier.open(&data, &at_expiry), Err(Error::Expired(year(2031))));
}

#[test]
fn att_17_a_new_chain_replaces_the_pinned_one_unless_its_message_is_refused() {
    let root = SigningCa::root();
    let old = root.leaf();
    let new = root.leaf();
    let mut verifier = trusting(&root);
    open(&mut verifier, &old.sign(&message())).unwrap();
    let for_another = new.sign(&ServerToAgent::acknowledge(uid(2)));
    assert_eq!(open(&mut verifier, &for_another), Err(Error::OtherAgent));
    assert_eq!(open(&mut verifier, &without_chain(&old)), Ok(message()));
    for _ in 0..2 {
        assert_eq!(open(&mut verifier, &new.sign(&message())), Ok(message()));
    }
    assert_eq!(open(&mut verifier, &without_chain(&old)), Err(Error::BadSignature));
}

#[test]
fn att_18_each_key_type_signs_and_verifies() {
    let root = SigningCa::root();
    let algorithms = [
        &rcgen::PKCS_ECDSA_P256_SHA256,
        &rcgen::PKCS_ECDSA_P384_SHA384,
        &rcgen::PKCS_ED25519,
        &rcgen::PKCS_RSA_SHA256,
    ];
    for algorithm in algorithms {
        let leaf = root.leaf_for_key(KeyPair::generate_for(algorithm).unwrap(), &["127.0.0.1"], |_| {});
        assert_eq!(check(&root, &leaf), Ok(message()), "{algorithm:?}");
        let signer = signer(&root, &leaf.chain, &leaf.key).unwrap();
        let envelope = signer.sign(message().encode_to_vec().into(), Certificates::Chain);
        assert_eq!(open(&mut trusting(&root), &envelope), Ok(message()), "{algorithm:?}");
    }
}

#[test]
fn att_19_a_key_type_has_one_signature_scheme() {
    let root = SigningCa::root();
    let key = KeyPair::generate_for(&rcgen::PKCS_RSA_SHA384).unwrap();
    assert_eq!(check(&root, &root.leaf_for_key(key, &["127.0.0.1"], |_| {})), Err(Error::BadSignature));
}

#[test]
fn att_20_an_anchor_is_one_ca_certificate_without_server_auth() {
    let root = SigningCa::root();
    let for_tls = SigningCa::root_with(|ca| ca.extended_key_usages = vec![Purpose::ServerAuth]);
    for pem in [for_tls.pem(), root.leaf().chain, root.pem().repeat(2), String::new()] {
        assert!(matches!(TrustAnchor::from_pem(pem.as_bytes()), Err(Error::InvalidAnchor(_))));
    }
    let with_key = root.pem() + &root.leaf().key.serialize_pem();
    assert_eq!(TrustAnchor::from_pem(with_key.as_bytes()).unwrap().pem(), root.pem());
}

#[test]
fn att_21_att_24_the_first_valid_message_sets_the_anchor_and_none_changes_it() {
    let root = SigningCa::root();
    let other = SigningCa::root();
    let mut verifier = Verifier::new(None, &provider());
    assert_eq!(open(&mut verifier, &root.leaf().sign(&message())), Err(Error::NoAnchor));
    let for_another = other.leaf().sign_with_anchor(&ServerToAgent::acknowledge(uid(2)), &other);
    assert_eq!(open(&mut verifier, &for_another), Err(Error::OtherAgent));
    assert_eq!(verifier.anchor(), None);

    open(&mut verifier, &root.leaf().sign_with_anchor(&message(), &root)).unwrap();
    verifier.reset();
    let takeover = other.leaf().sign_with_anchor(&message(), &other);
    assert_eq!(open(&mut verifier, &takeover), Err(Error::UntrustedChain));
    assert_eq!(open(&mut verifier, &root.leaf().sign_with_anchor(&message(), &other)), Ok(message()));
    assert_eq!(verifier.anchor(), Some(&anchor(&root)));
}

#[test]
fn att_3_a_signer_sends_its_chain_from_the_top_down_and_without_the_root() {
    let root = SigningCa::root();
    let leaf = root.intermediate(|_| {}).intermediate(|_| {}).leaf();
    let mut blocks: Vec<&str> = leaf.chain.split_inclusive("-----END CERTIFICATE-----\n").collect();
    blocks.reverse();
    let signer = signer(&root, &(blocks.concat() + &root.pem()), &leaf.key).unwrap();
    let expected = TrustChainResponse { certificate_chain: leaf.chain.clone().into(), ..Default::default() };
    assert_eq!(signer.sign("x".into(), Certificates::Chain).trust_chain_response, Some(expected));
}

#[test]
fn a_signer_refuses_what_its_agents_would() {
    let root = SigningCa::root();
    let leaf = root.leaf();
    assert_eq!(signer(&root, &leaf.chain, &root.leaf().key).unwrap_err(), Error::KeyMismatch);
    assert_eq!(signer(&SigningCa::root(), &leaf.chain, &leaf.key).unwrap_err(), Error::UntrustedChain);
    let nameless = root.leaf_with(&[], |_| {});
    assert!(matches!(signer(&root, &nameless.chain, &nameless.key), Err(Error::InvalidChain(_))));
}
