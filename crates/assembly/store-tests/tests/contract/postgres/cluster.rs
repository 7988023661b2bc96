//! Several servers on one database: leases, fencing, the outbox and agents that move between servers.

use std::time::Duration;

use fleet_model::ConnectionState;
use fleet_store::{AgentQuery, AgentWrite, ForgetOutcome, PresenceChange, Store};
use model::{RunningTime, Selector, WallTime};
use opamp_proto::Part;
use store::{OpenOptions, StoreError};
use testkit::{Postgres, with_deadline};

use crate::fixture::{Fixture, NOW, entry, health, join, uid, with_part};

const HOUR: Duration = Duration::from_secs(3600);

fn at(offset: i64) -> RunningTime {
    RunningTime(NOW.0 + offset)
}

async fn is_written(fixture: &Fixture, write: AgentWrite) -> bool {
    fixture.store.write_agents(vec![write]).await.unwrap().written == 1
}

async fn owner(fixture: &Fixture) -> Option<u64> {
    fixture.store.agent_owners(vec![uid(1)]).await.unwrap()[0]
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn an_evicted_server_can_neither_write_nor_renew_and_its_agents_are_disconnected() {
    let postgres = Postgres::start();
    let (one, two) = (join(&postgres.url()).await, join(&postgres.url()).await);
    one.enrol(1, &[]).await;
    let members = one.store.renew_lease("one:1").await.unwrap();
    let listed: Vec<_> = members.iter().map(|member| (member.epoch, member.address.as_str())).collect();
    assert_eq!(listed, [(1, "one:1"), (2, "")]);
    assert_eq!(two.store.agent_counts().await.unwrap().connected, 1);
    assert_eq!(two.store.forget_agent(uid(1), entry()).await.unwrap(), ForgetOutcome::Connected);
    assert_eq!(two.store.expire_agents(RunningTime(i64::MAX), 10).await.unwrap(), []);

    assert!(!two.store.evict(1, HOUR).await.unwrap(), "its lease is fresh");
    assert!(two.store.evict(1, Duration::ZERO).await.unwrap());
    assert!(!two.store.evict(1, Duration::ZERO).await.unwrap());
    assert!(matches!(one.store.record_action(entry()).await, Err(StoreError::Evicted)));
    assert!(matches!(one.store.renew_lease("one:1").await, Err(StoreError::Evicted)));
    assert!(matches!(one.store.evict(2, Duration::ZERO).await, Err(StoreError::Evicted)));
    assert_eq!(two.store.agent_counts().await.unwrap().disconnected, 1);
    assert_eq!(owner(&two).await, None);

    two.store.leave().await.unwrap();
    let options =
        OpenOptions { database_url: Some(postgres.url()), ..OpenOptions::administer("unused", "test") };
    let admin_store = Store::open(options, WallTime(NOW.0)).unwrap();
    admin_store.record_action(entry()).await.unwrap();
    assert_eq!(admin_store.members().await.unwrap(), []);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_stuck_writer_stops_no_lease_and_loses_the_lock_when_it_is_evicted() {
    let postgres = Postgres::start();
    let (_one, two) = (join(&postgres.url()).await, join(&postgres.url()).await);
    let url = postgres.url();
    let stuck = std::thread::spawn(move || {
        let sql = "SET application_name = 'muster writer 1'; BEGIN;
                   SELECT pg_advisory_xact_lock(1836282994, hashtext(current_schema())); SELECT pg_sleep(120)";
        testkit::postgres::psql(&url, sql)
    });
    let is_stuck =
        || postgres.psql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'") == "1";
    testkit::until("the lock is held", is_stuck).await;
    let (write, evicted) = tokio::join!(two.store.record_action(entry()), async {
        assert_eq!(two.store.renew_lease("two:1").await.unwrap().len(), 2);
        two.store.evict(1, Duration::ZERO).await
    });
    assert!(write.is_ok() && evicted.unwrap());
    assert!(stuck.join().is_err(), "its connection was terminated");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn an_agent_moves_in_both_directions_and_late_writes_change_nothing() {
    let postgres = Postgres::start();
    let (one, two) = (join(&postgres.url()).await, join(&postgres.url()).await);
    one.enrol(1, &[]).await;
    for (round, from, to) in [(1_u8, &one, &two), (2, &two, &one), (3, &one, &two)] {
        let since = 100 * i64::from(round);
        let old_epoch = from.epoch(u64::from(round));
        let report =
            to.store.write_agents(vec![to.session(1, u64::from(round) + 1, at(since))]).await.unwrap();
        assert_eq!((report.written, report.moved), (1, vec![(uid(1), old_epoch)]));
        let old = AgentWrite::new(uid(1), old_epoch, at(since - 1));
        for late in [
            AgentWrite { mark: Some(PresenceChange::Disconnected(at(since + 1))), ..old.clone() },
            AgentWrite { mark: Some(PresenceChange::Silent(at(since + 1))), ..old.clone() },
            with_part(old, Part::Health, &health(false, "late")),
            from.session(1, old_epoch.session, at(since - 1)),
        ] {
            let report = from.store.write_agents(vec![late]).await.unwrap();
            assert_eq!((report.written, report.superseded), (0, vec![(uid(1), old_epoch)]));
        }
        assert_eq!(owner(from).await, Some(to.store.server_epoch().0));
        let agent = from.store.get_agent(uid(1)).await.unwrap().unwrap().summary;
        assert_eq!((agent.state, agent.healthy), (ConnectionState::Connected, None));
    }
    // A server whose clock is behind gets the agent once its old session has ended.
    let disconnect = AgentWrite {
        mark: Some(PresenceChange::Disconnected(at(400))),
        ..AgentWrite::new(uid(1), two.epoch(4), at(400))
    };
    assert!(is_written(&two, disconnect).await);
    assert_eq!(owner(&one).await, None);
    assert!(is_written(&one, one.session(1, 9, at(0))).await);
    assert_eq!(owner(&two).await, Some(1));
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn servers_share_the_attribute_index_and_survive_each_others_sweeps() {
    let postgres = Postgres::start();
    let (one, two) = (join(&postgres.url()).await, join(&postgres.url()).await);
    let enrol = async |fixture: &Fixture, first: u8| {
        for n in (first..40).step_by(2) {
            fixture.enrol(n, &[("team", "a")]).await;
        }
    };
    tokio::join!(enrol(&one, 0), enrol(&two, 1));
    let query = AgentQuery { selector: Selector::parse("team=a").unwrap(), ..AgentQuery::default() };
    assert_eq!(one.store.list_agents(query).await.unwrap().total, 40);
    for config in [b"first", b"other"] {
        assert!(is_written(&one, with_part(one.write(0), Part::EffectiveConfig, config)).await);
    }
    assert_eq!(two.store.sweep_blobs(10).await.unwrap(), 1);
    assert!(is_written(&one, with_part(one.write(2), Part::EffectiveConfig, b"first")).await);
    assert_eq!(two.store.effective_config(uid(2)).await.unwrap().unwrap(), &b"first"[..]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn notices_arrive_in_order_and_a_lagging_reader_detects_the_gap() {
    let postgres = Postgres::start();
    let (one, two) = (join(&postgres.url()).await, join(&postgres.url()).await);
    with_deadline("the listener connects", two.store.notified()).await;
    let start = two.store.notices_after(None).await.unwrap().last;
    one.store.publish(vec!["a".into(), "b".into()]).await.unwrap();
    with_deadline("the notification", two.store.notified()).await;
    two.store.publish(vec!["c".into()]).await.unwrap();
    let notices = two.store.notices_after(Some(start)).await.unwrap();
    assert_eq!(notices.items, [(1, "a".into()), (1, "b".into()), (2, "c".into())]);
    assert!(!notices.missed && two.store.notices_after(Some(notices.last)).await.unwrap().items.is_empty());

    one.store.publish(vec!["x".into(); 20_000]).await.unwrap();
    assert!(two.store.notices_after(Some(start)).await.unwrap().missed);
    let newest = two.store.notices_after(Some(notices.last)).await.unwrap();
    assert_eq!((newest.missed, newest.items.len()), (false, 20_000));
}
