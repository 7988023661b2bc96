//! Opening a database: a new file, older and newer schemas, another application's file, and a second server.

use std::path::Path;

use fleet_store::{AgentQuery, Store};
use model::{RunningTime, Selector, ServerEpoch, WallTime};
use rusqlite::Connection;
use store::{OpenOptions, StoreError};

use super::fixture::{NOW, credential, enrolment, open, options, uid};

/// Dumps of released schemas, which later builds must open. Created with `sqlite3 muster.db .dump`.
pub(crate) const RELEASED: &[(u32, &str)] = &[
    (1, include_str!("../fixtures/schema-1.sql")),
    (2, include_str!("../fixtures/schema-2.sql")),
    (3, include_str!("../fixtures/schema-3.sql")),
    (4, include_str!("../fixtures/schema-4.sql")),
    (5, include_str!("../fixtures/schema-5.sql")),
    (6, include_str!("../fixtures/schema-6.sql")),
    (7, include_str!("../fixtures/schema-7.sql")),
    (8, include_str!("../fixtures/schema-8.sql")),
    (13, include_str!("../fixtures/schema-13.sql")),
    (18, include_str!("../fixtures/schema-18.sql")),
    (19, include_str!("../fixtures/schema-19.sql")),
    (22, include_str!("../fixtures/schema-22.sql")),
    (24, include_str!("../fixtures/schema-24.sql")),
    (30, include_str!("../fixtures/schema-30.sql")),
    (31, include_str!("../fixtures/schema-31.sql")),
    (32, include_str!("../fixtures/schema-32.sql")),
    (38, include_str!("../fixtures/schema-38.sql")),
    (42, include_str!("../fixtures/schema-42.sql")),
    (47, include_str!("../fixtures/schema-47.sql")),
    (
        50,
        concat!(include_str!("../fixtures/schema-50.sql"), include_str!("../fixtures/schema-50-indexes.sql")),
    ),
    (
        53,
        concat!(
            include_str!("../fixtures/schema-50.sql"),
            include_str!("../fixtures/schema-50-indexes.sql"),
            include_str!("../fixtures/schema-53-additions.sql")
        ),
    ),
    (
        55,
        concat!(
            include_str!("../fixtures/schema-50.sql"),
            include_str!("../fixtures/schema-50-indexes.sql"),
            include_str!("../fixtures/schema-53-additions.sql"),
            include_str!("../fixtures/schema-55-additions.sql")
        ),
    ),
    (
        58,
        concat!(
            include_str!("../fixtures/schema-50.sql"),
            include_str!("../fixtures/schema-50-indexes.sql"),
            include_str!("../fixtures/schema-53-additions.sql"),
            include_str!("../fixtures/schema-55-additions.sql"),
            include_str!("../fixtures/schema-58-additions.sql")
        ),
    ),
    (
        60,
        concat!(
            include_str!("../fixtures/schema-50.sql"),
            include_str!("../fixtures/schema-50-indexes.sql"),
            include_str!("../fixtures/schema-53-additions.sql"),
            include_str!("../fixtures/schema-55-additions.sql"),
            include_str!("../fixtures/schema-58-additions.sql"),
            include_str!("../fixtures/schema-60-additions.sql")
        ),
    ),
    (
        62,
        concat!(
            include_str!("../fixtures/schema-50.sql"),
            include_str!("../fixtures/schema-50-indexes.sql"),
            include_str!("../fixtures/schema-53-additions.sql"),
            include_str!("../fixtures/schema-55-additions.sql"),
            include_str!("../fixtures/schema-58-additions.sql"),
            include_str!("../fixtures/schema-60-additions.sql"),
            include_str!("../fixtures/schema-62-additions.sql")
        ),
    ),
    (
        64,
        concat!(
            include_str!("../fixtures/schema-50.sql"),
            include_str!("../fixtures/schema-50-indexes.sql"),
            include_str!("../fixtures/schema-53-additions.sql"),
            include_str!("../fixtures/schema-55-additions.sql"),
            include_str!("../fixtures/schema-58-additions.sql"),
            include_str!("../fixtures/schema-60-additions.sql"),
            include_str!("../fixtures/schema-62-additions.sql"),
            include_str!("../fixtures/schema-64-additions.sql")
        ),
    ),
    (
        65,
        concat!(
            include_str!("../fixtures/schema-50.sql"),
            include_str!("../fixtures/schema-50-indexes.sql"),
            include_str!("../fixtures/schema-53-additions.sql"),
            include_str!("../fixtures/schema-55-additions.sql"),
            include_str!("../fixtures/schema-58-additions.sql"),
            include_str!("../fixtures/schema-60-additions.sql"),
            include_str!("../fixtures/schema-62-additions.sql"),
            include_str!("../fixtures/schema-64-additions.sql"),
            include_str!("../fixtures/schema-65-additions.sql")
        ),
    ),
    (
        66,
        concat!(
            include_str!("../fixtures/schema-50.sql"),
            include_str!("../fixtures/schema-50-indexes.sql"),
            include_str!("../fixtures/schema-53-additions.sql"),
            include_str!("../fixtures/schema-55-additions.sql"),
            include_str!("../fixtures/schema-58-additions.sql"),
            include_str!("../fixtures/schema-60-additions.sql"),
            include_str!("../fixtures/schema-62-additions.sql"),
            include_str!("../fixtures/schema-64-additions.sql"),
            include_str!("../fixtures/schema-65-additions.sql"),
            include_str!("../fixtures/schema-66-additions.sql")
        ),
    ),
    (
        67,
        concat!(
            include_str!("../fixtures/schema-50.sql"),
            include_str!("../fixtures/schema-50-indexes.sql"),
            include_str!("../fixtures/schema-53-additions.sql"),
            include_str!("../fixtures/schema-55-additions.sql"),
            include_str!("../fixtures/schema-58-additions.sql"),
            include_str!("../fixtures/schema-60-additions.sql"),
            include_str!("../fixtures/schema-62-additions.sql"),
            include_str!("../fixtures/schema-64-additions.sql"),
            include_str!("../fixtures/schema-65-additions.sql"),
            include_str!("../fixtures/schema-66-additions.sql"),
            include_str!("../fixtures/schema-67-additions.sql")
        ),
    ),
];

