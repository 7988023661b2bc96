//! Shorthands for the tests of every stack.

use crate::{MemoryTree, Options, Proposal, Stop};

pub(crate) fn try_detect(files: &[(&str, &str)]) -> Result<Proposal, Stop> {
    crate::detect(&MemoryTree::new(files), &Options::default())
}

#[track_caller]
pub(crate) fn propose(files: &[(&str, &str)]) -> Proposal {
    try_detect(files).unwrap()
}

/// The web command, as people see it.
#[track_caller]
pub(crate) fn web(proposal: &Proposal) -> String {
    proposal.app.web.as_ref().unwrap().command.to_string()
}
