//! Verifies a download's SHA-256 and minisign signature in one streaming pass.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use minisign_verify::{Error, PublicKey, Signature};
use opamp_proto::wire::DownloadableFile;
use sha2::{Digest as _, Sha256};

/// The Base64 line of a public key, given that line or the whole file.
pub(super) fn parse_key(text: &str) -> Option<String> {
    let mut lines = lines(text).filter(|line| !line.starts_with("untrusted comment:"));
    let line = lines.next()?.trim();
    (lines.next().is_none() && PublicKey::from_base64(line).is_ok()).then(|| line.to_owned())
}

/// Tolerates a byte order mark, CRLF and blank lines.
fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.trim_start_matches('\u{feff}').split(['\r', '\n']).filter(|line| !line.trim().is_empty())
}

pub(super) struct Verifier {
    sha256: Option<[u8; 32]>,
    signed: Option<(PublicKey, Signature)>,
}

impl Verifier {
    /// Fails before the download if no content could pass.
    pub(super) fn new(file: &DownloadableFile, keys: &[String]) -> Result<Self, String> {
        // The protocol leaves the hash algorithm open. With any other, the signature alone protects the content.
        let sha256 = file.content_hash.as_ref().try_into().ok();
        if keys.is_empty() {
            let sha256 = sha256.ok_or("content_hash is not a SHA-256, so the file cannot be verified")?;
            return Ok(Self { sha256: Some(sha256), signed: None });
        }
        if file.signature.is_empty() {
            return Err("the package has no signature; sign it with minisign".to_owned());
        }
        let text = lines(&String::from_utf8_lossy(&file.signature)).collect::<Vec<_>>().join("\n");
        let signature = Signature::decode(&text)
            .map_err(|_| "invalid signature: expected the content of a .minisig file")?;
        for key in keys.iter().filter_map(|key| PublicKey::from_base64(key).ok()) {
            match key.verify_stream(&signature).err() {
                None => return Ok(Self { sha256, signed: Some((key, signature)) }),
                Some(Error::UnexpectedKeyId) => {}
                Some(_) => return Err("legacy signature format; sign again with minisign -SH".to_owned()),
            }
        }
        Err("the signature is from a key that the agent does not trust".to_owned())
    }

    pub(super) fn verify(&self, path: &Path) -> Result<(), String> {
        let unreadable = |error| format!("cannot read the download: {error}");
        let invalid = |_| "the signature does not match the file".to_owned();
        let stream = self.signed.as_ref().map(|(key, signature)| key.verify_stream(signature));
        let mut stream = stream.transpose().map_err(invalid)?;
        let (mut file, mut hasher, mut buffer) =
            (File::open(path).map_err(unreadable)?, Sha256::new(), vec![0; 128 * 1024]);
        while let count @ 1.. = file.read(&mut buffer).map_err(unreadable)? {
            hasher.update(&buffer[..count]);
            if let Some(stream) = &mut stream {
                stream.update(&buffer[..count]);
            }
        }
        let actual: [u8; 32] = hasher.finalize().into();
        if let Some(expected) = self.sha256.filter(|expected| *expected != actual) {
            return Err(format!(
                "content hash mismatch: expected SHA-256 {}, got {}",
                hex::encode(expected),
                hex::encode(actual)
            ));
        }
        stream.map_or(Ok(()), |mut stream| stream.finalize().map_err(invalid))
    }
}
