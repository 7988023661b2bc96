//! Assignments, grants, overrides, placements and previews.

use fleet_model::ReasonKind;
use fleet_model::assignment::{Fault, FaultKind};
use fleet_model::{Assignment, AssignmentState, ConfigPlacement, ConfigState, Grant, Slot};
use fleet_store::{
    AgentQuery, AssignmentChange, ChangeOutcome, ConfigRow, Override, PresenceChange, PreviewQuery,
    RevisionBase,
};
use model::{AssignmentId, ConfigId, RevisionId, RunningTime, Selector};
use opamp_proto::AgentCapabilities;
use opamp_proto::wire::AgentCapabilities as Bit;
use store::{Expected, StoreError};

use super::configs::revision;
use super::fixture::{Fixture, NOW, entry, open, uid};

async fn config(fixture: &Fixture) -> ConfigRow {
    fixture.store.create_config("web", "", revision(b"h1", "a: 1"), entry()).await.unwrap()
}

fn new_assignment(config: &ConfigRow) -> Assignment {
    Assignment {
        id: AssignmentId(0),
        config: config.id,
        selector: Selector::parse("env=prod").unwrap(),
        priority: 7,
        state: AssignmentState::Rolling,
        settled: None,
        target: Some(config.latest.id),
        batch_percent: 10,
        batch_size: 3,
        rollout_percent: 25,
        slot: Slot::Config,
        batches: 0,
        strategy: fleet_model::assignment::Strategy { soak_seconds: Some(5), ..Default::default() },
        rollout_strategy: fleet_model::assignment::Strategy {
            stages: Some(vec![1, 10]),
            ..Default::default()
        },
        rollout_started: NOW,
        pairing: None,
        approval: Default::default(),
        pause: None,
        created_by: "ada".into(),
        created_at: NOW,
        updated_at: NOW,
        version: 0,
    }
}

fn grant(revision: RevisionId) -> Grant {
    Grant::new(revision, 1, true, NOW)
}

#[tokio::test]
async fn an_assignment_with_its_grants_survives_a_restart() {
    let fixture = open().await;
    let config = config(&fixture).await;
    let created = fixture.store.create_assignment(new_assignment(&config), entry()).await.unwrap();
    assert_eq!((created.id, created.version), (AssignmentId(1), 1));
    let mut updated = created.clone();
    updated.batches = 1;
    updated.state = AssignmentState::Paused;
    updated.pause =
        Some(Fault { kind: FaultKind::Failed, agent: Some(uid(1)), text: "no such exporter".into() });
    let change = AssignmentChange {
        grant: vec![(uid(1), grant(config.latest.id)), (uid(2), grant(config.latest.id))],
        ..AssignmentChange::of(updated.clone())
    };
    let changed = fixture.store.change_assignment(change, entry()).await.unwrap().unwrap();
    let fixture = fixture.restart(NOW);
    assert_eq!(fixture.store.assignments().await.unwrap(), [Assignment { version: 2, ..updated }]);
    let mut grants = fixture.store.grants().await.unwrap();
    grants.sort_by_key(|(_, uid, _)| *uid);
    let expected = [1, 2].map(|n| (created.id, uid(n), grant(config.latest.id)));
    assert_eq!(grants, expected);

    let ignore_failure = AssignmentChange { ignore_failures: vec![uid(1)], ..AssignmentChange::of(changed) };
    let changed = fixture.store.change_assignment(ignore_failure, entry()).await.unwrap().unwrap();
    assert_eq!(fixture.store.grants().await.unwrap().iter().filter(|(.., grant)| grant.forgiven).count(), 1);
    let settle = AssignmentChange { settle: true, ..AssignmentChange::of(changed) };
    fixture.store.change_assignment(settle, entry()).await.unwrap().unwrap();
    assert_eq!(fixture.store.grants().await.unwrap(), []);
}

