//! Message attestation (/api/v1/attestation).

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::states;

/// What the server signs its messages with, for agents that require it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AttestationStatus {
    /// `built-in` or `imported`.
    #[schema(value_type = states::AttestationSource)]
    pub source: String,
    /// The root certificate that agents need, PEM.
    pub trust_anchor: String,
    /// The names in the signing certificate. An agent must connect to one of them.
    pub names: Vec<String>,
    /// The names that an administrator added, such as those of gateways.
    pub extra_names: Vec<String>,
    /// When the first certificate of the chain expires, RFC 3339; `null` if the server cannot sign.
    #[schema(required)]
    pub expires_at: Option<String>,
    /// Why agents cannot, or soon cannot, verify the server's messages.
    #[schema(required)]
    pub problem: Option<String>,
}

/// Body of `POST /attestation/names`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewSigningName {
    /// A DNS name or IP address, without a port or wildcard.
    pub name: String,
}

/// Body of `POST /attestation/chain`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewSigningChain {
    /// The root certificate, PEM.
    pub root: String,
    /// The certificates below the root, PEM, in any order.
    pub chain: String,
    /// The private key, PEM, of a signing certificate, or of a CA from which the server then issues its own.
    pub key: String,
    /// Import it even if agents may then refuse the server. Otherwise such a request fails with 409.
    #[serde(default)]
    pub force: bool,
}

impl std::fmt::Debug for NewSigningChain {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NewSigningChain").finish_non_exhaustive()
    }
}