fn raw_connection(directory: &Path) -> Connection {
    Connection::open(directory.join("muster.db")).unwrap()
}

#[tokio::test]
async fn every_released_schema_opens_with_its_rows() {
    for (version, dump) in RELEASED {
        let directory = tempfile::tempdir().unwrap();
        raw_connection(directory.path()).execute_batch(dump).unwrap();
        let store = open(directory.path());
        let agent = store.get_agent(uid(1)).await.unwrap().unwrap();
        assert_eq!(agent.credential.label, "fixture", "schema {version}");
        assert_eq!(agent.summary.health_status, "new");
        assert_eq!(store.server_epoch(), ServerEpoch(2));
        let selector = Selector::parse("service.name=otelcol,host.name in (h1)").unwrap();
        let query = AgentQuery { selector, ..AgentQuery::default() };
        assert_eq!(store.list_agents(query).await.unwrap().total, 1);
        assert_eq!(store.setting("url").await.unwrap().as_deref(), Some("https://muster.example"));
        assert_eq!(
            store.setting("on_findings").await.unwrap().as_deref(),
            (*version < 53).then_some("report")
        );
    }
}

#[tokio::test]
async fn an_upgrade_takes_rollback_targets_only_from_finished_rollouts_in_the_audit_log() {
    // Each entry has an action, a revision and the settled revision.
    for (entries, expected) in [
        (vec![], None),
        (vec![("done", 1, 1), ("done", 2, 2), ("done", 3, 3)], Some(2)),
        (vec![("done", 1, 1), ("set-revision", 2, 2), ("pause", 2, 2), ("done", 3, 2)], Some(1)),
        (vec![("done", 1, 1), ("done", 2, 1)], Some(1)),
        (vec![("done", 1, 1), ("done", 2, 2), ("set-revision", 1, 1), ("done", 1, 1)], Some(1)),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let conn = raw_connection(directory.path());
        conn.execute_batch(RELEASED.iter().find(|(version, _)| *version == 53).unwrap().1).unwrap();
        conn.execute_batch(
            "INSERT INTO config_revision VALUES (2, 1, 2, 'admin', '', 1, x'02'), (3, 1, 3, 'admin', '', 1, x'03');
             UPDATE assignment SET settled_revision = 3",
        )
        .unwrap();
        for (action, revision, settled) in &entries {
            let after = serde_json::json!({ "revision": revision, "settled_revision": settled });
            let sql = "INSERT INTO audit VALUES (NULL, 1, 'user', 'admin', '', ?1, 'assignment/1', NULL, ?2)";
            conn.execute(sql, (format!("assignment.{action}"), after.to_string())).unwrap();
        }
        drop(conn);
        let targets = open(directory.path()).rollback_revisions().await.unwrap();
        assert_eq!(targets.into_values().next(), expected, "{entries:?}");
    }
}

