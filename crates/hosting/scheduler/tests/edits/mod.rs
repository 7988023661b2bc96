//! User edits on the simulated hosts of [`Editor`]. Two invariants hold at every container start: a volume has one
//! writer, and no volume starts empty by surprise.

use hosting_model::hosting::DeploymentState::{Done, RolledBack};

use crate::world::editor::{Editor, File, Rules, Service};

fn service(name: &str, volumes: &[&str]) -> Service {
    let volumes = volumes.iter().map(|it| (*it).to_owned()).collect();
    Service {
        name: name.to_owned(),
        image: format!("{name}:1"),
        volumes,
        dependent: true,
        ..Service::default()
    }
}

/// A database on a volume with a `name:`, and an app on a private one.
fn wiki() -> File {
    File {
        project: "wiki".to_owned(),
        network: "default".to_owned(),
        services: vec![service("db", &["data"]), service("app", &["media"])],
        volumes: [("data".to_owned(), Some("wiki_data".to_owned())), ("media".to_owned(), None)].into(),
    }
}

fn running(file: &File) -> Editor {
    let mut editor = Editor::new(Rules::Both);
    editor.deploy(file, false);
    assert_eq!(editor.settle(&file.project), Some(Done));
    editor
}

fn rename_volume(file: &mut File, from: &str, to: &str, name: Option<String>) {
    file.volumes.remove(from);
    file.volumes.insert(to.to_owned(), name);
    for service in &mut file.services {
        if service.volumes.remove(from) {
            service.volumes.insert(to.to_owned());
        }
    }
}

#[test]
fn a_renamed_service_starts_only_after_the_old_one_has_exited() {
    let mut file = wiki();
    let mut editor = running(&file);
    file.services[0].name = "postgres".to_owned();
    editor.slow_stops = 2;
    assert_eq!(editor.deploy(&file, false), Default::default());
    assert_eq!(editor.settle("wiki"), Some(Done));
    assert_eq!(
        (editor.running(), editor.violations),
        (vec!["h0 wiki/app".to_owned(), "h0 wiki/postgres".to_owned()], vec![])
    );
}

#[test]
fn a_rename_to_an_image_that_is_missing_stops_nothing() {
    let mut file = wiki();
    let mut editor = running(&file);
    file.services[0].name = "postgres".to_owned();
    file.services[0].image = "missing:1".to_owned();
    editor.deploy(&file, false);
    for _ in 0..10 {
        editor.tick();
        assert_eq!(editor.running(), ["h0 wiki/db", "h0 wiki/app"]);
    }
    assert_eq!(editor.settle("wiki"), Some(RolledBack));
}

#[test]
fn a_volume_moves_to_a_service_that_its_former_writer_depends_on() {
    let mut file = wiki();
    let mut editor = running(&file);
    file.services[1].volumes.clear();
    file.services[0].volumes.insert("media".to_owned());
    editor.deploy(&file, false);
    assert_eq!((editor.settle("wiki"), editor.violations), (Some(Done), vec![]));
}

#[test]
fn start_first_does_not_put_two_writers_on_a_volume() {
    let mut file = wiki();
    let mut editor = running(&file);
    file.services[0].start_first = true;
    file.services[0].image = "db:2".to_owned();
    editor.deploy(&file, false);
    assert_eq!((editor.settle("wiki"), editor.violations), (Some(Done), vec![]));
}

#[test]
fn a_renamed_project_is_refused_while_the_old_one_writes_to_its_named_volume() {
    let mut editor = running(&wiki());
    let refusals = editor.deploy(&File { project: "docs".to_owned(), ..wiki() }, false).findings.refusals;
    assert!(
        refusals[0].to_string().starts_with("db: volume wiki_data on h0 is in use by service wiki/db"),
        "{refusals:?}"
    );
}

#[test]
fn a_renamed_volume_key_is_announced_as_empty() {
    let mut file = wiki();
    let mut editor = running(&file);
    rename_volume(&mut file, "media", "uploads", None);
    assert_eq!(
        editor.deploy(&file, false).findings.lines(),
        ["app (`uploads`) starts on a new, empty volume; `media` is kept"]
    );
}

/// One random edit. Returns whether it changed the file.
fn edit(random: &mut fastrand::Rng, editor: &mut Editor, file: &mut File, suffix: &str) -> bool {
    let (one, other) = (random.usize(..file.services.len()), random.usize(..file.services.len()));
    let key = file.volumes.keys().nth(random.usize(..file.volumes.len())).unwrap().clone();
    match random.u8(..12) {
        0 | 1 => file.services[one].name = format!("s{suffix}"),
        2 => {
            let name = file.volumes[&key].clone().filter(|_| random.bool());
            rename_volume(file, &key, &format!("v{suffix}"), name);
        }
        3 => {
            editor.foreign_volume(random.usize(..2), suffix);
            rename_volume(file, &key, &format!("v{suffix}"), Some(suffix.to_owned()));
        }
        4 => file.network = format!("n{suffix}"),
        5 => file.project = format!("p{suffix}"),
        6 | 7 => {
            // The volume moves, or is shared on purpose.
            if random.u8(..3) > 0 {
                file.services[one].volumes.remove(&key);
            }
            file.services[other].volumes.insert(key);
        }
        8 => {
            let image = if random.u8(..4) == 0 { "missing" } else { "app" };
            file.services[one].image = format!("{image}:{suffix}");
            file.services[one].start_first = random.bool();
        }
        9 => {
            editor.foreign_container(random.usize(..100));
            file.services[one].image = format!("app:{suffix}");
        }
        10 => {
            editor.abort(&file.project);
            return false;
        }
        _ => {
            editor.stop_foreign_containers();
            return false;
        }
    }
    true
}

/// The invariants that a seeded sequence of edits violates.
fn violations(seed: u64, rules: Rules) -> Vec<String> {
    let (mut random, mut editor, mut file) = (fastrand::Rng::with_seed(seed), Editor::new(rules), wiki());
    if random.bool() {
        editor.foreign_volume(random.usize(..2), "wiki_data");
    }
    editor.deploy(&file, false);
    editor.settle("wiki");
    for number in 0..random.u8(1..5) {
        editor.slow_stops = random.u8(..3);
        if edit(&mut random, &mut editor, &mut file, &format!("x{number}")) {
            editor.deploy(&file, random.bool());
        }
        // The next edit can come at any point of a deployment.
        (0..random.u8(..8)).for_each(|_| editor.tick());
    }
    editor.stop_foreign_containers();
    editor.settle(&file.project);
    editor.violations
}

fn assert_invariants(seeds: std::ops::Range<u64>) {
    for seed in seeds {
        assert_eq!(violations(seed, Rules::Both), [""; 0], "seed {seed}");
    }
}

#[test]
fn edits_never_give_a_volume_a_second_writer_or_start_on_an_empty_one_by_surprise() {
    assert_invariants(0..crate::rounds(70, 200));
}

mod full {
    #[test]
    #[ignore = "runs in make test-full"]
    fn ten_thousand_sequences_of_edits_hold_both_invariants() {
        super::assert_invariants(0..10_000);
    }
}

#[test]
fn each_invariant_fails_when_its_rule_is_switched_off() {
    for (rules, expected) in
        [(Rules::WithoutOneWriter, "second writer"), (Rules::WithoutInventory, "empty volume")]
    {
        let mut all = (0..200).flat_map(|seed| violations(seed, rules));
        assert!(all.any(|it| it.starts_with(expected)), "{rules:?}");
    }
}
