//! Validation of certificates, and their selection by SNI.

use ingress::certificate::{MAX_PEM, lacks_intermediate, validate};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, CustomExtension, DnType, IsCa, KeyPair};

use crate::support::*;

const NOW: i64 = 1_800_000_000;

#[test]
fn bad_certificates_are_rejected_with_the_reason() {
    let (good, other) = (self_signed("crt_1", "A.test"), self_signed("crt_2", "192.0.2.1"));
    let (chain, key) = (good.chain_pem.as_str(), good.key_pem.expose());
    let combined = format!("\u{feff}{key}Bag Attributes\n{chain}").replace('\n', "\r\n");
    let valid = validate(&combined, &combined, NOW).unwrap();
    assert_eq!((valid.chain_pem.as_str(), valid.names), (chain, vec!["a.test".to_owned()]));
    for (chain, key, now, reason) in [
        (chain, other.key_pem.expose(), NOW, "does not match"),
        (key, key, NOW, "no certificate found"),
        (chain, chain, NOW, "no private key found"),
        (&chain[..200], key, NOW, "truncated"),
        (&" ".repeat(MAX_PEM + 1), key, NOW, "larger than 64 KiB"),
        (&other.chain_pem, other.key_pem.expose(), NOW, "no DNS name"),
        (chain, key, valid.not_after, "expired"),
        (chain, key, 0, "not valid before"),
    ] {
        assert_contains(&validate(chain, key, now).unwrap_err(), reason);
    }
}

#[test]
fn a_lone_leaf_is_incomplete_only_if_an_intermediate_issued_it() {
    let key = || KeyPair::generate().unwrap();
    let ca = |name: &str| {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params
    };
    let root = CertifiedIssuer::self_signed(ca("root"), key()).unwrap();
    let intermediate = CertifiedIssuer::signed_by(ca("intermediate"), key(), &root).unwrap();
    let mut params = CertificateParams::new(["a.test".to_owned()]).unwrap();
    let leaf = params.signed_by(&key(), &intermediate).unwrap().pem();
    let full = format!("{leaf}{}{}", intermediate.pem(), root.pem());
    let known = || std::iter::once(full.as_str());
    assert!(lacks_intermediate(&leaf, known()));
    assert!(!lacks_intermediate(&full, known()));
    assert!(!lacks_intermediate(&leaf, std::iter::empty()));
    assert!(!lacks_intermediate(&params.signed_by(&key(), &root).unwrap().pem(), known()));

    let domain_validated = vec![0x30, 10, 0x30, 8, 6, 6, 0x67, 0x81, 0x0c, 1, 2, 1];
    params.custom_extensions.push(CustomExtension::from_oid_content(&[2, 5, 29, 32], domain_validated));
    assert!(lacks_intermediate(&params.signed_by(&key(), &intermediate).unwrap().pem(), std::iter::empty()));
}

#[tokio::test]
async fn certificates_are_chosen_by_name_and_a_broken_one_displaces_nothing() {
    let (exact, wildcard) = (self_signed("crt_1", "a.shop.test"), self_signed("crt_2", "*.shop.test"));
    let mut fixture = Fixture::start(Vec::new()).await;
    assert!(connect_tls(fixture.https, "a.shop.test", &exact.chain_pem).await.is_err());
    fixture.reconfigure(|config| config.certificates = vec![wildcard.clone(), exact.clone()]).await;
    connect_tls(fixture.https, "a.shop.test", &exact.chain_pem).await.unwrap();
    connect_tls(fixture.https, "b.shop.test", &wildcard.chain_pem).await.unwrap();
    let (renewed, mut broken) = (self_signed("crt_3", "a.shop.test"), self_signed("crt_4", "a.shop.test"));
    broken.key_pem = exact.key_pem;
    for next in [renewed.clone(), broken] {
        fixture.reconfigure(|config| config.certificates = vec![next]).await;
        connect_tls(fixture.https, "a.shop.test", &renewed.chain_pem).await.unwrap();
    }
    assert_contains(&fixture.proxy.rejected_certificates()[0].1, "does not match");
}
