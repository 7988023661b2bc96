//! Typed agent attributes (S5). `crate::selector` matches them and `fleet-store` indexes them.

use std::fmt::{self, Write as _};

use crate::states::AttributeType;
use base64::display::Base64Display;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;

/// An attribute value.
///
/// Selectors and the console use its `Display` form: strings verbatim, `true`, `42`, `1.0`, bytes in base64, lists and
/// maps as JSON.
#[derive(Debug, Clone, PartialEq)]
pub enum AttributeValue {
    /// No value, or a value of a type newer than this version.
    Empty,
    String(String),
    Bool(bool),
    Int(i64),
    /// A floating point number; its text always has a point, an exponent or a name (`NaN`, `inf`).
    Double(f64),
    Bytes(Bytes),
    /// A list, whose members can differ in type.
    Array(Vec<AttributeValue>),
    /// Key-value pairs in received order; keys may repeat.
    Map(Vec<Attribute>),
}

/// A named value.
#[derive(Debug, Clone, PartialEq)]
pub struct Attribute {
    /// May be empty.
    pub key: String,
    pub value: AttributeValue,
}

/// An agent's attributes, in received order.
///
/// A repeated key keeps every value: `Attributes::get` returns the first, identifying attributes first, and a selector
/// matches any of them.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Attributes {
    /// Attributes that identify the agent (DESC-2).
    pub identifying: Vec<Attribute>,
    pub non_identifying: Vec<Attribute>,
}

impl Attribute {
    pub fn new(key: impl Into<String>, value: AttributeValue) -> Self {
        Self { key: key.into(), value }
    }
}

impl AttributeValue {
    /// The name of the type: `string`, `bool`, `int`, `double`, `bytes`, `array`, `map` or `empty`.
    pub const fn type_name(&self) -> &'static str {
        match self {
            Self::Empty => AttributeType::Empty,
            Self::String(_) => AttributeType::String,
            Self::Bool(_) => AttributeType::Bool,
            Self::Int(_) => AttributeType::Int,
            Self::Double(_) => AttributeType::Double,
            Self::Bytes(_) => AttributeType::Bytes,
            Self::Array(_) => AttributeType::Array,
            Self::Map(_) => AttributeType::Map,
        }
        .as_str()
    }

    pub fn as_str(&self) -> Option<&str> {
        match self {
            Self::String(text) => Some(text),
            _ => None,
        }
    }

    /// Whether the `Display` form equals `text`. Does not allocate for strings.
    pub fn text_equals(&self, text: &str) -> bool {
        match self {
            Self::String(own) => own == text,
            Self::Empty => text.is_empty(),
            other => other.to_string() == text,
        }
    }
}

impl Attributes {
    /// Every attribute, identifying ones first.
    pub fn iter(&self) -> impl Iterator<Item = &Attribute> {
        self.identifying.iter().chain(&self.non_identifying)
    }

    /// The first value of a key.
    pub fn get(&self, key: &str) -> Option<&AttributeValue> {
        self.iter().find(|attribute| attribute.key == key).map(|attribute| &attribute.value)
    }

    /// The text of a key's first value; `None` when it is missing or its text is empty.
    pub fn text(&self, key: &str) -> Option<String> {
        self.get(key).map(AttributeValue::to_string).filter(|text| !text.is_empty())
    }
}

impl From<&str> for AttributeValue {
    fn from(text: &str) -> Self {
        Self::String(text.to_owned())
    }
}

impl fmt::Display for AttributeValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Empty => Ok(()),
            Self::String(text) => f.write_str(text),
            Self::Bytes(bytes) => write_base64(f, bytes),
            other => write_json(f, other),
        }
    }
}

fn write_json(f: &mut fmt::Formatter<'_>, value: &AttributeValue) -> fmt::Result {
    match value {
        AttributeValue::Empty => f.write_str("null"),
        AttributeValue::String(text) => write_json_string(f, text),
        AttributeValue::Bool(value) => write!(f, "{value}"),
        AttributeValue::Int(value) => write!(f, "{value}"),
        AttributeValue::Double(value) => write!(f, "{value:?}"),
        AttributeValue::Bytes(bytes) => {
            f.write_char('"')?;
            write_base64(f, bytes)?;
            f.write_char('"')
        }
        AttributeValue::Array(list) => {
            f.write_char('[')?;
            for (index, member) in list.iter().enumerate() {
                if index > 0 {
                    f.write_char(',')?;
                }
                write_json(f, member)?;
            }
            f.write_char(']')
        }
        AttributeValue::Map(pairs) => {
            f.write_char('{')?;
            for (index, pair) in pairs.iter().enumerate() {
                if index > 0 {
                    f.write_char(',')?;
                }
                write_json_string(f, &pair.key)?;
                f.write_char(':')?;
                write_json(f, &pair.value)?;
            }
            f.write_char('}')
        }
    }
}

fn write_json_string(f: &mut fmt::Formatter<'_>, text: &str) -> fmt::Result {
    f.write_char('"')?;
    for c in text.chars() {
        match c {
            '"' => f.write_str("\\\"")?,
            '\\' => f.write_str("\\\\")?,
            c if (c as u32) < 0x20 => write!(f, "\\u{:04x}", c as u32)?,
            c => f.write_char(c)?,
        }
    }
    f.write_char('"')
}

/// RFC 4648, section 4, with padding, as OTLP's JSON form writes bytes.
fn write_base64(f: &mut fmt::Formatter<'_>, bytes: &[u8]) -> fmt::Result {
    write!(f, "{}", Base64Display::new(bytes, &STANDARD))
}
