//! The effects of a change, as plans print them and as the guard sees them on a host.

use hosting_model::hosting::{
    Deployment, DeploymentId, DeploymentItem, DeploymentState, Effect, ItemOutcome, Phase, ProjectSnapshot,
};
use model::RunningTime;
use scheduler::storage::effects;

use super::{NONE, running};
use crate::Fleet;

/// The effects on h1 of going from `before` to the fleet's present records.
fn on_host(before: &ProjectSnapshot, fleet: &Fleet) -> Vec<Effect> {
    let host = &fleet.hosts[0].host.id;
    effects(&before.part_on(host), Some(&fleet.snapshot), Some(host)).into_keys().collect()
}

/// Starts the deployment `id` of one service, in place of any other.
pub(super) fn start_deployment(fleet: &mut Fleet, id: i64, text: &str) {
    let (service, release) = fleet.parse(text);
    let item = DeploymentItem {
        service_id: service.id,
        service_name: service.name,
        from: service.current,
        to: Some(release.id.clone()),
        outcome: ItemOutcome::Waiting,
        canary: Vec::new(),
        replaces: None,
    };
    fleet.snapshot.releases.insert(release.id.clone(), release);
    fleet.snapshot.deployment = Some(Deployment {
        id: DeploymentId(id),
        project_id: service.project_id,
        state: DeploymentState::Running,
        stage: Default::default(),
        failure: None,
        aborted: false,
        items: vec![item],
        created_by: String::new(),
        message: String::new(),
        created_at: RunningTime(0),
        finished_at: None,
        watch: Default::default(),
        data: Default::default(),
    });
}

#[test]
fn a_host_that_missed_the_end_of_a_deployment_sees_only_the_effects_of_the_next_plan() {
    for (first, second, third, count) in [
        ("db data:/d", "db data:/d replicas=2 share_volumes", "db data:/d replicas=2", 0),
        ("db data:/d", "db data:/d more:/m", "db data:/d", 1),
    ] {
        let mut fleet = running(&[first]);
        start_deployment(&mut fleet, 1, second);
        let sent = fleet.snapshot.clone();
        fleet.snapshot.services[0].current = fleet.snapshot.deployment.take().unwrap().items.remove(0).to;
        let planned = fleet.review(&[third], 0, &[]).effects;
        assert_eq!(planned.len(), count, "{second} to {third}");
        start_deployment(&mut fleet, 2, third);
        assert_eq!(on_host(&sent, &fleet), planned, "{second} to {third}");
    }
}

#[test]
fn a_deployment_that_never_finished_does_not_excuse_the_next_one() {
    let mut fleet = running(&["db data:/d"]);
    start_deployment(&mut fleet, 1, "db data:/d replicas=2 share_volumes");
    let sent = fleet.snapshot.clone();
    start_deployment(&mut fleet, 2, "db data:/d replicas=2");
    assert_eq!(on_host(&sent, &fleet), [Effect::SecondReplica(sent.services[0].id.clone(), "/d".to_owned())]);
}

#[test]
fn every_path_that_loses_its_data_is_named_by_the_plan_and_seen_by_the_guard() {
    let cases: [(&str, &str, &[&str]); 10] = [
        (
            "db data:/d tmpfs=/t",
            "db data:/d tmpfs=/t tmpfs=/d/wal",
            &["db: a new mount hides the data of `data` at /d/wal"],
        ),
        (
            "db data:/pg/data",
            "db data:/pg",
            &["db mounts `data` at /pg instead of /pg/data, so /pg/data loses its data"],
        ),
        (
            "db /srv/pg:/d",
            "db /srv/pg:/e",
            &["db mounts `/srv/pg` at /e instead of /d, so /d loses its data"],
        ),
        ("db data:/d", "db tmpfs=/d", &["db mounts `tmpfs` at /d instead of `data`"]),
        ("db data:/d", "db data:/d subpath=pg", &["db mounts `data/pg` at /d instead of `data`"]),
        ("db data:/d", "db data:/d tmpfs=/d/wal", &["db: a new mount hides the data of `data` at /d/wal"]),
        ("db /srv/pg:/d", "db external:/d", &["db mounts `external` at /d instead of `/srv/pg`"]),
        ("db ./pg:/d", "db data:/d", &["db (`data`) starts on a new, empty volume; `./pg` is kept"]),
        (
            "db a:/x b:/y",
            "db b:/x a:/y",
            &["db mounts `b` at /x instead of `a`", "db mounts `a` at /y instead of `b`"],
        ),
        (
            "db data:/d logs:/l",
            "db data:/d new:/n",
            &["db (`new`) starts on a new, empty volume; `logs` is kept"],
        ),
    ];
    for (before, after, expected) in cases {
        let mut fleet = running(&[before]);
        let (sent, plan) = (fleet.snapshot.clone(), fleet.review(&[after], 0, &[]));
        assert_eq!(plan.lines(), expected, "{before} to {after}");
        fleet.set_current(after);
        assert!(!plan.effects.is_empty(), "{before} to {after}");
        assert_eq!(on_host(&sent, &fleet), plan.effects, "{before} to {after}");
    }
}

