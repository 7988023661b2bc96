//! The documents of a `mongodump` archive. After a magic number, it consists of blocks of BSON documents. The first
//! document of a block names its collection, except in the first block, which describes the archive.

use std::io::{self, BufRead};

use serde_json::{Map, Value};

use super::{Row, UNNAMED, Visit, malformed};

const MAGIC: [u8; 4] = [0x6d, 0xe2, 0x99, 0x81];
const END_OF_BLOCK: u32 = u32::MAX;
/// MongoDB allows 16 MiB and 180 levels, and a little more in its log.
const MAX_DOCUMENT_BYTES: usize = 32 << 20;
const MAX_DEPTH: usize = 200;
/// These hold the server's own accounts and sessions.
const SYSTEM_DATABASES: [&str; 2] = ["admin", "config"];

type Fields = Vec<(String, Value)>;

pub(super) fn read(input: &mut dyn BufRead, visit: Visit<'_>) -> io::Result<()> {
    // The dump of a replica set begins with a line that names its member.
    if input.fill_buf()?.starts_with(b"#") {
        input.skip_until(b'\n')?;
    }
    let mut magic = [0; 4];
    input.read_exact(&mut magic)?;
    if magic != MAGIC {
        return Err(malformed());
    }
    while next_document(input)?.is_some() {}
    while !input.fill_buf()?.is_empty() {
        let header: Map<_, _> = next_document(input)?.ok_or_else(malformed)?.into_iter().collect();
        let text = |key: &str| header.get(key).and_then(Value::as_str).ok_or_else(malformed);
        let (database, table) = (text("db")?, text("collection")?);
        while let Some(mut fields) = next_document(input)? {
            if !SYSTEM_DATABASES.contains(&database) {
                visit(&Row { database, table, cells: cells(&mut fields) });
            }
        }
    }
    Ok(())
}

/// A field's name can be data, such as an e-mail address. Then it is checked like a value, and is never shown.
fn cells(fields: &mut Fields) -> Vec<(&str, Value)> {
    let mut cells = Vec::new();
    for (name, value) in fields {
        let is_plain = name.chars().all(|character| character.is_alphanumeric() || character == '_');
        if is_plain && name.len() <= 64 && name.chars().filter(char::is_ascii_digit).count() < 4 {
            cells.push((name.as_str(), value.take()));
        } else {
            cells.push((UNNAMED, Value::Object(Map::from_iter([(name.clone(), value.take())]))));
        }
    }
    cells
}

/// `None` at the end of a block.
fn next_document(input: &mut dyn BufRead) -> io::Result<Option<Fields>> {
    let mut length = [0; 4];
    input.read_exact(&mut length)?;
    let length = u32::from_le_bytes(length);
    if length == END_OF_BLOCK {
        return Ok(None);
    }
    let rest = (length as usize).checked_sub(4).filter(|rest| *rest <= MAX_DOCUMENT_BYTES);
    let mut bytes = vec![0; rest.ok_or_else(malformed)?];
    input.read_exact(&mut bytes)?;
    Bson(&bytes).fields(0).map(Some).ok_or_else(malformed)
}

/// The unread part of a document.
struct Bson<'a>(&'a [u8]);

impl<'a> Bson<'a> {
    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(count)?;
        self.0 = rest;
        Some(taken)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.take(N)?.try_into().ok()
    }

    fn length(&mut self) -> Option<usize> {
        usize::try_from(u32::from_le_bytes(self.array()?)).ok()
    }

    fn text(&mut self, count: usize) -> Option<String> {
        Some(String::from_utf8_lossy(self.take(count)?).trim_end_matches('\0').to_owned())
    }

    fn terminated_text(&mut self) -> Option<String> {
        self.text(self.0.iter().position(|byte| *byte == 0)? + 1)
    }

    fn fields(&mut self, depth: usize) -> Option<Fields> {
        let mut fields = Vec::new();
        loop {
            let [element_type] = self.array()?;
            if element_type == 0 {
                return Some(fields);
            }
            fields.push((self.terminated_text()?, self.value(element_type, depth)?));
        }
    }

    fn nested(&mut self, depth: usize) -> Option<Fields> {
        let length = self.length().filter(|_| depth < MAX_DEPTH)?;
        Bson(self.take(length.checked_sub(4)?)?).fields(depth + 1)
    }

    /// The types are those of bsonspec.org.
    fn value(&mut self, element_type: u8, depth: usize) -> Option<Value> {
        Some(match element_type {
            // The shell stores any number as a double. This prints a whole one without a fraction.
            0x01 => f64::from_le_bytes(self.array()?).to_string().into(),
            // A string, code, a symbol.
            0x02 | 0x0d | 0x0e => self.length().and_then(|length| self.text(length))?.into(),
            0x03 => Value::Object(self.nested(depth)?.into_iter().collect()),
            0x04 => self.nested(depth)?.into_iter().map(|(_, item)| item).collect(),
            // Binary data, after its subtype.
            0x05 => {
                let length = self.length()?;
                self.take(1)?;
                self.text(length)?.into()
            }
            // Undefined, null, and the largest and smallest keys.
            0x06 | 0x0a | 0x7f | 0xff => Value::Null,
            0x07 => hex::encode(self.take(12)?).into(),
            0x08 => (self.take(1)? != [0]).into(),
            0x09 => date(i64::from_le_bytes(self.array()?)),
            // A regular expression and its options.
            0x0b => vec![self.terminated_text()?, self.terminated_text()?].into(),
            // A pointer: a string and an object ID.
            0x0c => self.length().and_then(|length| self.text(length + 12))?.into(),
            // Code with a scope, whose length counts itself.
            0x0f => self.length().and_then(|length| self.text(length.checked_sub(4)?))?.into(),
            0x10 => i32::from_le_bytes(self.array()?).into(),
            0x11 | 0x12 => i64::from_le_bytes(self.array()?).into(),
            // A decimal.
            0x13 => hex::encode(self.take(16)?).into(),
            _ => return None,
        })
    }
}

fn date(milliseconds: i64) -> Value {
    let Ok(time) = time::OffsetDateTime::from_unix_timestamp(milliseconds.div_euclid(1000)) else {
        return Value::Null;
    };
    format!("{} {}", time.date(), time.time()).into()
}
