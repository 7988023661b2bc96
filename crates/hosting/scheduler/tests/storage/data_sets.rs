//! Data sets: how they are recorded, continued and given up, and which services leave a dead host.

use host_proto::id::VolumeId;
use host_proto::inventory::{DataSetReport, DataSetState};
use model::RunningTime;
use scheduler::evacuation::{Division, NeededData, StayCause, divide, leave};
use scheduler::restore::{self, OtherVolumes, VolumeSwitch};
use scheduler::storage::data_sets::{LatestBackup, newly_proven};
use scheduler::storage::restore_tests::TestedBackups;
use scheduler::storage::{VolumeHost, conditions};
use scheduler::{Presence, moves};

use super::running;
use crate::Fleet;

/// Stops the services, and has h1 report on the last volume.
fn reporting(mut fleet: Fleet, state: DataSetState) -> Fleet {
    fleet.snapshot.replicas.clear();
    let volume = fleet.snapshot.volumes.last().unwrap();
    let report = DataSetReport { volume_id: volume.id.clone(), data_set: volume.data_set(), state };
    fleet.inventory(0).data_sets = vec![report];
    fleet
}

#[test]
fn a_data_set_is_recorded_once_and_its_proof_does_not_count_for_the_next() {
    let mut fleet = reporting(running(&["db data:/d"]), DataSetState::Present);
    let first = fleet.snapshot.volumes[0].data_set();
    fleet.snapshot.volumes = newly_proven(&fleet.snapshot, &fleet.hosts);
    assert_eq!(fleet.snapshot.volumes[0].state.data_set.as_ref(), Some(&first));
    assert!(newly_proven(&fleet.snapshot, &fleet.hosts).is_empty());

    fleet.snapshot.volumes[0] = fleet.snapshot.volumes[0].clone().with_new_data_set();
    assert_ne!(fleet.snapshot.volumes[0].data_set(), first);
    assert!(newly_proven(&fleet.snapshot, &fleet.hosts).is_empty());
}

#[test]
fn a_relative_bind_mount_begins_a_data_set_with_its_volume_and_a_restore_continues_the_old_one() {
    let mut fleet = running(&["app ./uploads:/u"]);
    let uploads = |fleet: &Fleet| {
        scheduler::storage::directories::with_directories(&fleet.snapshot).volumes[1].data_set()
    };
    let first = uploads(&fleet);
    fleet.snapshot.volumes[0] = fleet.snapshot.volumes[0].clone().with_new_data_set();
    assert_ne!(uploads(&fleet), first);
    fleet.snapshot.volumes[0].state.restored_directories.insert("./uploads".to_owned(), first.clone());
    assert_eq!(uploads(&fleet), first);
}

#[test]
fn a_move_continues_the_data_set() {
    let fleet = running(&["db data:/d"]);
    let old = &fleet.snapshot.volumes[0];
    let copy = moves::staged(
        &fleet.snapshot,
        old,
        "vol_2".parse().unwrap(),
        &fleet.hosts[1].host.id,
        RunningTime(0),
    );
    assert_eq!(moves::promoted(&copy, old).state.data_set, Some(old.data_set()));
}

#[test]
fn only_a_plan_that_names_the_loss_begins_another_data_set() {
    for (service, fleet, state, line) in [
        ("db named:/d", running(&["db named:/d"]), DataSetState::Substituted, "replaced outside Muster"),
        ("db", running(&["db"]).with_anonymous(0), DataSetState::Missing, "no longer exists on h1"),
    ] {
        let fleet = reporting(fleet, state);
        assert!(fleet.destructive(&[service]).concat().contains(line), "{service}");
        assert_ne!(
            fleet.review(&[service], 0, &[]).recreated[0].data_set(),
            fleet.snapshot.volumes[0].data_set()
        );
        assert!(reporting(fleet, DataSetState::Present).review(&[service], 0, &[]).recreated.is_empty());
    }
}

