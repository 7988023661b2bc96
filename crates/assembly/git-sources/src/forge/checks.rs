//! Decides from a commit's single checks whether it has passed. A forge's own summary is not used: it calls a commit
//! without checks pending, and counts Muster's statuses.

use hosting_model::states::CheckState;
use serde::{Deserialize, Serialize};

const MAX_NAME_CHARS: usize = 200;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Check {
    pub(crate) name: String,
    pub(crate) state: CheckState,
}

impl Check {
    pub(crate) fn new(name: &str, state: CheckState) -> Self {
        let visible = name.chars().filter(|character| !model::name::is_invisible(*character));
        Self { name: visible.take(MAX_NAME_CHARS).collect(), state }
    }

    /// A final `*` stands for any text.
    pub(super) fn matches(&self, pattern: &str) -> bool {
        pattern.strip_suffix('*').map_or(self.name == pattern, |prefix| self.name.starts_with(prefix))
    }
}

/// Each but `Passed` names the checks that are its reason.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum CiVerdict {
    Passed,
    Failed(Vec<String>),
    Running(Vec<String>),
    /// Without names, no check has passed.
    Missing(Vec<String>),
}

pub(crate) fn verdict(checks: &[Check], required: &[String]) -> CiVerdict {
    let counts =
        |check: &&Check| required.is_empty() || required.iter().any(|pattern| check.matches(pattern));
    let named = |state: CheckState| -> Vec<String> {
        let counted = checks.iter().filter(counts).filter(|check| check.state == state);
        counted.map(|check| check.name.clone()).collect()
    };
    let failed = named(CheckState::Failed);
    if !failed.is_empty() {
        return CiVerdict::Failed(failed);
    }
    let running = named(CheckState::Running);
    if !running.is_empty() {
        return CiVerdict::Running(running);
    }
    // A job is skipped when one that it needs has failed, so a skipped one is no pass.
    let has_passed = |pattern: &&String| {
        checks.iter().any(|check| check.state == CheckState::Passed && check.matches(pattern))
    };
    let missing: Vec<String> = required.iter().filter(|pattern| !has_passed(pattern)).cloned().collect();
    if !missing.is_empty() || named(CheckState::Passed).is_empty() {
        return CiVerdict::Missing(missing);
    }
    CiVerdict::Passed
}

#[cfg(test)]
mod tests {
    use CheckState::{Failed, Passed, Running, Skipped};

    use super::*;

    fn names(list: &[&str]) -> Vec<String> {
        list.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn only_results_pass_a_commit() {
        for (checks, required, expected) in [
            (vec![], vec![], CiVerdict::Missing(vec![])),
            (vec![("docs", Skipped)], vec![], CiVerdict::Missing(vec![])),
            (vec![("docs", Skipped), ("test", Passed)], vec![], CiVerdict::Passed),
            (vec![("lint", Running), ("test", Passed)], vec![], CiVerdict::Running(names(&["lint"]))),
            (vec![("lint", Running), ("test", Failed)], vec![], CiVerdict::Failed(names(&["test"]))),
            (vec![("lint", Failed), ("test", Passed)], vec!["test"], CiVerdict::Passed),
            (vec![("lint", Passed)], vec!["lint", "test"], CiVerdict::Missing(names(&["test"]))),
            (
                vec![("lint", Passed), ("test", Skipped)],
                vec!["lint", "test"],
                CiVerdict::Missing(names(&["test"])),
            ),
            (
                vec![("test (1)", Passed), ("test (2)", Failed)],
                vec!["test*"],
                CiVerdict::Failed(names(&["test (2)"])),
            ),
        ] {
            let checks: Vec<_> = checks.into_iter().map(|(name, state)| Check::new(name, state)).collect();
            assert_eq!(verdict(&checks, &names(&required)), expected, "{checks:?} {required:?}");
        }
    }
}
