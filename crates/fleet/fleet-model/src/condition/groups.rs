//! Groups agents' conditions for alerts and the status. Agents with the same operator labels share a subject, because
//! scopes select by those labels.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use model::alert::{Owner, Rule};
use model::condition::{Condition, Health, Status, Subject};
use model::scope::LabelSet;
use model::selector::{LABEL_PREFIX, MAX_REQUIREMENTS, Predicate, Requirement};
use model::{Labels, RunningTime};
use opamp_proto::InstanceUid;

use super::{Agent, MAX_NAMED, conditions, is_fault, summarize};

/// Maximum number of label sets per rule and team. Those with an open alert take precedence.
const MAX_GROUPS: usize = 200;

type Key = (Rule, Labels);

/// The name of the agents with these labels, in alerts and silences.
pub fn subject_name(labels: &Labels) -> String {
    let pairs: Vec<_> = labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    if pairs.is_empty() { "unlabelled".to_owned() } else { pairs.join(",") }
}

/// A selector for the agents that have these labels.
fn selector(labels: &Labels) -> String {
    let requirement = |(key, value): (&String, &String)| {
        Requirement::try_new(format!("{LABEL_PREFIX}{key}"), Predicate::Is(value.clone())).ok()
    };
    let all = labels.iter().filter_map(requirement).take(MAX_REQUIREMENTS).map(|term| term.to_string());
    all.collect::<Vec<_>>().join(",")
}

/// The agents of one label set in which one condition is at its worst.
#[derive(Debug)]
struct Group {
    /// That of the first agent.
    condition: Condition,
    uid: InstanceUid,
    count: u64,
    names: Vec<String>,
    since: Option<RunningTime>,
}

/// Collects agents into subjects.
#[derive(Debug)]
pub struct Groups {
    found: BTreeMap<Key, Group>,
    open: HashSet<Key>,
    /// The label sets of all scopes and channels. Agents that match the same ones are a team.
    teams: BTreeSet<LabelSet>,
    /// Number of open and added groups per rule and team. Faults are counted apart, so that a rollout to many label sets
    /// cannot crowd them out.
    added: BTreeMap<(Rule, bool, Vec<usize>), usize>,
}

impl Groups {
    /// The groups in `open` have an alert, and are always retained.
    pub fn new(open: HashSet<Key>, teams: BTreeSet<LabelSet>) -> Self {
        let mut groups = Self { found: BTreeMap::new(), open: HashSet::new(), teams, added: BTreeMap::new() };
        for key in &open {
            *groups.added_to_team(key, true) += 1;
        }
        Self { open, ..groups }
    }

    fn added_to_team(&mut self, (rule, labels): &Key, is_fault: bool) -> &mut usize {
        let team = self.teams.iter().enumerate().filter(|(_, set)| set.matches(labels));
        self.added.entry((*rule, is_fault, team.map(|(index, _)| index).collect())).or_default()
    }

    fn admit(&mut self, key: &Key, is_fault: bool) -> bool {
        if self.open.contains(key) {
            return true;
        }
        let added = self.added_to_team(key, is_fault);
        *added += 1;
        *added <= MAX_GROUPS
    }

    pub fn add(&mut self, agent: &Agent) {
        for condition in
            conditions(agent).into_iter().filter(|condition| condition.health() > Health::Inactive)
        {
            let key = (condition.rule, agent.labels.clone());
            let is_worst =
                self.found.get(&key).is_none_or(|group| group.condition.health() < condition.health());
            if is_worst && self.admit(&key, is_fault(&condition)) {
                let group = Group {
                    condition: condition.clone(),
                    uid: agent.uid,
                    count: 0,
                    names: Vec::new(),
                    since: None,
                };
                self.found.insert(key.clone(), group);
            }
            let group =
                self.found.get_mut(&key).filter(|group| group.condition.health() == condition.health());
            let Some(group) = group else { continue };
            group.count += 1;
            group.since = group.since.into_iter().chain(condition.since).min();
            group.names.extend((group.names.len() <= MAX_NAMED).then(|| agent.display_name()));
            if group.condition.cause != condition.cause {
                group.condition.cause = None;
            }
        }
    }

    /// One subject for each rule and label set. `path` builds the console's address from a condition's type and a
    /// selector; a group of one agent leads to that agent.
    pub fn subjects(self, path: impl Fn(&str, &str) -> String) -> Vec<Subject> {
        let subject = |((rule, labels), group): (Key, Group)| {
            let kind = rule.condition_type();
            let selector = selector(&labels);
            let flag = match selector.is_empty() {
                true => String::new(),
                false => format!(" -l {}", model::shell::quote(&selector)),
            };
            // An alert counts its delay from `since`, so an agent that recovers for a moment would never raise one.
            let since = group.since.filter(|_| matches!(rule, Rule::AgentsGone | Rule::AgentsPending));
            let condition = Condition { message: group.message(&labels), since, ..group.condition };
            let list = format!("muster agents list --condition {kind}{flag}");
            let (path, condition) = match (group.count, rule) {
                (1, _) => (format!("/agents/{}", group.uid), condition),
                (_, Rule::AgentsPending) => ("/certificates".to_owned(), condition.next_step(list)),
                _ => (path(kind, &selector), condition.next_step(list)),
            };
            let conditions = vec![condition];
            let name = subject_name(&labels);
            Subject { name, owner: Owner::Agents(labels), path, count: group.count, conditions }
        };
        self.found.into_iter().map(subject).collect()
    }
}

impl Group {
    fn message(&self, labels: &Labels) -> String {
        let Self { condition, count, names, .. } = self;
        if *count == 1 {
            return condition.message.clone();
        }
        let with = if labels.is_empty() { String::new() } else { format!(" with {}", subject_name(labels)) };
        let state = match (condition.status, condition.rule) {
            (Status::Unknown, _) if condition.is_expected => "waiting for a change",
            (Status::Unknown, _) => "in an unknown state",
            (_, Rule::AgentsGone) => "gone",
            (_, Rule::AgentsUnhealthy) => "unhealthy",
            (_, Rule::AgentsNotDelivering) => "not delivering telemetry",
            (_, Rule::AgentsNotConfigured) => "not running their configuration",
            (_, Rule::AgentsDrifted) => "drifted",
            _ => "waiting for approval",
        };
        let summary = format!("{count} agents{with} are {state}: {}.", summarize(names, ", "));
        match condition.reason {
            "gone" | "silent" | "unhealthy" | "drifted" | "pending" => summary,
            _ => format!("{summary} {}", condition.message),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_team_has_its_own_limit() {
        let key = |team: &str, number: usize| {
            (Rule::AgentsGone, Labels::from([("team".into(), team.into()), ("n".into(), number.to_string())]))
        };
        let open = (0..MAX_GROUPS).map(|number| key("a", number)).collect();
        let teams = [LabelSet::try_from("team=a".to_owned()).unwrap()].into();
        let mut groups = Groups::new(open, teams);
        let admitted = [key("a", MAX_GROUPS), key("a", 0), key("b", 0)].map(|it| groups.admit(&it, true));
        assert_eq!(admitted, [false, true, true]);
    }
}