#[tokio::test]
async fn second_change_of_the_same_version_is_rejected() {
    let fixture = open().await;
    let config = config(&fixture).await;
    let created = fixture.store.create_assignment(new_assignment(&config), entry()).await.unwrap();
    let first = Assignment { priority: 1, ..created.clone() };
    assert!(fixture.store.change_assignment(AssignmentChange::of(first), entry()).await.unwrap().is_some());
    let second = AssignmentChange {
        grant: vec![(uid(1), grant(config.latest.id))],
        ..AssignmentChange::of(Assignment { priority: 2, ..created })
    };
    assert_eq!(fixture.store.change_assignment(second, entry()).await.unwrap(), None);
    assert_eq!(fixture.store.grants().await.unwrap(), []);
    assert_eq!(fixture.store.assignments().await.unwrap()[0].priority, 1);
}

#[tokio::test]
async fn assigned_or_pinned_config_cannot_be_deleted() {
    let fixture = open().await;
    let config = config(&fixture).await;
    let created = fixture.store.create_assignment(new_assignment(&config), entry()).await.unwrap();
    let pin = Override { uid: uid(1), revision: config.latest.id, created_by: "ada".into(), created_at: NOW };
    fixture.store.set_override(pin.clone(), entry()).await.unwrap();
    assert_eq!(
        fixture.store.delete_config("web", Expected::Any, entry()).await.unwrap(),
        ChangeOutcome::InUse(2)
    );
    assert!(fixture.store.delete_assignment(created.id, entry()).await.unwrap());
    assert!(!fixture.store.delete_assignment(created.id, entry()).await.unwrap());
    assert_eq!(fixture.store.overrides().await.unwrap(), std::slice::from_ref(&pin));
    assert_eq!(
        fixture.store.delete_config("web", Expected::Any, entry()).await.unwrap(),
        ChangeOutcome::InUse(1)
    );
    assert!(fixture.store.remove_override(uid(1), entry()).await.unwrap());
    assert!(matches!(
        fixture.store.delete_config("web", Expected::Any, entry()).await.unwrap(),
        ChangeOutcome::Done(_)
    ));
    let late = fixture.store.set_override(pin, entry()).await;
    assert!(matches!(late, Err(StoreError::Missing(_))), "{late:?}");
    assert!(matches!(
        fixture.store.create_assignment(new_assignment(&config), entry()).await,
        Err(StoreError::Missing(_))
    ));
}

/// Six agents: 1 and 2 in prod, 3 in prod and not configurable, 4 in prod and disconnected, 5 in prod and pinned, 6 in
/// dev.
async fn fleet() -> Fixture {
    let fixture = open().await;
    let capabilities: AgentCapabilities =
        [Bit::ReportsStatus, Bit::AcceptsRemoteConfig].into_iter().collect();
    for n in 1..=6 {
        let env = if n == 6 { "dev" } else { "prod" };
        fixture.enrol(n, &[("env", env), ("service.name", "x")]).await;
        let mut write = fixture.write(n);
        write.capabilities = (n != 3).then_some(capabilities);
        write.mark = (n == 4).then_some(PresenceChange::Disconnected(NOW));
        write.last_seen = RunningTime(NOW.0 + 1);
        fixture.store.write_agents(vec![write]).await.unwrap();
    }
    fixture
}

fn new_placement(state: ConfigState, revision: Option<RevisionId>) -> ConfigPlacement {
    ConfigPlacement {
        state,
        assignment: Some(AssignmentId(9)),
        revision,
        reason: "because".into(),
        cause: ReasonKind::MissingVariable("site".into()),
    }
}

#[tokio::test]
async fn agents_that_keep_what_they_run_are_found_once_and_a_comparison_covers_one_loss() {
    let fixture = fleet().await;
    let (store, config) = (&fixture.store, config(&fixture).await);
    let id = store.create_assignment(new_assignment(&config), entry()).await.unwrap().id;
    let kept =
        |assignment| ConfigPlacement { assignment, cause: ReasonKind::Kept, ..ConfigPlacement::UNMANAGED };
    let layer = Slot::Layer(config.id);
    let placements = [(1, Slot::Config, None), (1, layer, Some(id)), (4, layer, Some(id))];
    store.put_slot_placements(placements.map(|(n, slot, id)| (uid(n), slot, kept(id))).into()).await.unwrap();
    let mut counts = store.kept_counts().await.unwrap();
    counts.sort();
    assert_eq!(counts, [(None, 1), (Some(id), 1)]);
    assert_eq!(store.kept_agents(None).await.unwrap(), [(uid(1), None)]);
    assert_eq!(store.kept_agents(Some(id)).await.unwrap(), [(uid(4), None)]);
    assert!(store.connected_placements().await.unwrap().contains(&kept(Some(id))));

    let later = RunningTime(NOW.0 + 1);
    for (since, offline) in [(NOW, 1), (later, 0)] {
        let all = vec![(Slot::Config, vec![(id, Selector::everything())])];
        assert_eq!(store.match_counts(all, Some(since)).await.unwrap()[&id].offline, offline);
    }
    store.put_recovered_parts(vec![(uid(1), 0, NOW), (uid(1), -1, NOW), (uid(99), 0, NOW)]).await.unwrap();
    store.put_recovered_parts(vec![(uid(1), -1, later)]).await.unwrap();
    assert_eq!(store.recovered_parts(uid(1), later).await.unwrap(), [-1]);
}

