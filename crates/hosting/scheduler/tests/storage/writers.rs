//! Tests of which services may write a volume, and on which host.

use std::collections::BTreeMap;

use host_proto::desired::ReplicaSpec;
use host_proto::inventory::Storage;
use host_proto::report::{ReplicaReport, ReplicaState};
use hosting_model::hosting::Phase;
use hosting_model::service::Order::{StartFirst, StopFirst};
use hosting_model::service::{VolumeName, VolumeSpec};
use model::RunningTime;
use scheduler::storage::{desired_order, rollback_conflict};
use scheduler::{Change, HostInputs, anonymous, desired_state, leftover};

use super::{NONE, neighbour, running, texts, volume};
use crate::Fleet;
use crate::controller::next_changes;

/// Returns the spec that h1 receives for db's replica.
fn desired(fleet: &Fleet) -> ReplicaSpec {
    let state = desired_state(&HostInputs {
        host: &fleet.hosts[0].host,
        epoch: "e",
        generation: 1,
        projects: std::slice::from_ref(&fleet.snapshot),
        files: &BTreeMap::new(),
        registries: &[],
        unknown: 0,
    });
    state.replicas.into_iter().find(|it| it.service == "db").unwrap()
}

/// Returns the exclusive mounts of db's replica, each followed by the services that may also write it.
fn exclusive(fleet: &Fleet) -> Vec<String> {
    let mounts = desired(fleet).sole_writer.into_iter().map(|(target, except)| {
        let services = fleet.snapshot.services.iter().filter(|it| except.contains(&it.id));
        services.fold(target, |line, it| format!("{line} {}", it.name))
    });
    mounts.collect()
}

/// The first replica reports a container with these anonymous volumes, by mount point.
fn report(fleet: &mut Fleet, volumes: &[(&str, &str)]) {
    let replica = &mut fleet.snapshot.replicas[0];
    let ids = (replica.id.clone(), replica.service_id.clone(), replica.release_id.clone());
    replica.report = Some(ReplicaReport {
        container_id: Some("c".to_owned()),
        anonymous_volumes: volumes.iter().map(|&(target, name)| (target.into(), name.into())).collect(),
        ..ReplicaReport::new(ids, "", ReplicaState::Running)
    });
}

#[test]
fn a_volume_has_one_writer_unless_the_files_share_it() {
    let cases: [(&[&str], _, &[&str]); 10] = [
        (&["db data:/d"], StopFirst, &["/d"]),
        (&["db data:/d", "web logs:/l data:/d:ro"], StopFirst, &["/d"]),
        (&["db data:/d", "web data:/d replicas=0"], StopFirst, &["/d"]),
        (&["db data:/d", "web data:/d one_shot"], StopFirst, &["/d web"]),
        (&["db data:/d", "web data:/d"], StopFirst, &["/d web"]),
        (&["db data:/d logs:/l", "web data:/d"], StopFirst, &["/d web", "/l"]),
        (&["db data:/d replicas=2"], StartFirst, &["/d db"]),
        (&["db data:/d share_volumes"], StartFirst, &[]),
        (&["db external:/d"], StopFirst, &[]),
        (&["db data:/d:ro ./app.conf:/c"], StartFirst, &[]),
    ];
    for (services, order, mounts) in cases {
        let fleet = running(services);
        assert_eq!(desired_order(&fleet.snapshot, fleet.release()), order, "{services:?}");
        assert_eq!(exclusive(&fleet), mounts, "{services:?}");
    }
}

