//! Which release a rollback or an undo returns to.

use hosting_model::hosting::{Deployment, DeploymentState};
use hosting_model::service::ANY_HOST;

use super::{Shop, set_variable, version};
use crate::services::deploy::undo::{UndoRange, intent_after};
use crate::services::deploy::{Change, DeployError, PlanRefusal, ProjectIntent};

#[test]
fn a_rollback_skips_a_release_that_never_served() {
    let mut shop = Shop::after(&[version(1), version(2), version(3)]);
    shop.history.successful.remove(&shop.history.releases[1].id);
    assert_eq!(
        shop.roll_back(None).summary,
        "Roll shop/web back from release 3 (web:3) to release 1 (web:1); release 2 never served."
    );
}

#[test]
fn a_restart_a_stop_and_a_start_do_not_make_the_bad_release_the_next_target() {
    let mut shop = Shop::after(&[version(1), version(2), version(3)]);
    shop.roll_back(None);
    shop.restart();
    shop.scale(0);
    shop.start();
    assert_eq!(shop.runs(), "web:2 0");
    shop.roll_back(None);
    assert_eq!(shop.runs(), "web:1 0");
}

#[test]
fn a_rollback_needs_a_release_that_differs() {
    let mut shop = Shop::after(&[version(1)]);
    shop.restart();
    assert!(matches!(shop.draft_rollback(None), Err(DeployError::NotFound(_))));
    assert!(matches!(shop.draft_rollback(Some(9)), Err(DeployError::NotFound(_))));
}

#[test]
fn rolling_forward_to_the_files_release_ends_the_override() {
    let mut shop = Shop::rolled_back("image: 'web:1'", "image: 'web:2'");
    shop.roll_back(Some(2));
    assert_eq!(shop.runs(), "web:2 0");
    assert!(shop.overrides().is_empty());
}

#[test]
fn a_rollback_to_another_digest_of_the_same_tag_replaces_the_containers() {
    let mut shop = Shop::after(&[version(1)]);
    shop.scale(2);
    shop.history.releases[1].spec.image_pins.insert(ANY_HOST.to_owned(), "sha256:old".to_owned());
    assert_eq!(shop.roll_back(None).planned[0].change, Change::Changed);
    assert_eq!(shop.spec().image_pins[ANY_HOST], "sha256:old");
}

#[test]
fn a_rollback_is_refused_during_a_deployment() {
    let mut shop = Shop::after(&[version(1), version(2)]);
    shop.snapshot.deployment =
        Some(Deployment { state: DeploymentState::Running, ..shop.deployments[0].clone() });
    assert_eq!(
        shop.draft_rollback(None).unwrap().plan.to_api().refusals,
        ["deployment 2 of shop is running; wait for it to finish, or abort it: muster deployments abort 2"]
    );
}

#[test]
fn an_undo_also_undoes_later_deployments_but_not_the_first() {
    let mut shop = Shop::after(&[version(1), version(2), version(3)]);
    let undo = |index: usize| {
        let range = UndoRange::new("shop", &shop.deployments[index], &shop.deployments).unwrap();
        range.draft(shop.snapshot.clone(), &shop.history.releases).draft
    };
    assert!(matches!(undo(2).plan.refusals[..], [PlanRefusal::NoEarlierDeployment { number: 1, .. }]));
    let draft = undo(1);
    shop.act(draft);
    assert_eq!(shop.runs(), "web:1 0");
}

#[test]
fn an_undo_unsets_later_variables_except_generated_passwords() {
    let mut shop = Shop::after(&[version(1), set_variable("bad")]);
    let database = hosting_model::database::AppDatabase::named("postgres").unwrap();
    shop.intent.project_variables.insert(database.password_variable(), "generated".to_owned());
    let next = intent_after(shop.intent, Some(ProjectIntent::new(version(1))), &mut Vec::new()).unwrap();
    assert_eq!(Vec::from_iter(next.variables), [("V".to_owned(), None)]);
}