#[tokio::test]
async fn assignments_compete_within_their_slot_and_layers_share_one_pass_over_the_agents() {
    let fixture = fleet().await;
    let store = &fixture.store;
    let slot = |slot, ids: &[i64]| -> (Slot, Vec<_>) {
        (slot, ids.iter().map(|id| (AssignmentId(*id), Selector::everything())).collect())
    };
    let slots =
        vec![slot(Slot::Config, &[1, 2]), slot(Slot::Layer(ConfigId(1)), &[3]), slot(Slot::Opamp, &[4])];
    let counts = store.match_counts(slots, None).await.unwrap();
    let counts =
        [1, 2, 3, 4].map(|id| counts[&AssignmentId(id)]).map(|it| (it.connected, it.incapable, it.outranked));
    assert_eq!(counts, [(4, 1, 0), (0, 0, 6), (4, 1, 0), (0, 6, 0)]);

    let mut rows = Vec::new();
    for layers in [1, 10] {
        let before = store.work().rows;
        let slots = (1..=layers).map(|id| slot(Slot::Layer(ConfigId(id)), &[id])).collect();
        store.match_counts(slots, None).await.unwrap();
        rows.push(store.work().rows - before);
    }
    assert_eq!(rows[0], rows[1]);
}

#[tokio::test]
async fn an_agent_loses_several_slots_and_keeps_the_others() {
    let fixture = fleet().await;
    let (store, config) = (&fixture.store, config(&fixture).await);
    let id = store.create_assignment(new_assignment(&config), entry()).await.unwrap().id;
    let put = |agent: u8, package: i64, assignment: Option<AssignmentId>| {
        let placement =
            ConfigPlacement { assignment, reason: package.to_string(), ..ConfigPlacement::UNMANAGED };
        (uid(agent), Slot::Package(ConfigId(package)), placement)
    };
    let all =
        [(1, 1), (1, 2), (1, 11), (1, 21), (2, 2)].map(|(agent, package)| put(agent, package, Some(id)));
    store.put_slot_placements(all.into()).await.unwrap();
    store.put_slot_placements(vec![put(1, 2, None), put(2, 1, None), put(1, 11, None)]).await.unwrap();
    for (agent, kept) in [(1, vec!["1", "21"]), (2, vec!["2"])] {
        let slots = store.agent_slots(uid(agent)).await.unwrap();
        assert_eq!(slots.iter().map(|it| it.reason.as_str()).collect::<Vec<_>>(), kept);
    }
}

