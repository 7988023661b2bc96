//! Why a message, a chain or a key is refused.

use std::time::SystemTime;

/// Why a message, a chain or a key is refused. The text is one line, and safe to log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AttestationError {
    /// The envelope or its payload cannot be decoded.
    #[error("the message is malformed")]
    Malformed,
    /// A message other than a heartbeat response came without an envelope.
    #[error("the message is unsigned; the server may not support message attestation")]
    Unsigned,
    /// The envelope has no signature.
    #[error("the message has no signature")]
    NoSignature,
    /// The message was altered, or signed with another key.
    #[error("the signature does not match the message")]
    BadSignature,
    /// The message names another `instance_uid`, or none.
    #[error("the message is for another agent")]
    OtherAgent,
    /// The server reported that it cannot sign.
    #[error("the server cannot sign: {0:?}")]
    Server(String),
    /// No certificate chain came with the first signed message.
    #[error("the certificate chain is missing")]
    NoChain,
    /// The chain belongs to another root.
    #[error("the certificate chain does not lead to the trust anchor")]
    UntrustedChain,
    /// The chain is malformed or violates a constraint.
    #[error("the certificate chain is invalid: {0}")]
    InvalidChain(String),
    /// A certificate of the chain, or the trust anchor, expired at this time.
    #[error("a certificate of the chain expired on {}", date(.0))]
    Expired(SystemTime),
    /// A certificate of the chain, or the trust anchor, is valid only from this time.
    #[error("a certificate of the chain is not valid before {}; check the clock", date(.0))]
    NotYetValid(SystemTime),
    /// The chain's key usages do not allow it to sign messages.
    #[error("the certificate chain is not valid for code signing")]
    NotForCodeSigning,
    /// The signing certificate does not name the host that the agent is connected to.
    #[error("the signing certificate is not valid for the host {host:?}, only for {names:?}")]
    WrongHost {
        /// The host that the agent is connected to.
        host: String,
        /// The certificate's DNS names and IP addresses.
        names: Vec<String>,
    },
    /// The signing certificate has a key of another type.
    #[error("unsupported signing key; use ECDSA P-256 or P-384, Ed25519, or RSA with at least 2048 bits")]
    UnsupportedKey,
    /// The private key cannot be read.
    #[error("invalid private key; expected an unencrypted PEM key")]
    InvalidKey,
    /// The private key belongs to another certificate.
    #[error("the private key does not match the signing certificate")]
    KeyMismatch,
    /// The certificate cannot be a trust anchor.
    #[error("invalid trust anchor: {0}")]
    InvalidAnchor(&'static str),
    /// The agent trusts on first use, but the server did not send its root.
    #[error("the server sent no trust anchor for trust on first use")]
    NoAnchor,
    /// The agent trusts on first use, but cannot keep the server's root.
    #[error("cannot store the trust anchor: {0}")]
    AnchorNotStored(String),
}

fn date(time: &SystemTime) -> String {
    httpdate::fmt_http_date(*time)
}
