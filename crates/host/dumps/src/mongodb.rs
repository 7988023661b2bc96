//! The archive of `mongodump`. After a magic number, it consists of blocks of BSON documents. The first block lists the
//! collections. Each later one begins with a document that names its collection, and says whether that has ended.

use std::io::{self, BufRead, Read, Write};

use crate::{Contents, Format, Refusal, after, database_name, find};

pub(crate) const MAGIC: [u8; 4] = [0x6d, 0xe2, 0x99, 0x81];
const END_OF_BLOCK: u32 = u32::MAX;
/// MongoDB allows 16 MiB, and a little more in its log.
const MAX_DOCUMENT_BYTES: u32 = 32 << 20;
/// The log has no database. The others hold the old server's accounts and sessions.
const SYSTEM_DATABASES: [&str; 4] = ["", "admin", "config", "local"];
/// BSON elements: a type, a name, and for the second its value.
const DATABASE_FIELD: &str = "\x02db\0";
const HAS_ENDED: &str = "\x08EOF\0\x01";

pub(crate) fn copy(dump: &mut impl BufRead, output: &mut impl Write) -> Result<Contents, Refusal> {
    io::copy(&mut dump.by_ref().take(MAGIC.len() as u64), output)?;
    let mut contents = Contents::new(Format::MongoDb);
    let mut document = Vec::new();
    let mut unfinished = 0_usize;
    // The first document describes the tool.
    copy_document(dump, &mut document, output)?;
    while copy_document(dump, &mut document, output)? {
        unfinished += 1;
        let name = database_name(database_of(&document).ok_or_else(malformed)?)?;
        if !SYSTEM_DATABASES.contains(&name.as_str()) {
            contents.add_database(&name)?;
        }
    }
    while !dump.fill_buf()?.is_empty() {
        if !copy_document(dump, &mut document, output)? {
            return Err(malformed());
        }
        if find(&document, HAS_ENDED).is_some() {
            unfinished = unfinished.saturating_sub(1);
        }
        while copy_document(dump, &mut document, output)? {}
    }
    if unfinished == 0 { Ok(contents) } else { Err(Refusal::CutOff) }
}

/// Replaces `document` with the elements of the next one. Returns `false` at the end of a block.
fn copy_document(
    dump: &mut impl Read,
    document: &mut Vec<u8>,
    output: &mut impl Write,
) -> Result<bool, Refusal> {
    let mut length = [0; 4];
    dump.read_exact(&mut length)?;
    output.write_all(&length)?;
    let length = u32::from_le_bytes(length);
    if length == END_OF_BLOCK {
        return Ok(false);
    }
    if !(5..=MAX_DOCUMENT_BYTES).contains(&length) {
        return Err(malformed());
    }
    document.resize(length as usize - 4, 0);
    dump.read_exact(document)?;
    output.write_all(document)?;
    Ok(true)
}

/// A string has its length before it, and a zero after it.
fn database_of(document: &[u8]) -> Option<&[u8]> {
    after(document, DATABASE_FIELD)?.get(4..)?.split(|byte| *byte == 0).next()
}

fn malformed() -> Refusal {
    Refusal::Damaged(io::Error::other("it is not a valid archive of mongodump"))
}
