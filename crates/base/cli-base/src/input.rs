//! Reads text, secrets and durations that the user supplies.

use std::io;
use std::io::{IsTerminal, Read};
use std::path::Path;
use std::time::Duration;

use crate::failure::{Failure, Kind};

/// The server's size limit for a secret.
const MAX_SECRET_BYTES: u64 = 512 << 10;
/// The server's limit for the total size of a configuration's files.
const MAX_BYTES: u64 = 1 << 20;

/// Reads a file or standard input as text, without its byte order mark.
pub fn text(source: impl Read, description: &str) -> Result<String, Failure> {
    decode(&read_limited(source, description)?, description)
}

/// Like [`text`], for a file that agents get. UTF-8 stays byte for byte, because some on Windows need its mark.
pub fn config_text(source: impl Read, description: &str) -> Result<String, Failure> {
    let bytes = read_limited(source, description)?;
    let text = decode(&bytes, description)?;
    Ok(String::from_utf8(bytes).unwrap_or(text))
}

fn decode(bytes: &[u8], description: &str) -> Result<String, Failure> {
    model::text::decode(bytes)
        .map_err(|error| Failure::new(Kind::Content, format!("{description} is {error}")))
}

fn read_limited(source: impl Read, description: &str) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    let read = source.take(MAX_BYTES + 1).read_to_end(&mut bytes);
    read.map_err(|error| read_failure(description, &error))?;
    if bytes.len() as u64 > MAX_BYTES {
        return Err(Failure::new(Kind::Content, format!("{description} exceeds 1 MiB")));
    }
    Ok(bytes)
}

/// Reads a file of certificates or keys, as strict PEM.
pub fn pem_file(path: &Path) -> Result<String, Failure> {
    let name = path.display().to_string();
    let file = std::fs::File::open(path).map_err(|error| read_failure(&name, &error))?;
    let pem = model::text::decode_pem(&read_limited(file, &name)?);
    if !pem.contains("-----BEGIN ") {
        return Err(Failure::usage(format!("{name} is not in PEM format: it has no -----BEGIN line")).hint(
            "Convert DER with `openssl x509 -inform der`, or PKCS #12 with `openssl pkcs12 -noenc`. \
                   UTF-16 needs a byte order mark.",
        ));
    }
    Ok(pem)
}

pub fn read_failure(description: &str, error: &std::io::Error) -> Failure {
    let kind = match error.kind() {
        std::io::ErrorKind::NotFound => Kind::NotFound,
        _ => Kind::Failed,
    };
    Failure::new(kind, format!("cannot read {description}: {error}"))
}

/// Parses a flag's value as a duration.
pub fn duration(flag: &str, text: &str) -> Result<Duration, Failure> {
    model::duration::parse_duration(text).ok_or_else(|| {
        Failure::usage(format!("--{flag}: invalid duration {text:?}; use one like 90s, 15m, 12h or 30d"))
    })
}

/// Reads a secret verbatim, including any trailing newline. A value typed at the prompt has none.
pub fn read_secret(name: &str, from_file: Option<&Path>) -> Result<Vec<u8>, Failure> {
    let failed = |source_name: &str, error: &io::Error| {
        let kind = if error.kind() == io::ErrorKind::NotFound { Kind::NotFound } else { Kind::Failed };
        Failure::new(kind, format!("cannot read {source_name}: {error}"))
    };
    let mut bytes = Vec::new();
    match from_file {
        Some(path) => {
            let source_name = path.display().to_string();
            let file = std::fs::File::open(path).map_err(|error| failed(&source_name, &error))?;
            file.take(MAX_SECRET_BYTES + 1)
                .read_to_end(&mut bytes)
                .map_err(|error| failed(&source_name, &error))?;
        }
        None if io::stdin().is_terminal() => {
            let typed = rpassword::prompt_password(format!("Content of {name}: "));
            bytes = typed.map_err(|error| failed("the terminal", &error))?.into_bytes();
        }
        None => {
            let read = io::stdin().lock().take(MAX_SECRET_BYTES + 1).read_to_end(&mut bytes);
            read.map_err(|error| failed("standard input", &error))?;
        }
    }
    match bytes.len() as u64 {
        0 => Err(Failure::usage("the content is empty, so nothing was set")),
        length if length > MAX_SECRET_BYTES => {
            Err(Failure::new(Kind::Content, "a secret must be at most 512 KiB"))
        }
        _ => Ok(bytes),
    }
}
