//! Edge-case text that agents can send and that databases treat differently: NUL, very long values, letter case and
//! non-ASCII letters.

use fleet_store::AgentQuery;
use model::Selector;
use opamp_proto::Part;

use super::fixture::{health, open, uid, with_part};

#[tokio::test]
async fn nul_and_very_long_attributes_are_stored_and_found() {
    let fixture = open().await;
    // Hard to compress, so that it would exceed an index entry.
    let long: String = (0..3000_u32).map(|n| format!("{:x}", n.wrapping_mul(2_654_435_761))).collect();
    fixture.enrol(1, &[("service.name", "a\0b\u{1}"), (&long, "x"), ("value", &long), ("k\0", "\0")]).await;
    fixture.enrol(2, &[("service.name", "a\u{1}b")]).await;
    let write = with_part(fixture.write(1), Part::Health, &health(true, "o\0k"));
    assert_eq!(fixture.store.write_agents(vec![write.clone()]).await.unwrap().written, 1);
    assert_eq!(fixture.store.write_agents(vec![write]).await.unwrap().unchanged, 1);
    let agent = fixture.store.get_agent(uid(1)).await.unwrap().unwrap().summary;
    assert_eq!((agent.facts.name.as_str(), agent.health_status.as_str()), ("a\0b\u{1}", "o\0k"));
    for query in [
        AgentQuery { text: Some("A\0B".into()), ..AgentQuery::default() },
        AgentQuery { selector: Selector::parse("value").unwrap(), ..AgentQuery::default() },
    ] {
        let found = fixture.store.list_agents(query).await.unwrap().items;
        assert_eq!(found.iter().map(|agent| agent.uid).collect::<Vec<_>>(), [uid(1)]);
    }
    assert_eq!(fixture.store.attribute_keys(long[..20].to_owned(), 5).await.unwrap(), [long.as_str()]);
    fixture.store.cache_components(long.clone().into_bytes(), vec![1]).await.unwrap();
    fixture.store.cache_components(long.clone().into_bytes(), vec![2]).await.unwrap();
    assert_eq!(fixture.store.component_hashes().await.unwrap(), [long.into_bytes()]);
}

#[tokio::test]
async fn names_sort_by_bytes_and_searches_ignore_only_ascii_case() {
    let fixture = open().await;
    for (n, name) in (1..).zip(["b", "É", "a", "Z", "_"]) {
        fixture.enrol(n, &[("service.name", name), ("Équipe.Name", "x")]).await;
    }
    let page = fixture.store.list_agents(AgentQuery::default()).await.unwrap();
    let names: Vec<_> = page.items.iter().map(|agent| agent.facts.name.as_str()).collect();
    assert_eq!(names, ["Z", "_", "a", "b", "É"]);
    assert_eq!(fixture.store.attribute_keys("ÉQUIPE.n".into(), 5).await.unwrap(), ["Équipe.Name"]);
    assert!(fixture.store.attribute_keys("équipe".into(), 5).await.unwrap().is_empty());
}
