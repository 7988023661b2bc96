//! What a deployment keeps for an undo when it supersedes another.

use std::collections::{BTreeMap, BTreeSet};

use hosting_model::hosting::{DataStage, DataSteps, Reading};
use model::RunningTime;
use scheduler::data_steps::{DataInputs, plan};

use super::effects::start_deployment;
use super::running;
use crate::Fleet;

fn steps_for(fleet: &Fleet, text: &str) -> DataSteps {
    let (service, release) = fleet.parse(text);
    let inputs = DataInputs {
        snapshot: &fleet.snapshot,
        targets: &[(&service, &release)],
        deployed: &BTreeSet::new(),
        scheduled: &BTreeSet::new(),
        latest: &BTreeMap::new(),
    };
    plan(&inputs, DataSteps::default()).steps
}

#[test]
fn a_deployment_inherits_finished_data_steps_and_repeats_abandoned_ones() {
    let taken_at = Some(RunningTime(1));
    for (before, backup, expected) in [
        (Reading::NotBegun, None, DataStage::Inspecting),
        (Reading::Read(Default::default()), None, DataStage::Inspecting),
        (Reading::Read(Default::default()), taken_at, DataStage::Done),
    ] {
        let mut fleet = running(&["app data:/d"]);
        let mut ended = steps_for(&fleet, "app data:/d image=app:2").at(DataStage::Done);
        ended.schemas[0].before = before;
        ended.backups[0].taken_at = backup;
        start_deployment(&mut fleet, 1, "app data:/d image=app:2");
        fleet.snapshot.deployment.as_mut().unwrap().data = ended;

        let steps = steps_for(&fleet, "app data:/d image=app:3");
        let backups: Vec<_> = steps.backups.iter().map(|linked| linked.taken_at).collect();
        assert_eq!((steps.stage, backups), (expected, vec![backup]));
    }
}
