//! What is reported as a silence, a flood or a dead target, and what a rollout has saved.

use super::*;
use crate::usage::table::ChangeKind;

/// Two agents, each of which has had 200 info logs a minute from `cart` for ten minutes. The first also has `billing`.
pub(super) fn steady() -> World {
    let mut world = World::new(MONDAY.after(Duration::from_hours(14)));
    world.join(1, "prod");
    world.join(2, "prod");
    world.run(10, both);
    world
}

pub(super) fn cart(world: &mut World) {
    for agent in Vec::from_iter(world.agents.keys().copied()) {
        world.send(agent, "cart", Severity::Info, 100);
    }
}

pub(super) fn both(world: &mut World) {
    cart(world);
    world.send(1, "billing", Severity::Info, 50);
}

pub(super) fn flooding(world: &mut World) {
    both(world);
    world.send(1, "cart", Severity::Debug, 4800);
}

pub(super) fn only_problem(world: &World, rule: Rule) -> String {
    let [(found, message)] = &world.problems()[..] else { panic!("{:?}", world.problems()) };
    assert_eq!(*found, rule);
    message.clone()
}

#[test]
fn a_steady_source_that_stops_is_reported_until_it_returns_across_restarts() {
    let mut world = steady();
    world.run(4, cart);
    assert_eq!(world.problems(), []);
    world.run(2, cart);
    let message = "The service billing has stopped sending log records. It sent 100 a minute. \
                   Its counts go back less than a day; if it does this daily, that is reported only once.";
    assert_eq!(only_problem(&world, Rule::SourceSilent), message);
    world.restart_server();
    let now = world.now;
    *world.meter(1) = Meter::new(world.meter(1).checkpoint(), now);
    world.run(180, cart);
    assert_eq!(only_problem(&world, Rule::SourceSilent), message);
    let table = world.table(By::Source, Duration::from_hours(1));
    assert_eq!((table.rows[1].bytes, table.rows[1].change.as_ref().unwrap().kind), (0.0, ChangeKind::Silent));
    world.run(1, both);
    assert_eq!(world.problems(), []);
}

#[test]
fn a_silence_outlasts_a_new_label_on_its_agent() {
    let mut world = steady();
    world.run(6, cart);
    only_problem(&world, Rule::SourceSilent);
    world.agents.get_mut(&1).unwrap().sender.tags.labels.insert("team".to_owned(), "shop".to_owned());
    world.run(20, cart);
    only_problem(&world, Rule::SourceSilent);
    world.restart_server();
    world.run(2, cart);
    only_problem(&world, Rule::SourceSilent);
    world.run(5, both);
    assert_eq!(world.problems(), []);
}

#[test]
fn a_source_that_returns_at_once_or_sends_once_a_minute_is_judged_as_well() {
    let mut world = World::new(MONDAY);
    world.join(1, "prod");
    let heartbeat =
        |world: &mut World| world.send(1, "cron", Severity::Info, u64::from(world.now.0 % 60_000 == 0));
    world.run(40, heartbeat);
    world.run(7, |_| {});
    only_problem(&world, Rule::SourceSilent);
    world.run(2, heartbeat);
    assert_eq!(world.problems(), []);
}

#[test]
fn a_source_whose_name_gains_its_directory_is_not_silent() {
    let mut world = steady();
    world.run(20, |world| {
        cart(world);
        world.send(1, "/var/log/billing", Severity::Info, 50);
    });
    assert_eq!(world.problems(), []);
}