#[test]
fn a_service_cannot_roll_back_onto_a_volume_that_has_passed_to_another() {
    let conflict = |target, db, pg| {
        let mut fleet = running(&[target]);
        let target = fleet.release().clone();
        fleet.set_current(db);
        fleet.set_current(pg);
        rollback_conflict(&fleet.snapshot, &fleet.snapshot.services[0], &target)
    };
    assert_eq!(
        conflict("db data:/d", "db", "pg data:/d").unwrap().to_string(),
        "db: release 2 writes to volume shop/data, which now belongs to pg; deploy the earlier files instead"
    );
    assert_eq!(conflict("db data:/d", "db", "pg new:/d"), None);
    assert_eq!(conflict("db data:/d", "db data:/d", "pg data:/d"), None);
    assert_eq!(conflict("db external:/d", "db", "pg external:/d"), None);
}

#[test]
fn a_foreign_writer_refuses_the_plan_unless_it_is_adopted_or_shares_on_purpose() {
    let in_use = "db: volume pg on h1 is in use by container old";
    let mut fleet = running(&[]).with_foreign("blog", Storage::volume("pg", None), false);
    let fix = "stop it first, take it over with muster adopt h1 blog, or declare the volume external";
    assert_eq!(
        texts(&fleet.review(&["db named:/d"], 0, &[]).refusals),
        [format!("{in_use}; {fix} if both are meant to write to it")]
    );
    let shared = fleet.review(&["db external:/d"], 0, &[]);
    assert_eq!(shared.refusals, []);
    assert_eq!(texts(&shared.warnings), [format!("{in_use}; both will write to it")]);
    for (adopted, refusals) in [("c1", 0), ("c2", 1)] {
        fleet.snapshot.adoption = Some(fleet.adoption(0, "blog", Some(adopted)));
        assert_eq!(fleet.review(&["db named:/d"], 0, &[]).refusals.len(), refusals);
    }
}

#[test]
fn a_private_volume_is_known_by_its_docker_name_on_its_host() {
    let db = ["db logs:/l data:/d"];
    let fleet = running(&db);
    let name = scheduler::desired::engine_volume_name(&fleet.snapshot, &fleet.snapshot.volumes[1]);
    let mut fleet = fleet.with_foreign("blog", Storage::volume(&name, None), false);
    assert_eq!(fleet.review(&db, 0, &[]).refusals.len(), 1);
    fleet.snapshot.volumes[1].pending_deletion = true;
    assert_eq!(fleet.review(&db, 0, &[]).refusals, []);
}

#[test]
fn a_writer_in_another_project_counts_while_it_runs_on_the_same_host() {
    for (ours, theirs, host, phase, refusals_and_warnings) in [
        ("db named:/d", "web named:/d", 0, Phase::Serving, (1, 0)),
        ("db named:/d", "web named:/d", 1, Phase::Serving, (0, 0)),
        ("db named:/d", "web named:/d", 0, Phase::Removing, (0, 0)),
        ("db named:/d", "web named:/d one_shot", 0, Phase::Serving, (0, 0)),
        ("db named:/d", "web external:/d", 0, Phase::Serving, (0, 1)),
        ("db external:/d", "web named:/d", 0, Phase::Serving, (0, 1)),
        ("db /srv/pg:/d", "db bound:/d", 0, Phase::Serving, (1, 0)),
        ("db bound:/d", "db /srv/pg:/d", 0, Phase::Serving, (1, 0)),
        ("db /srv/pg:/d", "web /srv/pg:/d", 0, Phase::Serving, (0, 0)),
    ] {
        let mut wiki = neighbour(theirs);
        wiki.replicas[0].phase = phase;
        let findings = running(&[]).review(&[ours], host, &[wiki]);
        assert_eq!(
            (findings.refusals.len(), findings.warnings.len()),
            refusals_and_warnings,
            "{ours}: {findings:?}"
        );
    }
}

#[test]
fn a_service_goes_to_the_one_host_that_has_its_named_volume() {
    let mut fleet = running(&[]);
    fleet.set_current("db named:/d");
    fleet.inventory(1).volumes.insert("pg".to_owned());
    assert_eq!(fleet.added(), ["h2"]);
    fleet.inventory(0).volumes.insert("pg".to_owned());
    assert_eq!(fleet.added(), NONE);
    fleet.record(VolumeSpec { name: VolumeName::live("deleted"), ..volume("named") }, 0);
    fleet.snapshot.volumes[0].pending_deletion = true;
    assert_eq!(fleet.added(), ["h2"]);
}

