//! Saved views: unique names and round-tripping.

use fleet_store::{CreateViewOutcome, NewView};
use store::{AuditOrder, AuditQuery};

use super::fixture::{NOW, entry, open};

fn view(name: &str) -> NewView {
    NewView { name: name.into(), query: "{}".into(), created_by: "ada".into(), created_at: NOW }
}

#[tokio::test]
async fn a_view_is_saved_listed_by_name_and_removed() {
    let fixture = open().await;
    let CreateViewOutcome::View(zebra) = fixture.store.create_view(view("zebra"), entry()).await.unwrap()
    else {
        panic!("not saved")
    };
    let CreateViewOutcome::View(ant) = fixture.store.create_view(view("ant"), entry()).await.unwrap() else {
        panic!("not saved")
    };
    assert_eq!(fixture.store.create_view(view("ant"), entry()).await.unwrap(), CreateViewOutcome::NameTaken);
    let fixture = fixture.restart(NOW);
    assert_eq!(fixture.store.views().await.unwrap(), [ant.clone(), zebra.clone()]);
    assert_eq!(fixture.store.delete_view(ant.id, entry()).await.unwrap(), Some(ant.clone()));
    assert_eq!(fixture.store.delete_view(ant.id, entry()).await.unwrap(), None);
    assert_eq!(fixture.store.views().await.unwrap(), [zebra]);
    let audit_log = fixture.store.audit(AuditQuery::default(), AuditOrder::OldestAfter(0), 10).await.unwrap();
    let entries = audit_log.into_iter().filter(|record| record.object.starts_with("view/"));
    let entries: Vec<_> = entries.map(|record| (record.object, record.before, record.after)).collect();
    let query = || Some(serde_json::json!({}));
    assert_eq!(
        entries,
        [
            ("view/zebra".to_owned(), None, query()),
            ("view/ant".to_owned(), None, query()),
            ("view/ant".to_owned(), query(), None),
        ]
    );
}
