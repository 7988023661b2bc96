//! Downloads and verifies a binary. It is not executable before its hash and signature are verified.

use std::fs::{File, Permissions};
use std::io::{self, Read as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use host_proto::upgrade::{DOWNLOAD_PATH, MAX_BINARY, Upgrade};
use minisign_verify::{PublicKey, Signature};
use sha2::{Digest as _, Sha256};
use tokio::time::timeout;

use super::keys;
use crate::download::{Error, SendToken, download};
use crate::options::Options;

/// How long a new binary may take to print its version.
const RUN_TIMEOUT: Duration = Duration::from_secs(30);
const ATTEMPTS: u32 = 3;
const MAX_SIGNATURE: u64 = 16 << 10;

/// Returns the staging path. It is on the same file system as the installed binary, so that a rename installs it.
pub(super) fn staged_path(program: &Path) -> PathBuf {
    program.with_added_extension("new")
}

pub(super) fn discard(options: &Options) {
    if let Some(program) = &options.program {
        let _ = std::fs::remove_file(staged_path(program));
    }
}

/// Stages the binary and returns its version, or `None` if that binary is already running.
pub(super) async fn stage(options: &Options, request: &Upgrade) -> Result<Option<String>, String> {
    let program =
        options.program.clone().ok_or("this agent is part of `muster dev` and cannot be upgraded")?;
    let signature = signature(options, request).await?;
    let key = signing_key(options, &signature)?;
    if matches_upgrade("/proc/self/exe".into(), request).await {
        return Ok(None);
    }
    let staged = staged_path(&program);
    for attempt in 1.. {
        discard(options);
        match download_binary(options, request, &staged).await {
            Ok(()) => break,
            Err(error) if attempt == ATTEMPTS => {
                return Err(format!("cannot download to {}: {error}", staged.display()));
            }
            Err(_) => tokio::time::sleep(Duration::from_secs(2) * attempt).await,
        }
    }
    let (path, sha256) = (staged.clone(), request.sha256.clone());
    let verified = tokio::task::spawn_blocking(move || verify(&path, &sha256, &key, &signature)).await;
    verified.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
    let version = run(&staged, &["--version"])
        .await
        .map_err(|reason| format!("the new binary does not run: {reason}"))?;
    let version = version.strip_prefix("muster ").ok_or("the signed file is not a muster binary")?;
    // An agent without this command could not report the result.
    let capable = run(&staged, &["agent", "upgrade-keys", "--help"]).await;
    capable
        .map_err(|_| format!("muster {version} does not support upgrades; install it with a join command"))?;
    Ok(Some(version.to_owned()))
}

fn signing_key(options: &Options, signature: &Signature) -> Result<PublicKey, String> {
    let trusted = keys::list(options).map_err(|error| format!("cannot read the upgrade keys: {error}"))?;
    for key in trusted.iter().filter_map(|key| PublicKey::from_base64(key).ok()) {
        match key.verify_stream(signature).map(drop) {
            Ok(()) => return Ok(key),
            Err(minisign_verify::Error::UnexpectedKeyId) => {}
            Err(_) => {
                return Err(
                    "legacy minisign signatures are not supported; sign with `minisign -S -H`".to_owned()
                );
            }
        }
    }
    let cause = if trusted.is_empty() {
        "this host has no upgrade key"
    } else {
        "this host does not trust the signing key"
    };
    Err(format!("{cause}; run there: sudo muster agent upgrade-keys --add PUBLIC-KEY"))
}

async fn download_binary(options: &Options, request: &Upgrade, destination: &Path) -> Result<(), Error> {
    let url = request.url.clone().unwrap_or_else(|| format!("{DOWNLOAD_PATH}/{}", request.sha256));
    let limit = if request.size == 0 { MAX_BINARY } else { request.size.min(MAX_BINARY) };
    let file = tokio::fs::File::options().write(true).create_new(true).mode(0o600).open(destination).await?;
    let mut file = tokio::io::BufWriter::with_capacity(1 << 20, file);
    download(&options.identity, &url, SendToken::ToServer, limit, &mut file).await?;
    Ok(file.get_ref().sync_all().await?)
}

/// A request of the published wire format has no signature, which must then be beside the binary.
async fn signature(options: &Options, request: &Upgrade) -> Result<Signature, String> {
    let mut text = request.signature.clone().into_bytes();
    if let Some(url) = request.url.as_ref().filter(|_| text.is_empty()) {
        let url = format!("{}.minisig", url.split('?').next().unwrap_or(url));
        let fetched = download(&options.identity, &url, SendToken::ToServer, MAX_SIGNATURE, &mut text).await;
        fetched.map_err(|error| {
            format!("this agent runs only signed binaries, and cannot fetch the URL with .minisig appended: {error}")
        })?;
    }
    Signature::decode(&String::from_utf8_lossy(&text)).map_err(|error| format!("invalid signature: {error}"))
}

fn verify(path: &Path, sha256: &str, key: &PublicKey, signature: &Signature) -> Result<(), Error> {
    let mut verifier = key.verify_stream(signature)?;
    let actual = hash(path, |chunk| verifier.update(chunk))?;
    if actual != sha256 {
        return Err(
            format!("checksum mismatch: expected SHA-256 {sha256}, but the download has {actual}").into()
        );
    }
    verifier.finalize().map_err(|_| "bad signature: it does not match the binary")?;
    Ok(std::fs::set_permissions(path, Permissions::from_mode(0o755))?)
}

/// Whether a file is the binary of this upgrade.
pub(super) async fn matches_upgrade(path: PathBuf, request: &Upgrade) -> bool {
    if !std::fs::metadata(&path).is_ok_and(|it| request.size == 0 || it.len() == request.size) {
        return false;
    }
    let actual = tokio::task::spawn_blocking(move || hash(&path, |_| ())).await;
    matches!(actual, Ok(Ok(actual)) if actual == request.sha256)
}

/// Returns the SHA-256 of a file, passing each chunk to `on_chunk`.
fn hash(path: &Path, mut on_chunk: impl FnMut(&[u8])) -> io::Result<String> {
    let (mut file, mut digest, mut buffer) = (File::open(path)?, Sha256::new(), vec![0; 256 << 10]);
    loop {
        let count = file.read(&mut buffer)?;
        if count == 0 {
            return Ok(hex::encode(digest.finalize()));
        }
        digest.update(&buffer[..count]);
        on_chunk(&buffer[..count]);
    }
}

/// The first line that a successful command prints.
async fn run(program: &Path, arguments: &[&str]) -> Result<String, String> {
    let mut command = tokio::process::Command::new(program);
    let output =
        timeout(RUN_TIMEOUT, command.args(arguments).stdin(Stdio::null()).kill_on_drop(true).output()).await;
    let output = output.map_err(|_| "it hangs")?.map_err(|error| error.to_string())?;
    let first_line = |bytes: &[u8]| String::from_utf8_lossy(bytes).lines().next().unwrap_or("").to_owned();
    match output.status.success() {
        true => Ok(first_line(&output.stdout)),
        false => Err(format!("{} {}", output.status, first_line(&output.stderr)).trim_end().to_owned()),
    }
}
