//! Message framing: one JSON object per text frame, `{"type", "id", "re", "data"}`. The envelope is parsed first and
//! `data` only if the type is known, so an unknown type is cheap to skip and can be answered by its id.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::limits::{MAX_MESSAGE, MAX_SHORT_TEXT_CHARS};

/// A message with its correlation ids.
#[derive(Debug, Clone, PartialEq)]
pub struct Frame<M> {
    /// Set if a response is expected.
    pub id: Option<String>,
    /// The `id` of the request that this responds to.
    pub re: Option<String>,
    pub body: M,
}

impl<M> Frame<M> {
    /// Creates a message that expects no response.
    pub fn notification(body: M) -> Self {
        Self { id: None, re: None, body }
    }

    /// Creates a message that expects a response.
    pub fn request(id: impl Into<String>, body: M) -> Self {
        Self { id: Some(id.into()), re: None, body }
    }

    /// Creates a response to the request `re`.
    pub fn response(re: Option<String>, body: M) -> Self {
        Self { id: None, re, body }
    }
}

/// The messages that one side understands.
pub trait Body: Sized {
    /// Returns the wire `type`.
    fn kind(&self) -> &'static str;
    /// Returns the encoded `data`.
    fn data(&self) -> Result<Box<RawValue>, serde_json::Error>;
    /// Decodes a message from its `type` and `data`. Returns `None` for an unknown type.
    fn read(kind: &str, data: &RawValue) -> Option<Result<Self, FieldError>>;
}

/// A decoding error with the path of its field.
pub type FieldError = serde_path_to_error::Error<serde_json::Error>;

/// An invalid frame. Never includes the received data, which could contain secrets.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// Longer than [`MAX_MESSAGE`] (REQ-11).
    #[error("the message exceeds {MAX_MESSAGE} bytes")]
    TooLarge,
    /// Not JSON, or without a type.
    #[error("invalid message: {reason} at line {line}, column {column}")]
    Malformed {
        reason: &'static str,
        /// 1-based.
        line: usize,
        /// 1-based.
        column: usize,
    },
    /// A type that this version does not know. Answered if it has an id, otherwise dropped.
    #[error("unknown message type")]
    UnknownType {
        /// The type name, truncated to 64 characters.
        kind: String,
        /// The request id to respond to.
        id: Option<String>,
    },
    /// A known type with invalid `data`.
    #[error("cannot decode `{kind}`: {reason}")]
    BadData {
        kind: String,
        /// The request id to respond to.
        id: Option<String>,
        /// Names the field.
        reason: String,
    },
}

#[derive(Deserialize)]
struct Envelope<'a> {
    #[serde(rename = "type")]
    kind: std::borrow::Cow<'a, str>,
    #[serde(default)]
    id: Option<String>,
    #[serde(default)]
    re: Option<String>,
    #[serde(borrow, default)]
    data: Option<&'a RawValue>,
}

#[derive(Serialize)]
struct OutgoingEnvelope<'a> {
    #[serde(rename = "type")]
    kind: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    re: Option<&'a str>,
    data: &'a RawValue,
}

impl<M: Body> Frame<M> {
    /// Encodes the frame as JSON.
    ///
    /// # Errors
    /// Never fails for this crate's messages, whose map keys are strings.
    pub fn encode(&self) -> Result<String, serde_json::Error> {
        let data = self.body.data()?;
        let out = OutgoingEnvelope {
            kind: self.body.kind(),
            id: self.id.as_deref(),
            re: self.re.as_deref(),
            data: &data,
        };
        serde_json::to_string(&out)
    }

    /// Decodes a text frame.
    ///
    /// # Errors
    /// See `DecodeError`. Only `TooLarge` is fatal to the connection.
    pub fn decode(text: &str) -> Result<Self, DecodeError> {
        if text.len() > MAX_MESSAGE {
            return Err(DecodeError::TooLarge);
        }
        let head: Envelope<'_> = serde_json::from_str(text).map_err(|error| DecodeError::Malformed {
            reason: reason(&error),
            line: error.line(),
            column: error.column(),
        })?;
        // Drop oversized ids: they cannot be responded to.
        let [id, re] = [head.id, head.re].map(|id| id.filter(|id| id.len() <= MAX_SHORT_TEXT_CHARS));
        let null;
        let data = match head.data {
            Some(data) => data,
            None => {
                null = RawValue::NULL;
                null
            }
        };
        match M::read(&head.kind, data) {
            Some(Ok(body)) => Ok(Self { id, re, body }),
            Some(Err(error)) => Err(DecodeError::BadData {
                kind: sanitize_type_name(&head.kind),
                id,
                reason: describe(&error),
            }),
            None => Err(DecodeError::UnknownType { kind: sanitize_type_name(&head.kind), id }),
        }
    }
}

/// Names the invalid field, and never its value, which may be a secret.
pub fn describe(error: &FieldError) -> String {
    let path = error.path().iter().next().map(|_| error.path().to_string());
    let message = error.inner().to_string();
    let missing = message.strip_prefix("missing field `").and_then(|it| it.split('`').next());
    let (field, problem) = match (path, missing) {
        (Some(path), Some(name)) => (format!("{path}.{name}"), "is missing"),
        (None, Some(name)) => (name.to_owned(), "is missing"),
        (path, None) => (path.unwrap_or_else(|| "the payload".to_owned()), "has the wrong type or value"),
    };
    let field: String = field.chars().filter(|it| !it.is_control()).take(MAX_SHORT_TEXT_CHARS).collect();
    format!("{field} {problem}")
}

/// Describes the error category, because serde's own message quotes values.
fn reason(error: &serde_json::Error) -> &'static str {
    match error.classify() {
        serde_json::error::Category::Io => "read error",
        serde_json::error::Category::Syntax => "syntax error",
        serde_json::error::Category::Data => "a field is missing or has the wrong type",
        serde_json::error::Category::Eof => "unexpected end of data",
    }
}

fn sanitize_type_name(kind: &str) -> String {
    kind.chars().filter(|character| !character.is_control()).take(64).collect()
}
