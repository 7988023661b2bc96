//! Sends a dump, a file or a directory as a response. An error in the middle breaks the connection, so that no client
//! takes a part for the whole.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt, TryStreamExt, stream};
use hosting_model::database::Engine;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use restic::{Entry, EntryKind};
use server_base::clock;
use server_base::http::problem::ApiError;

use super::archive::header_of;
use super::{Contents, FileRefusal, Found, Source, paths, require_readable};
use crate::Context;
use crate::volumes::backup::key_segment;
use crate::volumes::records::BackupRecord;
use crate::volumes::{pipe, transfer};

/// A backup of a running SQLite database has its latest commits in these files.
const SQLITE_JOURNALS: [&str; 2] = ["-wal", "-journal"];
const TAR_BLOCK: u64 = 512;
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

type Work = Box<dyn FnOnce(&mut dyn Write) -> io::Result<()> + Send>;

pub(super) struct Download {
    backup: String,
    name: Vec<u8>,
    work: Work,
}

enum Selection {
    Directory(PathBuf),
    /// With its journals, if it is a database that has some.
    Files(Vec<(PathBuf, Entry)>),
}

impl Download {
    /// Without a path, it is the whole backup.
    pub(super) async fn prepare(
        context: &Context,
        backup: &BackupRecord,
        typed: &str,
    ) -> Result<Self, ApiError> {
        if typed.is_empty() && backup.snapshot.is_none() {
            return Self::of_stream(context, backup).await;
        }
        let source = Source::open(context, backup).await?;
        let selection = source.inspect(typed, select).await?;
        let name = match &selection {
            Selection::Directory(path) if path.as_os_str().is_empty() => whole_name(backup),
            Selection::Directory(path) => [file_name(path), b".tar"].concat(),
            Selection::Files(files) => name_of(files)?,
        };
        let work = move |output: &mut dyn Write| selection.write(&*source.contents()?, output);
        Ok(Self { backup: backup.id.clone(), name, work: Box::new(work) })
    }

    /// A dump or a tar archive, as its host wrote it.
    async fn of_stream(context: &Context, backup: &BackupRecord) -> Result<Self, ApiError> {
        require_readable(backup)?;
        let stream = pipe::reader(transfer::read_stream(context, backup, 0).await?);
        let is_mongodb = backup.engine == Some(Engine::MongoDb);
        let work = move |output: &mut dyn Write| -> io::Result<()> {
            let mut content = BufReader::new(zstd::Decoder::new(stream)?);
            // Only Muster's loader reads the line that names the member of a replica set.
            if is_mongodb && content.fill_buf()?.starts_with(b"#") {
                content.skip_until(b'\n')?;
            }
            io::copy(&mut content, output).map(drop)
        };
        Ok(Self { backup: backup.id.clone(), name: whole_name(backup), work: Box::new(work) })
    }

    pub(super) async fn respond(self) -> Result<Response, ApiError> {
        let Self { backup, name, work } = self;
        let (chunks, result) = pipe::produce(work);
        let mut chunks = chunks.fuse();
        // An error before the first chunk can still be the response.
        let Ok(first) = chunks.try_next().await else {
            let error = result.await.map_err(|error| ApiError::internal(&error))?.err();
            let error = error.unwrap_or_else(|| io::ErrorKind::ConnectionAborted.into());
            return Err(FileRefusal::Unreadable { backup, error }.into());
        };
        tokio::spawn(async move {
            if let Ok(Err(error)) = result.await {
                tracing::warn!("a download of backup {backup} broke off: {error}");
            }
        });
        let disposition = format!("attachment; filename*=UTF-8''{}", percent_encode(&name, ENCODED));
        let headers = [
            (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
            (header::CONTENT_DISPOSITION, disposition),
            (header::CACHE_CONTROL, "no-store".to_owned()),
        ];
        Ok((headers, Body::from_stream(stream::iter(first.map(Ok)).chain(chunks))).into_response())
    }
}

fn whole_name(backup: &BackupRecord) -> Vec<u8> {
    let extension = match backup.engine {
        _ if backup.is_archive() => "tar",
        Some(Engine::MongoDb) => "archive",
        Some(_) => "sql",
        None => "dump",
    };
    let time = clock::rfc3339(backup.created_at).replace(['-', ':'], "");
    let volume = key_segment(backup.volume.trim_start_matches(['.', '/']));
    format!("{}-{volume}-{time:.15}Z.{extension}", key_segment(&backup.project)).into_bytes()
}

fn file_name(path: &Path) -> &[u8] {
    path.file_name().unwrap_or_default().as_bytes()
}

fn name_of(files: &[(PathBuf, Entry)]) -> Result<Vec<u8>, FileRefusal> {
    let Some((path, entry)) = files.first() else { return Err(FileRefusal::InvalidPath) };
    if let Some(target) = &entry.link_target {
        return Err(FileRefusal::Link { path: paths::display(path), target: paths::display(target) });
    }
    if entry.kind == EntryKind::Fifo {
        return Err(FileRefusal::Fifo { path: paths::display(path) });
    }
    let extension = if files.len() > 1 { ".tar" } else { "" };
    Ok([file_name(path), extension.as_bytes()].concat())
}

fn select(contents: &dyn Contents, found: Found) -> io::Result<Selection> {
    let Some(entry) = found.entry.filter(|entry| entry.kind != EntryKind::Directory) else {
        return Ok(Selection::Directory(found.path));
    };
    let mut files = vec![(found.path.clone(), entry)];
    for suffix in SQLITE_JOURNALS {
        let mut journal = found.path.clone();
        journal.as_mut_os_string().push(suffix);
        match contents.entry(&journal) {
            Ok(entry) if entry.kind == EntryKind::File && entry.size > 0 => files.push((journal, entry)),
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    Ok(Selection::Files(files))
}

impl Selection {
    fn write(&self, contents: &dyn Contents, output: &mut dyn Write) -> io::Result<()> {
        let files = match self {
            Self::Directory(path) => return contents.write_tar(path, output),
            Self::Files(files) => files,
        };
        if let [(path, _)] = &files[..] {
            return contents.write_file(path, output);
        }
        // A builder that is dropped ends its archive, which would make a part look whole.
        let mut builder = std::mem::ManuallyDrop::new(tar::Builder::new(output));
        for (path, entry) in files {
            builder.append_data(&mut header_of(entry), &entry.name, io::empty())?;
            contents.write_file(path, &mut **builder.get_mut())?;
            let padding = entry.size.next_multiple_of(TAR_BLOCK) - entry.size;
            io::copy(&mut io::repeat(0).take(padding), builder.get_mut())?;
        }
        builder.finish()
    }
}
