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
use super::{at_ca, complete, failure, new_order, register, transport};

const PROVIDER_TIMEOUT: Duration = Duration::from_secs(60);
/// The lowest that Cloudflare accepts.
const TTL: u32 = 60;

/// Where records are published.
#[derive(Debug)]
pub enum Provider {
    /// Dynamic updates to `HOST[:PORT]`.
    Rfc2136(String, Box<rfc2136::Key>),
    /// An API URL, or nothing for the public one, and a token.
    Cloudflare(String, Secret),
    /// A URL, a user name or nothing, and the password or bearer token.
    Hook(String, String, Secret),
}

/// One TXT value.
#[derive(Debug, Clone, Copy)]
pub struct Txt<'a> {
    /// The zone that contains it.
    pub zone: &'a str,
    /// Its name, without a trailing dot.
    pub name: &'a str,
    /// The value.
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

/// Reads `HOST[:PORT]` of a name server.
pub fn name_server(text: &str) -> Option<(String, u16)> {
    let authority: http::uri::Authority = text.parse().ok()?;
    let port = match text.strip_prefix(authority.host()).filter(|_| !authority.host().is_empty())? {
        "" => 53,
        rest => rest.strip_prefix(':')?.parse().ok()?,
    };
    Some((authority.host().to_owned(), port))
}

impl Provider {
    /// Adds a value, and waits until the name servers have it; those of the zone if `name_servers` is empty.
    ///
    /// # Errors
    /// The cause, for operators.
    pub async fn publish(&self, txt: Txt<'_>, name_servers: &[String]) -> Result<(), String> {
        self.change(Change::Add, txt)
            .await
            .map_err(|why| format!("cannot add the record {}: {why}", txt.name))?;
        propagation::wait(txt, name_servers).await
    }

    /// Removes a value, if it exists.
    ///
    /// # Errors
    /// The cause, for operators.
    pub async fn remove(&self, txt: Txt<'_>) -> Result<(), String> {
        self.change(Change::Remove, txt)
            .await
            .map_err(|why| format!("cannot remove the record {}: {why}", txt.name))
    }

    async fn change(&self, change: Change, txt: Txt<'_>) -> Result<(), crate::BoxError> {
        let done = async {
            match self {
                Self::Rfc2136(server, key) => rfc2136::update(server, key, change, txt).await,
                Self::Cloudflare(url, token) => web::cloudflare(url, token, change, txt).await,
                Self::Hook(url, user, secret) => web::hook(url, user, secret, change, txt).await,
            }
        };
        tokio::time::timeout(PROVIDER_TIMEOUT, done)
            .await
            .map_err(|_| "the DNS provider did not answer in time")?
    }
}

/// An order that waits for its TXT record.
pub struct Pending<'a> {
    acme: &'a Acme,
    wanted: &'a AcmeOrder,
    transport: Transport,
    order: Order,
    /// The value to publish; `None` if the CA has validated the name recently.
    pub value: Option<String>,
}

impl<'a> Pending<'a> {
    /// Places the order.
    ///
    /// # Errors
    /// The failure at the CA.
    pub async fn begin(acme: &'a Acme, wanted: &'a AcmeOrder) -> Result<Self, CertFailed> {
        let transport = transport(acme, wanted)?;
        let (order, value) = at_ca(acme, wanted, &transport, place(acme, wanted, transport.clone())).await?;
        Ok(Self { acme, wanted, transport, order, value })
    }

    /// The failure of an order whose record could not be published. It does not count against the CA's limits.
    pub fn abandon(self, why: String) -> CertFailed {
        failure(self.wanted, CertFailure::DnsMismatch, why)
    }

    /// Has the CA validate the record, and fetches the certificate.
    ///
    /// # Errors
    /// The failure at the CA.
    pub async fn finish(self) -> Result<CertIssued, CertFailed> {
        let issued = complete(self.order, self.wanted, ChallengeType::Dns01);
        at_ca(self.acme, self.wanted, &self.transport, issued).await
    }
}

async fn place(
    acme: &Acme,
    wanted: &AcmeOrder,
    transport: Transport,
) -> Result<(Order, Option<String>), Error> {
    let mut order = new_order(&register(acme, transport).await?, wanted).await?;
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
