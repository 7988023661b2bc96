//! Plans files and secrets. They are written if missing or outdated, even from a cached state, and removed once neither
//! the state nor a container refers to them. A stopped container still needs its files to restart.

use std::collections::BTreeSet;

use host_proto::id::FileId;

use crate::action::Action;
use crate::actual::{FileStatus, Observed};
use crate::item::{Item, Phase};
use crate::plan::{HoldReason, Planner, Refusal, Step};

/// Plans writes for missing or outdated files.
pub(crate) fn write(planner: &mut Planner<'_>) {
    for file in &planner.desired.files {
        let item = Item::File(file.id.clone());
        let title = format!("{} {}", if file.secret { "secret" } else { "file" }, file.id);
        let observed = match &planner.actual.files {
            Observed::Unknown(reason) => {
                planner.hold(item, title, HoldReason::Unknown(reason.clone()));
                continue;
            }
            Observed::Known(observed) => observed.get(&file.id),
        };
        if observed == Some(&FileStatus::UpToDate) {
            continue;
        }
        if file.inline_b64.is_none() {
            planner.hold(item, title, HoldReason::Refused(Refusal::FileWithoutContent));
            continue;
        }
        let actions = vec![Action::WriteFile { file: file.id.clone() }];
        planner.step(Step { item, title, phase: Phase::Files, needs: Vec::new(), actions });
    }
}

/// Plans the removal of unreferenced files. They hold no user data, so they have no budget and pending removals are not
/// reported.
pub(crate) fn clean_up(planner: &mut Planner<'_>) {
    let Observed::Known(observed) = &planner.actual.files else { return };
    let Observed::Known(containers) = &planner.actual.containers else { return };
    if planner.removal_hold().is_some() {
        return;
    }
    let desired_ids: BTreeSet<&FileId> = planner.desired.files.iter().map(|file| &file.id).collect();
    for file in observed.keys().filter(|file| !desired_ids.contains(file)) {
        let users = containers.iter().filter(|container| container.files.contains(file));
        let Some(needs) = planner.removals_of(users) else { continue };
        let item = Item::File(file.clone());
        let title = format!("file {file}");
        let actions = vec![Action::RemoveFile { file: file.clone() }];
        planner.step(Step { item, title, phase: Phase::Cleanup, needs, actions });
    }
}