/// Before schema 6, only the revision identified an agent's configuration.
#[tokio::test]
async fn agents_are_found_by_the_configuration_that_they_were_given_before_an_upgrade() {
    let directory = tempfile::tempdir().unwrap();
    let conn = raw_connection(directory.path());
    conn.execute_batch(RELEASED[4].1).unwrap();
    conn.execute_batch("INSERT INTO agent_config VALUES (1, 1, 1, 1, '')").unwrap();
    drop(conn);
    let store = open(directory.path());
    let page = store.configs(None, None, 10).await.unwrap();
    let name = page.items[0].name.clone();
    assert_eq!(page.items[0].agents, 1);
    let query = AgentQuery { config: Some(name), ..AgentQuery::default() };
    assert_eq!(store.list_agents(query).await.unwrap().total, 1);
}

#[tokio::test]
async fn secrets_rejections_and_rollout_batch_sizes_are_read_before_and_after_schema_7() {
    for (version, percent, rows) in [(6, 10, 0), (7, 25, 1)] {
        let directory = tempfile::tempdir().unwrap();
        raw_connection(directory.path()).execute_batch(RELEASED[version - 1].1).unwrap();
        let store = open(directory.path());
        assert_eq!(store.assignments().await.unwrap()[0].rollout_percent, percent);
        assert_eq!(store.config_secrets().await.unwrap().len(), rows);
        assert_eq!(store.rejections().await.unwrap().len(), rows);
    }
}

#[tokio::test]
async fn a_rollout_from_before_schema_17_keeps_its_grants_and_continues_without_soak() {
    let directory = tempfile::tempdir().unwrap();
    let conn = raw_connection(directory.path());
    conn.execute_batch(include_str!("../fixtures/schema-13.sql")).unwrap();
    conn.execute_batch(
        "UPDATE assignment SET state = 'rolling', settled_revision = NULL, target_revision = 1, batches = 1;
         DELETE FROM assignment_grant;
         INSERT INTO assignment_grant VALUES (1, x'01010101010101010101010101010101', 1, 1, 1, 0, 5)",
    )
    .unwrap();
    drop(conn);
    let store = open(directory.path());
    let assignment = store.assignments().await.unwrap().remove(0);
    assert!(assignment.rollout_strategy.soaks(assignment.rollout_percent).first.is_zero());
    assert_eq!(assignment.strategy, Default::default());
    let grant = fleet_model::Grant::new(model::RevisionId(1), 1, true, RunningTime(5));
    assert_eq!(store.grants().await.unwrap()[0].2, grant);
}

