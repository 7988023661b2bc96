//! Plan findings about data that starts empty or is left behind.

use host_proto::inventory::Storage;
use scheduler::desired::engine_volume_name;

use super::{NONE, neighbour, running, texts, volume};

const EMPTY: &str = "db (`data`) starts on a new, empty volume";
const WITHOUT_DATA: &str = "pg starts without the data in `data`, which db used; it is kept";

#[test]
fn edit_is_destructive_only_if_it_separates_a_service_from_its_data() {
    let cases: [(&[&str], &[&str], &[&str]); 18] = [
        (&[], &["db data:/d"], &[]),
        (&[], &["db data:/d:ro external:/e"], &[]),
        (&["db data:/d logs:/l"], &["db data:/d logs:/l"], &[]),
        (&["db data:/d"], &["db data:/e"], &["db mounts `data` at /e instead of /d, so /d loses its data"]),
        (&["db data:/d"], &["-db", "pg data:/d"], &[]),
        (&["db data:/d", "web data:/d"], &["db"], &["db loses access to its data in `data`, which is kept"]),
        (&["db data:/d"], &["db new:/d"], &["db (`new`) starts on a new, empty volume; `data` is kept"]),
        (
            &["db data:/d"],
            &["-db", "pg new:/d"],
            &["pg (`new`) starts on a new, empty volume; `data` is kept"],
        ),
        (
            &["db data:/d /srv/logs:/l"],
            &["db"],
            &["db loses access to its data in `data`, `/srv/logs`, which are kept"],
        ),
        (&["db data:/d", "web logs:/l"], &["db logs:/d"], &["db mounts `logs` at /d instead of `data`"]),
        (&["db data:/d", "web logs:/l"], &["-db", "pg logs:/d image=db"], &[WITHOUT_DATA]),
        (&["db data:/d"], &["-db", "pg external:/d image=db"], &[WITHOUT_DATA]),
        (
            &["db data:/d"],
            &["-db", "pg new:/d image=db"],
            &["pg (`new`) starts on a new, empty volume; `data` is kept"],
        ),
        (&[], &["db ./site:/d"], &[]),
        (&[], &["db ./pg:/d"], &[]),
        (&[], &["db ./pg:/d global"], &[]),
        (&["db ./pg:/d"], &["db ./pg:/d"], &[]),
        (
            &["db ./pg:/d"],
            &["db ./new:/d"],
            &["db (`./new`) starts on a new, empty directory; `./pg` is kept"],
        ),
    ];
    for (before, changes, expected) in cases {
        assert_eq!(running(before).destructive(changes), expected, "{before:?} with {changes:?}");
    }
}

#[test]
fn a_global_service_starts_empty_only_on_a_host_without_its_volume() {
    let db = ["db data:/d named:/n global"];
    let mut fleet = running(&db);
    let own = [format!("{EMPTY}; each host of a global service has its own")];
    assert_eq!(fleet.destructive(&db), NONE);
    assert_eq!(fleet.review(&db, 1, &[]).lines(), own);
    fleet.snapshot.volumes[0].pending_deletion = true;
    assert_eq!(fleet.destructive(&db), own);
}

#[test]
fn a_volume_counts_as_pruned_only_if_its_hosts_complete_inventory_lacks_it() {
    let (db, mut fleet) = (["db data:/d"], running(&[]));
    fleet.record(volume("data"), 0);
    assert_eq!(fleet.destructive(&db), [format!("{EMPTY}; its volume no longer exists on h1")]);
    let new = fleet.review(&["db new:/d"], 0, &[]);
    assert_eq!(new.lines(), NONE);
    assert_eq!(new.new_volumes[0].text, "db (`new`) starts on a new, empty volume");
    assert_eq!(fleet.review(&db, 1, &[]).lines(), NONE);
    fleet.inventory(0).truncated = true;
    assert_eq!(fleet.destructive(&db), NONE);
    fleet.inventory(0).truncated = false;
    fleet.inventory(0).volumes = [engine_volume_name(&fleet.snapshot, &fleet.snapshot.volumes[0])].into();
    assert_eq!(fleet.destructive(&db), NONE);
}

#[test]
fn a_new_volume_names_the_data_that_the_user_may_have_meant() {
    let (db, mut fleet) = (["db data:/d"], running(&[]));
    let with_neighbour = |service| fleet.review(&db, 0, &[neighbour(service)]).lines();
    assert_eq!(with_neighbour("db data:/d"), [format!("{EMPTY}; it does not use the one of project wiki")]);
    assert_eq!(with_neighbour("db other:/d"), NONE);
    assert_eq!(with_neighbour("web data:/d"), NONE);
    fleet.inventory(1).volumes.insert("shop_data".to_owned());
    assert_eq!(fleet.destructive(&db), [format!("{EMPTY}; it does not use shop_data on h2")]);
    fleet.hosts[0] = crate::with_leftovers(fleet.hosts[0].clone(), &[7]);
    assert_eq!(fleet.destructive(&db), NONE, "a restored server takes its volume back");
}

