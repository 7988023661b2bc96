//! Why an agent is not in sync. Decisions read the [`ReasonKind`]; the text is only for people.

use std::fmt;

#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum ReasonKind {
    /// Nothing that a decision depends on.
    #[default]
    Other,
    /// Its offer has effects that nobody confirmed.
    Held,
    /// It keeps what it runs, because the database lost changes.
    Kept,
    AwaitsBatch,
    /// It was in sync when it went offline, and its assignment has since moved to another revision.
    Missed,
    /// The server has stopped repeating its offer.
    Unanswered,
    /// It lacks a capability.
    Unsupported,
    /// A layer has no base to go on.
    NoBase,
    MissingVariable(Box<str>),
    MissingAttribute,
    UnusableSecret,
    /// It could not apply these layers, whose names are joined by commas.
    FailedLayers(Box<str>),
}

impl ReasonKind {
    /// Reads the stored form, which is that of `Display`.
    pub fn of(stored: &str) -> Self {
        match stored {
            "held" => Self::Held,
            "kept" => Self::Kept,
            "batch" => Self::AwaitsBatch,
            "missed" => Self::Missed,
            "unanswered" => Self::Unanswered,
            "unsupported" => Self::Unsupported,
            "base" => Self::NoBase,
            "attribute" => Self::MissingAttribute,
            "secret" => Self::UnusableSecret,
            _ => match stored.split_once(':') {
                Some(("variable", key)) => Self::MissingVariable(key.into()),
                Some(("layers", names)) => Self::FailedLayers(names.into()),
                _ => Self::Other,
            },
        }
    }

    pub fn saying(self, text: impl Into<String>) -> Reason {
        Reason { cause: self, text: model::wording::sentence(text.into()) }
    }
}

impl fmt::Display for ReasonKind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Other => "",
            Self::Held => "held",
            Self::Kept => "kept",
            Self::AwaitsBatch => "batch",
            Self::Missed => "missed",
            Self::Unanswered => "unanswered",
            Self::Unsupported => "unsupported",
            Self::NoBase => "base",
            Self::MissingAttribute => "attribute",
            Self::UnusableSecret => "secret",
            Self::MissingVariable(key) => return write!(formatter, "variable:{key}"),
            Self::FailedLayers(names) => return write!(formatter, "layers:{names}"),
        })
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reason {
    pub cause: ReasonKind,
    pub text: String,
}

impl Reason {
    pub fn awaits_batch() -> Self {
        ReasonKind::AwaitsBatch.saying("waiting for its batch")
    }
}

impl<T: Into<String>> From<T> for Reason {
    fn from(text: T) -> Self {
        Self { cause: ReasonKind::Other, text: text.into() }
    }
}
