//! Releases: backfilling the network and volume definitions of legacy releases, retention, and sealing.

use std::time::Duration;

use host_proto::id::{ProjectId, ReleaseId, ServiceId};
use hosting_model::hosting::{
    DeploymentItem, DeploymentState, ItemOutcome, Project, ProjectSnapshot, Release, Service,
};
use hosting_model::service::{
    Attachment, ContainerSpec, FORMAT, NetworkSpec, Order, Placement, Scale, ServiceSpec, SharedResources,
    Update,
};
use hosting_store::{NewDeployment, ProjectWrite, Store};
use model::RunningTime;
use store::vault::Cipher;
use store::writer::Durability;
use store::{Expected, Retention, SealedSecret, StoreError};

use crate::fixture::{entry, open};

fn back_network(internal: bool) -> NetworkSpec {
    NetworkSpec { name: "back".to_owned(), internal, ..NetworkSpec::default() }
}

/// A legacy release without network and volume definitions.
pub(crate) fn old_release(service: &Service, number: u8) -> Release {
    let mut container = ContainerSpec::new(format!("web:{number}").parse().unwrap());
    container.networks.push(Attachment {
        network: "back".to_owned(),
        aliases: Vec::new(),
        ipv4_address: None,
    });
    Release {
        id: ReleaseId::generate(1, [number; 10]),
        service_id: service.id.clone(),
        number: 0,
        spec: ServiceSpec {
            format: FORMAT,
            container,
            scale: Scale::Replicas { count: 1 },
            placement: Placement::default(),
            update: Update::new(Order::StartFirst),
            ports: Vec::new(),
            depends_on: Vec::new(),
            shared: SharedResources::default(),
            host_access: false,
            image_pins: Default::default(),
            jobs: Default::default(),
            canary: None,
            image_updates: Default::default(),
            preview_password: None,
            inherited_hashes: Default::default(),
            backup: None,
            rehearse: Default::default(),
            domains: Vec::new(),
            one_shot: false,
        },
        files: std::collections::BTreeMap::new(),
        container_hash: number.to_string(),
        author: String::new(),
        message: String::new(),
        created_at: RunningTime(0),
    }
}

async fn begin_deployment(store: &Store, service: &Service, version: u64, internal: bool, release: Release) {
    store.begin_deployment(deployment(service, version, internal, release), entry()).await.unwrap();
}

pub(crate) fn deployment(service: &Service, version: u64, internal: bool, release: Release) -> NewDeployment {
    let project = Project {
        classification: Default::default(),
        id: service.project_id.clone(),
        name: "shop".to_owned(),
        networks: vec![back_network(internal)],
        volumes: Vec::new(),
        created_at: RunningTime(0),
        version,
    };
    let item = DeploymentItem {
        service_id: service.id.clone(),
        service_name: service.name.clone(),
        from: None,
        to: Some(release.id.clone()),
        outcome: ItemOutcome::Waiting,
        canary: Vec::new(),
        replaces: None,
    };
    NewDeployment {
        writes: Vec::new(),
        project,
        source: None,
        expected: Expected::OneOf(vec![version]),
        services: if version == 0 { vec![service.clone()] } else { Vec::new() },
        releases: vec![release],
        items: vec![item],
        data: Default::default(),
        plan: None,
        created_by: String::new(),
        message: String::new(),
        created_at: RunningTime(0),
    }
}

fn internal_flags(snapshot: &ProjectSnapshot) -> Vec<bool> {
    snapshot.releases.values().map(|it| it.spec.shared.network("back").unwrap().internal).collect()
}

fn web() -> Service {
    Service {
        id: ServiceId::generate(1, [1; 10]),
        project_id: ProjectId::generate(1, [1; 10]),
        name: "web".to_owned(),
        current: None,
        created_at: RunningTime(0),
    }
}

#[tokio::test]
async fn legacy_release_is_backfilled_before_its_project_changes() {
    let fixture = open().await;
    let service = web();
    begin_deployment(&fixture.hosting, &service, 0, true, old_release(&service, 1)).await;
    let read = async || fixture.hosting.project("shop").await.unwrap().unwrap();
    assert_eq!(internal_flags(&read().await), [true]);
    // The next deployment makes the network non-internal, which only affects its own release.
    begin_deployment(&fixture.hosting, &service, 1, false, old_release(&service, 2)).await;
    assert_eq!(internal_flags(&read().await), [false]);
    let all = fixture.hosting.releases(service.id.clone(), 10).await.unwrap();
    let all: Vec<_> = all.iter().map(|it| it.spec.shared.networks.clone()).collect();
    assert_eq!(all, [vec![back_network(false)], vec![back_network(true)]]);
}

fn day(number: u8) -> RunningTime {
    RunningTime(i64::from(number) * 86_400_000)
}

/// Deploys release `number` on day `day_number` with the outcome `end_state`. Deploying a release from an earlier day
/// is a rollback.
async fn deploy(
    store: &Store,
    day_number: u8,
    number: u8,
    end_state: DeploymentState,
) -> Result<(), StoreError> {
    let (service, snapshot) = (web(), store.project("shop").await?);
    let mut release = Release { created_at: day(day_number), ..old_release(&service, number) };
    release.spec.scale = Scale::Replicas { count: u32::from(number != 4) };
    let mut new = deployment(&service, snapshot.as_ref().map_or(0, |it| it.project.version), false, release);
    new.items[0].from = snapshot.and_then(|it| it.services[0].current.clone());
    new.releases.retain(|_| day_number == number);
    let id = store.begin_deployment(NewDeployment { created_at: day(day_number), ..new }, entry()).await?.id;
    let writes = vec![ProjectWrite::Deployment(id, end_state, None)];
    store.write_steps(service.project_id, Expected::Any, writes, Vec::new(), day(day_number)).await.map(drop)
}

