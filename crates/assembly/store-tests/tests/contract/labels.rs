//! Labels: single and bulk changes, selector matching, and deletion with the agent.

use fleet_store::{AgentQuery, ForgetOutcome, LabelReport, LabelTarget, PresenceChange};
use model::label::MAX_LABELS;
use model::{LabelChange, Labels, Selector};
use serde_json::json;
use store::{AuditOrder, AuditQuery};

use super::fixture::{Fixture, NOW, entry, open, uid};

fn labels(list: &[(&str, &str)]) -> Labels {
    list.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

fn change(set: &[(&str, &str)], remove: &[&str]) -> LabelChange {
    LabelChange::try_new(labels(set), remove.iter().map(|key| (*key).to_owned())).unwrap()
}

fn all_agents() -> LabelTarget {
    LabelTarget::Selector(Selector::everything())
}

async fn matching(fixture: &Fixture, selector: &str) -> Vec<u8> {
    let selector = Selector::parse(selector).unwrap();
    let page = fixture.store.list_agents(AgentQuery { selector, ..AgentQuery::default() }).await.unwrap();
    page.items.iter().map(|agent| agent.uid.as_bytes()[15]).collect()
}

#[tokio::test]
async fn labelling_by_selector_reports_the_changed_agents() {
    let fixture = open().await;
    fixture.enrol(1, &[("env", "prod")]).await;
    fixture.enrol(2, &[("env", "test")]).await;
    let target = || LabelTarget::Selector(Selector::parse("env=prod").unwrap());
    let report = fixture
        .store
        .label_agents(target(), change(&[("team", "a"), ("tier", "1")], &[]), entry())
        .await
        .unwrap();
    let all = labels(&[("team", "a"), ("tier", "1")]);
    assert_eq!(
        report,
        LabelReport { matched: 1, changed: vec![(uid(1), all.clone())], over_limit: Vec::new() }
    );
    let again =
        fixture.store.label_agents(target(), change(&[("team", "a")], &["x"]), entry()).await.unwrap();
    assert_eq!(again, LabelReport { matched: 1, ..LabelReport::default() });
    assert_eq!(matching(&fixture, "team=a,env=prod").await, [1]);
    assert_eq!(matching(&fixture, "!team").await, [2]);
    let listed = fixture.store.get_agent(uid(1)).await.unwrap().unwrap().summary.labels;
    assert_eq!((listed, fixture.store.labels(uid(1)).await.unwrap()), (all.clone(), all.clone()));
    assert_eq!(fixture.store.labels_all().await.unwrap(), [(uid(1), all)].into());
}

#[tokio::test]
async fn removing_a_label_keeps_an_equal_attribute_indexed() {
    let fixture = open().await;
    fixture.enrol(1, &[("env", "prod")]).await;
    fixture.store.label_agents(all_agents(), change(&[("env", "prod")], &[]), entry()).await.unwrap();
    fixture.store.label_agents(all_agents(), change(&[], &["env"]), entry()).await.unwrap();
    assert_eq!(matching(&fixture, "env=prod").await, [1]);
}

#[tokio::test]
async fn an_agent_that_is_not_known_is_not_labelled() {
    let fixture = open().await;
    let target = LabelTarget::Agents(vec![uid(1)]);
    let report = fixture.store.label_agents(target, change(&[("a", "1")], &[]), entry()).await.unwrap();
    assert_eq!(report, LabelReport::default());
    assert!(fixture.store.labels_all().await.unwrap().is_empty());
}

#[tokio::test]
async fn agent_over_the_label_limit_keeps_its_labels() {
    let fixture = open().await;
    fixture.enrol(1, &[]).await;
    fixture.enrol(2, &[]).await;
    let many: Labels = (0..MAX_LABELS).map(|n| (format!("k{n}"), String::new())).collect();
    let target = LabelTarget::Agents(vec![uid(1)]);
    fixture.store.label_agents(target, LabelChange::replacing(many.clone()).unwrap(), entry()).await.unwrap();
    let report = fixture.store.label_agents(all_agents(), change(&[("x", "1")], &[]), entry()).await.unwrap();
    assert_eq!((report.matched, report.changed.len(), report.over_limit), (2, 1, vec![uid(1)]));
    assert_eq!(fixture.store.labels(uid(1)).await.unwrap(), many);
}

#[tokio::test]
async fn a_forgotten_agent_leaves_no_label_behind() {
    let fixture = open().await;
    fixture.enrol(1, &[("env", "prod")]).await;
    fixture
        .store
        .label_agents(all_agents(), change(&[("env", "x"), ("team", "a")], &[]), entry())
        .await
        .unwrap();
    let mut disconnect = fixture.write(1);
    disconnect.mark = Some(PresenceChange::Disconnected(NOW));
    fixture.store.write_agents(vec![disconnect]).await.unwrap();
    assert_eq!(fixture.store.forget_agent(uid(1), entry()).await.unwrap(), ForgetOutcome::Done);
    assert!(fixture.store.labels_all().await.unwrap().is_empty());
    // The next agent can reuse the row ID.
    fixture.enrol(2, &[]).await;
    assert_eq!(matching(&fixture, "team").await, [0u8; 0]);
    assert_eq!(matching(&fixture, "env").await, [0u8; 0]);
}

#[tokio::test]
async fn labels_survive_a_restart_and_large_targets_are_chunked() {
    let fixture = open().await;
    for n in 1..=3 {
        fixture.enrol(n, &[]).await;
    }
    let uids = (0..2500).map(|n| uid(1 + (n % 3) as u8)).collect();
    let report = fixture
        .store
        .label_agents(LabelTarget::Agents(uids), change(&[("a", "1")], &[]), entry())
        .await
        .unwrap();
    assert_eq!((report.matched, report.changed.len()), (2500, 3));
    let fixture = fixture.restart(NOW);
    assert_eq!(fixture.store.labels_all().await.unwrap().len(), 3);
    assert_eq!(matching(&fixture, "a=1").await.len(), 3);
}

#[tokio::test]
async fn label_change_is_audited_once_and_a_no_op_never() {
    let fixture = open().await;
    fixture.enrol(1, &[]).await;
    fixture.enrol(2, &[]).await;
    let audit_log = async || {
        let query = AuditQuery { action: Some("label.change".into()), ..AuditQuery::default() };
        let records = fixture.store.audit(query, AuditOrder::OldestAfter(0), 10).await.unwrap();
        records.into_iter().map(|record| (record.before, record.after)).collect::<Vec<_>>()
    };
    let label_entry = || store::AuditEntry { action: "label.change", ..entry() };
    let bulk = label_entry().with(None, Some(json!({ "set": { "a": "1" } })));
    fixture.store.label_agents(all_agents(), change(&[("a", "1")], &[]), bulk.clone()).await.unwrap();
    fixture.store.label_agents(all_agents(), change(&[("a", "1")], &[]), bulk).await.unwrap();
    let one = LabelTarget::Agents(vec![uid(1)]);
    fixture.store.label_agents(one, change(&[("a", "2")], &[]), label_entry()).await.unwrap();
    assert_eq!(
        audit_log().await,
        [
            (None, Some(json!({ "set": { "a": "1" } }))),
            (Some(json!({ "a": "1" })), Some(json!({ "a": "2" }))),
        ]
    );
}
