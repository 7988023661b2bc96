//! `muster backups download`. A file gets its name only once it is whole, and only its owner can read it.

use std::ffi::OsStr;
use std::io::{self, IsTerminal, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use cli_base::failure::{Failure, Kind};
use cli_base::output::{self, bytes, sanitize};
use cli_base::progress::ProgressDisplay;
use hosting_api::Client;
use hosting_api::client::backup_data::Download;
use percent_encoding::percent_decode_str;

use super::{backup_id, path_text, retrying};
use crate::args::backup_data::BackupsDownload;

/// Progress is shown each time so much more has arrived.
pub(super) const PROGRESS_STEP: u64 = 64 << 20;

pub(super) async fn run(client: &Client, args: &BackupsDownload) -> Result<(), Failure> {
    let id = backup_id(client, &args.backup).await?;
    let path = args.path.as_deref().map(path_text);
    let to = args.to.as_deref().unwrap_or(Path::new("."));
    let is_stdout = to == Path::new("-");
    if is_stdout && io::stdout().is_terminal() && path.is_none() {
        return Err(Failure::usage(
            "a whole backup is not printed on a terminal; redirect it, or leave out --to -",
        ));
    }
    let mut download = retrying(async || client.download_backup(&id, path.as_deref()).await).await?;
    let name = file_name(download.name().unwrap_or(&id));
    // A SQLite database comes with its journal.
    if args.path.as_deref().and_then(Path::file_name).is_some_and(|asked| asked != name.as_os_str()) {
        output::note(&sanitize(&format!("The download is the tar archive {}.", name.display())));
    }
    if is_stdout {
        return copy(&mut download, &mut io::stdout()).await.map(drop);
    }
    let destination = if to.is_dir() { to.join(name) } else { to.to_owned() };
    let size = save(&mut download, &destination, args.force).await?;
    output::line(&sanitize(&format!("backup/{id} saved: {} in {}", bytes(size), destination.display())))
}

/// Whatever the server suggests, the file stays in its directory.
fn file_name(encoded: &str) -> PathBuf {
    let decoded: Vec<u8> = percent_decode_str(encoded).collect();
    Path::new(OsStr::from_bytes(&decoded)).file_name().unwrap_or(OsStr::new("download")).into()
}

async fn save(download: &mut Download, destination: &Path, force: bool) -> Result<u64, Failure> {
    let failed = |error: io::Error| Failure::of(&error).at(&sanitize(&destination.display().to_string()));
    match destination.metadata() {
        // A device or a pipe is written to, and never replaced.
        Ok(found) if !found.is_file() => {
            let mut sink = std::fs::File::options().write(true).open(destination).map_err(failed)?;
            return copy(download, &mut sink).await;
        }
        Ok(_) if !force => {
            let text = sanitize(&format!("{} exists", destination.display()));
            return Err(
                Failure::new(Kind::Conflict, text).hint("Name another file with --to, or add --force.")
            );
        }
        _ => {}
    }
    let directory =
        destination.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let mut partial =
        tempfile::Builder::new().prefix(".muster-partial-").tempfile_in(directory).map_err(failed)?;
    let interrupted = cli_base::runtime::stop_signal()?;
    let size = tokio::select! {
        size = copy(download, &mut partial) => size?,
        () = interrupted => return Err(Failure::new(Kind::Failed, "interrupted; nothing was saved")),
    };
    partial.as_file().sync_all().map_err(failed)?;
    partial.persist(destination).map_err(|error| failed(error.error))?;
    Ok(size)
}

async fn copy(download: &mut Download, sink: &mut impl Write) -> Result<u64, Failure> {
    let mut progress = ProgressDisplay::default();
    let mut size = 0;
    loop {
        let chunk = download.chunk().await.map_err(|error| {
            Failure::new(Kind::Failed, format!("the download broke off after {}: {error}", bytes(size)))
                .hint("Try again. If the stored backup is damaged, the server's log says so.")
        })?;
        let Some(chunk) = chunk else { break };
        sink.write_all(&chunk).map_err(|error| Failure::of(&error))?;
        let before = size;
        size += chunk.len() as u64;
        if size / PROGRESS_STEP > before / PROGRESS_STEP {
            progress.show(&format!("downloaded {}", bytes(size)));
        }
    }
    sink.flush().map_err(|error| Failure::of(&error))?;
    Ok(size)
}
