//! Failures of the ACME client, against loopback servers. The lab tests cover issuance by the pebble CA.

use std::sync::Arc;

use base64::Engine as _;
use host_proto::desired::{Acme, AcmeOrder};
use host_proto::message::CertFailure;
use ingress::acme::{generate_account_key, obtain, renewal, thumbprint};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::support::*;

/// Stands in for a domain, and resolves without a name server.
const NAME: &str = "127.0.0.1";

/// Serves these responses over TLS, one per connection, with `URL` replaced by its own. Returns that URL, its
/// certificate, and a task that yields the requests.
fn serve_https(responses: Vec<(u16, String)>) -> (String, String, tokio::task::JoinHandle<Vec<String>>) {
    let ((listener, ca), certificate) = (scripted_backend(), self_signed("crt_ca", NAME));
    let chain = vec![CertificateDer::from_pem_slice(certificate.chain_pem.as_bytes()).unwrap()];
    let config =
        rustls::ServerConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(
                chain,
                PrivateKeyDer::from_pem_slice(certificate.key_pem.expose().as_bytes()).unwrap(),
            );
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config.unwrap()));
    let url = format!("https://{NAME}:{}/", ca.port);
    let own_url = url.clone();
    let requests = tokio::spawn(async move {
        let mut requests = Vec::new();
        for (status, body) in responses {
            let mut stream = acceptor.accept(listener.accept().await.unwrap().0).await.unwrap();
            let (head, body) = (read_until(&mut stream, "\r\n\r\n").await, body.replace("URL", &own_url));
            let headers = format!("Replay-Nonce: n\r\nRetry-After: 7200\r\nLocation: {own_url}");
            send(
                &mut stream,
                &format!("HTTP/1.1 {status} X\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}", body.len()),
            )
            .await;
            requests.push(head + &read_all(stream).await);
        }
        requests
    });
    (url, certificate.chain_pem, requests)
}

const DIRECTORY: &str =
    r#"{"newNonce": "URL", "newAccount": "URL", "newOrder": "URL", "renewalInfo": "URLari"}"#;

fn problem(status: u16, kind: &str) -> (u16, String) {
    (status, format!(r#"{{"type": "urn:ietf:params:acme:error:{kind}", "detail": "no"}}"#))
}

/// An account at a CA that answers every request with a rate limit error.
fn rate_limited_ca(check_port: u16) -> (Acme, AcmeOrder) {
    let (url, ca_pem, _) =
        serve_https(vec![(200, DIRECTORY.into()), (200, String::new()), problem(429, "rateLimited")]);
    let acme = Acme {
        directory_url: url,
        ca_pem,
        account_key_pem: generate_account_key().unwrap(),
        check_port: Some(check_port),
        addresses: vec!["192.0.2.7".parse().unwrap()],
        ..Acme::default()
    };
    (acme, AcmeOrder { cert_id: "crt_1".parse().unwrap(), name: NAME.to_owned(), replaces: None })
}

#[tokio::test]
async fn a_name_that_points_elsewhere_fails_before_the_ca_is_contacted() {
    let (acme, order) = rate_limited_ca(echo("stranger").port);
    let failure = obtain(&acme, &order).await.unwrap_err();
    assert_eq!(failure.code, CertFailure::DnsMismatch);
    assert_contains(&failure.message, "DNS points to another address");
    assert_contains(&failure.message, "192.0.2.7");
}

#[tokio::test]
async fn a_rate_limit_is_reported_with_its_retry_after() {
    let mut fixture = Fixture::start(vec![route(https_domain(NAME), &[])]).await;
    let (acme, order) = rate_limited_ca(fixture.http.port());
    fixture
        .reconfigure(|config| config.ingress.acme_thumbprint = thumbprint(&acme.account_key_pem).unwrap())
        .await;
    let failure = obtain(&acme, &order).await.unwrap_err();
    assert_eq!((failure.code, failure.retry_after_ms), (CertFailure::RateLimited, 7_200_000), "{failure:?}");
}

/// Starts a server that redirects every request, as a CDN does. Returns its port.
fn serve_redirect(location: String) -> u16 {
    let (listener, upstream) = scripted_backend();
    tokio::spawn(async move {
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            read_until(&mut stream, "\r\n\r\n").await;
            send(
                &mut stream,
                &format!("HTTP/1.1 301 X\r\nLocation: {location}\r\nContent-Length: 0\r\n\r\n"),
            )
            .await;
        }
    });
    upstream.port
}

#[tokio::test]
async fn precheck_follows_redirect_to_https_with_any_certificate() {
    let (mut acme, order) = rate_limited_ca(0);
    let (origin, ..) =
        serve_https(vec![(200, format!("crt_1.{}", thumbprint(&acme.account_key_pem).unwrap()))]);
    acme.check_port = Some(serve_redirect(origin));
    assert_eq!(obtain(&acme, &order).await.unwrap_err().code, CertFailure::RateLimited);
}

#[tokio::test]
async fn redirect_that_the_ca_would_not_follow_is_reported() {
    let assert_reported = async |location: &str, reason| {
        let (acme, order) = rate_limited_ca(serve_redirect(location.to_owned()));
        let failure = obtain(&acme, &order).await.unwrap_err();
        assert_contains(&failure.message, "redirects the challenge");
        assert_contains(&failure.message, reason);
    };
    tokio::join!(
        assert_reported("/again", "too many redirects"),
        assert_reported("ftp://127.0.0.1/", "only to host names")
    );
}

#[tokio::test]
async fn the_renewal_window_is_fetched_by_the_certificates_identifier() {
    let info = r#"{"suggestedWindow": {"start": "1970-01-01T00:01:00Z", "end": "1970-01-01T00:02:00.5Z"}}"#;
    let (url, ca, requests) =
        serve_https(vec![(200, DIRECTORY.into()), (200, info.into()), (200, "{}".into())]);
    let window = renewal::window(&url, &ca, "a.b").await.unwrap().unwrap();
    assert_eq!((window.start, window.end, window.retry_after.as_secs()), (60, 120, 7200));
    assert_eq!(renewal::window(&url, &ca, "a.b").await.unwrap(), None);
    assert_contains(&requests.await.unwrap()[1], "GET /ari/a.b ");
}

#[tokio::test]
async fn renewal_names_old_certificate_unless_the_ca_rejects_it() {
    let nonce = || (200, String::new());
    let registration = [(200, DIRECTORY.into()), nonce(), (200, "{}".into())];
    let orders = [nonce(), problem(409, "alreadyReplaced"), nonce(), problem(429, "rateLimited")];
    let (directory_url, ca_pem, requests) = serve_https([&registration[..], &orders].concat());
    let acme =
        Acme { directory_url, ca_pem, account_key_pem: generate_account_key().unwrap(), ..Acme::default() };
    let order =
        AcmeOrder { cert_id: "crt_1".parse().unwrap(), name: NAME.into(), replaces: Some("a.b".into()) };
    assert_eq!(obtain(&acme, &order).await.unwrap_err().code, CertFailure::RateLimited);
    let replaces = |request: &String| {
        let payload = request.split(r#""payload":""#).nth(1).unwrap().split('"').next().unwrap();
        let payload = base64::engine::general_purpose::URL_SAFE_NO_PAD.decode(payload).unwrap();
        serde_json::from_slice::<serde_json::Value>(&payload).unwrap()["replaces"].as_str().map(str::to_owned)
    };
    assert_eq!(
        requests.await.unwrap()[4..].iter().step_by(2).map(replaces).collect::<Vec<_>>(),
        [order.replaces, None]
    );
}
