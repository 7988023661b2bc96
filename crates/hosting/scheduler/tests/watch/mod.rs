//! Releases that become ready and then fail: before their deployment is done, and while it is watched.

use host_proto::task::schema;
use hosting_model::hosting::DeploymentState::{Done, Failed, RolledBack};
use hosting_model::hosting::{DataStage, DeploymentId, Migration, Phase, Reading, Reload, SchemaCheck};
use hosting_model::service::canary::CanarySpec;
use hosting_model::service::{Condition, Order, Restart, Scale};
use model::RunningTime;
use proptest::prelude::*;
use scheduler::Presence;
use scheduler::conditions::service::{ServiceFacts, conditions};
use scheduler::migration::{due_reading, looks_first, with_finding};

use crate::world::{Behavior, Fault, Sim, SpecBuilder, spec};

type Specs<'a> = &'a [(&'a str, SpecBuilder)];

/// Deploys `before`, and starts to deploy `after`, in which `web:2` has a fault after this many seconds.
fn update(before: Specs<'_>, after: Specs<'_>, seconds: i64, fault: Fault) -> Sim {
    let mut sim = Sim::new();
    sim.deploy(before);
    sim.finish();
    sim.set_behavior("web:2", Behavior::FailsAfter(seconds * 1000, fault));
    sim.deploy(after);
    sim
}

fn until_not_done(sim: &mut Sim) {
    sim.end();
    sim.run_until(|sim| !sim.is_deploying() && sim.state() != Done);
}

#[test]
fn no_further_old_replica_is_given_up_before_a_new_one_has_stayed_up() {
    let variants: [fn(SpecBuilder) -> SpecBuilder; 3] = [
        |it| it.replicas(2),
        |it| it.replicas(2).order(Order::StopFirst),
        |it| it.with(|spec| spec.scale = Scale::Global),
    ];
    for (index, variant) in variants.into_iter().enumerate() {
        for fault in [Fault::Restarts, Fault::Exits(3), Fault::Exits(0)] {
            let web = |image| [("web", variant(spec(image).port(8080, 80)))];
            let mut sim = update(&web("web:1"), &web("web:2"), 6, fault);
            sim.watch(|sim| assert!(sim.images_in("web", Phase::Serving).contains(&"web:1".to_owned())));
            sim.end();
            assert_eq!(sim.state(), RolledBack, "{index} {fault:?}");
            assert!(sim.reason().starts_with("web: it exited with code"), "{}", sim.reason());
        }
    }
}

#[test]
fn uptime_counts_only_once_the_host_has_confirmed_it() {
    for (image, state) in [("web:2", RolledBack), ("web:3", Done)] {
        let mut sim = update(&[("web", spec("web:1"))], &[("web", spec(image))], 6, Fault::Exits(3));
        let old = sim.ids("web");
        sim.run_for(4);
        sim.engine_down(true);
        sim.run_for(40);
        assert_eq!(sim.phase(&old[0]), Phase::Serving, "{image}");
        sim.engine_down(false);
        let resumed_at = sim.now();
        sim.end();
        assert!(sim.state() == state && sim.now() - resumed_at < 15_000, "{image}: {}", sim.reason());
        assert_eq!(sim.ids("web") == old, state == RolledBack);
    }
}

#[test]
fn monitor_sets_the_minimum_uptime_and_the_progress_states_it() {
    for (monitor_ms, has_health_check, seconds) in
        [(None, false, 10), (Some(5_000), false, 5), (Some(40_000), true, 40)]
    {
        let web = if has_health_check { spec("web:3").with_health_check() } else { spec("web:3") };
        let web = web.with(|it| it.update.monitor_ms = monitor_ms);
        let mut sim = update(&[("web", spec("web:1"))], &[("web", web)], 1, Fault::Restarts);
        let started_at = sim.now();
        sim.run_for(4);
        assert_eq!(sim.waits_for("web").unwrap(), format!("its new release to stay up for {seconds} s"));
        sim.end();
        let elapsed = (sim.now() - started_at) / 1000;
        assert!(sim.state() == Done && (seconds..seconds + 7).contains(&elapsed), "{elapsed} s");
    }
}

#[test]
fn a_first_deployment_that_crashes_fails_afterwards_or_within_its_monitor_time() {
    for (monitor_ms, state) in [(None, Failed), (Some(10_000), RolledBack)] {
        let web = spec("web:2").with(|it| it.update.monitor_ms = monitor_ms);
        let mut sim = update(&[], &[("web", web)], 6, Fault::Restarts);
        until_not_done(&mut sim);
        assert_eq!(sim.state(), state, "{}", sim.reason());
    }
}

#[test]
fn a_first_deployment_is_not_done_while_a_worker_is_known_to_crash() {
    for (seconds, fault, state) in
        [(6, Fault::Restarts, RolledBack), (6, Fault::Burst, Done), (20, Fault::Recycles, Done)]
    {
        let mut sim = Sim::new();
        sim.set_behavior("web:1", Behavior::SlowPull);
        sim.set_behavior("worker:1", Behavior::FailsAfter(seconds * 1000, fault));
        sim.deploy(&[("web", spec("web:1")), ("worker", spec("worker:1"))]);
        sim.run_for(290);
        sim.end();
        assert_eq!(sim.state(), state, "{fault:?}: {}", sim.reason());
    }
}

#[test]
fn a_crash_loop_fails_a_deployment_whose_canary_waits_for_traffic() {
    let specs = |version| {
        let front = spec(&format!("front:{version}"));
        let front = if version == 2 { front.canary(CanarySpec::default()) } else { front };
        [("front", front), ("web", spec(&format!("web:{version}")).with_health_check())]
    };
    let mut sim = update(&specs(1), &specs(2), 30, Fault::Restarts);
    let started_at = sim.now();
    sim.finish();
    assert_eq!(sim.state(), RolledBack);
    assert!(sim.reason().starts_with("web: it exited with code 3 after 3 restarts"), "{}", sim.reason());
    assert!(sim.now() - started_at < 120_000);
    assert_eq!([sim.images("front"), sim.images("web")], [["front:1"], ["web:1"]]);
}

#[test]
fn an_unsafe_or_unwanted_rollback_is_left_to_a_person() {
    let (old, new) = (|| ("web", spec("web:1")), || ("web", spec("web:2")));
    let paused = ("web", spec("web:2").with(|it| it.update.keeps_failed = true));
    let migrate = ("migrate", spec("migrate:1").one_shot());
    let cases: [(Specs<'_>, Specs<'_>, &str); 4] = [
        (&[old()], &[paused], "failure_action"),
        (&[old(), ("cache", spec("cache:1"))], &[new()], "the deployment removed cache"),
        (&[old()], &[new(), migrate], "the one-shot service migrate has run, and its changes remain"),
        (&[("web", spec("web:1").replicas(0))], &[new()], "no release ran before it"),
    ];
    for (before, after, blocker) in cases {
        let seconds = if blocker.contains("one-shot") { 120 } else { 25 };
        let mut sim = update(before, after, seconds, Fault::Exits(3));
        sim.set_behavior("migrate:1", Behavior::Job(0));
        until_not_done(&mut sim);
        assert_eq!((sim.state(), sim.images("web")), (Failed, vec!["web:2".to_owned()]), "{blocker}");
        assert!(
            sim.reason().contains("; not rolled back, because") && sim.reason().contains(blocker),
            "{}",
            sim.reason()
        );
    }
}

#[test]
fn the_schemas_decide_whether_a_release_with_data_and_a_migration_rolls_back() {
    let services = |web, db| [("web", spec(web)), ("db", spec(db).volume("data"))];
    for (before, after, state, reason) in [
        (Some("1"), Some("1"), RolledBack, "it exited"),
        (Some("1"), Some("2"), Failed, "because the data of db was migrated (app.db has changed)"),
        (Some("?"), Some("?"), Failed, "(Muster cannot read app.db)"),
        (Some("1"), None, Failed, "it is unknown whether the data of db was migrated (its host is offline)"),
    ] {
        let mut next = services("web:2", "db:2").to_vec();
        next.push(("migrate", spec("migrate:1").one_shot()));
        let mut sim = update(&services("web:1", "db:1"), &next, 120, Fault::Exits(3));
        sim.set_behavior("migrate:1", Behavior::Job(0));
        sim.read_schema("db", before, after);
        until_not_done(&mut sim);
        assert_eq!(sim.state(), state, "{}", sim.reason());
        assert!(sim.reason().contains(reason), "{}", sim.reason());
    }
}

#[test]
fn old_code_does_not_return_to_a_reloaded_database_that_new_code_has_used() {
    let services = |db, web| [("db", spec(db)), ("web", spec(web)), ("worker", spec("worker:1"))];
    let blocked = "not rolled back, because it is unknown whether the data of db was migrated";
    let reverted = "the data has been switched: db";
    for (web, broken, behavior, note) in [
        ("web:2", "worker:1", Behavior::Exits, blocked),
        ("web:1", "worker:1", Behavior::Exits, reverted),
        ("web:2", "web:2", Behavior::NoImage, reverted),
    ] {
        let mut sim = Sim::new();
        sim.deploy(&services("db:1", "web:1"));
        sim.finish();
        sim.set_behavior(broken, behavior);
        sim.deploy(&services("db:2", web));
        let data = &mut sim.snapshot.deployment.as_mut().unwrap().data;
        let volume = "data".to_owned();
        data.reloads =
            vec![Reload { service: "db".to_owned(), from: volume.clone(), into: volume, backup: None }];
        data.stage = DataStage::Switched;
        sim.end();
        assert!(sim.reason().contains(note), "{web} {broken}: {}", sim.reason());
        assert_eq!(sim.state(), Failed);
        assert!(note == reverted || sim.images("web") == ["web:2"]);
    }
}

#[test]
fn a_migration_names_its_tables() {
    let mut sim = update(&[("web", spec("web:1"))], &[("web", spec("web:2"))], 120, Fault::Exits(3));
    sim.read_schema("web", None, None);
    let check = &mut sim.snapshot.deployment.as_mut().unwrap().data.schemas[0];
    check.before = Reading::Read(schema::parse("schema 1 app.db\ntable 1 notes\ntable 1 users"));
    check.after = Reading::Read(schema::parse("schema 2 app.db\ntable 2 notes\ntable 1 users"));
    until_not_done(&mut sim);
    assert!(sim.reason().contains("(app.db has changed in the table notes)"), "{}", sim.reason());
}

#[test]
fn the_schemas_are_compared_once_after_a_success_and_stay_open_for_a_failure() {
    let changed =
        Migration::Changed { service: "web".to_owned(), name: "app.db".to_owned(), tables: Vec::new() };
    for (after, expected) in [("1", Migration::Unchanged), ("2", changed)] {
        let mut sim = update(&[("web", spec("web:1"))], &[("web", spec("web:3"))], 0, Fault::Exits(3));
        sim.finish();
        sim.read_schema("web", Some("1"), Some(after));
        let mut deployment = sim.last_deployment.clone().unwrap();
        let mut check = SchemaCheck { after: Reading::NotBegun, ..deployment.data.schemas[0].clone() };
        assert!(due_reading(&sim.snapshot, &deployment, &mut check, RunningTime(0)).is_some());

        deployment.data = with_finding(&sim.snapshot, &deployment).unwrap();
        assert_eq!(deployment.data.migration, Some(expected));
        assert!(due_reading(&sim.snapshot, &deployment, &mut check, RunningTime(0)).is_none());
        assert!(looks_first(&deployment) && with_finding(&sim.snapshot, &deployment).is_none());
    }
}

#[test]
fn in_a_rollback_over_a_migration_a_worker_waits_until_the_web_service_works() {
    let services = |web, worker| [("web", spec(web).port(8080, 80)), ("worker", spec(worker))];
    for (image, state) in [("web:2", RolledBack), ("web:3", Done)] {
        let mut sim =
            update(&services("web:1", "worker:1"), &services(image, "worker:2"), 4, Fault::Exits(3));
        let data = &mut sim.snapshot.deployment.as_mut().unwrap().data;
        data.undoes = Some(DeploymentId(1));
        data.migration = Some(Migration::Changed {
            service: "db".to_owned(),
            name: "shop".to_owned(),
            tables: Vec::new(),
        });
        let running = sim.ids("worker");
        sim.run_for(1);
        assert!(sim.waits_for("worker").unwrap().contains("web to show"));
        sim.end();
        assert_eq!((sim.state(), sim.ids("worker") == running), (state, state == RolledBack));
    }
}

#[test]
fn a_finished_rollback_ends_the_failure_of_a_service_that_it_left_alone() {
    let mut sim = update(&[], &[("web", spec("web:2").with_health_check())], 20, Fault::Unhealthy);
    until_not_done(&mut sim);
    let failed = sim.last_deployment.clone().unwrap();
    for (state, is_reported) in [(RolledBack, true), (Done, false)] {
        let mut rollback = failed.clone();
        rollback.id = DeploymentId(failed.id.0 + 1);
        rollback.items.clear();
        rollback.data.undoes = Some(failed.id);
        rollback.state = state;
        let facts = ServiceFacts {
            snapshot: &sim.snapshot,
            hosts: &Default::default(),
            deployments: &[failed.clone(), rollback],
            backups: &[],
            image_checks: &[],
            memory: &Default::default(),
            is_image_update_due: false,
            now: RunningTime(sim.now()),
        };
        let all = conditions(&facts, &sim.snapshot.services[0]);
        assert_eq!(all.iter().any(|it| it.reason == "failed_after_deployment"), is_reported, "{all:?}");
    }
}

#[test]
fn a_failed_deployment_is_done_again_after_working_for_five_minutes() {
    let mut sim = update(&[], &[("web", spec("web:2").with_health_check())], 20, Fault::Unhealthy);
    until_not_done(&mut sim);
    sim.clear_behaviors();
    sim.run_for(290);
    assert_eq!(sim.state(), Failed);
    sim.run_for(20);
    assert_eq!(sim.state(), Done);
}

#[test]
fn completion_an_external_stop_and_a_failure_after_the_watch_leave_the_deployment_done() {
    for (seconds, code) in [(30, 0), (30, 143), (330, 3)] {
        let web = spec("web:2").with(|it| it.container.restart = Restart::Never);
        let mut sim = update(&[("web", spec("web:1"))], &[("web", web)], seconds, Fault::Exits(code));
        sim.run_for(360);
        assert_eq!((sim.state(), sim.images("web")), (Done, vec!["web:2".to_owned()]), "code {code}");
    }
}

#[test]
fn a_server_that_exits_with_0_after_done_is_rolled_back() {
    let web = spec("web:2").with(|it| {
        it.container.restart = Restart::UnlessCompleted;
        it.update.replaces_running = true;
    });
    let mut sim = update(&[("web", spec("web:1"))], &[("web", web)], 30, Fault::Exits(0));
    until_not_done(&mut sim);
    assert_eq!(sim.state(), RolledBack, "{}", sim.reason());
}

#[test]
fn a_burst_of_restarts_and_planned_exits_fail_nothing_but_a_slow_loop_does() {
    for (seconds, fault, state) in
        [(20, Fault::Burst, Done), (20, Fault::Recycles, Done), (45, Fault::Restarts, RolledBack)]
    {
        let db = || ("db", spec("db:1").volume("data"));
        let mut sim =
            update(&[("web", spec("web:1")), db()], &[("web", spec("web:2")), db()], seconds, fault);
        sim.run_for(if state == Done { 90 } else { 160 });
        assert_eq!(sim.state(), state, "{fault:?}: {}", sim.reason());
    }
}

fn fault() -> impl Strategy<Value = Fault> {
    prop_oneof![Just(Fault::Restarts), Just(Fault::Exits(3)), Just(Fault::Unhealthy)]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(10))]

    #[test]
    fn every_release_that_fails_while_it_is_watched_is_rolled_back(
        fault in fault(), seconds in 4..70i64, count in 1..4u32, stop_first: bool, has_health_check: bool,
    ) {
        let web = |image| {
            let web = spec(image).replicas(count).order(if stop_first { Order::StopFirst } else { Order::StartFirst });
            [("web", if has_health_check { web.with_health_check() } else { web })]
        };
        let mut sim = update(&web("web:1"), &web("web:2"), seconds, fault);
        until_not_done(&mut sim);
        sim.finish();
        prop_assert_eq!(sim.state(), RolledBack, "{}", sim.reason());
        prop_assert_eq!(sim.images("web"), vec!["web:1"; count as usize]);
    }

    #[test]
    fn no_release_is_blamed_for_a_host_a_backup_or_a_dependency(
        fault in fault(), cause in 0..4u8, after in 0..20u32, length in 40..80u32,
    ) {
        let specs = |image| match cause {
            2 => [("db", spec("db:1")), ("web", spec(image).depends_on("db", Condition::Started))],
            _ => [("db", spec("db:1").volume("data")), ("web", spec(image))],
        };
        let mut sim = update(&specs("web:1"), &specs("web:3"), 1, fault);
        sim.end();
        sim.run_for(after);
        sim.set_behavior("web:3", Behavior::FailsAfter(2000, fault));
        match cause {
            0 => {
                // The host's last report shows a replica that is down.
                sim.set_behavior("web:3", Behavior::FailsAfter(2000, Fault::Exits(3)));
                sim.steps(1);
                sim.presence(Presence::Offline);
            }
            1 => sim.is_transferring = true,
            _ => sim.set_behavior("db:1", Behavior::FailsAfter(1, Fault::Exits(1))),
        }
        sim.run_for(length);
        sim.presence(Presence::Online);
        sim.is_transferring = false;
        sim.clear_behaviors();
        sim.run_for(70);
        prop_assert_eq!((sim.state(), sim.images("web")), (Done, vec!["web:3".to_owned()]), "{}", sim.reason());
    }
}
