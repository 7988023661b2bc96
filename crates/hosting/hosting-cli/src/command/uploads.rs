//! Uploads the blobs of a deploy request.

use api_base::blobs::BlobList;
use bundle::Blobs;
use cli_base::failure::{Failure, Kind};
use cli_base::output::sanitize;
use cli_base::progress::ProgressDisplay;
use hosting_api::Client;

/// Uploads the blobs that the server does not have, with progress on standard error.
pub(super) async fn send(client: &Client, mut blobs: Blobs) -> Result<(), Failure> {
    let mut missing = Vec::new();
    for hashes in blobs.hashes().chunks(500) {
        let response = client.missing_blobs(&BlobList { items: hashes.to_vec() }).await?;
        missing.extend(response.items);
    }
    let total: usize = missing.iter().map(|sha256| blobs.size(sha256)).sum();
    let (mut progress, mut sent) = (ProgressDisplay::default(), 0);
    for sha256 in missing {
        let content =
            blobs.take(&sha256).map_err(|error| Failure::new(Kind::Failed, sanitize(&error.to_string())))?;
        let before = sent;
        sent += content.len();
        client.put_blob(&sha256, content).await?;
        if sent * 10 / total.max(1) > before * 10 / total.max(1) {
            progress.show(&format!("uploaded {} of {} KiB", sent.div_ceil(1024), total.div_ceil(1024)));
        }
    }
    Ok(())
}
