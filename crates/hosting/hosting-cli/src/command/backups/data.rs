//! The `muster backups` commands that get data in and out: [`files`], [`download`] and [`import`].

mod download;
mod files;
mod import;

use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::Duration;

use api_base::ClientError;
use cli_base::args::Global;
use cli_base::failure::Failure;
use hosting_api::Client;
use percent_encoding::{AsciiSet, CONTROLS, percent_encode};

use super::{names, transfers};
use crate::args::backup_data::DataVerb;
use crate::client;

const ENCODED: &AsciiSet = &CONTROLS.add(b'%');
const MAX_ATTEMPTS: u32 = 30;
const RETRY_DELAY: Duration = Duration::from_secs(2);

pub(super) async fn run(verb: DataVerb, global: &Global) -> Result<(), Failure> {
    match verb {
        DataVerb::Files(args) => files::list(&client(&args.connection, global)?, &args).await,
        DataVerb::Download(args) => download::run(&client(&args.connection, global)?, &args).await,
        DataVerb::RestoreFile(args) => files::restore(&client(&args.connection, global)?, &args).await,
        DataVerb::Import(args) => import::run(&client(&args.connection, global)?, &args).await,
    }
}

/// The ID of the backup that an argument names.
async fn backup_id(client: &Client, typed: &str) -> Result<String, Failure> {
    Ok(transfers::find(client, &names::volume(client, typed).await?).await?.id)
}

/// A path as the API takes it.
fn path_text(path: &Path) -> String {
    match path.to_str() {
        Some(text) => text.to_owned(),
        None => percent_encode(path.as_os_str().as_bytes(), ENCODED).to_string(),
    }
}

/// Repeats a request that is safe to repeat. The server needs minutes to index a large tar archive, and a part of an
/// upload should survive a broken connection.
async fn retrying<T>(request: impl AsyncFn() -> Result<T, ClientError>) -> Result<T, ClientError> {
    for _ in 1..MAX_ATTEMPTS {
        match request().await {
            Err(error) if error.is_outage() => tokio::time::sleep(RETRY_DELAY).await,
            result => return result,
        }
    }
    request().await
}