#[tokio::test]
async fn lists_filter_by_placement() {
    let fixture = fleet().await;
    let config = config(&fixture).await;
    let placements = vec![
        (uid(1), new_placement(ConfigState::Failed, Some(config.latest.id))),
        (uid(2), new_placement(ConfigState::InSync, Some(config.latest.id))),
        (uid(3), new_placement(ConfigState::NotConfigurable, None)),
        (uid(99), new_placement(ConfigState::InSync, None)),
    ];
    fixture.store.put_placements(placements.clone()).await.unwrap();
    let found = async |query: AgentQuery| {
        let page = fixture.store.list_agents(query).await.unwrap();
        page.items.iter().map(|agent| agent.uid.as_bytes()[15]).collect::<Vec<_>>()
    };
    let state = |state| AgentQuery { config_state: Some(state), ..AgentQuery::default() };
    assert_eq!(found(state(ConfigState::Failed)).await, [1]);
    assert_eq!(found(state(ConfigState::Unmanaged)).await, [4, 5, 6]);
    assert_eq!(found(AgentQuery { config: Some("web".into()), ..AgentQuery::default() }).await, [1, 2]);
    let assigned = AgentQuery { assignment: Some(AssignmentId(9)), ..AgentQuery::default() };
    assert_eq!(found(assigned).await, [1, 2, 3]);
    assert_eq!(fixture.store.agent_placement(uid(1)).await.unwrap().as_ref(), Some(&placements[0].1));
    assert_eq!(fixture.store.agent_placements(vec![uid(2), uid(5)]).await.unwrap().len(), 1);
    let counts = fixture.store.config_counts().await.unwrap();
    assert_eq!((counts[&ConfigState::Unmanaged], counts[&ConfigState::InSync]), (3, 1));
    let row = fixture.store.config("web").await.unwrap().unwrap();
    assert_eq!((row.agents, row.assignments), (2, 0));
}

#[tokio::test]
async fn assignment_counts_group_the_agents_of_every_slot() {
    let fixture = fleet().await;
    let store = &fixture.store;
    let config = config(&fixture).await;
    let id = store.create_assignment(new_assignment(&config), entry()).await.unwrap().id;
    let latest = Some(config.latest.id);
    let placed = |state, revision| ConfigPlacement { assignment: Some(id), ..new_placement(state, revision) };
    let placements = vec![
        (uid(1), Slot::Config, placed(ConfigState::InSync, latest)),
        (uid(2), Slot::Config, placed(ConfigState::Failed, latest)),
        (uid(3), Slot::Config, placed(ConfigState::InSync, None)),
        (uid(4), Slot::Config, placed(ConfigState::InSync, latest)),
        (uid(5), Slot::Layer(config.id), placed(ConfigState::InSync, latest)),
        (uid(6), Slot::Config, ConfigPlacement::UNMANAGED),
    ];
    store.put_slot_placements(placements).await.unwrap();
    let counts = store.assignment_counts().await.unwrap();
    let found: Vec<_> =
        counts.iter().map(|count| (count.state, count.revision, count.connected, count.agents)).collect();
    let expected = [
        (ConfigState::InSync, None, true, 1),
        (ConfigState::InSync, latest, false, 1),
        (ConfigState::InSync, latest, true, 2),
        (ConfigState::Failed, latest, true, 1),
    ];
    assert_eq!(found, expected);
}

/// A new revision of the same configuration takes a fast path, which must keep the counts correct.
#[tokio::test]
async fn agents_count_towards_the_config_of_their_latest_placement() {
    let fixture = fleet().await;
    let first = config(&fixture).await;
    let other = fixture.store.create_config("other", "", revision(b"h3", "b: 1"), entry()).await.unwrap();
    let added = fixture
        .store
        .add_revision(
            "web",
            RevisionBase { revision: None, versions: Expected::Any },
            revision(b"h2", "a: 2"),
            entry(),
        )
        .await
        .unwrap();
    let second = fixture.store.revision(first.id, 2).await.unwrap().unwrap().0.id;
    assert!(added.is_some());
    let counts = async || {
        let page = fixture.store.configs(None, None, 10).await.unwrap();
        page.items.iter().map(|row| (row.name.clone(), row.agents)).collect::<Vec<_>>()
    };
    let (web, none) = (first.latest.id, ConfigState::NotConfigurable);
    let steps = [
        (new_placement(ConfigState::InSync, Some(web)), [0, 1]),
        (new_placement(ConfigState::InSync, Some(second)), [0, 1]),
        (
            ConfigPlacement {
                reason: "otherwise".into(),
                ..new_placement(ConfigState::InSync, Some(second))
            },
            [0, 1],
        ),
        (new_placement(ConfigState::Offered, Some(web)), [0, 1]),
        (new_placement(ConfigState::Offered, Some(other.latest.id)), [1, 0]),
        (new_placement(ConfigState::InSync, Some(web)), [0, 1]),
        (new_placement(none, None), [0, 0]),
        (new_placement(none, Some(web)), [0, 1]),
    ];
    for (placement, agents) in steps {
        fixture
            .store
            .put_placements(vec![(uid(1), placement.clone()), (uid(99), placement.clone())])
            .await
            .unwrap();
        assert_eq!(fixture.store.agent_placement(uid(1)).await.unwrap().as_ref(), Some(&placement));
        assert_eq!(
            counts().await,
            [("other".to_owned(), agents[0]), ("web".to_owned(), agents[1])],
            "{placement:?}"
        );
    }
}

