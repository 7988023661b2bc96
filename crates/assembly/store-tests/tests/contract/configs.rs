//! Configurations and revisions.

use fleet_store::{AddRevisionOutcome, ChangeOutcome, NewRevision, RevisionBase, StoredFile};
use store::{Expected, StoreError};

use super::fixture::{NOW, entry, open};

fn based_on_revision(revision: Option<u32>) -> RevisionBase {
    RevisionBase { revision, versions: Expected::Any }
}

pub(crate) fn revision(hash: &[u8], body: &str) -> NewRevision {
    let file = StoredFile { name: "a.yaml".into(), content_type: "text/yaml".into(), body: body.into() };
    NewRevision {
        author: "ada".into(),
        message: format!("says {body}"),
        created_at: NOW,
        hash: hash.to_vec(),
        files: vec![file],
    }
}

#[tokio::test]
async fn s9_a_revision_keeps_names_types_and_content_over_a_restart() {
    let fixture = open().await;
    let created =
        fixture.store.create_config("web", "servers", revision(b"h1", "a: 1"), entry()).await.unwrap();
    assert_eq!((created.name.as_str(), created.latest.number, created.version), ("web", 1, 1));
    let fixture = fixture.restart(NOW);
    let (row, files) = fixture.store.revision(created.id, 1).await.unwrap().unwrap();
    assert_eq!((row.author.as_str(), row.message.as_str(), &row.hash[..]), ("ada", "says a: 1", &b"h1"[..]));
    assert_eq!(files, revision(b"h1", "a: 1").files);
    let (name, by_id, _) = fixture.store.revision_by_id(row.id).await.unwrap().unwrap();
    assert_eq!((name.as_str(), by_id), ("web", row));
}

#[tokio::test]
async fn config_names_are_unique() {
    let fixture = open().await;
    fixture.store.create_config("web", "", revision(b"h1", "a: 1"), entry()).await.unwrap();
    let duplicate = fixture.store.create_config("web", "", revision(b"h2", "a: 2"), entry()).await;
    assert!(matches!(duplicate, Err(StoreError::Exists(_))));
}

#[tokio::test]
async fn a_revision_based_on_an_older_one_is_not_written() {
    let fixture = open().await;
    fixture.store.create_config("web", "", revision(b"h1", "a: 1"), entry()).await.unwrap();
    let add = async |based_on, hash: &[u8]| {
        fixture
            .store
            .add_revision("web", based_on_revision(based_on), revision(hash, "a: 2"), entry())
            .await
            .unwrap()
    };
    assert!(matches!(add(Some(1), b"h2").await, Some(AddRevisionOutcome::Revision(row)) if row.number == 2));
    assert!(matches!(add(Some(1), b"h3").await, Some(AddRevisionOutcome::Outdated(row)) if row.number == 2));
    assert!(matches!(add(None, b"h2").await, Some(AddRevisionOutcome::Unchanged(row)) if row.number == 2));
    assert!(matches!(add(None, b"h3").await, Some(AddRevisionOutcome::Revision(row)) if row.number == 3));
    assert_eq!(
        fixture
            .store
            .add_revision("none", based_on_revision(None), revision(b"h", ""), entry())
            .await
            .unwrap(),
        None
    );
    let config = fixture.store.config("web").await.unwrap().unwrap();
    assert_eq!((config.latest.number, config.version), (3, 3));
    let history = fixture.store.revisions(config.id, None, 10).await.unwrap();
    let numbers: Vec<_> = history.iter().map(|row| row.revision.number).collect();
    assert_eq!(numbers, [3, 2, 1]);
    assert_eq!(history[0].files, [("a.yaml".to_owned(), "text/yaml".to_owned(), 4)]);
    assert_eq!(fixture.store.revisions(config.id, Some(3), 1).await.unwrap()[0].revision.number, 2);
}

#[tokio::test]
async fn configurations_are_listed_by_name_in_pages_and_found_by_text() {
    let fixture = open().await;
    for name in ["c", "a_b", "b", "axb"] {
        fixture.store.create_config(name, "of a kind", revision(b"h", ""), entry()).await.unwrap();
    }
    let page = fixture.store.configs(None, None, 3).await.unwrap();
    let names: Vec<_> = page.items.iter().map(|row| row.name.as_str()).collect();
    assert_eq!((names, page.total), (vec!["a_b", "axb", "b"], 4));
    let rest = fixture.store.configs(None, page.next, 3).await.unwrap();
    assert_eq!((rest.items[0].name.as_str(), rest.next, rest.total), ("c", None, 4));
    assert_eq!(fixture.store.configs(Some("A_B".into()), None, 9).await.unwrap().total, 1, "_ is a letter");
    assert_eq!(fixture.store.configs(Some("kind".into()), None, 9).await.unwrap().total, 4);
}

#[tokio::test]
async fn a_change_of_an_older_version_is_refused() {
    let fixture = open().await;
    fixture.store.create_config("web", "old", revision(b"h1", ""), entry()).await.unwrap();
    let expect_version = |version| Expected::OneOf(vec![version]);
    let describe = async |version| {
        fixture.store.set_config_description("web", "new", expect_version(version), entry()).await.unwrap()
    };
    assert!(matches!(describe(1).await, ChangeOutcome::Done(row) if row.description == "new"));
    assert_eq!(describe(1).await, ChangeOutcome::Conflict);
    assert_eq!(
        fixture.store.delete_config("web", expect_version(1), entry()).await.unwrap(),
        ChangeOutcome::Conflict
    );
    assert!(matches!(
        fixture.store.delete_config("web", expect_version(2), entry()).await.unwrap(),
        ChangeOutcome::Done(_)
    ));
    assert_eq!(
        fixture.store.delete_config("web", Expected::Any, entry()).await.unwrap(),
        ChangeOutcome::Unknown
    );
}
