//! Encrypts a backup with the master key. The file is one line, `muster-backup-1 KEY-ID SEALED-IDENTITY`, and then an age
//! file. Its identity is made for this backup alone, and sealed like any other secret.

#![expect(deprecated, reason = "an X25519 key whose public half never leaves the process")]

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::Path;

use age::secrecy::ExposeSecret;
use age::stream::StreamWriter;
use age::x25519::Identity;
use server_base::secrets::{MasterKey, Sealer};

use super::{ArchiveError, file_error};

const MAGIC: &str = "muster-backup-1 ";
const SEALED_AS: &str = "server-backup/identity";
const MAX_LINE_BYTES: u64 = 1024;

pub(super) fn encrypt<W: Write>(mut output: W, key: &MasterKey) -> io::Result<StreamWriter<W>> {
    let identity = Identity::generate();
    let sealed = Sealer::new(key).seal(SEALED_AS, identity.to_string().expose_secret().as_bytes());
    writeln!(output, "{MAGIC}{} {}", key.id(), hex::encode(sealed.map_err(io::Error::other)?.ciphertext))?;
    let recipient = identity.to_public();
    let encryptor = age::Encryptor::with_recipients(std::iter::once(&recipient as _));
    encryptor.map_err(io::Error::other)?.wrap_output(output)
}

/// The compressed tar in a backup. One that is not encrypted needs no key.
pub fn decrypt(path: &Path, key_file: &Path) -> Result<Box<dyn Read>, ArchiveError> {
    let corrupt = |reason: &str| ArchiveError::Corrupt { path: path.to_owned(), reason: reason.to_owned() };
    let mut input = BufReader::new(File::open(path).map_err(file_error("read", path))?);
    if !input.fill_buf().map_err(file_error("read", path))?.starts_with(MAGIC.as_bytes()) {
        return Ok(Box::new(input));
    }
    let damaged = || corrupt("its header is damaged");
    let mut line = String::new();
    input.by_ref().take(MAX_LINE_BYTES).read_line(&mut line).map_err(|_| damaged())?;
    let [_, key_id, sealed] = line.split_ascii_whitespace().collect::<Vec<_>>()[..] else {
        return Err(damaged());
    };
    // Errors quote the ID.
    let (Ok(_), Ok(sealed)) = (hex::decode(key_id), hex::decode(sealed)) else { return Err(damaged()) };
    let key = MasterKey::load(key_file, key_id)?;
    let identity = Sealer::new(&key).open_ciphertext(SEALED_AS, sealed).map_err(|_| damaged())?;
    let identity: Identity = String::from_utf8_lossy(&identity).parse().map_err(|_| damaged())?;
    let decryptor = age::Decryptor::new_buffered(input).map_err(|_| damaged())?;
    Ok(Box::new(decryptor.decrypt(std::iter::once(&identity as _)).map_err(|_| damaged())?))
}