#[test]
fn the_condition_of_missing_data_names_its_backup_and_that_backups_age() {
    let fleet = reporting(running(&["db data:/d"]), DataSetState::Missing);
    let view = fleet.hosts[0].clone();
    let hosts = [VolumeHost {
        host: view.host,
        presence: Presence::Online,
        engine_down: false,
        inventory: view.inventory,
    }];
    let backup = LatestBackup { id: "bak_1".to_owned(), restores_to: RunningTime(0) };
    for (latest, ending, command) in [
        (Some(backup), "bak_1, is less than 11 min old.", "muster backups restore bak_1"),
        (None, "no backup of that data.", "muster services restart shop/db"),
    ] {
        let found = conditions(
            &fleet.snapshot,
            &hosts,
            &[],
            |_| TestedBackups::default(),
            |_| latest.clone(),
            RunningTime(630_000),
        );
        let present = &found[0].subject.conditions[0];
        assert!(present.message.ends_with(ending), "{present:?}");
        assert_eq!(present.next_step.as_deref(), Some(command));
    }
    // Once a restore has replaced the volume, its loss raises no alert.
    let mut restored = fleet.snapshot.clone();
    restored.volumes[0] = scheduler::restore::retired(&fleet.snapshot, &fleet.snapshot.volumes[0]);
    let found = conditions(&restored, &hosts, &[], |_| TestedBackups::default(), |_| None, RunningTime(0));
    assert_eq!(found[0].subject.problems().count(), 0);
}

fn after_h1_died(fleet: &mut Fleet, restorable: &[&str], without_backup: &[&str]) -> Division {
    fleet.hosts[0].presence = Presence::Offline;
    let data = NeededData {
        restorable: restorable.iter().map(ToString::to_string).collect(),
        without_backup: without_backup.iter().map(ToString::to_string).collect(),
    };
    divide(&fleet.snapshot, &fleet.hosts[0].host.id, &fleet.hosts, &data)
}

#[test]
fn a_service_stays_on_a_dead_host_with_data_that_has_no_backup_and_so_do_those_that_share_with_it() {
    let mut fleet = running(&[
        "db data:/d",
        "app uploads:/u files:/f",
        "reader files:/f:ro",
        "pinned host=h1",
        "logs global",
        "web",
    ]);
    let division = after_h1_died(&mut fleet, &["data", "files"], &["uploads"]);
    assert_eq!(Vec::from_iter(division.leaving), ["db", "web"]);
    let causes: Vec<_> = division.staying.into_values().collect();
    assert!(
        matches!(causes[..], [StayCause::NoBackup { .. }, StayCause::Named { .. }, StayCause::Shares { .. }]),
        "{causes:?}"
    );
}

#[test]
fn a_dead_hosts_backup_never_replaces_a_copy_that_is_in_use_elsewhere() {
    let mut fleet = running(&["db data:/d"]);
    fleet.record(fleet.snapshot.volumes[0].spec.clone(), 1);
    fleet.snapshot.volumes.last_mut().unwrap().state = fleet.snapshot.volumes[0].state.clone();
    assert!(matches!(
        after_h1_died(&mut fleet, &["data"], &[]).staying["db"],
        StayCause::SeveralCopies { .. }
    ));
}

#[test]
fn services_leave_a_dead_host_without_deleting_anything_or_touching_those_that_stay() {
    let mut fleet = running(&["cache named:/c ./tmp:/t", "db data:/d ./logs:/l"]);
    // The fixture records the volume of relative bind mounts once for each service.
    fleet.snapshot.volumes.pop();
    let mut switch = VolumeSwitch::default();
    leave(&fleet.snapshot, &fleet.hosts[0].host.id, &["cache".to_owned()].into(), &mut switch);
    assert_eq!(switch.forget, [fleet.snapshot.replicas[0].id.clone()]);
    let [kept] = &switch.volumes[..] else { panic!("{switch:?}") };
    assert!(kept.spec.name.is_replaced() && kept.spec.name.base == "named");
    assert!(switch.claimed[0].state.claims.is_empty());

    // A live volume would keep the services from ever moving back.
    let both = ["cache".to_owned(), "db".to_owned()].into();
    leave(&fleet.snapshot, &fleet.hosts[0].host.id, &both, &mut switch);
    assert_eq!(switch.volumes.len(), 3);
    assert!(switch.claimed.is_empty());
}

