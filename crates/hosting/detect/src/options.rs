//! What the caller says about an app, and what an earlier detection chose.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Options {
    /// The app's directory in a monorepo.
    pub directory: Option<String>,
    /// The version of the language's runtime, such as `22` or `3.13`.
    pub version: Option<String>,
    /// A shell command that replaces the stack's build step.
    pub build_command: Option<String>,
    /// A shell command that replaces the web process.
    pub start_command: Option<String>,
    pub choices: Choices,
    /// The names of the project's variables.
    pub variables: BTreeSet<String>,
}

/// The choices that a repository leaves open. Passed to the next detection, they hold until the repository rules them
/// out, whatever the defaults have become.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Choices {
    pub stack: Option<Stack>,
    /// The app's directory.
    pub directory: Option<String>,
    /// The versions of runtimes and tools, by names such as `node` and `pnpm`.
    pub versions: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stack {
    Node,
    Next,
    JsFramework,
    Static,
    Python,
    Go,
    Spring,
    Rust,
    /// It only ever stops the detection.
    Unsupported,
}
