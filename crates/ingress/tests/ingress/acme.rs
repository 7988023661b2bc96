//! Failures of the ACME client, against loopback servers. The lab tests cover issuance by the pebble CA.

use std::sync::Arc;

use host_proto::desired::{Acme, AcmeOrder};
use host_proto::message::CertFailure;
use ingress::acme::{generate_account_key, obtain, thumbprint};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::support::*;

/// Stands in for a domain, and resolves without a name server.
const NAME: &str = "127.0.0.1";

/// An account at a CA that answers every request with a rate limit error.
fn rate_limited(check_port: u16) -> (Acme, AcmeOrder) {
    let ((listener, ca), own) = (scripted(), self_signed("crt_ca", NAME));
    let chain = vec![CertificateDer::from_pem_slice(own.chain_pem.as_bytes()).unwrap()];
    let config =
        rustls::ServerConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(chain, PrivateKeyDer::from_pem_slice(own.key_pem.expose().as_bytes()).unwrap());
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config.unwrap()));
    let url = format!("https://{NAME}:{}/", ca.port);
    let directory = serde_json::json!({"newNonce": url, "newAccount": url, "newOrder": url}).to_string();
    tokio::spawn(async move {
        let problem = r#"{"type": "urn:ietf:params:acme:error:rateLimited", "detail": "too many"}"#;
        for (status, body) in [(200, directory.as_str()), (200, ""), (429, problem)] {
            let mut stream = acceptor.accept(listener.accept().await.unwrap().0).await.unwrap();
            read_until(&mut stream, "\r\n\r\n").await;
            let headers = format!("Replay-Nonce: n\r\nRetry-After: 7200\r\nContent-Length: {}", body.len());
            send(&mut stream, &format!("HTTP/1.1 {status} X\r\n{headers}\r\n\r\n{body}")).await;
            read_all(stream).await;
        }
    });
    let acme = Acme {
        directory_url: url,
        ca_pem: own.chain_pem,
        account_key_pem: generate_account_key().unwrap(),
        check_port: Some(check_port),
        addresses: vec!["192.0.2.7".parse().unwrap()],
        ..Acme::default()
    };
    (acme, AcmeOrder { cert_id: "crt_1".parse().unwrap(), name: NAME.to_owned() })
}

#[tokio::test]
async fn a_name_that_points_elsewhere_fails_before_the_ca_is_contacted() {
    let (acme, order) = rate_limited(echo("stranger").port);
    let failure = obtain(&acme, &order).await.unwrap_err();
    assert_eq!(failure.code, CertFailure::DnsMismatch);
    has(&failure.message, "DNS points to another address");
    has(&failure.message, "192.0.2.7");
}

#[tokio::test]
async fn a_rate_limit_is_reported_with_its_retry_after() {
    let mut it = Fixture::start(vec![route(secure(NAME), &[])]).await;
    let (acme, order) = rate_limited(it.http.port());
    it.change(|config| config.ingress.acme_thumbprint = thumbprint(&acme.account_key_pem).unwrap()).await;
    let failure = obtain(&acme, &order).await.unwrap_err();
    assert_eq!((failure.code, failure.retry_after_ms), (CertFailure::RateLimited, 7_200_000), "{failure:?}");
}
