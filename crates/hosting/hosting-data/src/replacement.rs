//! The one way to replace the data of volumes: fill new ones, verify them, switch, ask for the verdict, and then revert
//! or dispose. [`machine`] decides, [`edit`] changes the volumes, and [`runner`] joins them to the database.
//!
//! A [`Replacement`] only chooses a [`Config`], observes, and moves the bytes. There are two: restores read backups, and
//! also serve undos, major upgrades, copies and recoveries; moves read a live volume.

mod edit;
mod machine;
mod runner;
#[cfg(test)]
pub(crate) mod tests;

pub(crate) use edit::{Edit, Volumes, replace};
pub(crate) use machine::{
    Cancellation, Config, Disposal, Ending, Facts, History, InUse, Interruption, Judge, Method, NewVolumes,
    Progress, Stage, Waiting,
};
pub(crate) use runner::{Began, Replacement, Side, StepError, commit, history, notify, step, verdict};
