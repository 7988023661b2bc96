//! A build context that is a tar archive at a URL, as a server of the published wire format sends it.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Read};
use std::path::{Path, PathBuf};

use crate::download::{SendToken, download};

/// Maximum size of the download, and of the archive once it is decompressed.
const MAX_BYTES: u64 = 4 << 30;
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

/// Downloads and unpacks the archive into `root`.
pub(super) async fn fetch(identity: &Path, url: &str, root: &Path) -> io::Result<()> {
    let (path, root) = (root.with_extension("tar"), root.to_owned());
    let mut file = tokio::fs::File::create(&path).await?;
    let fetched = download(identity, url, SendToken::Always, MAX_BYTES, &mut file).await;
    fetched.map_err(|error| io::Error::other(format!("cannot fetch the build context: {error}")))?;
    let unpacked = tokio::task::spawn_blocking(move || unpack(&path, &root)).await?;
    unpacked.map_err(|error| {
        io::Error::other(format!("cannot unpack the build context: {}", crate::link::chain(&error)))
    })
}

fn unpack(archive: &Path, root: &Path) -> io::Result<()> {
    let mut file = BufReader::new(File::open(archive)?);
    let reader: Box<dyn Read> = match file.fill_buf()?.starts_with(&GZIP_MAGIC) {
        true => Box::new(flate2::bufread::MultiGzDecoder::new(file)),
        false => Box::new(file),
    };
    super::unpack(reader.take(MAX_BYTES), root)
}

/// Returns the context's directory and its Dockerfile, whose path is relative to that directory or else to the archive.
pub(super) fn locate(root: &Path, directory: &str, dockerfile: &str) -> io::Result<[PathBuf; 2]> {
    let root = fs::canonicalize(root)?;
    // A link or `..` must not make the build read a file of this host.
    let find = |path: PathBuf| fs::canonicalize(path).ok().filter(|it| it.starts_with(&root));
    let missing = |name: &str| io::Error::other(format!("the build context has no {name:?}"));
    let context = find(root.join(directory)).ok_or_else(|| missing(directory))?;
    let file = find(context.join(dockerfile)).or_else(|| find(root.join(dockerfile)));
    Ok([context, file.ok_or_else(|| missing(dockerfile))?])
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn plain_and_gzip_archives_unpack_and_no_path_leaves_them() {
        let dir = tempfile::tempdir().unwrap();
        let source = dir.path().join("source");
        fs::create_dir_all(source.join("app")).unwrap();
        fs::write(source.join("app/Dockerfile"), "FROM scratch\n").unwrap();
        fs::write(dir.path().join("outside"), "").unwrap();
        std::os::unix::fs::symlink(dir.path().join("outside"), source.join("link")).unwrap();
        let mut builder = tar::Builder::new(Vec::new());
        builder.follow_symlinks(false);
        builder.append_dir_all(".", &source).unwrap();
        let plain = builder.into_inner().unwrap();
        let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        gzip.write_all(&plain).unwrap();
        for (name, bytes) in [("plain", plain), ("gzip", gzip.finish().unwrap())] {
            let (archive, root) = (dir.path().join("archive"), dir.path().join(name));
            fs::write(&archive, bytes).unwrap();
            unpack(&archive, &root).unwrap();
            for dockerfile in ["Dockerfile", "app/Dockerfile"] {
                let [context, file] = locate(&root, "app", dockerfile).unwrap();
                assert!(context.ends_with("app") && file == context.join("Dockerfile"), "{file:?}");
            }
            for (directory, dockerfile) in [("..", "outside"), ("", "../outside"), ("", "link"), ("", "none")]
            {
                assert!(locate(&root, directory, dockerfile).is_err(), "{directory} {dockerfile}");
            }
        }
    }
}