#[test]
fn only_uploaded_configuration_needs_no_backup_to_reach_another_host() {
    let fleet = running(&["app ./app.conf:/c ./site:/s ./uploads:/u"]);
    let found = ["./app.conf", "./site", "./uploads"]
        .map(|name| scheduler::restore::is_sent_again(&fleet.snapshot, name));
    assert_eq!(found, [true, false, false]);
}

#[test]
fn the_uploaded_scripts_of_a_database_are_sent_again_although_they_are_writable() {
    for (source, target) in
        [("./app.conf", "/docker-entrypoint-initdb.d/init.sh"), ("./site", "/docker-entrypoint-initdb.d")]
    {
        let service = format!("db image=postgres:17 data:/var/lib/postgresql/data {source}:{target}");
        assert!(restore::is_sent_again(&running(&[&service]).snapshot, source), "{target}");
    }
}

#[test]
fn a_plan_that_gives_up_one_directory_names_every_other_in_its_volume() {
    let mut fleet = running(&["app ./uploads:/u", "db ./pgdata:/d"]);
    fleet.snapshot.volumes.pop();
    let fleet = reporting(fleet, DataSetState::Missing);
    for changes in [&["app ./uploads:/u"][..], &["app ./uploads:/u", "db ./pgdata:/d"]] {
        let lines = fleet.destructive(changes).concat();
        assert_eq!(lines.matches("db (`./pgdata`) starts on a new, empty directory").count(), 1, "{lines}");
    }
}

#[test]
fn a_services_former_name_does_not_tie_its_directory_to_a_dead_host() {
    let mut fleet = running(&["app ./uploads:/u", "db ./logs:/l"]);
    fleet.snapshot.volumes.pop();
    fleet.hosts[0].presence = Presence::Offline;
    std::sync::Arc::make_mut(&mut fleet.hosts[1].host.facts).docker.as_mut().unwrap().host_access =
        Some(false);
    let claim = |service: &str, path: &str| (service.to_owned(), path.to_owned());
    let claims = &mut fleet.snapshot.volumes[0].state.claims;
    let uploads = claims.first().unwrap().1.clone();
    claims.extend([claim("web", &uploads), claim("web", "other")]);
    let (snapshot, hosts) = (&fleet.snapshot, &fleet.hosts);

    let id = VolumeId::generate(1, [9; 10]);
    let staged = restore::staged(snapshot, "./uploads", id, hosts[1].host.id.clone(), RunningTime(0));
    let restored = restore::switch(snapshot, hosts, &hosts[1], &[staged], OtherVolumes::Refuse).unwrap();
    let mut emptied = VolumeSwitch::default();
    leave(snapshot, &hosts[0].host.id, &["app".to_owned()].into(), &mut emptied);
    for switch in [restored, emptied] {
        assert_eq!(switch.claimed[0].state.claims, [claim("web", "other")].into());
    }
}

#[test]
fn a_service_that_reads_the_parent_of_a_restored_directory_leaves_a_dead_host_with_it() {
    let mut fleet = running(&["app ./site/data:/data", "web ./site:/s:ro"]);
    let of_web = fleet.snapshot.volumes.pop().unwrap().state.claims;
    fleet.snapshot.volumes[0].state.claims.extend(of_web);
    fleet.hosts[0].presence = Presence::Offline;
    std::sync::Arc::make_mut(&mut fleet.hosts[1].host.facts).docker.as_mut().unwrap().host_access =
        Some(false);
    let (snapshot, hosts) = (&fleet.snapshot, &fleet.hosts);

    let id = VolumeId::generate(1, [9; 10]);
    let staged = restore::staged(snapshot, "./site/data", id, hosts[1].host.id.clone(), RunningTime(0));
    let switch = restore::switch(snapshot, hosts, &hosts[1], &[staged], OtherVolumes::Refuse).unwrap();
    assert_eq!(Vec::from_iter(&switch.services), ["app", "web"]);
    assert!(switch.claimed[0].state.claims.is_empty());
}
