//! Which requests end an override, and which settings a service with one takes.

use hosting_api::services::source::Redeploy;
use hosting_api::services::{Deploy, TextFile};
use hosting_model::states::OverrideKind::{Edited, Removed, RolledBack, Scaled, Stopped};

use super::{Shop, files, push, redeploy, set_variable, version};
use crate::services::deploy::{DeployError, PlanRefusal, PlanWarning, lifecycle};

#[test]
fn a_rolled_back_service_takes_a_new_variable_and_keeps_its_image() {
    let mut shop = Shop::rolled_back("image: 'web:1'", "image: 'web:2'");
    let plan = shop.deploy(&set_variable("a"));
    assert_eq!(shop.runs(), "web:1 a");
    assert_eq!(shop.overrides(), [RolledBack]);
    assert_eq!(
        plan.to_api().warnings,
        ["web differs from the files and takes only this change, because it was rolled back; to end \
          that: muster projects redeploy shop --reset"]
    );
}

#[test]
fn files_a_reset_and_a_new_image_end_a_rollback() {
    let reset = redeploy(Redeploy { reset: true, ..Redeploy::default() });
    let edit = Deploy { redeploy: Some(Redeploy::default()), ..version(3) };
    for (request, expected) in [(version(2), "web:2 0"), (reset, "web:2 0"), (edit, "web:3 0")] {
        let mut shop = Shop::rolled_back("image: 'web:1'", "image: 'web:2'");
        let plan = shop.deploy(&request);
        assert_eq!(shop.runs(), expected);
        assert!(shop.overrides().is_empty());
        assert!(matches!(plan.warnings[..], [PlanWarning::OverrideEnds { .. }]), "{:?}", plan.warnings);
    }
}

#[test]
fn correcting_the_variable_that_was_rolled_back_ends_the_rollback() {
    let mut shop = Shop::after(&[version(1), set_variable("bad")]);
    shop.roll_back(None);
    assert_eq!(shop.overrides(), [RolledBack]);
    shop.deploy(&set_variable("good"));
    assert_eq!(shop.runs(), "web:1 good");
    assert!(shop.overrides().is_empty());
}

#[test]
fn a_variable_does_not_bring_back_a_command_that_was_rolled_back() {
    let mut shop =
        Shop::rolled_back("image: 'web:1', command: [old]", "image: 'web:1', command: [new, '${V:-0}']");
    shop.deploy(&set_variable("a"));
    assert_eq!(shop.runs(), "web:1 a");
    assert_eq!(shop.spec().container.command.as_deref().unwrap(), ["old"]);
}

#[test]
fn a_variable_changes_only_its_own_field_of_a_section() {
    let options = |interval| {
        format!(
            "image: 'web:1', healthcheck: {{test: [CMD, ok], interval: {interval}s, timeout: '${{V:-1}}s'}}"
        )
    };
    let mut shop = Shop::rolled_back(&options(10), &options(20));
    shop.deploy(&set_variable("5"));
    let health = shop.spec().container.health.as_ref().unwrap();
    assert_eq!(health.interval_ms, 10_000);
    assert_eq!(health.timeout_ms, 5000);
}

#[test]
fn a_variable_reaches_the_environment_but_not_a_section_that_was_rolled_back() {
    let mut shop = Shop::rolled_back(
        "image: 'web:1'",
        "image: 'web:1', healthcheck: {test: [CMD, ok], timeout: '${V:-1}s'}",
    );
    shop.deploy(&set_variable("5"));
    assert_eq!(shop.runs(), "web:1 5");
    assert_eq!(shop.spec().container.health, None);
}

#[test]
fn an_edit_of_a_release_with_more_host_access_than_the_files_is_refused() {
    let privileged = Deploy { allow_host_access: true, ..files("image: 'web:1', privileged: true") };
    let mut shop = Shop::after(&[privileged, version(2)]);
    shop.roll_back(None);
    let Err(DeployError::Refused(refusals)) = shop.try_deploy(&set_variable("a"), [].into()) else {
        panic!("the edit was accepted")
    };
    assert!(matches!(refusals[..], [PlanRefusal::EditNeedsHostAccess { .. }]), "{refusals:?}");
}

fn edit(options: &str) -> Deploy {
    Deploy { redeploy: Some(Redeploy::default()), ..files(options) }
}