#[tokio::test]
async fn a_common_outcome_is_stored_per_batch_and_spares_no_exception() {
    let fixture = open().await;
    let store = &fixture.store;
    let enrolment = |n| fleet_store::Enrolment {
        credential: fixture.credential,
        now: NOW,
        first: fixture.session(n, 1, NOW),
    };
    store.enrol((1..=200).map(enrolment).collect()).await.unwrap();
    let web = config(&fixture).await;
    let other = store.create_config("other", "", revision(b"h3", "b: 1"), entry()).await.unwrap();
    let base = RevisionBase { revision: None, versions: Expected::Any };
    store.add_revision("web", base, revision(b"h2", "a: 2"), entry()).await.unwrap();
    let second = store.revision(web.id, 2).await.unwrap().unwrap().0.id;
    let in_sync = |revision| new_placement(ConfigState::InSync, Some(revision));
    let all_at = |revision| (1..=199).map(|n| (uid(n), in_sync(revision))).collect::<Vec<_>>();
    let put = async |placements: Vec<(opamp_proto::InstanceUid, ConfigPlacement)>| {
        let before = store.work().statements;
        store.put_placements(placements.clone()).await.unwrap();
        let statements = store.work().statements - before;
        let stored = store.agent_placements((1..=200).map(uid).collect()).await.unwrap();
        for (uid, placement) in placements {
            assert_eq!(stored[&uid], placement);
        }
        assert_eq!(stored[&uid(200)], in_sync(web.latest.id), "an agent outside the batch");
        statements
    };
    put(vec![(uid(200), in_sync(web.latest.id))]).await;
    put(all_at(web.latest.id)).await;

    let statements = put(all_at(second)).await;
    assert!(store.is_shared() || statements < 10, "{statements} statements");

    let mut mixed = all_at(web.latest.id);
    mixed[7].1.state = ConfigState::Failed;
    mixed[9].1.reason = "otherwise".into();
    mixed[150].1 = in_sync(other.latest.id);
    put(mixed).await;
    put(all_at(second)).await;
    assert_eq!(store.config("web").await.unwrap().unwrap().agents, 200);
}

#[tokio::test]
async fn preview_reports_each_agents_outcome() {
    let fixture = fleet().await;
    let config = config(&fixture).await;
    let revision = config.latest.id;
    fixture
        .store
        .put_placements(vec![(uid(2), new_placement(ConfigState::InSync, Some(revision)))])
        .await
        .unwrap();
    let pin = Override { uid: uid(5), revision, created_by: "ada".into(), created_at: NOW };
    fixture.store.set_override(pin, entry()).await.unwrap();
    let query = PreviewQuery {
        platforms: Vec::new(),
        slot: Slot::Config,
        selector: Selector::parse("env=prod").unwrap(),
        higher_priority: Vec::new(),
        revision: Some(revision),
        limit: 100,
    };
    let preview = fixture.store.preview(query.clone()).await.unwrap();
    let counts = [
        preview.matched,
        preview.would_apply,
        preview.already_applied,
        preview.offline,
        preview.not_configurable,
    ];
    assert_eq!(counts, [5, 1, 1, 1, 1]);
    assert_eq!((preview.overridden, preview.outranked), (1, 0));
    let listed: Vec<_> =
        preview.agents.iter().map(|agent| (agent.uid.as_bytes()[15], agent.outcome)).collect();
    use fleet_store::PreviewOutcome as O;
    assert_eq!(
        listed,
        [
            (1, O::WouldApply),
            (4, O::Offline),
            (2, O::AlreadyApplied),
            (3, O::NotConfigurable),
            (5, O::Overridden)
        ]
    );
    assert_eq!(preview.agents[2].current.as_ref().and_then(|placement| placement.revision), Some(revision));
    let few = fixture.store.preview(PreviewQuery { limit: 1, ..query.clone() }).await.unwrap();
    assert_eq!((few.matched, few.agents.len(), few.agents[0].outcome), (5, 1, O::WouldApply));

    let higher_priority = vec![(AssignmentId(3), Selector::parse("service.name=x").unwrap())];
    let outranked = fixture.store.preview(PreviewQuery { higher_priority, ..query }).await.unwrap();
    assert_eq!((outranked.outranked, outranked.would_apply), (4, 0));
    assert!(outranked.agents.iter().any(|one| one.outcome == O::Outranked(AssignmentId(3))));
}