#[test]
fn a_renamed_service_must_keep_its_paths() {
    assert_eq!(
        running(&["db data:/d"]).destructive(&["-db", "pg data:/e"]),
        ["pg mounts `data` at /e instead of /d, so /d loses its data"]
    );
}

#[test]
fn edits_that_keep_every_path_have_no_effect() {
    for (before, after) in [
        ("db data:/d", "db data:/d image=db:2"),
        ("db data:/d", "db data:/d data:/also"),
        ("db data:/d", "db data:/d:ro"),
        ("db data:/d tmpfs=/d/tmp", "db data:/d tmpfs=/d/tmp image=db:2"),
        ("db data:/d", "db data:/d ./app.conf:/d/conf tmpfs=/data"),
        ("db data:/d", "db data:/d replicas=0"),
        ("db named:/d", "db external:/d"),
        ("db ./app.conf:/c /etc/ssl:/ssl logs:/l:ro", "db"),
        ("db data:/d replicas=2", "db data:/d replicas=3"),
        ("db data:/d", "db data:/d replicas=2 share_volumes"),
    ] {
        let mut fleet = running(&[before]);
        let sent = fleet.snapshot.clone();
        fleet.set_current(after);
        assert_eq!(on_host(&sent, &fleet), [], "{before} to {after}");
    }
}

#[test]
fn a_copy_of_a_service_on_the_same_volume_is_a_second_writer() {
    let fleet = running(&["db data:/d"]);
    let lines = fleet.destructive(&["copy data:/d image=db:2"]);
    assert!(matches!(&lines[..], [it] if it.starts_with("copy and db run the same program")), "{lines:?}");
    for other in
        ["web data:/d", "worker data:/d image=db command=work", "copy data:/d image=db share_volumes"]
    {
        assert_eq!(fleet.destructive(&[other]), NONE, "{other}");
    }
    let sharing = running(&["db data:/d", "copy data:/d image=db"]);
    assert_eq!(sharing.destructive(&["copy data:/d image=db:2"]), NONE);
}

#[test]
fn a_second_replica_is_an_effect_once_it_would_run() {
    let mut fleet = running(&["db data:/d"]);
    let (sent, release) = (fleet.snapshot.clone(), fleet.release().clone());
    let second = [Effect::SecondReplica(release.service_id.clone(), "/d".to_owned())];
    fleet.add_serving_replica(2, &release.id, 0);
    fleet.snapshot.replicas[1].service_id = release.service_id;
    assert_eq!(on_host(&sent, &fleet), second);
    assert_eq!(on_host(&fleet.snapshot, &fleet), [], "those that run may go on");
    fleet.snapshot.replicas[1].phase = Phase::Preparing;
    assert_eq!(on_host(&sent, &fleet), []);
    fleet.set_current("db data:/d replicas=2");
    assert_eq!(on_host(&sent, &fleet), second);
}

#[test]
fn records_that_vanish_are_effects_unless_the_host_was_told_to_remove_them() {
    let mut fleet = running(&["db data:/d"]);
    let mut sent = fleet.snapshot.clone();
    let (replica, volume) = (sent.replicas[0].id.clone(), sent.volumes[0].id.clone());
    fleet.snapshot.volumes[0].pending_deletion = true;
    fleet.snapshot.services[0].current = None;
    assert_eq!(
        on_host(&sent, &fleet),
        [Effect::ServiceRemoved(sent.services[0].id.clone()), Effect::VolumeDeleted(volume.clone())]
    );
    let deleted = |sent: &ProjectSnapshot| effects(sent, None, None).into_keys().collect::<Vec<_>>();
    assert_eq!(deleted(&sent), [Effect::ContainerForgotten(replica), Effect::VolumeDetached(volume)]);
    sent.replicas[0].phase = Phase::Removing;
    sent.volumes[0].pending_deletion = true;
    assert_eq!(deleted(&sent), []);
}
