//! A build's context as one gzip tar archive, which is how a host of the published wire format downloads it.

use std::io::{self, Write as _};

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::{StreamExt as _, stream};
use host_proto::id::{HostId, TaskId};
use host_proto::task::{Build, Source};
use hosting_core::services::tasks::sealed_as;
use published_wire::server::DOCKERFILE;
use server_base::clock;
use server_base::http::problem::ApiError;
use server_base::http::request::PathParam;

use crate::Context;

/// The size of a tar header, and the unit that content is padded to.
const BLOCK: usize = 512;

/// Serves the context of a running build to its host.
pub(crate) async fn download(
    State(context): State<Context>,
    PathParam(id): PathParam,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let host = crate::context::authenticate_host(&context, &headers).await?;
    let build = running_build(&context, &id, &host).await?;
    let recipe = build.ok_or_else(|| ApiError::not_found("this host has no such running build"))?.recipe;
    let Source::Archive(blobs) = recipe.context else {
        return Err(ApiError::not_found("that build has no uploaded context"));
    };
    let mtime = u64::try_from(clock::wall().0 / 1000).unwrap_or(0);
    let mut packer = Packer::new(&recipe.dockerfile, mtime).map_err(|error| ApiError::internal(&error))?;
    let blobs = stream::iter(blobs).then(move |sha256| blob(context.clone(), sha256, host.clone()));
    let body = blobs.map(Some).chain(stream::iter([None])).map(move |blob| match blob {
        Some(blob) => packer.push(&blob?),
        None => packer.finish(),
    });
    Ok(([(header::CONTENT_TYPE, "application/gzip")], Body::from_stream(body)).into_response())
}

async fn running_build(context: &Context, id: &str, host: &HostId) -> Result<Option<Build>, ApiError> {
    let Ok(id) = id.parse::<TaskId>() else { return Ok(None) };
    let task = context.store.task(id.clone()).await?;
    if !task.is_some_and(|task| task.host_id.as_ref() == Some(host) && task.outcome.is_none()) {
        return Ok(None);
    }
    let sealed = context.store.task_request(id.clone()).await?;
    let request = sealed.and_then(|sealed| context.sealer.open(&sealed_as(&id), &sealed).ok());
    Ok(request.and_then(|bytes| serde_json::from_slice(bytes.as_slice()).ok()))
}

async fn blob(context: Context, sha256: String, host: HostId) -> io::Result<Vec<u8>> {
    let sealed = context.store.content_for_host(sha256.clone(), host).await.map_err(io::Error::other)?;
    let sealed = sealed.ok_or_else(|| io::Error::other("a blob of the build context is gone"))?;
    server_base::blobs::chunks::open(&context.sealer, &sha256, &sealed).map_err(io::Error::other)
}

/// Copies an archive that arrives in pieces. It has no times, and a builder that compares sizes and times must see a
/// change, so every entry gets the present time.
struct Packer {
    /// It only frames the data, which costs the server no time.
    gzip: GzEncoder<Vec<u8>>,
    mtime: u64,
    /// The start of the next header.
    header: Vec<u8>,
    /// Bytes of content and padding before that header.
    remaining: u64,
}

impl Packer {
    /// The archive is already filtered, so the Dockerfile gets an ignore file that only keeps the two out of the image.
    fn new(dockerfile: &str, mtime: u64) -> io::Result<Self> {
        let mut archive = tar::Builder::new(Vec::new());
        let files = [
            (DOCKERFILE.to_owned(), dockerfile),
            (format!("{DOCKERFILE}.dockerignore"), ".muster.Dockerfile*\n"),
        ];
        for (name, text) in files {
            let mut header = tar::Header::new_gnu();
            header.set_size(text.len() as u64);
            header.set_mode(0o644);
            header.set_mtime(mtime);
            archive.append_data(&mut header, name, text.as_bytes())?;
        }
        let mut gzip = GzEncoder::new(Vec::new(), Compression::none());
        // Without the end of the archive, which follows the context.
        gzip.write_all(archive.get_ref())?;
        Ok(Self { gzip, mtime, header: Vec::new(), remaining: 0 })
    }

    fn push(&mut self, mut data: &[u8]) -> io::Result<Vec<u8>> {
        while !data.is_empty() {
            let content = usize::try_from(self.remaining).unwrap_or(usize::MAX);
            let wanted = if content > 0 { content } else { BLOCK - self.header.len() };
            let (piece, rest) = data.split_at(wanted.min(data.len()));
            data = rest;
            if content > 0 {
                self.remaining -= piece.len() as u64;
                self.gzip.write_all(piece)?;
            } else {
                self.header.extend_from_slice(piece);
                self.write_header()?;
            }
        }
        Ok(std::mem::take(self.gzip.get_mut()))
    }

    fn write_header(&mut self) -> io::Result<()> {
        if self.header.len() < BLOCK {
            return Ok(());
        }
        let block = std::mem::take(&mut self.header);
        if block.iter().all(|byte| *byte == 0) {
            return self.gzip.write_all(&block);
        }
        let mut header = tar::Header::from_byte_slice(&block).clone();
        self.remaining = header.entry_size()?.div_ceil(BLOCK as u64).saturating_mul(BLOCK as u64);
        header.set_mtime(self.mtime);
        header.set_cksum();
        self.gzip.write_all(header.as_bytes())
    }

    fn finish(&mut self) -> io::Result<Vec<u8>> {
        self.gzip.try_finish()?;
        Ok(std::mem::take(self.gzip.get_mut()))
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use super::*;

    #[test]
    fn adds_the_dockerfile_and_the_time_wherever_the_blobs_are_cut() {
        let long_name = "d/".repeat(80) + "file";
        let mut context = tar::Builder::new(Vec::new());
        for (name, text) in [("empty", String::new()), (&*long_name, "x".repeat(700))] {
            let mut header = tar::Header::new_gnu();
            header.set_size(text.len() as u64);
            context.append_data(&mut header, name, text.as_bytes()).unwrap();
        }
        let context = context.into_inner().unwrap();
        for size in [1, 511, 513, context.len()] {
            let mut packer = Packer::new("FROM scratch\n", 77).unwrap();
            let mut packed: Vec<u8> =
                context.chunks(size).flat_map(|chunk| packer.push(chunk).unwrap()).collect();
            packed.extend(packer.finish().unwrap());
            let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(&*packed));
            let entries = archive.entries().unwrap().map(|entry| {
                let (mut entry, mut text) = (entry.unwrap(), String::new());
                entry.read_to_string(&mut text).unwrap();
                assert_eq!(entry.header().mtime().unwrap(), 77);
                (entry.path().unwrap().display().to_string(), text.len())
            });
            let expected =
                [(DOCKERFILE, 13), (".muster.Dockerfile.dockerignore", 20), ("empty", 0), (&long_name, 700)];
            assert_eq!(entries.collect::<Vec<_>>(), expected.map(|(name, size)| (name.to_owned(), size)));
        }
    }
}