#[test]
fn no_silence_is_reported_without_a_running_agent_that_had_the_source_last() {
    let mut gone = steady();
    gone.agents.remove(&1);
    gone.run(20, cart);
    assert_eq!(gone.problems(), []);

    let mut moved_first = steady();
    moved_first.run(10, |world| {
        cart(world);
        world.send(2, "billing", Severity::Info, 50);
    });
    moved_first.agents.remove(&2);
    moved_first.run(20, cart);
    assert_eq!(moved_first.problems(), []);

    let mut stopped_collector = steady();
    stopped_collector.run(20, |world| {
        let now = world.now;
        // The driver never tells a meter that a stopped Collector runs.
        *world.meter(1) = Meter::new(world.meter(1).checkpoint(), now.after(Duration::from_secs(30)));
        world.send(2, "cart", Severity::Info, 100);
    });
    assert_eq!(stopped_collector.problems(), []);

    let mut left_later = steady();
    left_later.run(6, cart);
    only_problem(&left_later, Rule::SourceSilent);
    left_later.agents.remove(&1);
    left_later.run(5, cart);
    assert_eq!(left_later.problems(), []);
}

#[test]
fn a_source_that_moves_to_agents_with_other_labels_is_not_silent_but_one_that_stays_in_staging_is() {
    for (before, is_reported) in [(0, false), (50, true)] {
        let mut world = World::new(MONDAY);
        world.join(1, "prod");
        world.join(2, "other");
        world.run(10, |world| {
            world.send(1, "billing", Severity::Info, 50);
            world.send(2, "billing", Severity::Info, before);
        });
        world.run(10, |world| world.send(2, "billing", Severity::Info, 50));
        assert_eq!(world.problems().len(), usize::from(is_reported));
    }
}

#[test]
fn a_new_source_that_stops_gets_only_a_notice() {
    let mut world = steady();
    world.run(20, both);
    world.run(40, |world| {
        both(world);
        world.send(2, "import", Severity::Info, 500);
    });
    world.run(10, both);
    assert_eq!(world.problems(), []);
    assert!(world.subjects()[0].conditions[0].is_notice);
    world.run(60, both);
    assert_eq!(world.subjects(), []);
}

#[test]
fn a_name_that_only_a_rolled_back_revision_made_is_not_silent() {
    for is_rolled_back in [true, false] {
        let mut world = steady();
        world.run(20, both);
        world.start_rollout(2, &[]);
        world.run(40, |world| {
            both(world);
            world.send(2, "shop", Severity::Info, 500);
        });
        world.end_rollout();
        world.rollouts[0].is_rolled_back = is_rolled_back;
        world.run(10, cart);
        assert!(only_problem(&world, Rule::SourceSilent).contains("billing"), "it is older than the rollout");
        assert_eq!(world.subjects().len(), if is_rolled_back { 1 } else { 2 });
    }
}

#[test]
fn a_silence_names_its_rollout_unless_somebody_accepted_the_cut() {
    for (cut, is_intended) in [
        ("dropped/logs/service billing", true),
        ("dropped/logs/severity info", true),
        ("dropped/logs/*", true),
        ("dropped/logs/service bill", false),
        ("dropped/logs/severity debug", false),
        ("dropped/traces/service billing", false),
    ] {
        let mut world = steady();
        world.start_rollout(2, &[cut]);
        world.run(1, cart);
        world.end_rollout();
        world.run(9, cart);
        match is_intended {
            true => assert_eq!(world.subjects(), [], "{cut}"),
            false => assert!(
                only_problem(&world, Rule::SourceSilent)
                    .contains("The rollout of base revision 2 preceded this.")
            ),
        }
    }
    let mut world = steady();
    world.meter(1).forget(|_, receiver| receiver == "otlp");
    world.run(10, cart);
    assert_eq!(world.subjects(), [], "its receiver was removed");
}

#[test]
fn a_source_that_sends_rarely_is_reported_only_if_a_rollout_preceded_its_silence() {
    for has_rollout in [true, false] {
        let mut world = steady();
        world.run(22, |world| {
            both(world);
            world.send(2, "audit", Severity::Info, u64::from(world.now.0 % 300_000 == 0));
        });
        world.start_rollout(2, &[]);
        world.end_rollout();
        world.rollouts.retain(|_| has_rollout);
        world.run(12, both);
        match has_rollout {
            true => {
                assert!(only_problem(&world, Rule::SourceSilent).contains("base revision 2 preceded this."))
            }
            false => assert_eq!(world.subjects(), []),
        }
    }
}