#[tokio::test]
async fn hosts_from_before_schema_21_keep_their_registry_credentials() {
    for (creator, hosts) in [("admin", 1), ("an-operator", 2)] {
        let directory = tempfile::tempdir().unwrap();
        let conn = raw_connection(directory.path());
        conn.execute_batch(include_str!("../fixtures/schema-19.sql")).unwrap();
        conn.execute_batch(&format!(
            "UPDATE join_token SET created_by = '{creator}';
             INSERT INTO registry_credential VALUES ('r.example', 'robot', 'k', x'00', 'admin', 1)"
        ))
        .unwrap();
        drop(conn);
        let store = open(directory.path());
        let store = hosting_store::Store::from(store.base());
        let all = store.registry_grants().await.unwrap();
        let allows = |host: &str| all.allows("r.example", &host.parse().unwrap(), "shop");
        assert!(allows("hst_01JZZZZZZZZZZZZZZZZZZZZZZ1") && !allows("hst_2"), "{creator}");
        assert_eq!(all.grants["r.example"].hosts.len(), hosts, "only an operator's host is granted by name");
        for host in ["hst_01JZZZZZZZZZZZZZZZZZZZZZZ1", "hst_2"] {
            let for_host = store.registry_grants_for(host.parse().unwrap()).await.unwrap();
            assert_eq!(
                for_host.allows("r.example", &host.parse().unwrap(), "shop"),
                allows(host),
                "{creator}"
            );
        }
    }
}

#[tokio::test]
async fn objects_from_before_schema_38_get_owners_and_none_is_suspended() {
    let directory = tempfile::tempdir().unwrap();
    let conn = raw_connection(directory.path());
    conn.execute_batch(include_str!("../fixtures/schema-32.sql")).unwrap();
    conn.execute_batch(
        "DELETE FROM account;
         INSERT INTO account (id, name, role, password_hash, created_at)
             VALUES (1, 'root', 'admin', '', 0), (2, 'ann', 'admin', '', 0);
         INSERT INTO api_token (id, label, role, sha256, created_by, created_at, revoked_at)
             VALUES (90, 'ci', 'admin', x'90', 'ann', 0, 1);
         INSERT INTO git_source SELECT value, '{}', '{}', 'k', x'00', 1 FROM json_each('[\"a\", \"b\", \"c\"]');
         INSERT INTO audit (at, actor_kind, actor, address, action, object) VALUES
             (1, 'user', 'ann', '', 'source.set', 'source/a'), (1, 'user', 'gone', '', 'source.set', 'source/b'),
             (1, 'token', 'ci#90', '', 'webhook.create', 'webhook/kept'),
             (1, 'user', 'ann', '', 'webhook.create', 'webhook/old'), (1, 'user', 'root', '', 'webhook.delete', 'webhook/old')",
    )
    .unwrap();
    drop(conn);
    let store = open(directory.path());
    let owners = store.owners(store::accounts::owners::Kind::SOURCE).await.unwrap();
    let owners: Vec<_> = owners.values().map(|it| (it.name.as_str(), it.is_authorized)).collect();
    assert_eq!(owners, [("ann", true), ("root", true), ("root", true)]);
    for (user, expected) in [("ann", "source/a webhook/kept"), ("gone", "source/b")] {
        let listed = store.access_created_by(user.to_owned()).await.unwrap();
        assert_eq!(listed.into_iter().map(|it| it.0).collect::<Vec<_>>().join(" "), expected);
    }
}

/// This build's schema must equal the newest fixture's, because a change to a released migration would not reach
/// existing files.
#[test]
fn a_new_file_has_the_schema_of_the_newest_fixture() {
    let schema = |conn: &Connection| -> Vec<String> {
        let mut statement =
            conn.prepare("SELECT sql FROM sqlite_master WHERE sql IS NOT NULL ORDER BY type, name").unwrap();
        let rows = statement.query_map([], |row| row.get::<_, String>(0)).unwrap();
        rows.map(|sql| sql.unwrap().split_whitespace().collect::<Vec<_>>().join(" ")).collect()
    };
    let (fresh, fixture) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    open(fresh.path()).close();
    raw_connection(fixture.path()).execute_batch(RELEASED.last().unwrap().1).unwrap();
    assert_eq!(schema(&raw_connection(fresh.path())), schema(&raw_connection(fixture.path())));
}

