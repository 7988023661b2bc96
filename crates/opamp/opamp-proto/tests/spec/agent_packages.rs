//! Package sync steps, and the invariants of every reported status.

use std::collections::{BTreeMap, BTreeSet};

use opamp_proto::Moment;
use opamp_proto::agent::{Input, PackageSync, Status};
use opamp_proto::wire::{
    PackageAvailable, PackageStatus, PackageStatusEnum as State, PackageStatuses, PackageType,
    PackagesAvailable,
};

use crate::agent_driver::{Agent, broken, report};

/// Versions by name. A package's hash equals its version.
type Versions = BTreeMap<String, String>;

fn offer(versions: &Versions) -> PackagesAvailable {
    let package = |version: &String| PackageAvailable {
        version: version.clone(),
        hash: version.clone().into(),
        file: Some(Default::default()),
        r#type: PackageType::Addon.into(),
    };
    PackagesAvailable {
        packages: versions.iter().map(|(name, version)| (name.clone(), package(version))).collect(),
        all_packages_hash: format!("{versions:?}").into(),
    }
}

fn single(name: &str) -> PackagesAvailable {
    offer(&[(name.to_owned(), "1".to_owned())].into())
}

fn check(statuses: &PackageStatuses, installed: &Versions, offered: &Versions) {
    assert_eq!(statuses.server_provided_all_packages_hash, offer(offered).all_packages_hash);
    assert_eq!(statuses.error_message, "");
    assert!(installed.keys().chain(offered.keys()).all(|name| statuses.packages.contains_key(name)));
    for (name, status) in &statuses.packages {
        let is_removal = status.status() == State::Uninstalling;
        assert_eq!(&status.name, name);
        assert_eq!(status.agent_has_version, installed.get(name).cloned().unwrap_or_default());
        assert_eq!(status.agent_has_hash, status.agent_has_version);
        assert_eq!(status.server_offered_hash, status.server_offered_version);
        assert_eq!(status.server_offered_version.is_empty(), name == "local" || is_removal);
        assert_eq!(status.error_message == "broken", status.status() == State::InstallFailed);
        assert_eq!(status.error_message.is_empty(), status.status() != State::InstallFailed);
        assert_eq!(status.download_details.is_some(), status.status() == State::Downloading);
        if let Some(version) = offered.get(name) {
            assert_eq!(&status.server_offered_version, version);
            assert!(status.status() != State::Installed || installed[name] == *version);
        }
    }
}

#[test]
fn pkgstat_2_statuses_are_consistent_under_any_order_of_offers_and_results() {
    let (mut rng, mut sync) = (fastrand::Rng::with_seed(1), PackageSync::default());
    let (mut installed, mut offered) =
        (Versions::from([("local".to_owned(), "0".to_owned())]), Versions::new());
    let (mut active, mut states) = (None, BTreeSet::new());
    sync.add_local("local".to_owned(), "0".to_owned(), "0".into());
    sync.offer(Moment(0), offer(&offered));
    for now in (0..5000).map(|second| Moment(second * 1000)) {
        match rng.u8(..10) {
            0 => {
                offered = ["", "a", "b"].map(|name| (name.to_owned(), rng.u8(..3).to_string())).into();
                offered.retain(|_, version| version != "0");
                sync.offer(now, offer(&offered));
            }
            1 => sync.offer(now, offer(&offered)),
            2 => sync.set_progress(rng.bool().then(Default::default)),
            3..7 => {
                if let Some(step) = sync.next_step() {
                    assert!(step.name != "local" && installed.get(&step.name) != offered.get(&step.name));
                    assert_eq!(active.replace(step), None, "steps overlap");
                } else if active.is_none() {
                    let done = |name: &String, state| {
                        name == "local"
                            || state == State::InstallFailed
                            || installed.get(name) == offered.get(name)
                    };
                    assert!(
                        sync.statuses().packages.iter().all(|(name, status)| done(name, status.status()))
                    );
                }
            }
            _ => match active.take().map(|step| (step.name, step.offer)) {
                Some((_, Some(_))) if rng.bool() => sync.finish(now, Err("broken".to_owned())),
                Some((name, package)) => {
                    installed.remove(&name);
                    installed.extend(package.map(|package| (name, package.version)));
                    sync.finish(now, Ok(()));
                }
                None => {}
            },
        }
        let statuses = sync.statuses();
        check(&statuses, &installed, &offered);
        assert!(active.iter().all(|step| statuses.packages.contains_key(&step.name)));
        states.extend(statuses.packages.values().map(|status| status.status));
    }
    assert_eq!(states.len(), 6, "every state but UNINSTALL_FAILED occurred");
}

#[test]
fn dl_2_an_equal_aggregate_hash_ends_the_sync_unless_a_failure_is_a_minute_old() {
    let mut sync = PackageSync::default();
    sync.offer(Moment(0), single("a"));
    sync.next_step().unwrap();
    sync.finish(Moment(0), Err("broken".to_owned()));
    sync.offer(Moment(59_000), single("a"));
    assert_eq!(sync.next_step(), None);
    sync.offer(Moment(60_000), single("a"));
    sync.next_step().unwrap();
    sync.finish(Moment(60_000), Ok(()));
    sync.offer(Moment(200_000), PackagesAvailable { packages: single("b").packages, ..single("a") });
    assert_eq!(sync.next_step(), None);
    sync.offer(Moment(200_000), single("b"));
    assert_eq!(sync.next_step().unwrap().name, "b");
}

