//! Why the guard withholds an offer, and how an agent's state says so.

use agent_config::effects::Effect;

/// Maximum number of effects in a reason. Its hold lists them all.
const MAX_LISTED: usize = 20;

/// Why an agent is not offered its desired configuration.
#[derive(Debug)]
pub(in crate::configs) enum Withheld {
    Unsuitable(Unsuitable),
    Pending(Pending),
    Held(Unconfirmed),
    /// The agent has nothing from this assignment to clear.
    Unneeded,
}

/// Why an agent cannot accept an offer.
#[derive(Debug, thiserror::Error)]
pub(in crate::configs) enum Unsuitable {
    #[error(
        "the Bridge does not report its resources, so an offer could delete them; enable its \
         ReportsEffectiveConfig capability"
    )]
    UnreportedResources,
    #[error("the revision's files cannot be read")]
    UnreadableFiles,
    #[error("a standalone Bridge cannot empty a ConfigMap, so the workload keeps its configuration")]
    CannotClear,
    /// What `agent_config::bridge` has found in the files.
    #[error("{0}")]
    Contents(String),
}

/// Why an offer is not safe yet.
#[derive(Debug, thiserror::Error)]
pub(in crate::configs) enum Pending {
    /// A reconnecting agent describes itself in its next message, so there is nothing to show.
    #[error("")]
    Reconnecting,
    #[error("the agent has not described itself")]
    Undescribed,
    #[error("waiting for the agent to report which configuration it runs")]
    AwaitingStatus,
    #[error("waiting for the Bridge to report its current resources")]
    AwaitingReport,
    #[error("saving the Bridge's resources for a rollback")]
    SavingResources,
    /// What `agent_config::bridge` has found in the Bridge's report.
    #[error("{0}")]
    UnsafeReport(String),
}

/// The effects of an offer that nobody confirmed.
#[derive(Debug)]
pub(in crate::configs) struct Unconfirmed(pub(super) Vec<Effect>);

impl std::fmt::Display for Unconfirmed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut prefix = "held: ";
        for effect in self.0.iter().take(MAX_LISTED) {
            write!(f, "{prefix}{effect}")?;
            prefix = "; ";
        }
        Ok(())
    }
}
