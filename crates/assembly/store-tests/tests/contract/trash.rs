//! The retention period of trash entries.

use std::time::Duration;

use hosting_store::trash::{Deletion, Entry, Item, TrashedBackup};
use model::RunningTime;
use store::writer::Durability;

use super::fixture::{Fixture, NOW, entry, open};

const HOUR: Duration = Duration::from_hours(1);

async fn trash_backup(fixture: &Fixture, id: &str, at: RunningTime) {
    let backup = TrashedBackup {
        volume: "data".into(),
        target: "server".into(),
        size: None,
        is_local: true,
        created_at: at,
    };
    let trashed = Entry::new(id, "shop", Item::Backup(backup), Deletion::default(), at);
    fixture.hosting.put_in_trash(trashed, entry()).await.unwrap();
}

/// Newest first.
async fn ages(fixture: &Fixture, now: RunningTime) -> Vec<Duration> {
    fixture.hosting.trash().await.unwrap().iter().map(|entry| entry.age(now)).collect()
}

#[tokio::test]
async fn an_entry_from_before_schema_55_keeps_its_age_whatever_its_date() {
    let fixture = open().await;
    trash_backup(&fixture, "old", NOW.before(HOUR * 100)).await;
    let sql = "UPDATE trash SET kept_since = NULL, age_ms = 7200000";
    fixture.hosting.write(Durability::Durable, 1, move |db| Ok(db.conn.execute(sql, [])?)).await.unwrap();
    trash_backup(&fixture, "new", NOW.before(HOUR)).await;
    assert_eq!(ages(&fixture, NOW).await, [HOUR, Duration::ZERO]);

    fixture.hosting.start_trash_periods(NOW).await.unwrap();
    assert_eq!(ages(&fixture, NOW).await, [HOUR, HOUR * 2]);
    let later = NOW.after(HOUR);
    fixture.hosting.start_trash_periods(later).await.unwrap();
    assert_eq!(ages(&fixture, later).await, [HOUR * 2, HOUR * 3]);
}

#[tokio::test]
async fn time_that_the_clock_skips_does_not_age_an_entry() {
    let fixture = open().await;
    trash_backup(&fixture, "kept", NOW.before(HOUR)).await;
    let skipped = HOUR * 1000;
    fixture.hosting.postpone_trash(skipped).await.unwrap();
    assert_eq!(ages(&fixture, NOW.after(skipped)).await, [HOUR]);
}