#[test]
fn a_service_follows_the_host_path_that_another_service_writes() {
    let mut fleet = running(&["db /srv/pg:/d", "api", "web /srv/pg:/d"]);
    fleet.snapshot.replicas.remove(0);
    fleet.hosts.iter_mut().for_each(|it| it.host.allowed_paths = vec!["/srv".to_owned()]);
    fleet.snapshot.replicas[1].host_id = fleet.hosts[1].host.id.clone();
    assert_eq!(fleet.next(&[]).as_ref(), Some(&fleet.hosts[1].host.id));
}

#[test]
fn volume_created_for_another_host_is_reported_but_not_adopted() {
    let mut fleet = running(&[]);
    let mut volumes = crate::with_leftovers(fleet.hosts[0].clone(), &[7]).leftover_volumes.unwrap();
    assert_eq!(leftover::from_other_host("shop", "data", &volumes), None);
    volumes[0].host_id = Some(fleet.hosts[1].host.id.clone());
    assert_eq!(leftover::from_other_host("shop", "data", &volumes), volumes.first());
    assert_eq!(leftover::from_other_host("shop", "logs", &volumes), None);
    fleet.hosts[0].leftover_volumes = Some(volumes);
    assert!(matches!(
        leftover::find_leftover(&fleet.snapshot, "data", &fleet.hosts),
        leftover::Leftover::Absent
    ));
}

#[test]
fn a_replica_inherits_the_anonymous_volumes_on_its_host_and_writes_them_alone() {
    let mut fleet = running(&["db data:/d"]).with_anonymous(0);
    assert_eq!(desired(&fleet).inherited_volumes, [("/cache".to_owned(), "abc".to_owned())].into());
    assert_eq!(exclusive(&fleet), ["/cache", "/d"]);
    fleet.snapshot.volumes[1].pending_deletion = true;
    assert_eq!(exclusive(&fleet), ["/d"]);
    assert_eq!(exclusive(&running(&["db"]).with_anonymous(1)), NONE);
    assert_eq!(exclusive(&running(&["db external:/cache"]).with_anonymous(0)), NONE);
}

#[test]
fn a_reported_anonymous_volume_is_recorded_once() {
    for (host, pending_deletion, reported, expected) in [
        (0, false, ("/cache", "abc"), None),
        (0, true, ("/cache", "abc"), None),
        (0, false, ("/cache", "def"), None),
        (0, true, ("/cache", "def"), Some("db-1:/cache")),
        (0, false, ("/logs", "def"), Some("db-1:/logs")),
        (1, false, ("/cache", "abc"), Some("db-1:/cache")),
    ] {
        let mut fleet = running(&["db"]).with_anonymous(host);
        fleet.snapshot.volumes[0].pending_deletion = pending_deletion;
        report(&mut fleet, &[reported]);
        let changes = next_changes(&fleet.snapshot, &fleet.hosts, RunningTime(1_000));
        let recorded = changes.iter().find_map(|it| match it {
            Change::RecordVolume { spec, .. } => {
                Some((spec.name.as_live()?, spec.engine_name.as_ref()?.1.as_str()))
            }
            _ => None,
        });
        assert_eq!(
            recorded,
            expected.map(|name| (name, reported.1)),
            "{host} {pending_deletion} {reported:?}"
        );
    }
}

