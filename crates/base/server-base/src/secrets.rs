//! Encryption at rest: a master key in a file outside the database seals the secrets inside it. Without a TPM this
//! protects copies and backups of the database, but not against root on the machine.

mod key;
mod seal;

pub use key::{KeyError, MasterKey};
pub use seal::{SealError, Sealer};
