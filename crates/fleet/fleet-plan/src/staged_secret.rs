//! A secret's next value is staged with what users could also write by hand: a second secret, and a layer that
//! substitutes it for the first. Both are named `NAME.staged`.

use agent_config::layers::VARIABLES_FILE;
use fleet_model::Assignment;

use super::{LoadedRevision, Plan};

pub const SUFFIX: &str = ".staged";

/// The name of the second secret, and of the layer.
pub fn staged_name(secret: &str) -> String {
    format!("{secret}{SUFFIX}")
}

/// The layer's only file.
pub fn layer_text(secret: &str) -> String {
    format!("secrets:\n  \"{secret}\": \"{secret}{SUFFIX}\"\n")
}

impl LoadedRevision {
    /// The secret whose next value this revision stages.
    pub fn staged_secret(&self) -> Option<&str> {
        let secret = self.config.strip_suffix(SUFFIX)?;
        let mut files = self.files.as_ref()?.iter();
        files.all(|file| file.name == VARIABLES_FILE && file.body == layer_text(secret)).then_some(secret)
    }
}

impl Plan {
    /// The secret whose next value an assignment rolls out.
    pub fn staged_by(&self, assignment: &Assignment) -> Option<&str> {
        self.revision(assignment.goal()?)?.staged_secret()
    }

    /// The rollouts of a secret's next value.
    pub fn staging(&self, secret: &str) -> Vec<&Assignment> {
        self.assignments().iter().filter(|assignment| self.staged_by(assignment) == Some(secret)).collect()
    }
}