#[test]
fn a_named_volume_is_reused_unless_the_placement_excludes_its_host() {
    let (empty, mut fleet) = ("db (`named`) starts on a new, empty volume", running(&[]));
    assert_eq!(fleet.destructive(&["db named:/d"]), NONE);
    fleet.inventory(1).volumes.insert("pg".to_owned());
    let findings = fleet.review(&["db named:/d"], 1, &[]);
    assert_eq!(findings.lines(), NONE);
    assert_eq!(texts(&findings.warnings), ["db: uses the existing volume pg on h2"]);
    assert_eq!(
        fleet.destructive(&["db named:/d host=h1"]),
        [format!("{empty}; pg on h2 is not used, because the placement excludes that host")]
    );
    fleet.hosts[1].inventory = None;
    assert_eq!(
        fleet.destructive(&["db named:/d"]),
        [format!("{empty}, unless pg exists where it runs; h2 has not reported its volumes")]
    );
}

#[test]
fn a_host_path_does_not_follow_its_service() {
    for db in [["db /srv/pg:/d"], ["db bound:/d"]] {
        let fleet = running(&db);
        assert_eq!(fleet.destructive(&db), NONE);
        assert_eq!(fleet.review(&db, 1, &[]).lines(), ["db starts on h2, without the data in /srv/pg on h1"]);
    }
}

#[test]
fn a_new_host_path_may_be_empty_unless_the_host_is_certain() {
    let mut fleet = running(&[]);
    let warning = [
        "db uses /srv/pg on h1, which may be empty; if the data is on another host, set x-muster.placement.host",
    ];
    assert_eq!(fleet.destructive(&["db /srv/pg:/d"]), warning);
    for certain in ["db /srv/pg:/d host=h1", "db /srv/pg:/d global", "db /etc/ssl:/d"] {
        assert_eq!(fleet.destructive(&[certain]), NONE, "{certain}");
    }
    fleet.snapshot.adoption = Some(fleet.adoption(0, "shop", None));
    assert_eq!(fleet.destructive(&["db /srv/pg:/d /srv/app/logs:/l"]), warning);
    fleet.snapshot.adoption = Some(fleet.adoption(0, "shop", Some("c1")));
    assert_eq!(fleet.destructive(&["db /srv/pg:/d"]), NONE);
}

#[test]
fn an_anonymous_volume_is_left_behind_by_a_rename_or_another_mount() {
    let orphan_warning = "the anonymous volume of db at /cache is kept, but no longer used; to carry its data over, back it \
        up first and restore that afterwards";
    let cases: [(&str, &[&str], &[&str]); 9] = [
        ("db /cache", &["db /cache"], &[]),
        ("db", &["db"], &[]),
        ("db", &["db external:/other"], &[]),
        ("db external:/cache", &["db external:/cache"], &[]),
        ("db", &["-db", "web"], &[]),
        ("db", &["-db", "pg"], &[orphan_warning]),
        ("db", &["db external:/cache"], &[orphan_warning]),
        ("db /cache", &["db"], &[orphan_warning]),
        ("db /cache", &["db /new"], &[orphan_warning, "db (`/new`) starts on a new, empty volume"]),
    ];
    for (before, changes, expected) in cases {
        let fleet = running(&[before, "web"]).with_anonymous(0);
        assert_eq!(fleet.destructive(changes), expected, "{before} with {changes:?}");
    }
}

#[test]
fn a_first_deployment_points_to_the_data_of_a_compose_project_with_its_name() {
    let data = || Storage::volume("pg", None);
    let unused = "h1 has a Docker Compose project shop, whose data this deployment does not use (volume pg)";
    let adopt = "to take it over, run: muster adopt h1 shop";
    let mut fleet = running(&[]).with_foreign("shop", data(), false);
    assert_eq!(fleet.destructive(&["db external:/d"]), NONE);
    for (host, project, fix) in [
        (0, "shop", "it was adopted as wiki, so pass --project wiki"),
        (1, "shop", adopt),
        (0, "blog", adopt),
    ] {
        let mut wiki = neighbour("web");
        wiki.adoption = Some(fleet.adoption(host, project, None));
        assert_eq!(fleet.review(&["db"], 0, &[wiki]).lines(), [format!("{unused}; {fix}")]);
    }
    fleet.snapshot.adoption = Some(fleet.adoption(0, "shop", None));
    for unaffected in [
        fleet,
        running(&["web"]).with_foreign("shop", data(), false),
        running(&[]).with_foreign("blog", data(), false),
        running(&[]).with_foreign("shop", data(), true),
        running(&[]).with_foreign("shop", Storage::host_path("/run/docker.sock"), false),
    ] {
        assert_eq!(unaffected.destructive(&["db"]), NONE);
    }
}

