//! Plays the lives of the apps in `apps.toml`, and of apps with random traits.

use std::process::Command;

use simulator::apps;
use simulator::models::host::app::{Flaw, HealthCheck, Traits};

const BINARY: &str = env!("CARGO_BIN_EXE_simulator");

/// Each flaw, with and without a migration.
#[cfg(test)]
fn bad_releases() -> Vec<Vec<&'static str>> {
    let plain = Flaw::ALL.map(|flaw| vec![flaw.name()]);
    plain.into_iter().chain(Flaw::ALL.map(|flaw| vec![flaw.name(), "--migrates"])).collect()
}

/// Gives each app `count` bad releases, beginning with another one each time.
#[cfg(test)]
fn play(names: impl Iterator<Item = (usize, String)>, count: usize) {
    let mut failures = Vec::new();
    let mut lives = 0;
    for (index, name) in names {
        for bad in bad_releases().into_iter().cycle().skip(index * 3).take(count) {
            let output = Command::new(BINARY).args(["app", &name]).args(&bad).output().unwrap();
            lives += 1;
            if !output.status.success() {
                let found = String::from_utf8_lossy(&output.stdout).into_owned();
                failures.push(format!("simulator app {name} {}: {found}", bad.join(" ")));
            }
        }
    }
    assert!(failures.is_empty() && lives > 0, "{}", failures.join("\n"));
}

#[cfg(test)]
fn known() -> impl Iterator<Item = (usize, String)> {
    apps::known().into_iter().map(|traits| traits.name).enumerate()
}

#[cfg(test)]
fn random(count: usize) -> impl Iterator<Item = (usize, String)> {
    (0..count).map(|seed| (seed, seed.to_string()))
}

#[test]
fn the_first_known_app_deploys_upgrades_and_comes_back() {
    assert_eq!(known().count(), 30);
    play(known().take(1), 1);
}

#[test]
fn an_app_with_random_traits_deploys_upgrades_and_comes_back() {
    play(random(1), 1);
}

#[test]
fn a_slow_start_deploys_without_a_health_check_and_with_one_that_gives_up_earlier() {
    let impatient = HealthCheck { interval: 10, retries: 3, start_period: 0 };
    let slow = [(90, None), (40, Some(impatient))].map(|(seconds, health_check)| {
        let stateless = apps::known().into_iter().find(|traits| !traits.own_volume).unwrap();
        let traits = Traits { start_seconds: seconds, upgrade_seconds: seconds, health_check, ..stateless };
        serde_json::to_string(&traits).unwrap()
    });
    play(slow.into_iter().enumerate(), 1);
}

mod full {
    use super::*;

    #[test]
    #[ignore = "runs in make test-full"]
    fn the_other_known_apps_deploy_upgrade_and_come_back() {
        play(known().skip(1), 1);
    }

    #[test]
    #[ignore = "runs in make test-full"]
    fn the_known_apps_come_back_from_further_bad_releases() {
        play(known().map(|(index, name)| (index + 1, name)), 2);
    }

    #[test]
    #[ignore = "runs in make test-full"]
    fn more_apps_with_random_traits_come_back() {
        play(random(70).skip(1), 1);
    }
}
