//! An undo leaves the volumes alone that its deployment has not changed.

use std::collections::BTreeMap;

use hosting_api::services::{Deploy, TextFile};
use hosting_model::hosting::{
    Deployment, DeploymentId, DeploymentState, LinkedBackup, Reading, SchemaCheck, SchemaSource, Service,
};
use model::RunningTime;

use super::Shop;
use crate::services::deploy::draft::{DraftInputs, draft};
use crate::services::deploy::placement::while_deploying;
use crate::services::deploy::request::Files;
use crate::services::deploy::undo::{ProjectHistory, UndoRange, UndoRequest};
use crate::services::deploy::validate::{RequestInputs, validate_deployment};

/// Deploys an app with uploads, MySQL and Redis.
fn deploy(shop: &mut Shop, web: &str, mysql: &str) {
    let text = format!(
        "services:
  web: {{{web}, volumes: ['uploads:/uploads']}}
  db: {{image: 'mysql:{mysql}', volumes: ['rows:/var/lib/mysql']}}
  cache: {{image: 'redis:8.2', volumes: ['queue:/data']}}
volumes: {{uploads: {{}}, rows: {{}}, queue: {{}}}}"
    );
    let body =
        Deploy { files: vec![TextFile { name: "compose.yaml".to_owned(), text }], ..Deploy::default() };
    let inputs = RequestInputs { snapshot: Some(&shop.snapshot), ..RequestInputs::default() };
    let request = validate_deployment("shop", &body, inputs).unwrap();
    let drafted =
        draft(shop.snapshot.clone(), &request, &Files::new(), &DraftInputs::default(), &mut shop.ids)
            .unwrap();
    let running = while_deploying(&drafted, shop.ids.now).deployment.unwrap();
    let id = DeploymentId(shop.deployments.first().map_or(1, |latest| latest.id.0 + 1));
    shop.deployments.insert(0, Deployment { id, state: DeploymentState::Done, ..running });
    for planned in drafted.plan.changed() {
        let release = planned.release.clone().unwrap();
        shop.snapshot.services.retain(|service| service.id != planned.service.id);
        shop.snapshot.services.push(Service { current: Some(release.id.clone()), ..planned.service.clone() });
        shop.snapshot.releases.insert(release.id.clone(), release);
    }
}

/// The volumes that return with the undo of an upgrade. `files` are the fingerprints of the uploads before and after it.
fn returning(web: &str, mysql: &str, files: Option<[&str; 2]>) -> Vec<String> {
    let mut shop = Shop::after(&[]);
    deploy(&mut shop, "image: 'web:1'", "8.4.1");
    deploy(&mut shop, web, mysql);
    let data = &mut shop.deployments[0].data;
    for (service, volume) in [("web", "uploads"), ("db", "rows"), ("cache", "queue")] {
        data.backups.push(LinkedBackup {
            service: service.to_owned(),
            volume: volume.to_owned(),
            is_quick: true,
            id: Some(format!("bak_{volume}")),
            taken_at: Some(RunningTime(1)),
            ..LinkedBackup::default()
        });
    }
    if let Some(files) = files {
        let read =
            |version: &str| Reading::Read(BTreeMap::from([("VERSION".to_owned(), version.to_owned())]));
        let [before, after] = files.map(read);
        let source = SchemaSource::Files("uploads".to_owned());
        data.schemas.push(SchemaCheck { service: "web".to_owned(), source, before, after });
    }
    let history = ProjectHistory {
        deployments: shop.deployments.clone(),
        releases: shop.snapshot.releases.clone(),
        removed: Vec::new(),
    };
    let range = UndoRange::new(&shop.snapshot, UndoRequest::Deployment(DeploymentId(2)), &history).unwrap();
    range.draft(shop.snapshot.clone()).backups.into_iter().map(|backup| backup.volume).collect()
}

#[test]
fn the_undo_of_a_new_database_image_returns_only_that_database() {
    assert_eq!(returning("image: 'web:1'", "8.4.2", None), ["rows"]);
}

#[test]
fn the_undo_of_an_app_keeps_its_uploads_unless_their_volume_was_migrated() {
    assert_eq!(returning("image: 'web:2'", "8.4.1", Some(["1", "1"])), ["rows", "queue"]);
    assert_eq!(returning("image: 'web:2'", "8.4.1", Some(["1", "2"])), ["uploads", "rows", "queue"]);
}

#[test]
fn files_return_if_their_service_asks_for_a_backup_before_each_deployment() {
    let web = "image: 'web:2', x-muster: {backup_before_deploy: true}";
    assert_eq!(returning(web, "8.4.1", Some(["1", "1"])), ["uploads", "rows", "queue"]);
}