#[test]
fn a_running_replica_decides_where_its_anonymous_volumes_are() {
    let mut fleet = running(&["db"]).with_anonymous(1);
    let volume_state = |Fleet { snapshot, hosts }: &Fleet| {
        let db = &snapshot.services[0];
        assert_eq!(anonymous::volume_host(snapshot, db, 2), None);
        let volume_host =
            hosts.iter().position(|it| Some(&it.host.id) == anonymous::volume_host(snapshot, db, 1));
        (
            volume_host,
            anonymous::in_use(snapshot, db),
            anonymous::is_mounted(snapshot, &snapshot.volumes[0].spec),
        )
    };
    assert_eq!(volume_state(&fleet), (Some(1), false, false));
    report(&mut fleet, &[("/cache", "abc")]);
    assert_eq!(volume_state(&fleet), (Some(0), true, true));
    report(&mut fleet, &[]);
    assert_eq!(volume_state(&fleet), (None, false, false));
    fleet.snapshot.replicas[0].phase = Phase::Removing;
    assert_eq!(volume_state(&fleet), (Some(1), true, false));
}

#[test]
fn several_replicas_write_the_same_data_only_if_the_file_says_so_or_they_already_do() {
    for (before, after, refusals) in [
        (&["db data:/d"][..], "db data:/d replicas=2", 1),
        (&[], "db data:/d replicas=2", 1),
        (&["db data:/d replicas=0"], "db data:/d replicas=2", 1),
        (&["db external:/d"], "db external:/d replicas=2", 1),
        (&["db /srv/pg:/d"], "db /srv/pg:/d replicas=2", 1),
        (&["db ./data:/d"], "db ./data:/d replicas=2", 1),
        (&["db logs:/l replicas=2"], "db logs:/l data:/d replicas=2", 1),
        (&["db data:/d replicas=2"], "db data:/d replicas=3", 0),
        (&["db data:/d"], "db data:/d replicas=2 share_volumes", 0),
        (&[], "db data:/d:ro ./site:/www ./app.conf:/c /run/app.sock:/s replicas=2", 0),
    ] {
        let findings = texts(&running(before).review(&[after], 0, &[]).refusals);
        assert_eq!(findings.len(), refusals, "{before:?} to {after}: {findings:?}");
        assert!(
            findings
                .iter()
                .all(|it| it.contains("2 replicas would write to") && it.contains("share_volumes"))
        );
    }
}

#[test]
fn a_release_returns_to_the_anonymous_volume_that_a_named_one_hid() {
    let mut fleet = running(&["db data:/data"]);
    fleet.record(VolumeSpec::named("db-1:/data"), 1);
    report(&mut fleet, &[]);
    let required = |text| {
        let (service, release) = fleet.parse(text);
        anonymous::required_host(&fleet.snapshot, &service, 1, &release).cloned()
    };
    assert_eq!(required("db"), Some(fleet.hosts[1].host.id.clone()));
    assert_eq!(required("db data:/data"), None);
    assert_eq!(anonymous::successor(&fleet.snapshot, "db-1:/data").as_deref(), Some("data"));
    assert_eq!(anonymous::successor(&fleet.snapshot, "db-1:/cache"), None);
}

#[test]
fn a_dump_does_not_cover_a_volume_in_which_an_app_has_files() {
    for (database, other, is_shared) in [
        ("postgres ./all:/var/lib/postgresql", "app ./all:/home/app/data", true),
        ("redis all:/data", "app all:/data", true),
        ("redis all:/data", "app all:/data:ro", false),
        ("postgres all:/var/lib/postgresql/data", "app all:/data", false),
        ("postgres all:/var/lib/postgresql", "walg all:/var/lib/postgresql", false),
        ("postgres all:/var/lib/postgresql", "chown all:/data one_shot", false),
        ("postgres all:/var/lib/postgresql", "duplicati all:/backup/db", false),
    ] {
        let snapshot = running(&[database, other]).snapshot;
        let volume = database.split([' ', ':']).nth(1).unwrap();
        assert_eq!(scheduler::storage::database_in(&snapshot, volume).is_none(), is_shared, "{other}");
        let beside = scheduler::storage::service_beside_database(&snapshot, volume);
        assert_eq!(beside, is_shared.then_some("app"), "{other}");
    }
}
