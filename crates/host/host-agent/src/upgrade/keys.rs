//! The minisign public keys that may sign this host's agent. They are a local file, which the server cannot change.

use std::io;

use host_proto::upgrade::public_keys;

use crate::options::Options;

/// The trusted keys, in base64.
///
/// # Errors
/// If the file exists and cannot be read.
pub fn list(options: &Options) -> io::Result<Vec<String>> {
    match std::fs::read(options.upgrade_keys_file()) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        bytes => {
            let text = model::text::decode(&bytes?).map_err(io::Error::other)?;
            Ok(public_keys(&text).collect())
        }
    }
}

/// Adds and removes trusted keys.
///
/// # Errors
/// If the file cannot be read or written.
pub fn change(options: &Options, add: &[String], remove: &[String]) -> io::Result<()> {
    if add.is_empty() && remove.is_empty() {
        return Ok(());
    }
    let mut keys = list(options)?;
    keys.retain(|key| !add.contains(key) && !remove.contains(key));
    let text: String = keys.iter().chain(add).map(|key| key.clone() + "\n").collect();
    crate::atomic::replace(&options.upgrade_keys_file(), &[text.as_bytes()])
}