#[test]
fn newer_schema_is_rejected_with_the_version_and_backup_path() {
    let directory = tempfile::tempdir().unwrap();
    open(directory.path()).close();
    raw_connection(directory.path())
        .execute(
            "INSERT INTO migration (version, build, applied_at, backup) VALUES (99, '7.1.0', 0, '/b/old.db')",
            [],
        )
        .unwrap();
    let before = std::fs::read(directory.path().join("muster.db")).unwrap();
    let error = Store::open(options(directory.path()), WallTime(NOW.0)).unwrap_err();
    let path = directory.path().join("muster.db");
    assert_eq!(
        error.to_string(),
        format!(
            "the database {} has schema 99, but this build supports up to 67; run muster 7.1.0 or newer, \
             or restore the pre-upgrade backup: /b/old.db",
            path.display()
        )
    );
    assert!(!error.is_retryable());
    assert_eq!(std::fs::read(path).unwrap(), before, "the file is not touched");
}

#[test]
fn a_failing_migration_leaves_no_copies() {
    let directory = tempfile::tempdir().unwrap();
    let conn = raw_connection(directory.path());
    conn.execute_batch(RELEASED[5].1).unwrap();
    conn.execute_batch("CREATE TABLE trash (id TEXT)").unwrap();
    for start in 1..3 {
        Store::open(options(directory.path()), WallTime(start)).unwrap_err();
    }
    let copies = || std::fs::read_dir(options(directory.path()).backup_dir).unwrap().count();
    assert_eq!(copies(), 0);
    conn.execute_batch("DROP TABLE trash").unwrap();
    open(directory.path()).close();
    assert_eq!(copies(), 1);
}

#[test]
fn foreign_file_is_rejected_and_left_untouched() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("muster.db");
    std::fs::write(&path, "not a database, but long enough to be read as one. ".repeat(40)).unwrap();
    let refused = || Store::open(options(directory.path()), WallTime(NOW.0)).unwrap_err();
    assert!(matches!(refused(), StoreError::InvalidDatabase { .. }), "{:?}", refused());
    std::fs::remove_file(&path).unwrap();
    raw_connection(directory.path()).execute_batch("CREATE TABLE cats (name TEXT)").unwrap();
    let error = refused();
    assert!(error.to_string().contains("it belongs to another application"), "{error}");
}

#[test]
fn a_missing_directory_is_named() {
    let directory = tempfile::tempdir().unwrap();
    let error = Store::open(options(&directory.path().join("nowhere")), WallTime(NOW.0)).unwrap_err();
    assert!(
        matches!(&error, StoreError::File { path, .. } if path.ends_with("nowhere/muster.db.lock")),
        "{error}"
    );
}

#[tokio::test]
async fn only_one_server_opens_the_file_but_an_administrator_may_too() {
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path());
    assert_eq!(store.server_epoch(), ServerEpoch(1));
    let second = Store::open(options(directory.path()), WallTime(NOW.0)).unwrap_err();
    assert!(matches!(second, StoreError::InUse { .. }) && second.is_retryable());
    let admin_options = OpenOptions::administer(directory.path().join("muster.db"), "9.9.9");
    let admin = Store::open(admin_options, WallTime(NOW.0)).unwrap();
    assert_eq!(admin.server_epoch(), ServerEpoch(1));
    let credential = credential(&admin, "fixture").await;
    store.enrol(vec![enrolment(&store, credential, 1)]).await.unwrap();
    assert_eq!(admin.agent_counts().await.unwrap().connected, 1);
    store.close();
    assert!(matches!(store.agent_counts().await, Err(StoreError::Closed)));
    assert!(matches!(store.mark_alive(RunningTime(1)).await, Err(StoreError::Closed)));
    // Closing is enough, even if a running task still holds a handle.
    let next = open(directory.path());
    assert_eq!(next.server_epoch(), ServerEpoch(2));
    drop(store);
    let third = Store::open(options(directory.path()), WallTime(NOW.0)).unwrap_err();
    assert!(matches!(third, StoreError::InUse { .. }), "the lock is the next one's: {third}");
    drop(admin);
}