#[tokio::test]
async fn retention_keeps_running_recent_and_rollback_releases_and_deployments() {
    use DeploymentState::{Done, RolledBack, Running};
    let fixture = open().await;
    let store = &fixture.hosting;
    let remaining = async |retention, day_number| {
        store.prune_history(retention, day(day_number)).await.unwrap();
        let releases = store.releases(web().id, 99).await.unwrap();
        let deployments = store.deployments(None, i64::MAX, 99).await.unwrap();
        let releases: Vec<_> = releases.iter().rev().map(|it| it.number).collect();
        (releases, deployments.iter().rev().map(|it| it.id.0).collect::<Vec<_>>())
    };
    // Release 4 has no replicas, so a rollback from 6 goes to 3.
    for (number, end) in (1..).zip([Done, Done, Done, Done, RolledBack, Done, RolledBack, RolledBack]) {
        deploy(store, number, number, end).await.unwrap();
    }
    assert_eq!(remaining(Retention::default(), 200).await, ((1..=8).collect(), (1..=8).collect()));
    let month = Some(Duration::from_hours(30 * 24));
    let all = Retention { audit: month, releases: month, deployments: month, revisions: month };
    assert_eq!(remaining(all, 30).await, ((1..=8).collect(), (1..=8).collect()));
    deploy(store, 90, 1, Done).await.unwrap();
    deploy(store, 91, 6, Done).await.unwrap();
    assert_eq!(remaining(all, 100).await, (vec![1, 3, 6, 8], vec![1, 3, 6, 9, 10]));
    deploy(store, 101, 6, Running).await.unwrap();
    assert_eq!(remaining(all, 200).await, (vec![1, 3, 6, 8], vec![1, 3, 6, 11]));
    deploy(store, 102, 6, Done).await.unwrap();
    assert_eq!(remaining(all, 200).await, (vec![3, 6, 8], vec![3, 6, 12]));
    assert!(store.successful_releases(web().id).await.unwrap().contains(&old_release(&web(), 3).id));
    let deleted = deploy(store, 201, 1, Done).await;
    assert!(matches!(deleted, Err(StoreError::Changed(_))), "{deleted:?}");
}

#[tokio::test]
async fn retention_keeps_what_an_undo_needs_while_its_backup_exists() {
    let fixture = open().await;
    let store = &fixture.hosting;
    let backup = async |document: &'static str| {
        let sql = "INSERT INTO volume_backup VALUES ('b', 'shop', FALSE, ?1) ON CONFLICT (id) DO UPDATE SET document = ?1";
        store.write(Durability::Durable, 1, move |db| Ok(db.conn.execute(sql, [document])?)).await.unwrap();
    };
    let remaining = async || {
        let month = Some(Duration::from_hours(30 * 24));
        let retention = Retention { releases: month, deployments: month, ..Retention::default() };
        store.prune_history(retention, day(200)).await.unwrap();
        let releases = store.releases(web().id, 99).await.unwrap();
        let deployments = store.deployments(None, i64::MAX, 99).await.unwrap();
        let releases: Vec<_> = releases.iter().rev().map(|it| it.number).collect();
        (releases, deployments.iter().rev().map(|it| it.id.0).collect::<Vec<_>>())
    };
    for number in 1..=7 {
        let end = if number == 4 { DeploymentState::RolledBack } else { DeploymentState::Done };
        deploy(store, number, number, end).await.unwrap();
    }
    backup(r#"{"deployment":3}"#).await;
    // No undo returns to release 4, which was rolled back.
    assert_eq!(remaining().await, (vec![2, 3, 5, 6, 7], (2..=7).collect()));
    backup(r#"{"deployment":null}"#).await;
    assert_eq!(remaining().await, (vec![6, 7], vec![6, 7]));
}

/// Reverses the text, and uses its name as the key ID.
struct ReversingCipher;

impl Cipher for ReversingCipher {
    fn seal(&self, name: &str, text: &[u8]) -> Option<SealedSecret> {
        Some(SealedSecret { key_id: name.to_owned(), ciphertext: text.iter().rev().copied().collect() })
    }

    fn open(&self, name: &str, sealed: &SealedSecret) -> Option<Vec<u8>> {
        (sealed.key_id == name).then(|| sealed.ciphertext.iter().rev().copied().collect())
    }
}

#[tokio::test]
async fn sealing_plain_releases_keeps_their_specifications_and_hashes() {
    let fixture = open().await;
    let store = &fixture.hosting;
    let mut release = old_release(&web(), 1);
    release.spec.container.env.insert("PASSWORD".to_owned(), "hunter2".to_owned());
    release.spec.container.command = Some(vec!["--password=hunter2".to_owned()]);
    begin_deployment(store, &web(), 0, false, release).await;
    let plain = store.releases(web().id, 9).await.unwrap();
    for _ in 0..2 {
        store.seal_projects(ReversingCipher).await.unwrap();
        assert_eq!(store.releases(web().id, 9).await.unwrap(), plain);
    }
    // This rewrites the first release's plain part.
    begin_deployment(store, &web(), 1, true, old_release(&web(), 2)).await;
    assert_eq!(store.releases(web().id, 9).await.unwrap()[1], plain[0]);
}