#[test]
fn a_service_that_gains_an_existing_volume_is_told_what_a_rollback_does() {
    let warnings = |before, after| texts(&running(before).review(after, 0, &[]).warnings);
    let told =
        "db: after a rollback of this deployment it does not use `data`, which keeps what it has written";
    assert_eq!(warnings(&["db", "web data:/d"], &["db data:/d", "web"]), [told]);
    assert_eq!(warnings(&["old", "web data:/d"], &["-old", "db data:/d image=old", "web"]), [told]);
    assert_eq!(warnings(&["old data:/d"], &["-old", "db data:/d image=old"]), NONE);
    assert_eq!(warnings(&["db data:/d"], &["db data:/d new:/n"]), NONE);
    assert_eq!(warnings(&["web data:/d"], &["db data:/d", "web"]), NONE);
}

#[test]
fn a_service_that_returns_is_compared_with_its_kept_volume() {
    let mut fleet = running(&["db data:/d"]);
    let release = fleet.parse("db data:/d").1;
    assert!(scheduler::storage::review::claim(&mut fleet.snapshot.volumes[0], "db", &release, ""));
    fleet.snapshot.services[0].current = None;
    assert_eq!(fleet.destructive(&["db data:/d"]), NONE);
    assert_eq!(fleet.destructive(&["db"]), ["db does not use `data`, which it used before; it is kept"]);
    assert_eq!(
        fleet.destructive(&["db data:/e"]),
        ["db mounts `data` at /e instead of /d, so /d loses its data"]
    );
}

#[test]
fn a_declaration_that_leaves_the_bucket_or_stops_its_service_says_so() {
    use hosting_model::service::backup::{BackupPolicy, BackupSpec, Mode};
    use scheduler::storage::{Findings, Proposed, describe_backup, review_declarations};

    let declare = |spec: BackupSpec| Some(BackupPolicy::Scheduled(Box::new(spec)));
    let mut fleet = running(&["app data:/d"]);
    fleet.snapshot.releases.values_mut().for_each(|it| it.spec.backup = declare(BackupSpec::daily()));
    let (service, mut release) = fleet.parse("app data:/d");
    release.spec.backup = declare(BackupSpec {
        target: Some("server".to_owned()),
        mode: Some(Mode::Stop),
        ..BackupSpec::daily()
    });
    assert!(describe_backup(&release.spec, false).unwrap().contains("stops the service during each copy"));
    for (targets, risks) in [(vec!["offsite".to_owned()], 1), (Vec::new(), 0)] {
        let proposed = [Proposed { service: &service, release: Some(&release), hosts: Vec::new() }];
        let mut findings = Findings::default();
        let targets = targets.into_iter().collect();
        review_declarations(&fleet.snapshot, &proposed, &Default::default(), &targets, &mut findings);
        assert_eq!(findings.destructive.len(), risks, "{:?}", findings.destructive);
    }
}

#[test]
fn a_new_database_whose_volume_misses_its_data_gets_a_warning() {
    for (service, directory) in [
        ("db image=postgres:17 data:/var/lib/postgresql", Some("/var/lib/postgresql/data")),
        ("db image=mongo:7 data:/data", Some("/data/db")),
        ("db image=mariadb:11 data:/var/lib/mariadb/data", Some("/var/lib/mysql")),
        ("db image=postgres:18 data:/var/lib/postgresql", None),
        ("db image=postgres data:/var/lib/postgresql", None),
        ("db image=postgres:alpine data:/var/lib/postgresql", None),
        ("db image=postgres data:/srv/pg", Some("/var/lib/postgresql")),
        ("db image=pgvector/pgvector:0.8.0 data:/var/lib/postgresql", None),
        ("db image=pgvector/pgvector:0.8.0 data:/var/lib/postgresql/data", None),
        ("db image=postgres:17 data:/var/lib/postgresql/data", None),
        ("db image=postgres:17 ./init:/docker-entrypoint-initdb.d", None),
        ("db image=postgres:17", None),
    ] {
        let warnings = texts(&running(&[]).review(&[service], 0, &[]).warnings);
        let named: Vec<_> =
            warnings.iter().filter_map(|text| text.split_once(',')).map(|it| it.0.to_owned()).collect();
        assert_eq!(
            named,
            Vec::from_iter(directory.map(|it| format!("db: its database is in {it}"))),
            "{service}"
        );
    }
}

#[test]
fn a_new_postgres_is_told_to_move_a_mount_that_only_earlier_images_start_with() {
    for image in
        ["postgres:18", "postgres:19-alpine", "postgres", "postgres:trixie", "pgvector/pgvector:pg18"]
    {
        let service = format!("db image={image} data:/var/lib/postgresql/data");
        let warnings = texts(&running(&[]).review(&[service.as_str()], 0, &[]).warnings);
        assert!(warnings.concat().contains("mount `data` at /var/lib/postgresql,"), "{image}: {warnings:?}");
    }
}
