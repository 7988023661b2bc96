//! Plays the fixed seeds and the regression scripts, and checks that every write route is accounted for.

use std::collections::BTreeSet;
use std::path::Path;

use simulator::campaign::{play_all, play_in_process, play_scrambled};
use simulator::operation;
use simulator::routes::{EXEMPT, WRITE_ROUTES};
use simulator::run::Outcome;
use simulator::script::Script;

const BINARY: &str = env!("CARGO_BIN_EXE_simulator");

#[test]
fn fixed_seeds_keep_every_invariant() {
    let last = if std::env::var_os("MUSTER_TEST_FULL").is_some() { 4 } else { 2 };
    let summary = play_all(Path::new(BINARY), 1, (1..=last).map(Script::generate));
    assert!(summary.failures.is_empty() && summary.steps > 0, "{summary}");
}

#[cfg(test)]
fn regression_scripts() -> impl Iterator<Item = Script> + Send {
    let files = std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts")).unwrap();
    let paths: BTreeSet<_> = files.map(|file| file.unwrap().path()).collect();
    paths.into_iter().map(|path| std::fs::read_to_string(path).unwrap().parse().unwrap())
}

#[test]
fn every_regression_script_has_steps() {
    assert!(regression_scripts().all(|script| !script.steps.is_empty()));
}

#[test]
fn a_seed_reproduces_its_run() {
    let mut script = Script::generate(5);
    script.steps.truncate(if std::env::var_os("MUSTER_TEST_FULL").is_some() { 12 } else { 6 });
    let [first, second] = [(); 2].map(|()| play_in_process(Path::new(BINARY), &script));
    assert_eq!(first, second);
}

#[test]
fn every_write_route_has_an_operation_or_a_reason() {
    let called: Vec<_> = operation::all().flat_map(|operation| operation.routes).collect();
    let is_exempt =
        |route: &str, prefix: &str| route == prefix || route.split_once(' ').unwrap().1.starts_with(prefix);
    let is_known = |route: &&String| {
        called.contains(&&route.as_str()) || EXEMPT.iter().any(|(prefix, _)| is_exempt(route, prefix))
    };
    let missing: Vec<_> = WRITE_ROUTES.iter().filter(|route| !is_known(route)).collect();
    assert!(missing.is_empty(), "add an operation, or a reason to routes::EXEMPT, for {missing:#?}");
    let unknown: Vec<_> =
        called.iter().filter(|route| !WRITE_ROUTES.iter().any(|it| it == **route)).collect();
    assert!(unknown.is_empty(), "{unknown:?} are not routes");
}

mod full {
    use super::*;

    #[test]
    #[ignore = "runs in make test-full"]
    fn regression_scripts_keep_every_invariant() {
        let summary = play_all(Path::new(BINARY), 1, regression_scripts());
        assert!(summary.failures.is_empty() && summary.runs > 0, "{summary}");
    }

    #[test]
    #[ignore = "runs in make test-full"]
    fn scrambled_sentences_change_no_decision() {
        for text in [
            include_str!("../scripts/held-stage-overtaken.sim"),
            include_str!("../scripts/approved-commits.sim"),
        ] {
            let script = text.parse().unwrap();
            let scrambled = play_scrambled(Path::new(BINARY), &script);
            assert!(scrambled.scrambled > 0, "no sentence was scrambled in {text}");
            assert_eq!(
                Outcome { scrambled: 0, ..scrambled },
                play_in_process(Path::new(BINARY), &script),
                "{text}"
            );
        }
    }
}
