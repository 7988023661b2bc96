//! A lint finding: location, message and suggested fix.

use std::fmt;

/// One rule violation. Sorts by location.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Finding {
    file: String,
    line: usize,
    message: String,
    remedy: String,
}

impl Finding {
    /// `line` counts from 1.
    pub(crate) fn new(
        file: &str,
        line: usize,
        message: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Self { file: file.to_owned(), line, message: message.into(), remedy: remedy.into() }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}; {}", self.file, self.line, self.message, self.remedy)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finding_displays_location_message_and_remedy() {
        let finding = Finding::new("a.rs", 7, "is too long", "split it");
        assert_eq!(finding.to_string(), "a.rs:7: is too long; split it");
    }
}
