//! Gets what `machine::choose` needs to pick a commit: the branch's history, and the checks of its commits.

use server_base::clock;

use super::SourceTask;
use crate::attempts::Attempts;
use crate::attempts::backlog::HISTORY_DEPTH;
use crate::attempts::machine::{self, Choice, Event};
use crate::git::{LogEntry, Tip};
use crate::{SyncError, SyncRequest};

pub(super) const UNKNOWN_FORGE: &str = "its forge is unknown; set the source again";

impl SourceTask {
    /// The commit to follow, in place of the branch's tip.
    pub(super) async fn choose(
        &self,
        mut tip: Tip,
        request: Option<&SyncRequest>,
        attempts: &mut Attempts,
    ) -> Result<Tip, String> {
        let (rules, now) = (self.source.rules(), clock::now());
        loop {
            match machine::choose(attempts, &tip.commit, request, &rules, now) {
                Choice::Follow(commit) => return Ok(Tip { commit, ..tip }),
                Choice::ReadHistory => {
                    let history = self.history(&tip).await?;
                    // The branch may have moved since the poll.
                    tip.commit.clone_from(&history.first().ok_or("the branch has no commit")?.commit);
                    let has_services = self.source.running.has_services;
                    machine::next(attempts, Event::Listed { history: &history, has_services }, &rules, now);
                }
                Choice::AskCi(commit) => {
                    let forge = self.forge.as_ref().ok_or(UNKNOWN_FORGE)?;
                    let required = rules.required_checks.unwrap_or_default();
                    let answer = forge.checks(&commit, &tip.branch, required).await;
                    machine::next(attempts, Event::Surveyed { commit: &commit, answer }, &rules, now);
                }
            }
        }
    }

    async fn history(&self, tip: &Tip) -> Result<Vec<LogEntry>, String> {
        match self.git()?.history(tip, HISTORY_DEPTH).await {
            // The history is too large, but the tip alone may not be.
            Err(SyncError::Permanent(_)) => {
                Ok(vec![LogEntry { commit: tip.commit.clone(), skips_ci: false }])
            }
            listed => listed.map_err(|error| error.to_string()),
        }
    }
}
