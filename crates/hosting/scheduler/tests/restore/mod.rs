//! The switch to a restored volume.

use std::collections::BTreeMap;

use host_proto::desired::VolumeOrigin;
use host_proto::id::VolumeId;
use hosting_model::hosting::{Adoption, HostMode, Phase, VolumePlacement};
use hosting_model::service::VolumeName;
use model::RunningTime;
use scheduler::Presence;
use scheduler::adoption::unknown_to_compose;
use scheduler::desired::engine_volume_name;
use scheduler::restore::{OtherVolumes, VolumeSwitch, staged, switch};

use crate::{Fleet, host, with_volume};

/// One replica on h1, with the volume `data`.
fn running() -> Fleet {
    let mut fleet = with_volume(vec![host(1, None), host(2, None)]);
    fleet.add_serving_replica(1, &fleet.release().id.clone(), 0);
    let spec = fleet.release().spec.shared.volumes[0].clone();
    fleet.snapshot.volumes.push(VolumePlacement { spec, ..new_volume(&fleet, "data", 0, 1) });
    fleet
}

fn new_volume(fleet: &Fleet, name: &str, host: usize, seed: u8) -> VolumePlacement {
    staged(
        &fleet.snapshot,
        name,
        VolumeId::generate(1, [seed; 10]),
        fleet.hosts[host].host.id.clone(),
        RunningTime(0),
    )
}

fn plan(fleet: &Fleet, name: &str, empty_volumes: bool) -> Result<VolumeSwitch, String> {
    switch(
        &fleet.snapshot,
        &fleet.hosts,
        &fleet.hosts[1],
        &[new_volume(fleet, name, 1, 2)],
        OtherVolumes::from_flag(empty_volumes),
    )
    .map_err(|refusal| refusal.to_string())
}

#[test]
fn a_stranded_service_follows_its_restored_volume_and_both_volumes_keep_their_engine_names() {
    let mut fleet = running();
    fleet.hosts[0].presence = Presence::Offline;
    let names = |volumes: &[VolumePlacement]| {
        volumes.iter().map(|it| engine_volume_name(&fleet.snapshot, it)).collect::<Vec<_>>()
    };
    let plan = plan(&fleet, "data", false).unwrap();
    assert_eq!(
        names(&plan.volumes),
        names(&[new_volume(&fleet, "data", 1, 2), fleet.snapshot.volumes[0].clone()])
    );
    assert!(plan.volumes.iter().all(|it| !it.pending_deletion));
    assert_eq!((plan.forget, plan.remove), (vec![fleet.snapshot.replicas[0].id.clone()], vec![]));
    fleet.snapshot.volumes = plan.volumes;
    fleet.snapshot.replicas = Vec::new();
    assert_eq!(fleet.added(), ["h2"]);
}

#[test]
fn only_a_listening_replica_of_the_release_that_loaded_its_volume_needs_no_uptime() {
    use host_proto::report::{ReplicaReport, ReplicaState};
    use scheduler::verdict::{Evidence, Verdict};
    for (is_loaded, socket, restarts, expected) in [
        (true, "0.0.0.0:5432", 0, true),
        (false, "0.0.0.0:5432", 0, false),
        (true, "127.0.0.1:5432", 0, false),
        (true, "0.0.0.0:5432", 1, false),
    ] {
        let mut fleet = running();
        fleet.snapshot.deployment = None;
        let mut replica = fleet.snapshot.replicas[0].clone();
        fleet.snapshot.volumes[0].state.loaded_release = is_loaded.then(|| replica.release_id.clone());
        let ids = (replica.id.clone(), replica.service_id.clone(), replica.release_id.clone());
        let listeners = [socket.parse().unwrap()].into();
        replica.report =
            Some(ReplicaReport { restarts, listeners, ..ReplicaReport::new(ids, "", ReplicaState::Running) });
        assert_eq!(scheduler::restore::is_proven_ready(&fleet.snapshot, &replica), expected);
        let verdict = Evidence::of(&fleet.snapshot, replica.state_since()).newcomer(&replica);
        assert_eq!(matches!(verdict, Verdict::Works), expected, "{verdict:?}");
    }
}

#[test]
fn leaving_an_adopted_project_after_a_restore_names_the_volume_with_the_current_data() {
    let mut fleet = running();
    fleet.snapshot.volumes[0].spec.engine_name = Some((VolumeOrigin::Named, "wiki_data".to_owned()));
    fleet.snapshot.adoption = Some(Adoption {
        host_id: fleet.hosts[0].host.id.clone(),
        compose_project: "wiki".to_owned(),
        directory: String::new(),
        paths: BTreeMap::new(),
        pending: None,
    });
    assert_eq!(unknown_to_compose(&fleet.snapshot, &fleet.snapshot.volumes[0]), None);
    fleet.snapshot.volumes = plan(&fleet, "data", false).unwrap().volumes;
    let [restored, replaced] = [0, 1].map(|index| &fleet.snapshot.volumes[index]);
    let warning = unknown_to_compose(&fleet.snapshot, restored).unwrap().to_string();
    assert!(warning.contains(&engine_volume_name(&fleet.snapshot, restored)), "{warning}");
    assert_eq!(unknown_to_compose(&fleet.snapshot, replaced), None);
}

#[test]
fn replica_on_online_host_is_removed_not_abandoned() {
    let mut fleet = running();
    let plan = plan(&fleet, "data", false).unwrap();
    assert_eq!((plan.forget, plan.remove), (vec![], vec![fleet.snapshot.replicas[0].id.clone()]));
    fleet.snapshot.volumes = plan.volumes;
    fleet.snapshot.replicas[0].phase = Phase::Removing;
    assert_eq!(fleet.added(), ["h2"]);
}

#[test]
fn a_restore_is_refused_if_it_would_drop_data_or_the_service_could_not_run() {
    let mut fleet = running();
    assert!(plan(&fleet, "other", false).unwrap_err().contains("has no volume other"));
    let mut anonymous = new_volume(&fleet, "", 0, 3);
    anonymous.spec.name = VolumeName::live("web-1:/cache");
    fleet.snapshot.volumes.push(anonymous);
    assert!(plan(&fleet, "data", false).unwrap_err().contains("also uses volume web-1:/cache"));
    let names: Vec<_> =
        plan(&fleet, "data", true).unwrap().volumes.into_iter().map(|it| it.spec.name.to_string()).collect();
    assert_eq!(names, ["data", "replaced:data", "replaced:web-1:/cache"]);
    fleet.hosts[1].host.mode = HostMode::Cordoned;
    assert!(plan(&fleet, "data", true).unwrap_err().contains("h2 is cordoned"));
}
