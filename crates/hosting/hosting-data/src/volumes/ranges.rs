//! A seekable reader for an S3 object, so that a resumed restore does not download the beginning again.

use std::io::{self, Read, Seek, SeekFrom};

use bytes::Bytes;
use server_base::blobs::s3::{Chunks, Object};
use tokio::runtime::Handle;
use tokio_util::io::{StreamReader, SyncIoBridge};

/// Reads block, so use it on a blocking thread.
pub(super) struct RangeReader {
    object: Object,
    size: u64,
    position: u64,
    download: Option<SyncIoBridge<StreamReader<Chunks, Bytes>>>,
}

impl RangeReader {
    /// Starts the download of an object of this size.
    pub(super) async fn open(object: Object, size: u64) -> io::Result<Self> {
        let download = Some(SyncIoBridge::new(StreamReader::new(object.read(None).await?)));
        Ok(Self { object, size, position: 0, download })
    }
}

impl Read for RangeReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.download.is_none() && self.position < self.size {
            let rest = Handle::current().block_on(self.object.read(Some(self.position..self.size)))?;
            self.download = Some(SyncIoBridge::new(StreamReader::new(rest)));
        }
        let count = self.download.as_mut().map_or(Ok(0), |download| download.read(buffer))?;
        self.position += count as u64;
        Ok(count)
    }
}

impl Seek for RangeReader {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let position = match to {
            SeekFrom::Start(position) => position,
            SeekFrom::Current(distance) => self.position.saturating_add_signed(distance),
            SeekFrom::End(distance) => self.size.saturating_add_signed(distance),
        };
        if position != self.position {
            self.position = position;
            self.download = None;
        }
        Ok(position)
    }
}
