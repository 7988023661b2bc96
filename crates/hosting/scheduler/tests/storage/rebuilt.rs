//! Projects that are derived from a host's state keep its containers, and the volumes that they use.

use std::collections::BTreeMap;

use host_proto::DesiredState;
use hosting_model::hosting::{Host, ProjectSnapshot};
use model::RunningTime;
use scheduler::running::{self as derived, HostState};
use scheduler::{HostInputs, desired_state};

use super::running;

fn state_of(project: &ProjectSnapshot, host: &Host) -> DesiredState {
    desired_state(&HostInputs {
        host,
        epoch: "e",
        generation: 1,
        projects: std::slice::from_ref(project),
        files: &BTreeMap::new(),
        registries: &[],
        unknown: 0,
    })
}

fn rebuild(host: &Host, state: &DesiredState) -> Result<ProjectSnapshot, derived::Underivable> {
    let pool = "10.208.0.0/12".parse().unwrap();
    Ok(derived::rebuild("shop", None, &[HostState { host, state }], pool, RunningTime(0))?.snapshot)
}

#[test]
fn a_rebuilt_project_gives_its_host_the_same_containers_and_volumes() {
    for service in
        ["web", "db data:/d", "db named:/d", "db external:/d bound:/b", "app ./uploads:/u /srv:/s tmpfs=/t"]
    {
        let fleet = running(&[service]);
        let host = &fleet.hosts[0].host;
        let before = state_of(&fleet.snapshot, host);
        let after = state_of(&rebuild(host, &before).unwrap(), host);
        assert_eq!(after.replicas, before.replicas, "{service}");
        assert_eq!(after.volumes, before.volumes, "{service}");
    }
}

#[test]
fn of_two_volumes_with_one_name_only_the_mounted_one_is_rebuilt() {
    let mut fleet = running(&["db data:/d"]);
    let stale = fleet.snapshot.clone();
    fleet.snapshot.volumes[0] = scheduler::restore::retired(&stale, &stale.volumes[0]);
    fleet.record(stale.volumes[0].spec.clone(), 0);
    let host = &fleet.hosts[0].host;
    let state = state_of(&fleet.snapshot, host);
    let rebuilt = rebuild(host, &state).unwrap();
    let [volume] = &rebuilt.volumes[..] else { panic!("{:?}", rebuilt.volumes) };
    assert_eq!(volume.id, fleet.snapshot.volumes[1].id);
    assert!(volume.spec.name.is_live_named("data"));

    let containers = derived::containers("shop", &[HostState { host, state: &state }]);
    assert!(derived::agrees_with(&fleet.snapshot, &containers));
    assert!(!derived::agrees_with(&stale, &containers), "a record from before the restore would be used");
}

#[test]
fn a_state_that_lacks_a_mounted_volume_is_refused() {
    let fleet = running(&["db data:/d"]);
    let host = &fleet.hosts[0].host;
    let state = DesiredState { volumes: Vec::new(), ..state_of(&fleet.snapshot, host) };
    assert_eq!(rebuild(host, &state).unwrap_err().to_string(), "the host's state has no valid volume");
}

#[test]
fn a_database_whose_dump_was_being_loaded_is_not_rebuilt_on_that_volume() {
    let mut fleet = running(&["db data:/d"]);
    fleet.snapshot.volumes[0].state.isolated = true;
    let host = &fleet.hosts[0].host;
    assert_eq!(rebuild(host, &state_of(&fleet.snapshot, host)).unwrap_err(), derived::Underivable::Restoring);
}
