//! The one way to replace the data of volumes: fill new ones, verify them, switch, ask for the verdict, and then revert
//! or dispose. [`machine`] decides, [`edit`] changes the volumes, and [`runner`] joins them to the database.
//!
//! A [`Replacement`] only chooses a [`Config`], observes, and moves the bytes. There are two: restores read backups, and
//! also serve undos, major upgrades, copies and recoveries; moves read a live volume.

mod edit;
mod history;
mod machine;
mod runner;
#[cfg(test)]
pub(crate) mod tests;

pub(crate) use edit::{Edit, Volumes, replace};
pub(crate) use history::{Began, history, legacy_restore};
pub(crate) use machine::{
    Cancellation, Config, Disposal, Ending, Facts, History, InUse, Interruption, Judge, Method, NewVolumes,
    Progress, Stage, Waiting,
};
pub(crate) use runner::{Replacement, Side, StepError, commit, services, step, verdict};
