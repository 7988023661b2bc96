//! The DNS-01 challenge (RFC 8555, section 8.4). It runs in the server, so the provider's credential reaches no host.
//! A provider adds and removes single TXT values, and never touches others of the same name.

mod propagation;
pub mod rfc2136;
mod web;

use std::time::Duration;

use host_proto::Secret;
use host_proto::desired::{Acme, AcmeOrder};
use host_proto::message::{CertFailed, CertFailure, CertIssued};
use instant_acme::{AuthorizationStatus, ChallengeType, Error, Order};

use super::transport::Transport;
use super::{complete, failure, new_order, register, transport, with_ca_timeout};

const PROVIDER_TIMEOUT: Duration = Duration::from_secs(60);
/// The lowest TTL that Cloudflare accepts.
const TTL: u32 = 60;

/// A DNS provider that publishes challenge records.
#[derive(Debug)]
pub enum Provider {
    /// Dynamic updates to `HOST[:PORT]`.
    Rfc2136(String, Box<rfc2136::Key>),
    /// API URL (empty for the public API) and token.
    Cloudflare(String, Secret),
    /// URL, user name (may be empty), and password or bearer token.
    Hook(String, String, Secret),
}

/// One TXT value.
#[derive(Debug, Clone, Copy)]
pub struct TxtRecord<'a> {
    /// The zone that contains it.
    pub zone: &'a str,
    /// Its name, without a trailing dot.
    pub name: &'a str,
    pub value: &'a str,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Change {
    Add,
    Remove,
}

/// The name of the TXT record for a domain or wildcard.
pub fn record_name(domain: &str) -> String {
    format!("_acme-challenge.{}", domain.trim_start_matches("*."))
}

/// Parses a name server's `HOST[:PORT]`.
pub fn parse_name_server(text: &str) -> Option<(String, u16)> {
    let authority: http::uri::Authority = text.parse().ok()?;
    let port = match text.strip_prefix(authority.host()).filter(|_| !authority.host().is_empty())? {
        "" => 53,
        rest => rest.strip_prefix(':')?.parse().ok()?,
    };
    Some((authority.host().to_owned(), port))
}

impl Provider {
    /// Adds a value and waits for it to propagate to `name_servers`, or to the zone's name servers if that is empty.
    ///
    /// # Errors
    /// Returns a message for operators.
    pub async fn publish(&self, txt: TxtRecord<'_>, name_servers: &[String]) -> Result<(), String> {
        self.change(Change::Add, txt)
            .await
            .map_err(|reason| format!("cannot add the record {}: {reason}", txt.name))?;
        propagation::wait(txt, name_servers).await
    }

    /// Removes a value, if it exists.
    ///
    /// # Errors
    /// Returns a message for operators.
    pub async fn remove(&self, txt: TxtRecord<'_>) -> Result<(), String> {
        self.change(Change::Remove, txt)
            .await
            .map_err(|reason| format!("cannot remove the record {}: {reason}", txt.name))
    }

    async fn change(&self, change: Change, txt: TxtRecord<'_>) -> Result<(), crate::BoxError> {
        let update = async {
            match self {
                Self::Rfc2136(server, key) => rfc2136::update(server, key, change, txt).await,
                Self::Cloudflare(url, token) => web::cloudflare(url, token, change, txt).await,
                Self::Hook(url, user, secret) => web::hook(url, user, secret, change, txt).await,
            }
        };
        tokio::time::timeout(PROVIDER_TIMEOUT, update)
            .await
            .map_err(|_| "the DNS provider did not answer in time")?
    }
}

/// An order that waits for its TXT record.
pub struct PendingOrder<'a> {
    acme: &'a Acme,
    request: &'a AcmeOrder,
    transport: Transport,
    order: Order,
    /// The value to publish; `None` if the CA has validated the name recently.
    pub value: Option<String>,
}

impl<'a> PendingOrder<'a> {
    /// Places the order.
    ///
    /// # Errors
    /// Fails if the CA is unreachable or rejects the order.
    pub async fn begin(acme: &'a Acme, request: &'a AcmeOrder) -> Result<Self, CertFailed> {
        let transport = transport(acme, request)?;
        let (order, value) =
            with_ca_timeout(acme, request, &transport, place_order(acme, request, transport.clone())).await?;
        Ok(Self { acme, request, transport, order, value })
    }

    /// Returns the failure for an order whose record could not be published. It does not count against the CA's limits.
    pub fn abandon(self, reason: String) -> CertFailed {
        failure(self.request, CertFailure::DnsMismatch, reason)
    }

    /// Asks the CA to validate the record, then fetches the certificate.
    ///
    /// # Errors
    /// Fails if validation or issuance fails.
    pub async fn finish(self) -> Result<CertIssued, CertFailed> {
        let issued = complete(self.order, self.request, ChallengeType::Dns01);
        with_ca_timeout(self.acme, self.request, &self.transport, issued).await
    }
}

async fn place_order(
    acme: &Acme,
    request: &AcmeOrder,
    transport: Transport,
) -> Result<(Order, Option<String>), Error> {
    let mut order = new_order(&register(acme, transport).await?, request).await?;
    let (mut authorizations, mut value) = (order.authorizations(), None);
    while let Some(mut authorization) = authorizations.next().await.transpose()? {
        if authorization.status == AuthorizationStatus::Pending {
            let challenge = authorization.challenge(ChallengeType::Dns01);
            value = Some(
                challenge.ok_or(Error::Unsupported("the DNS-01 challenge"))?.key_authorization().dns_value(),
            );
        }
    }
    Ok((order, value))
}
