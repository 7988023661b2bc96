//! Recognises a dump by its first bytes, and undoes what has happened to it on its way: compression, UTF-16, a byte order
//! mark, CRLF, and a terminal's messages before its header.

use std::io::{self, BufRead, BufReader, Cursor, Read};

use crate::{Format, MAX_STATEMENT_BYTES, Refusal, after, find, mongodb};

const HEAD_BYTES: u64 = 4096;
const BUFFER_BYTES: usize = 256 << 10;
/// `xz -9` needs 65 MiB.
const MAX_XZ_KIB: u32 = 256 << 10;
/// A download is sometimes compressed a second time.
const MAX_COMPRESSIONS: usize = 2;
const POSTGRES_ARCHIVE: &[u8] = b"PGDMP";
const HEADERS: [(&str, Format); 5] = [
    ("-- PostgreSQL database", Format::PostgresSql),
    ("-- MySQL dump", Format::MySql),
    ("-- MariaDB dump", Format::MySql),
    ("-- phpMyAdmin SQL Dump", Format::MySql),
    // The first statement of a dump without comments.
    ("/*!40101 SET @OLD_CHARACTER_SET_CLIENT", Format::MySql),
];

type Source<'a> = Box<dyn Read + 'a>;

pub(crate) struct Dump<'a> {
    pub(crate) format: Format,
    pub(crate) was_utf16: bool,
    pub(crate) content: BufReader<Source<'a>>,
}

/// A stream whose first bytes have been read.
struct Peeked<'a> {
    head: Vec<u8>,
    rest: Source<'a>,
}

impl<'a> Peeked<'a> {
    fn new(mut rest: Source<'a>) -> io::Result<Self> {
        let mut head = Vec::new();
        rest.by_ref().take(HEAD_BYTES).read_to_end(&mut head)?;
        Ok(Self { head, rest })
    }

    fn whole(self) -> Source<'a> {
        Box::new(Cursor::new(self.head).chain(self.rest))
    }

    fn decompressed(self) -> io::Result<Self> {
        let decoder: Source<'a> = match self.head[..] {
            [0x1f, 0x8b, ..] => Box::new(flate2::read::MultiGzDecoder::new(self.whole())),
            // The second is a skippable frame, with which pzstd begins.
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
                Box::new(zstd::Decoder::new(self.whole())?)
            }
            [b'B', b'Z', b'h', ..] => Box::new(bzip2::read::MultiBzDecoder::new(self.whole())),
            [0xfd, b'7', b'z', b'X', b'Z', 0, ..] => {
                Box::new(lzma_rust2::XzReader::new_mem_limit(BufReader::new(self.whole()), true, MAX_XZ_KIB))
            }
            _ => return Ok(self),
        };
        Self::new(decoder)
    }
}

pub(crate) fn open(file: Source<'_>) -> Result<Dump<'_>, Refusal> {
    let mut file = Peeked::new(file)?;
    for _ in 0..MAX_COMPRESSIONS {
        file = file.decompressed()?;
    }
    let Some(format) = binary_format(&file.head)? else { return open_text(file) };
    Ok(Dump { format, was_utf16: false, content: BufReader::with_capacity(BUFFER_BYTES, file.whole()) })
}

fn binary_format(head: &[u8]) -> Result<Option<Format>, Refusal> {
    if head.starts_with(POSTGRES_ARCHIVE) || head.starts_with(b"toc.dat\0") {
        return Ok(Some(Format::PostgresArchive));
    }
    if head.starts_with(&mongodb::MAGIC) {
        return Ok(Some(Format::MongoDb));
    }
    if head.starts_with(b"PK\x03\x04") {
        return Err(Refusal::Packed("zip"));
    }
    if head.get(257..262) == Some(&b"ustar"[..]) {
        return Err(Refusal::Packed("tar"));
    }
    Ok(None)
}

fn open_text(mut file: Peeked<'_>) -> Result<Dump<'_>, Refusal> {
    let was_utf16 = matches!(file.head[..], [0xff, 0xfe, ..] | [0xfe, 0xff, ..]);
    // Any other text passes unchanged, since it may be Latin-1 or have binary values.
    let mut decoder = encoding_rs_io::DecodeReaderBytesBuilder::new();
    decoder.utf8_passthru(true).strip_bom(true);
    file = Peeked::new(Box::new(decoder.build(file.whole())))?;
    if file.head.trim_ascii().is_empty() {
        return Err(Refusal::Empty);
    }
    if file.head.starts_with(POSTGRES_ARCHIVE) {
        return Err(Refusal::SavedAsText);
    }
    let headers = HEADERS.iter().filter_map(|(header, format)| Some((find(&file.head, header)?, *format)));
    let (start, format) = headers.min_by_key(|(start, _)| *start).ok_or(Refusal::NotADump)?;
    // A message, such as the prompt for a password, ends no statement.
    let is_after_statements = file.head[..start].split(|byte| *byte == b'\n').any(ends_statement);
    if !is_after_statements {
        file.head.drain(..start);
    }
    let first_line_length = after(&file.head, "\n").map(|rest| file.head.len() - rest.len());
    let has_crlf = first_line_length.is_some_and(|length| file.head[..length].ends_with(b"\r\n"));
    let mut text = file.whole();
    if has_crlf {
        text = Box::new(WithoutCr { text: BufReader::new(text), line: Cursor::default() });
    }
    Ok(Dump { format, was_utf16, content: BufReader::with_capacity(BUFFER_BYTES, text) })
}

fn ends_statement(line: &[u8]) -> bool {
    line.trim_ascii_end().ends_with(b";")
}

/// Replaces `line` with the next one and its newline. Returns `false` at the end.
pub(crate) fn read_line(text: &mut impl BufRead, line: &mut Vec<u8>) -> io::Result<bool> {
    line.clear();
    let length = text.take(MAX_STATEMENT_BYTES).read_until(b'\n', line)?;
    if length as u64 == MAX_STATEMENT_BYTES {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    Ok(length > 0)
}

/// Turns CRLF into LF. The dump tools escape a carriage return in a row.
struct WithoutCr<R> {
    text: R,
    line: Cursor<Vec<u8>>,
}

impl<R: BufRead> Read for WithoutCr<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.line.fill_buf()?.is_empty() {
            self.line.set_position(0);
            let line = self.line.get_mut();
            read_line(&mut self.text, line)?;
            if line.ends_with(b"\r\n") {
                line.remove(line.len() - 2);
            }
        }
        self.line.read(buffer)
    }
}
