//! Obtains a certificate by ACME with the HTTP-01 challenge (RFC 8555). The response to a challenge is its token
//! followed by the account key's thumbprint, so every proxy can answer without knowing about the order. [`dns`] has the
//! DNS-01 challenge.

pub mod dns;
mod precheck;
pub mod renewal;
mod transport;

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use host_proto::Secret;
use host_proto::desired::{Acme, AcmeOrder};
use host_proto::message::{CertFailed, CertFailure, CertIssued};
use instant_acme::{
    Account, AuthorizationStatus, CertificateIdentifier, ChallengeType, Error, Identifier, Key, NewOrder,
    Order, OrderStatus, RetryPolicy,
};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::pki_types::pem::PemObject as _;
use sha2::{Digest as _, Sha256};

use self::transport::Transport;

const ORDER_TIMEOUT: Duration = Duration::from_secs(180);
const POLL_POLICY: RetryPolicy = RetryPolicy::new().backoff(1.5).timeout(Duration::from_secs(90));

/// Generates an account key in PEM. Returns `None` if the system's random source fails.
pub fn generate_account_key() -> Option<Secret> {
    Some(Secret::new(rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).ok()?.serialize_pem()))
}

/// The JWK thumbprint of an account key (RFC 7638); `None` if the key is invalid.
pub fn thumbprint(key_pem: &Secret) -> Option<String> {
    let key = rcgen::KeyPair::from_pem(key_pem.expose()).ok()?;
    let (x, y) = key.public_key_raw().get(1..)?.split_at_checked(32)?;
    let (x, y) = (URL_SAFE_NO_PAD.encode(x), URL_SAFE_NO_PAD.encode(y));
    Some(
        URL_SAFE_NO_PAD
            .encode(Sha256::digest(format!(r#"{{"crv":"P-256","kty":"EC","x":"{x}","y":"{y}"}}"#))),
    )
}

/// Attempts an order once. Retries are the server's decision.
///
/// # Errors
/// The failure, ready to be sent to the server.
pub async fn obtain(acme: &Acme, order: &AcmeOrder) -> Result<CertIssued, CertFailed> {
    let failed = |code, message| failure(order, code, message);
    if let Some(port) = acme.check_port {
        let thumbprint = thumbprint(&acme.account_key_pem).unwrap_or_default();
        precheck::run(order, port, &thumbprint, &acme.addresses)
            .await
            .map_err(|(code, message)| failed(code, message))?;
    }
    let transport = transport(acme, order)?;
    with_ca_timeout(acme, order, &transport, issue(acme, order, transport.clone())).await
}

fn failure(order: &AcmeOrder, code: CertFailure, message: String) -> CertFailed {
    CertFailed { cert_id: order.cert_id.clone(), code, message, retry_after_ms: 0 }
}

fn transport(acme: &Acme, order: &AcmeOrder) -> Result<Transport, CertFailed> {
    Transport::new(&acme.ca_pem).map_err(|error| failure(order, CertFailure::CaError, error.to_string()))
}

/// Applies the timeout to an exchange with the CA and maps its error to a `CertFailed`.
async fn with_ca_timeout<T>(
    acme: &Acme,
    order: &AcmeOrder,
    transport: &Transport,
    exchange: impl Future<Output = Result<T, Error>>,
) -> Result<T, CertFailed> {
    let result = tokio::time::timeout(ORDER_TIMEOUT, exchange).await;
    result.unwrap_or(Err(Error::Timeout(None))).map_err(|error| {
        let (code, message) = classify_error(&error, &acme.directory_url);
        CertFailed { retry_after_ms: transport.retry_after_ms(), ..failure(order, code, message) }
    })
}

async fn issue(acme: &Acme, request: &AcmeOrder, transport: Transport) -> Result<CertIssued, Error> {
    let account = register(acme, transport).await?;
    complete(new_order(&account, request).await?, request, ChallengeType::Http01).await
}

/// Has the CA validate the challenges, and fetches the certificate.
async fn complete(mut order: Order, request: &AcmeOrder, kind: ChallengeType) -> Result<CertIssued, Error> {
    let mut authorizations = order.authorizations();
    while let Some(mut authorization) = authorizations.next().await.transpose()? {
        if authorization.status == AuthorizationStatus::Pending {
            let challenge = authorization.challenge(kind.clone());
            challenge.ok_or(Error::Unsupported("this type of challenge"))?.set_ready().await?;
        }
    }
    if order.poll_ready(&POLL_POLICY).await? != OrderStatus::Ready {
        return Err(challenge_error(&mut order).await.unwrap_or(Error::Str("the order is invalid")));
    }
    let key_pem = Secret::new(order.finalize().await?);
    Ok(CertIssued {
        cert_id: request.cert_id.clone(),
        chain_pem: order.poll_certificate(&POLL_POLICY).await?,
        key_pem,
    })
}

/// Creates an order. Naming the certificate that it replaces exempts it from rate limits. If the CA rejects that for
/// any reason but a rate limit, falls back to a plain order.
async fn new_order(account: &Account, request: &AcmeOrder) -> Result<Order, Error> {
    let names = [Identifier::Dns(request.name.clone())];
    if let Some((key_id, serial)) = request.replaces.as_deref().and_then(|it| it.split_once('.')) {
        let old = CertificateIdentifier { authority_key_identifier: key_id.into(), serial: serial.into() };
        match account.new_order(&NewOrder::new(&names).replaces(old)).await {
            Err(error) if classify_error(&error, "").0 != CertFailure::RateLimited => {}
            result => return result,
        }
    }
    account.new_order(&NewOrder::new(&names)).await
}

/// Registers the account. The CA returns the existing account for a known key.
async fn register(acme: &Acme, transport: Transport) -> Result<Account, Error> {
    // Concurrent first registrations of one key can conflict at the CA.
    static REGISTERING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    let _guard = REGISTERING.lock().await;
    let der = PrivatePkcs8KeyDer::from_pem_slice(acme.account_key_pem.expose().as_bytes())
        .map_err(|_| Error::KeyRejected)?;
    let key = (Key::from_pkcs8_der(der.clone_key())?, der.into());
    let (account, _) = Account::builder_with_http(Box::new(transport))
        .create_from_key(key, acme.directory_url.clone())
        .await?;
    if !acme.email.is_empty() {
        account.update_contacts(&[&format!("mailto:{}", acme.email)]).await?;
    }
    Ok(account)
}

async fn challenge_error(order: &mut Order) -> Option<Error> {
    let mut authorizations = order.authorizations();
    let mut authorization = authorizations.next().await?.ok()?;
    authorization.refresh().await.ok()?.challenges.iter().find_map(|it| it.error.clone()).map(Error::Api)
}

fn classify_error(error: &Error, directory: &str) -> (CertFailure, String) {
    let Error::Api(problem) = error else {
        return (CertFailure::CaError, format!("the request to the CA at {directory} failed: {error}"));
    };
    let kind = problem.r#type.as_deref().and_then(|it| it.rsplit(':').next()).unwrap_or_default();
    let summary = match kind {
        "rateLimited" => "the CA's rate limit is reached",
        "connection" => "the CA cannot connect to the domain; check that port 80 is open to it",
        "dns" => "the CA cannot resolve the domain",
        "caa" => "a CAA record of the domain forbids this CA",
        "unauthorized" if problem.detail.as_ref().is_some_and(|it| it.contains("TXT")) => {
            "the CA did not find the challenge's TXT record; check that the DNS provider serves the public zone"
        }
        "unauthorized" | "incorrectResponse" => {
            "the CA could not validate the domain; check its A and AAAA records"
        }
        _ => "the CA refused the order",
    };
    let code = if kind == "rateLimited" { CertFailure::RateLimited } else { CertFailure::CaError };
    (code, format!("{summary} ({})", problem.detail.as_deref().unwrap_or(kind)))
}