#[test]
fn a_flood_is_reported_with_its_severity_and_the_rollout_that_cuts_it_shows_its_savings() {
    let mut world = steady();
    world.run(4, flooding);
    let message = only_problem(&world, Rule::SourceFlooding);
    assert!(
        message.starts_with("The service cart sends 25 times as many log records as before: 167 a second, 9"),
        "{message}"
    );
    world.start_rollout(2, &[]);
    world.run(2, both);
    world.end_rollout();
    world.restart_server();
    world.run(8, both);
    assert_eq!(world.problems(), []);
    let savings = world.ledger.marks().next().unwrap().savings.clone().unwrap();
    let [(id, before, after)] = savings.changes[..] else { panic!("{savings:?}") };
    assert_eq!(
        (&*world.ledger.catalog.get(id).unwrap().source, before, after),
        (&logs("cart"), 10_000.0, 400.0)
    );
    let severities = world.totals(By::Severity, days(1));
    assert_eq!(severities[0], ("debug".to_owned(), 8 * 4800));
}

#[test]
fn a_rollout_of_several_hours_is_compared_with_the_same_hour_of_the_day_before() {
    let mut world = steady();
    let by_hour = |share: u64| {
        move |world: &mut World| {
            world.send(1, "cart", Severity::Info, share * (10 + (world.now.0 - 1) as u64 / 3_600_000 % 24))
        }
    };
    world.run(24 * 60, by_hour(10));
    world.start_rollout(2, &[]);
    world.run(6 * 60, by_hour(5));
    world.end_rollout();
    world.run(3 * 60, by_hour(5));
    let savings = world.ledger.marks().next().unwrap().savings.clone().unwrap();
    assert!(matches!(savings.changes[..], [(_, before, after)] if before == 2.0 * after), "{savings:?}");
}

#[test]
fn a_flood_is_reported_although_most_hosts_joined_earlier_in_the_hour() {
    let mut world = steady();
    (3..10).for_each(|number| world.join(number, "prod"));
    world.run(10, both);
    world.run(5, |world| {
        both(world);
        world.send(1, "billing", Severity::Debug, 4800);
    });
    only_problem(&world, Rule::SourceFlooding);
}

#[test]
fn more_agents_or_a_backlog_are_no_flood() {
    let mut world = steady();
    (3..30).for_each(|number| world.join(number, "prod"));
    world.run(10, both);
    assert_eq!(world.subjects(), []);

    let mut world = steady();
    world.run(3, |_| {});
    world.run(5, flooding);
    assert_eq!(world.subjects(), []);
}

#[test]
fn a_target_is_down_after_two_minutes_of_failed_scrapes_until_it_answers_or_is_no_longer_scraped() {
    let scrape = |is_up| {
        move |world: &mut World| {
            both(world);
            world.meter(2).scraped("node".to_owned(), "10.0.0.7:9100".to_owned(), is_up);
        }
    };
    let mut world = steady();
    world.run(2, scrape(false));
    assert_eq!(world.problems(), []);
    world.run(1, scrape(false));
    assert_eq!(
        only_problem(&world, Rule::ScrapeTargetDown),
        "The target 10.0.0.7:9100 of the job node cannot be scraped."
    );
    world.run(1, scrape(true));
    assert_eq!(world.problems(), []);
    world.run(3, scrape(false));
    world.run(3, both);
    assert_eq!(world.problems(), []);
}

#[test]
fn a_return_to_an_earlier_revision_takes_the_savings_of_the_later_ones() {
    let mut world = steady();
    for revision in [2, 3, 2] {
        world.run(8, cart);
        world.start_rollout(revision, &[]);
        world.end_rollout();
    }
    world.run(8, cart);
    let outcomes: Vec<_> =
        world.ledger.marks().map(|mark| (mark.rollout.is_rolled_back, mark.savings.is_some())).collect();
    assert_eq!(outcomes, [(false, true), (true, false), (false, true)]);
}

