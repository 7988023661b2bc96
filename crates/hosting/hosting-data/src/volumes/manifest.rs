//! Embeds a backup's record in its file, for a server that was restored without that record. The record precedes the
//! host's stream as a skippable zstd frame (RFC 8878, section 3.1.2), which decompressors ignore. Older files have
//! none.

use std::io::{self, Cursor, Read, Seek, SeekFrom};

use super::records::BackupRecord;

const MAGIC: [u8; 4] = 0x184D_2A5B_u32.to_le_bytes();
const HEADER_SIZE: u64 = 8;
const MAX_SIZE: u32 = 1 << 20;

pub(crate) fn frame(backup: &BackupRecord) -> io::Result<Vec<u8>> {
    let json = serde_json::to_vec(backup)?;
    let size = u32::try_from(json.len()).map_err(io::Error::other)?;
    Ok([&MAGIC[..], &size.to_le_bytes(), &json].concat())
}

/// Splits a decrypted file into its manifest and the stream that the host sent.
pub(crate) fn split(mut plaintext: impl Read) -> io::Result<(Option<BackupRecord>, impl Read)> {
    let mut start = read_header(&mut plaintext)?;
    let mut manifest = None;
    if let Some(size) = manifest_size(&start) {
        manifest = Some(serde_json::from_reader(plaintext.by_ref().take(size))?);
        start.clear();
    }
    Ok((manifest, Cursor::new(start).chain(plaintext)))
}

/// Moves from the start of a decrypted file to an offset in the stream that the host sent.
pub(super) fn skip_to(plaintext: &mut (impl Read + Seek), offset: u64) -> io::Result<()> {
    let header = read_header(plaintext)?;
    let stream_start = manifest_size(&header).map_or(0, |size| HEADER_SIZE + size);
    plaintext.seek(SeekFrom::Start(stream_start + offset))?;
    Ok(())
}

fn read_header(plaintext: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut header = Vec::new();
    plaintext.take(HEADER_SIZE).read_to_end(&mut header)?;
    Ok(header)
}

/// `None` unless these bytes are the header of a manifest frame.
fn manifest_size(header: &[u8]) -> Option<u64> {
    let size = header.strip_prefix(&MAGIC)?.try_into().ok()?;
    Some(u32::from_le_bytes(size).min(MAX_SIZE).into())
}
