//! Uploads the blobs of a deploy request.

use api_base::blobs::{BlobList, MAX_BLOB};
use bundle::Blobs;
use cli_base::failure::{Failure, Kind};
use cli_base::output::sanitize;
use cli_base::progress::ProgressDisplay;
use hosting_api::Client;

/// Each blob of a batch takes a connection.
const MAX_BATCH: usize = 8;

/// Uploads the blobs that the server does not have, with progress on standard error.
pub(super) async fn send(client: &Client, mut blobs: Blobs) -> Result<(), Failure> {
    let mut missing = Vec::new();
    for hashes in blobs.hashes().chunks(500) {
        let response = client.missing_blobs(&BlobList { items: hashes.to_vec() }).await?;
        missing.extend(response.items);
    }
    let total: usize = missing.iter().map(|sha256| blobs.size(sha256)).sum();
    let (mut progress, mut sent) = (ProgressDisplay::default(), 0);
    let grouped = batches(&missing, |sha256| blobs.size(sha256));
    for batch in &grouped {
        let before = sent;
        let mut uploads = Vec::new();
        for sha256 in batch {
            let content = blobs
                .take(sha256)
                .map_err(|error| Failure::new(Kind::Failed, sanitize(&error.to_string())))?;
            sent += content.len();
            uploads.push(client.put_blob(sha256, content));
        }
        futures_util::future::try_join_all(uploads).await?;
        if sent * 10 / total.max(1) > before * 10 / total.max(1) {
            progress.show(&format!("uploaded {} of {} KiB", sent.div_ceil(1024), total.div_ceil(1024)));
        }
    }
    Ok(())
}

/// Groups the blobs that are sent at once, to share a round trip and the server's write to disk. A batch is no larger
/// than one blob can be, so that a slow link still sends it within the timeout of a request.
fn batches<T: Clone>(blobs: &[T], bytes_of: impl Fn(&T) -> usize) -> Vec<Vec<T>> {
    let mut all = Vec::new();
    let mut batch = Vec::new();
    let mut bytes = 0;
    for blob in blobs {
        let size = bytes_of(blob);
        if batch.len() == MAX_BATCH || (!batch.is_empty() && bytes + size > MAX_BLOB) {
            all.push(std::mem::take(&mut batch));
            bytes = 0;
        }
        batch.push(blob.clone());
        bytes += size;
    }
    if !batch.is_empty() {
        all.push(batch);
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_blobs_share_a_batch_and_large_ones_do_not() {
        let sizes = [vec![MAX_BLOB, MAX_BLOB - 1], vec![1; MAX_BATCH + 2]].concat();
        let expected = [vec![MAX_BLOB], vec![MAX_BLOB - 1, 1], vec![1; MAX_BATCH], vec![1]];
        assert_eq!(batches(&sizes, |size| *size), expected);
    }
}
