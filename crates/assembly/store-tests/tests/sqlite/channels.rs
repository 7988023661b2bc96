//! Channels and webhooks that were stored with schema 38.

use model::alert::event::Event;
use rusqlite::Connection;

use super::fixture::{NOW, open};

#[tokio::test]
async fn old_channels_get_events_and_the_alerts_that_were_given_up() {
    let directory = tempfile::tempdir().unwrap();
    let conn = Connection::open(directory.path().join("muster.db")).unwrap();
    conn.execute_batch(include_str!("../fixtures/schema-38.sql")).unwrap();
    conn.execute_batch(
        r#"INSERT INTO webhook (name, origin, events, created_by, created_at, channel) VALUES
             ('channel/ops', '', '', '', 0, '{"kind":"slack","route":{"min_severity":"warning","scope":null}}'),
             ('ops', '', 'backup.failed', '', 0, NULL);
           INSERT INTO alert (id, body) VALUES (1, '{}'), (2, '{}');
           INSERT INTO alert_sent VALUES ('channel/ops', 1, 'muster-1-5', 1), ('channel/ops', 2, 'muster-2-5', 1);
           INSERT INTO webhook_delivery VALUES
             ('channel/ops', 1, 'alert.firing', '', '{"thread":"muster-1-5"}', 0, NULL, 1, 6, 200, NULL),
             ('channel/ops', 2, 'alert.firing', '', '{"thread":"muster-2-5"}', 0, NULL, 5, 7, 400, 'HTTP 400'),
             ('ops', 1, 'backup.failed', '', '{}', 0, 9, 1, 8, 503, 'HTTP 503');"#,
    )
    .unwrap();
    drop(conn);
    let store = open(directory.path());
    let sent = store.sent_alerts("channel/ops".to_owned()).await.unwrap();
    assert_eq!((sent[&1].count, sent[&2].count), (1, 0));

    store.raise_event(Event::deployment_failed("1", "shop", "", "", true), NOW).await.unwrap();
    for (key, newest) in [("channel/ops", "deployment.failed"), ("ops", "backup.failed")] {
        assert_eq!(store.deliveries(key.to_owned(), 1).await.unwrap()[0].event, newest);
    }
    let channels = store.channels().await.unwrap();
    let errors: Vec<_> =
        channels.iter().map(|it| (&*it.name, it.failure.as_ref().map(|it| &*it.error))).collect();
    assert_eq!(errors, [("ops", None), ("ops", Some("HTTP 503"))]);
}