#[tokio::test]
async fn retention_keeps_assigned_pinned_recent_and_rollback_revisions() {
    let fixture = open().await;
    let (store, config) = (&fixture.store, config(&fixture).await);
    for number in 2..=12_u8 {
        let base = RevisionBase { revision: None, versions: Expected::Any };
        store.add_revision("web", base, revision(&[number], &format!("a: {number}")), entry()).await.unwrap();
    }
    let id = async |number| store.revision(config.id, number).await.unwrap().unwrap().0.id;
    let day = |number: u64| NOW.after(std::time::Duration::from_hours(number * 24));
    let assignment =
        Assignment { settled: Some(id(8).await), target: Some(id(10).await), ..new_assignment(&config) };
    let created = store.create_assignment(assignment, entry()).await.unwrap();
    let change =
        AssignmentChange { grant: vec![(uid(1), grant(id(5).await))], ..AssignmentChange::of(created) };
    let before = serde_json::json!({ "revision": 2, "settled_revision": null });
    let moved = store::AuditEntry::system(day(90), "assignment.set-revision", "assignment/1");
    store.change_assignment(change, moved.with(Some(before), None)).await.unwrap().unwrap();
    let pin = Override { uid: uid(2), revision: id(4).await, created_by: "ada".into(), created_at: NOW };
    store.set_override(pin, entry()).await.unwrap();

    let remaining = async |retention, day_number| {
        store.prune_history(retention, day(day_number)).await.unwrap();
        let mut numbers = Vec::new();
        for number in 1..=12 {
            numbers.extend(store.revision(config.id, number).await.unwrap().map(|_| number));
        }
        numbers
    };
    let days = |count: u64| Some(std::time::Duration::from_hours(count * 24));
    let month = store::Retention { revisions: days(30), audit: days(1), ..Default::default() };
    assert_eq!(remaining(store::Retention::default(), 200).await, Vec::from_iter(1..=12));
    assert_eq!(remaining(month, 29).await, Vec::from_iter(1..=12));
    for day_number in [100, 101] {
        assert_eq!(remaining(month, day_number).await, [2, 4, 5, 7, 8, 9, 10, 12]);
    }
    assert_eq!(remaining(month, 200).await, [4, 5, 7, 8, 9, 10, 12]);
}

#[tokio::test]
async fn the_rollback_target_outlives_retention_and_is_forgotten_by_going_back() {
    let fixture = open().await;
    let (store, config) = (&fixture.store, config(&fixture).await);
    for number in 2..=5_u8 {
        let base = RevisionBase { revision: None, versions: Expected::Any };
        store.add_revision("web", base, revision(&[number], &format!("a: {number}")), entry()).await.unwrap();
    }
    let created = store.create_assignment(new_assignment(&config), entry()).await.unwrap();
    let target = async || store.rollback_revisions().await.unwrap().get(&created.id).copied();
    for (number, expected) in [(1, None), (2, Some(1)), (3, Some(2)), (2, Some(1)), (5, Some(2))] {
        let ran = Some(store.revision(config.id, number).await.unwrap().unwrap().0.id);
        let current = store.assignments().await.unwrap().remove(0);
        let change = AssignmentChange::of(Assignment { settled: ran, target: None, ..current });
        store.change_assignment(AssignmentChange { ran, ..change }, entry()).await.unwrap().unwrap();
        assert_eq!(target().await, expected, "at revision {number}");
    }
    let day = std::time::Duration::from_hours(24);
    let retention = store::Retention { revisions: Some(day), ..Default::default() };
    store.prune_history(retention, NOW.after(day * 200)).await.unwrap();
    assert!(store.revision(config.id, 1).await.unwrap().is_none());
    assert_eq!(target().await, Some(2));
}