#[test]
fn an_added_volume_is_mounted_without_the_mounts_and_domains_that_were_rolled_back() {
    let rejected = "image: 'web:2', tmpfs: [/scratch], x-muster: {domains: [{name: new.test, port: 80}]}";
    let mut shop = Shop::rolled_back("image: 'web:1'", rejected);
    let mut request = edit(rejected);
    let text = "services: {web: {volumes: ['uploads:/uploads']}}\nvolumes: {uploads: }".to_owned();
    request.files.push(TextFile { name: compose::app::OVERRIDE_FILE.to_owned(), text });
    shop.deploy(&request);
    let spec = shop.spec();
    assert_eq!(Vec::from_iter(spec.container.mounts.iter().map(|mount| &mount.target)), ["/uploads"]);
    assert_eq!(spec.shared.first_missing(&spec.container), None);
    assert!(spec.domains.is_empty());
    assert_eq!(shop.runs(), "web:1 0");
}

#[test]
fn closing_a_port_keeps_the_rollback_and_the_count() {
    let mut shop = Shop::rolled_back(
        "image: 'web:1', ports: ['8080:80']",
        "image: 'web:2', ports: ['8080:80', '9090:90']",
    );
    shop.scale(0);
    shop.deploy(&edit("image: 'web:2', expose: ['80'], ports: ['9090:90']"));
    assert_eq!(shop.runs(), "web:1 0");
    assert!(shop.spec().ports.is_empty());
    assert_eq!(shop.overrides(), [RolledBack, Stopped]);
}

#[test]
fn an_edit_that_corrects_what_was_rolled_back_ends_the_rollback() {
    let mut shop = Shop::rolled_back("image: 'web:1', command: [old]", "image: 'web:1', command: [bad]");
    shop.deploy(&edit("image: 'web:1', command: [fixed]"));
    assert_eq!(shop.spec().container.command.as_deref().unwrap(), ["fixed"]);
    assert!(shop.overrides().is_empty());
}

#[test]
fn an_edit_changes_the_count_only_if_it_is_of_the_count() {
    let mut shop = Shop::after(&[version(1)]);
    shop.scale(3);
    shop.deploy(&edit("image: 'web:1', user: app"));
    assert_eq!((shop.spec().scale.count(), shop.spec().container.user.as_deref()), (3, Some("app")));
    shop.deploy(&edit("image: 'web:1', user: app, scale: 2"));
    assert_eq!(shop.spec().scale.count(), 2);
    assert!(shop.overrides().is_empty());
}

#[test]
fn a_stop_survives_a_variable_but_not_a_redeployment_without_changes() {
    let mut shop = Shop::after(&[version(1)]);
    shop.scale(0);
    shop.deploy(&set_variable("a"));
    assert_eq!(shop.spec().scale.count(), 0);
    assert_eq!(shop.overrides(), [Stopped]);
    shop.deploy(&redeploy(Redeploy::default()));
    assert_eq!(shop.spec().scale.count(), 1);
    assert!(shop.overrides().is_empty());
}

#[test]
fn scaling_back_to_the_files_count_ends_only_the_scale_override() {
    let mut shop = Shop::rolled_back("image: 'web:1'", "image: 'web:2'");
    shop.scale(3);
    assert_eq!(shop.overrides(), [RolledBack, Scaled]);
    shop.scale(1);
    assert_eq!(shop.overrides(), [RolledBack]);
}

#[test]
fn a_project_without_services_returns_as_a_whole() {
    let mut shop = Shop::after(&[version(1)]);
    shop.act(lifecycle::remove_service(shop.snapshot.clone(), "web").unwrap());
    assert_eq!(shop.overrides(), [Removed]);
    shop.deploy(&set_variable("a"));
    assert_eq!(shop.runs(), "web:1 a");
    assert!(shop.overrides().is_empty());
}

#[test]
fn a_rollback_lasts_until_a_commit_changes_the_service() {
    let mut shop = Shop::after(&[push(1, &["web"]), push(2, &["web"])]);
    shop.roll_back(None);
    assert!(shop.deploy(&push(2, &[])).is_noop());
    assert_eq!(shop.intent.origin().overrides[0].commit.as_ref().unwrap().id, "1");
    shop.deploy(&push(3, &["web"]));
    assert_eq!(shop.runs(), "web:3 0");
    assert!(shop.overrides().is_empty());
}

#[test]
fn files_that_bypass_git_are_an_edit_but_variables_are_not() {
    let mut shop = Shop::after(&[push(1, &["web"]), set_variable("a")]);
    assert!(shop.overrides().is_empty());
    shop.deploy(&version(7));
    assert_eq!(shop.overrides(), [Edited]);
    shop.deploy(&push(1, &[]));
    assert_eq!(shop.runs(), "web:7 a");
}

#[test]
fn a_rollback_of_only_the_data_is_no_override() {
    let mut shop = Shop::after(&[push(1, &["web"]), push(2, &["web"])]);
    let mut draft = shop.draft_rollback(None).unwrap();
    draft.plan.planned[0].release = shop.snapshot.desired(&shop.service()).release.cloned();
    shop.act(draft);
    assert!(shop.overrides().is_empty());
}