#[test]
fn dl_7_the_hash_of_an_installed_package_decides_and_not_its_version() {
    for (version, hash, is_installed_again) in [("1", "1", false), ("2", "1", false), ("1", "rebuilt", true)]
    {
        let mut sync = PackageSync::default();
        sync.add_installed("a".to_owned(), "1".to_owned(), "1".into());
        let mut offered = single("a");
        let package = offered.packages.get_mut("a").unwrap();
        package.version = version.into();
        package.hash = hash.into();
        let expected = is_installed_again.then(|| Some(package.clone()));
        sync.offer(Moment(0), offered);
        assert_eq!(sync.next_step().map(|step| step.offer), expected, "version {version}, hash {hash}");
    }
}

#[test]
fn pkgstat_7_bad_names_fail_their_package_and_an_oversized_offer_fails_as_a_whole() {
    let mut sync = PackageSync::default();
    for name in ["..", "a/b", "/a", "_downloads", "a\0", &"a".repeat(129)] {
        sync.offer(Moment(0), single(name));
        assert_eq!(sync.next_step(), None);
        assert!(sync.statuses().packages[name].error_message.contains("invalid package name"));
    }
    sync.add_installed("kept".to_owned(), "1".to_owned(), "1".into());
    sync.offer(Moment(0), offer(&(0..257).map(|number| (number.to_string(), "1".to_owned())).collect()));
    assert_eq!(sync.next_step(), None);
    assert!(sync.statuses().error_message.contains("limit is 256"));
    sync.offer(Moment(0), single("kept"));
    assert_eq!(sync.statuses().error_message, "");
}

#[test]
fn retx_8_only_the_latest_package_statuses_follow_an_outage() {
    let (mut agent, mut sync) = (Agent::ws_online(), PackageSync::default());
    agent.fail(broken());
    for name in ["a", "b"] {
        sync.offer(agent.now, single(name));
        assert_eq!(agent.set(Status::PackageStatuses(sync.statuses())), []);
    }
    let sent = report(&agent.input(Input::Connected)).package_statuses.unwrap();
    assert_eq!(sent.server_provided_all_packages_hash, single("b").all_packages_hash);
}

#[test]
fn a_top_level_package_is_removed_only_once_its_successor_is_installed() {
    for (result, removed) in [(Ok(()), Some("old")), (Err("broken".to_owned()), None)] {
        let mut sync = PackageSync::default();
        sync.add_installed("old".to_owned(), "1".to_owned(), "1".into());
        let mut successor = single("new");
        successor.packages.get_mut("new").unwrap().set_type(PackageType::TopLevel);
        sync.offer(Moment(0), successor);
        assert_eq!(sync.next_step().unwrap().name, "new");
        sync.finish(Moment(0), result);
        assert_eq!(sync.next_step().map(|step| step.name).as_deref(), removed);
    }
}

/// A sync that has begun to remove version 1 of the package "a".
fn removing() -> PackageSync {
    let mut sync = PackageSync::default();
    sync.add_installed("a".to_owned(), "1".to_owned(), "1".into());
    sync.offer(Moment(0), offer(&Versions::new()));
    assert_eq!(sync.next_step().unwrap().offer, None);
    sync
}

fn assert_removal(sync: &PackageSync, state: State, error: &str) {
    let expected = PackageStatus {
        name: "a".to_owned(),
        agent_has_version: "1".to_owned(),
        agent_has_hash: "1".into(),
        status: state.into(),
        error_message: error.to_owned(),
        ..Default::default()
    };
    assert_eq!(sync.statuses().packages["a"], expected);
    assert_eq!(sync.statuses().error_message, "");
}

#[test]
fn pkgstat_31_pkgstat_34_a_package_is_uninstalling_and_then_left_out() {
    let mut agent = Agent::ws_online();
    let mut sync = removing();
    assert_removal(&sync, State::Uninstalling, "");
    agent.set(Status::PackageStatuses(sync.statuses()));
    sync.finish(Moment(0), Ok(()));
    let sent = report(&agent.set(Status::PackageStatuses(sync.statuses())));
    assert!(sent.package_statuses.unwrap().packages.is_empty());
}

#[test]
fn pkgstat_32_pkgstat_33_a_failed_uninstall_stays_until_another_attempt_or_an_offer() {
    let mut sync = removing();
    sync.finish(Moment(0), Err("busy".to_owned()));
    assert_removal(&sync, State::UninstallFailed, "busy");

    let mut restarted = PackageSync::default();
    restarted.add_installed("a".to_owned(), "1".to_owned(), "1".into());
    restarted.restore(sync.statuses());
    assert_eq!(restarted.statuses(), sync.statuses());
    restarted.offer(Moment(0), single("a"));
    assert_eq!(restarted.statuses().packages["a"].status(), State::Installed);

    sync.offer(Moment(0), single("b"));
    assert_eq!(sync.next_step().unwrap().name, "b");
    assert_removal(&sync, State::UninstallFailed, "busy");
    sync.finish(Moment(0), Ok(()));
    assert_eq!(sync.next_step().unwrap().name, "a");
    assert_removal(&sync, State::Uninstalling, "");
}

#[test]
fn pkgstat_35_a_state_of_a_later_version_is_not_read_as_installed() {
    assert_eq!(PackageStatus { status: 7, ..Default::default() }.known_status(), None);
    assert_eq!(PackageStatus::default().known_status(), Some(State::Installed));
}

#[test]
fn an_allowed_retry_does_not_wait_for_the_pause() {
    let mut sync = PackageSync::default();
    sync.offer(Moment(0), single("a"));
    sync.next_step().unwrap();
    sync.finish(Moment(0), Err("broken".to_owned()));
    sync.offer(Moment(1), single("a"));
    assert_eq!(sync.next_step(), None);
    sync.allow_retry();
    sync.offer(Moment(2), single("a"));
    assert_eq!(sync.next_step().unwrap().name, "a");
}