#[test]
fn a_rollout_is_not_credited_with_a_source_that_stopped_before_it_or_if_it_was_rolled_back() {
    for is_rolled_back in [false, true] {
        let mut world = steady();
        world.run(2, cart);
        world.start_rollout(2, &[]);
        world.end_rollout();
        world.rollouts[0].is_rolled_back = is_rolled_back;
        world.run(8, cart);
        let mark = world.ledger.marks().next().unwrap();
        assert_eq!(mark.savings.as_ref().map(|it| it.changes.len()), (!is_rolled_back).then_some(0));
        assert!(!mark.is_measuring());
    }
}

#[test]
fn a_silence_does_not_name_a_rollout_after_which_its_source_had_worked() {
    let mut world = steady();
    world.start_rollout(2, &[]);
    world.end_rollout();
    world.run(5, both);
    world.run(8, cart);
    let problem = only_problem(&world, Rule::SourceSilent);
    assert!(!problem.contains("rollout"), "{problem}");
}

#[test]
fn only_a_rollout_that_touches_a_source_is_named_or_credited() {
    for (signal, finding, is_cause) in [
        (Signal::Logs, None, true),
        (Signal::Logs, Some("service billing"), true),
        (Signal::Logs, Some("some records"), true),
        (Signal::Traces, None, false),
        (Signal::Logs, Some("service crawler"), false),
        (Signal::Logs, Some("severity debug"), false),
    ] {
        let mut world = steady();
        let changed = [(signal, "otlp".to_owned())].into();
        world.start_rollout_of(&Edit { changed, ..Edit::default() }, 2, &[]);
        world.rollouts[0].subjects.extend(finding.map(|subject| (signal, subject.to_owned())));
        world.run(1, cart);
        world.end_rollout();
        world.run(9, cart);
        let problem = only_problem(&world, Rule::SourceSilent);
        assert_eq!(problem.contains("rollout"), is_cause, "{finding:?}: {problem}");
        let savings = world.ledger.marks().next().unwrap().savings.clone().unwrap();
        assert_eq!(savings.changes.len(), usize::from(is_cause), "{finding:?}: {savings:?}");
    }
}

#[test]
fn a_dead_target_names_only_a_rollout_that_changed_its_job() {
    for job in ["node", "postgres"] {
        let mut world = steady();
        world.start_rollout_of(&Edit { jobs: [job.to_owned()].into(), ..Edit::default() }, 2, &[]);
        world.run(3, |world| {
            both(world);
            world.meter(2).scraped("node".to_owned(), "10.0.0.7:9100".to_owned(), false);
        });
        assert_eq!(only_problem(&world, Rule::ScrapeTargetDown).contains("rollout"), job == "node");
    }
}

#[test]
fn a_silence_does_not_name_a_rollout_to_other_agents() {
    let mut world = steady();
    world.agents.get_mut(&1).unwrap().sender.assignments.clear();
    world.start_rollout(2, &[]);
    world.end_rollout();
    world.run(8, cart);
    let problem = only_problem(&world, Rule::SourceSilent);
    assert!(!problem.contains("rollout"), "{problem}");
}

#[test]
fn a_minute_in_which_the_rollout_before_restarted_agents_is_no_measure() {
    for (calm_minutes, has_savings) in [(0, false), (2, true)] {
        let mut world = steady();
        world.start_rollout(2, &[]);
        world.run(1, cart);
        world.end_rollout();
        world.run(calm_minutes, both);
        world.start_rollout(3, &[]);
        world.end_rollout();
        world.run(8, both);
        let mark = world.ledger.marks().next_back().unwrap();
        assert_eq!(mark.savings.is_some(), has_savings, "{mark:?}");
    }
}
