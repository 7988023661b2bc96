//! A source keeps its state through restarts, new labels and new names, and is missed on each of its hosts.

use model::alert::Owner;

use super::rules::{both, cart, flooding, only_problem, steady};
use super::*;

fn file(name: &str) -> Source {
    Source::new(Signal::Logs, Kind::File, name)
}

fn send_as(world: &mut World, source: &Source, receiver: &str, count: u64) {
    let now = world.now;
    world.meter(1).add(source.clone(), &unclassified(count), &[receiver], now);
}

/// One agent that has read 100 lines a minute from a source for ten minutes.
fn reading(source: &Source) -> World {
    let mut world = World::new(MONDAY);
    world.join(1, "prod");
    world.run(10, |world| send_as(world, source, "file_log", 50));
    world
}

fn edit_receiver(world: &mut World, new_id: &str) {
    let edit = Edit {
        changed: ["file_log", new_id].map(|id| (Signal::Logs, id.to_owned())).into(),
        renamed: [("file_log".to_owned(), new_id.to_owned())].into(),
        ..Edit::default()
    };
    let now = world.now;
    world.meter(1).edited(edit, now);
    world.meter(1).forget(|_, receiver| receiver != new_id);
}

fn relabel(world: &mut World, agent: u8) {
    world.agents.get_mut(&agent).unwrap().sender.tags.labels.insert("team".to_owned(), "shop".to_owned());
}

/// For each subject, whether it belongs to the team of `relabel`.
fn is_shops(world: &World) -> Vec<bool> {
    let is_shops = |it: &Subject| matches!(&it.owner, Owner::Agents(labels) if labels.contains_key("team"));
    world.subjects().iter().map(is_shops).collect()
}

#[test]
fn a_file_stays_silent_when_its_supervisor_or_its_collector_restarts() {
    let mut world = reading(&file("audit.log"));
    world.run(7, |_| {});
    only_problem(&world, Rule::SourceSilent);
    let now = world.now;
    let (_, saved) = world.meter(1).stop(now);
    *world.meter(1) = Meter::new(serde_json::from_value(serde_json::json!(saved)).unwrap(), now);
    // A report falls due before the Collector runs.
    world.serve();
    for _ in 0..10 {
        world.run(1, |_| {});
        only_problem(&world, Rule::SourceSilent);
    }
}

#[test]
fn a_flood_follows_its_agent_to_another_team_and_ends_when_it_is_cut() {
    let mut world = steady();
    world.run(4, flooding);
    assert_eq!(is_shops(&world), [false]);
    relabel(&mut world, 1);
    for minute in 0..6 {
        world.run(1, flooding);
        only_problem(&world, Rule::SourceFlooding);
        assert_eq!(is_shops(&world), [true], "minute {minute}");
    }
    world.restart_server();
    world.run(5, both);
    assert_eq!(world.subjects(), []);
}

#[test]
fn a_source_that_stops_just_after_a_new_label_is_reported_to_the_new_team() {
    let mut world = steady();
    world.run(30, both);
    relabel(&mut world, 1);
    world.run(1, both);
    world.restart_server();
    world.run(6, cart);
    only_problem(&world, Rule::SourceSilent);
    assert_eq!(is_shops(&world), [true]);
}

#[test]
fn a_flood_ends_when_its_agent_is_gone() {
    let mut world = reading(&file("app.log"));
    world.run(5, |world| send_as(world, &file("app.log"), "file_log", 5000));
    only_problem(&world, Rule::SourceFlooding);
    world.agents.clear();
    world.run(6, |_| {});
    assert_eq!(world.subjects(), []);
}

#[test]
fn a_renamed_source_keeps_its_row_and_is_still_watched() {
    let in_prod = Source { environment: "prod".to_owned(), ..logs("cart") };
    for (old, new) in [
        (file("audit.log"), file("/var/log/audit.log")),
        (file("audit.log"), logs("audit")),
        (logs("cart"), in_prod),
        (logs("cart"), logs("shop-cart")),
        (logs("cart"), logs("basket")),
    ] {
        let mut world = reading(&old);
        edit_receiver(&mut world, "file_log/app");
        for _ in 0..8 {
            world.run(1, |world| send_as(world, &new, "file_log/app", 50));
            assert_eq!(world.subjects(), [], "{new}");
        }
        world.restart_server();
        assert_eq!(world.totals(By::Source, days(1)), [(new.name.clone(), 1800)], "{new}");
        world.run(6, |_| {});
        assert!(only_problem(&world, Rule::SourceSilent).contains(&new.to_string()), "{new}");
    }
}

#[test]
fn another_file_does_not_take_the_place_of_one_that_an_edit_has_lost() {
    let mut world = reading(&file("audit.log"));
    edit_receiver(&mut world, "file_log");
    world.run(7, |world| send_as(world, &file("mail.log"), "file_log", 50));
    assert!(only_problem(&world, Rule::SourceSilent).contains("audit.log"));
}

#[test]
fn a_silence_outlasts_a_rename_and_ends_when_the_source_returns_under_its_new_name() {
    let mut world = reading(&file("audit.log"));
    world.run(7, |_| {});
    edit_receiver(&mut world, "file_log/audit");
    world.run(20, |_| {});
    only_problem(&world, Rule::SourceSilent);
    world.run(3, |world| send_as(world, &file("/var/log/audit.log"), "file_log/audit", 50));
    assert_eq!(world.subjects(), []);
}

#[test]
fn a_flood_outlasts_a_rename() {
    let mut world = reading(&file("app.log"));
    world.run(4, |world| send_as(world, &file("app.log"), "file_log", 5000));
    edit_receiver(&mut world, "file_log");
    world.run(8, |world| send_as(world, &file("/srv/app.log"), "file_log", 5000));
    assert!(only_problem(&world, Rule::SourceFlooding).contains("/srv/app.log"));
}

/// `cart` goes on only on the first host, with this many records in half a minute.
fn on_first_host(records: u64) -> impl FnMut(&mut World) {
    move |world| {
        world.send(1, "cart", Severity::Info, records);
        world.send(1, "billing", Severity::Info, 50);
    }
}

#[test]
fn a_service_that_dies_on_one_of_two_hosts_is_reported_until_it_returns_or_the_host_is_retired() {
    for is_retired in [false, true] {
        let mut world = steady();
        world.run(4, on_first_host(100));
        assert_eq!(world.subjects(), []);
        world.run(2, on_first_host(100));
        let expected = "The service cart has stopped sending log records on host-2, where it sent";
        assert!(only_problem(&world, Rule::SourceSilent).starts_with(expected));
        world.restart_server();
        world.run(90, on_first_host(100));
        only_problem(&world, Rule::SourceSilent);
        if is_retired {
            world.agents.remove(&2);
        }
        world.run(5, both);
        assert_eq!(world.subjects(), []);
    }
}

#[test]
fn a_service_that_moves_to_a_new_host_is_not_reported_and_one_that_is_scaled_in_is_a_notice() {
    let mut moved = steady();
    moved.join(3, "prod");
    moved.run(10, |world| {
        on_first_host(100)(world);
        world.send(3, "cart", Severity::Info, 100);
    });
    assert_eq!(moved.subjects(), []);

    let mut scaled_in = steady();
    scaled_in.run(10, on_first_host(200));
    assert_eq!(scaled_in.problems(), []);
    assert!(scaled_in.subjects()[0].conditions[0].is_notice);
}
