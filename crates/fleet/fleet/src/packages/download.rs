//! Downloads a package file, and refuses what a proxy, a login page or a broken mirror sends in its place.

use fleet_api::packages::MAX_PACKAGE_BYTES;
use server_base::blobs::files::{FileBlobs, Upload, is_digest};
use server_base::http::problem::ApiError;
use url::Url;

const MAX_CHECKSUM_FILE_BYTES: u64 = 256 << 10;
/// Enough of a file to recognise its format.
const HEAD_BYTES: u64 = 512;
/// The first bytes of the files with these extensions.
const SIGNATURES: [(&str, &[u8]); 3] = [(".gz", b"\x1f\x8b"), (".tgz", b"\x1f\x8b"), (".zip", b"PK")];

pub(super) async fn fetch(blobs: &FileBlobs, url: Url) -> Result<Upload, ApiError> {
    let name = url.path().rsplit('/').next().unwrap_or_default();
    let refuse = |cause: &str| {
        let host = url.host_str().unwrap_or_default();
        let detail =
            format!("cannot download from {host}: {cause}; check the version and URL, or upload the file");
        ApiError::unprocessable(Some("url".to_owned()), detail)
    };
    let checksum = async { Ok(published_checksum(blobs, &url, name).await) };
    let (upload, checksum) = tokio::try_join!(blobs.fetch(url.clone(), MAX_PACKAGE_BYTES), checksum)?;
    if is_web_page(&upload).await? {
        return Err(refuse("it answered with a web page"));
    }
    let head = upload.head(HEAD_BYTES).await?;
    if SIGNATURES.iter().any(|(extension, start)| name.ends_with(extension) && !head.starts_with(start)) {
        return Err(refuse("its answer is not an archive"));
    }
    if let Some(published) = checksum.filter(|published| *published != upload.sha256) {
        return Err(refuse(&format!(
            "the file has SHA-256 {}, but the published checksum is {published}",
            upload.sha256
        )));
    }
    Ok(upload)
}

pub(super) async fn is_web_page(upload: &Upload) -> Result<bool, ApiError> {
    let head = String::from_utf8_lossy(&upload.head(HEAD_BYTES).await?).to_ascii_lowercase();
    let is_markup = model::text::trim(&head).starts_with('<');
    Ok(is_markup && ["<!doctype html", "<html", "<head", "<body"].iter().any(|tag| head.contains(tag)))
}

/// The SHA-256 that is published beside a Collector's release file. Newer releases have one checksum file for each,
/// and older ones a list for each distribution. Mirrors may have neither, and some lists omit Linux.
async fn published_checksum(blobs: &FileBlobs, url: &Url, name: &str) -> Option<String> {
    let (distribution, _) = name.split_once('_').filter(|_| name.starts_with("otelcol"))?;
    let own = format!("./{name}.sha256");
    let list = format!("./opentelemetry-collector-releases_{distribution}_checksums.txt");
    let (own, list) =
        tokio::join!(read_checksum(blobs, url, &own, name), read_checksum(blobs, url, &list, name));
    own.or(list)
}

async fn read_checksum(blobs: &FileBlobs, url: &Url, path: &str, name: &str) -> Option<String> {
    let file = blobs.fetch(url.join(path).ok()?, MAX_CHECKSUM_FILE_BYTES).await.ok()?;
    let text = String::from_utf8(file.head(MAX_CHECKSUM_FILE_BYTES).await.ok()?).ok()?;
    // A line is a digest, alone or followed by its file's name.
    let mut digests =
        text.lines().map(|line| line.trim().trim_end_matches(name).trim_end_matches([' ', '*']));
    digests.find(|digest| is_digest(digest)).map(str::to_owned)
}
