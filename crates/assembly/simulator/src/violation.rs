//! The invariants, and the record of the first one that a run broke.

use std::sync::{Arc, Mutex};

use serde::{Deserialize, Serialize};
use server_base::lock;

/// What must hold in every run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Invariant {
    /// No acknowledged row or accepted record is lost or hidden by Muster, unless a confirmed plan said so.
    NoLoss,
    /// What a plan names happens, and nothing destructive happens that it did not name.
    TruePlan,
    /// What is shown as healthy works, what is broken raises one alert, and nothing pages for a healthy system.
    TrueStatus,
    /// A bad change harms at most one stage.
    OneStage,
    /// A team's actions change nothing that another team runs, sees or is told.
    Isolation,
    /// When faults stop and holds are answered, everything converges, and no command waits for ever.
    Convergence,
    /// Nothing panics, and no request gets an internal error.
    NoCrash,
}

/// A broken invariant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violation {
    pub invariant: Invariant,
    /// The check that failed, without names or numbers. Shrinking keeps it the same.
    pub check: String,
    pub evidence: String,
}

/// Holds a run's first violation. Clones share it, so that the models' tasks can report.
#[derive(Debug, Clone, Default)]
pub(crate) struct Violations(Arc<Mutex<Option<Violation>>>);

impl Violations {
    pub(crate) fn report(&self, invariant: Invariant, check: &str, evidence: impl Into<String>) {
        lock(&self.0).get_or_insert_with(|| Violation {
            invariant,
            check: check.to_owned(),
            evidence: evidence.into(),
        });
    }

    pub(crate) fn first(&self) -> Option<Violation> {
        lock(&self.0).clone()
    }
}
