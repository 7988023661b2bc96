//! The kinds that an upgrade gives to existing projects.

use hosting_model::hosting::{Exemption, ProjectKind};
use rusqlite::Connection;
use serde_json::json;

use super::fixture::open;
use super::schema::RELEASED;

fn fill(conn: &Connection) {
    let sources = [
        ("main", json!({ "project": "shop", "staging_of": null, "preview": null })),
        ("next", json!({ "project": "shop-next", "staging_of": "main" })),
        ("shop--preview-1", json!({ "project": "shop--preview-1", "preview": { "parent": "main" } })),
        (
            "shop-next--preview-2",
            json!({ "project": "shop-next--preview-2", "preview": { "parent": "next" } }),
        ),
        ("blog", json!({ "project": "blog" })),
        ("blog-next", json!({ "project": "blog-next", "staging_of": "blog" })),
    ];
    let mut projects = vec!["shop-staging", "shop--preview-variables", "shop.copy-0123456789"];
    for (name, settings) in &sources {
        let sql = "INSERT INTO git_source (name, settings, status, key_id, ciphertext, version)
                   VALUES (?1, ?2, '{}', '', x'', 1)";
        conn.execute(sql, (name, settings.to_string())).unwrap();
        projects.push(settings["project"].as_str().unwrap());
    }
    for (number, name) in projects.iter().enumerate() {
        let sql = "INSERT INTO project VALUES (?1, ?2, '[]', '[]', '', 10, 1)";
        conn.execute(sql, (format!("prj_kind{number}"), name)).unwrap();
    }
    conn.execute_batch(
        r#"INSERT INTO project_domain SELECT 'www.' || name || '.test', '', id FROM project WHERE name IN ('shop', 'blog');
        INSERT INTO domain_rules VALUES
            ('*.shop.test', '', '{"access":{"allow":[],"users":{"ann":"hash"},"forward_auth":null}}'),
            ('www.blog.test', '', '{"access":{"allow":[],"users":{},"forward_auth":null,"headers":{"a":"b"}}}');
        INSERT INTO project_copy VALUES ('rhs_kind', 'shop', TRUE, '{"layout":{"name":"shop.copy-0123456789"}}');
        INSERT INTO volume_backup VALUES ('bkp_blog', 'blog', FALSE, '{}'), ('bkp_next', 'shop-next', FALSE, '{}');
        INSERT INTO volume_restore VALUES
            ('rst_a', 'blog-next', FALSE, '{"state":"succeeded","created_at":20,"items":[{"backup":"bkp_blog"}]}'),
            ('rst_b', 'shop-next', FALSE, '{"state":"succeeded","created_at":20,"items":[{"backup":"bkp_next"}]}');"#,
    )
    .unwrap();
}

#[tokio::test]
async fn an_upgrade_takes_kinds_from_stored_facts_and_closes_nothing() {
    use ProjectKind::{Copy, Preview, Staging};
    let directory = tempfile::tempdir().unwrap();
    let conn = Connection::open(directory.path().join("muster.db")).unwrap();
    conn.execute_batch(RELEASED.iter().find(|(version, _)| *version == 60).unwrap().1).unwrap();
    conn.execute_batch("DELETE FROM git_source; DELETE FROM project").unwrap();
    fill(&conn);
    drop(conn);
    let store = hosting_store::Store::from((*open(directory.path())).clone());
    let pending = Some(Exemption::Pending);
    for (name, expected) in [
        ("shop", (None, None, None, false)),
        ("shop-staging", (None, None, None, false)),
        ("shop--preview-variables", (None, None, None, false)),
        ("shop-next", (Some(Staging), Some("shop"), pending, false)),
        ("shop--preview-1", (Some(Preview), Some("shop"), pending, false)),
        ("shop-next--preview-2", (Some(Preview), Some("shop"), pending, false)),
        ("shop.copy-0123456789", (Some(Copy), Some("shop"), None, false)),
        ("blog-next", (Some(Staging), Some("blog"), None, true)),
    ] {
        let found = store.classification(name).await.unwrap();
        let summary = (found.stated, found.production.as_deref(), found.exemption, found.has_unlocked_data);
        assert_eq!(summary, expected, "{name}");
        assert_eq!(found.lock(), None, "{name}");
    }
}
