//! Signs and verifies the messages of an OpAMP server. Start with [`Signer`] or [`Verifier`]; both need a [`TrustAnchor`].
//!

#![doc = include_str!("../README.md")]
#![warn(missing_docs)]

mod anchor;
mod certificate;
mod chain;
mod error;
mod signer;
mod verifier;

pub use anchor::TrustAnchor;
pub use error::AttestationError;
pub use signer::{Certificates, Signer};
pub use verifier::{Recipient, Verifier};
