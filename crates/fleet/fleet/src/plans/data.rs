//! What a change does to the data. Agents that go from the same revisions to the same revisions form a group. Its
//! settings show some effects, and its most recently sampled agent replays its samples through what it would get.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use agent_config::ConfigFiles;
use agent_config::data_diff::{diff, volume_drop};
use agent_config::edit::Revisions;
use agent_config::effects::{Effect, unresolved};
use fleet_api::impact::PlannedEffect;
use fleet_core::preview::change::Survey;
use fleet_core::preview::view::View;
use fleet_model::assignment::strategy::VolumeDrop;
use fleet_model::data_diff::DataEffect;
use fleet_model::finding::Finding;
use fleet_store::agents::affected::Affected;
use model::RevisionId;
use opamp_proto::InstanceUid;
use server_base::http::problem::ApiError;
use tokio::sync::OnceCell;
use tokio::time::Instant;

use super::local_files::{self, Edit, Member};
use super::{MAX_EXAMPLES, display_name};
use crate::context::Context;
use crate::samples;

/// Maximum number of groups that one plan replays.
const MAX_REPLAYS: usize = 4;
/// How long a plan waits for a replay. A rollback must not wait for an agent that does not answer.
const REPLAY_TIMEOUT: Duration = Duration::from_secs(25);
/// How long a replay is reused, so that a change and its previews share one.
const REUSE: Duration = Duration::from_mins(1);

/// Maximum number of groups whose settings one plan reads.
const MAX_READ: usize = 64;
/// Number of agents whose local files one plan reads. Beyond it, only the first agent of each group is read.
const MAX_MEMBERS: usize = 500;
const NOT_SAMPLED: &str =
    "Not compared: the settings and operators of receivers, and data that the sample lacks.";
const NO_SAMPLE: &str = "Not compared yet: what this does to the data. A rollout with a soak compares it, and says what it could not.";

/// The data effects of a change.
#[derive(Debug, Default)]
pub(super) struct DataPlan {
    pub(super) effects: Vec<PlannedEffect>,
    pub(super) notes: Vec<String>,
    pub(super) drop: VolumeDrop,
    pub(super) findings: Vec<Finding>,
}

/// The agents that a change gives another configuration.
#[derive(Debug, Default)]
pub(super) struct Groups {
    /// The agents that have samples, each with its rank by their age.
    sampled: HashMap<InstanceUid, usize>,
    groups: BTreeMap<[Vec<RevisionId>; 2], Group>,
    members: usize,
}

#[derive(Debug, Default)]
struct Group {
    agents: u64,
    examples: Vec<String>,
    witness: Option<Witness>,
    revisions: Option<Revisions>,
    /// `None` unless a revision configures a Collector.
    edit: Option<Edit>,
    /// The agents whose local files are read.
    members: Vec<Member>,
    unresolved: Vec<Effect>,
}

/// The agent that replays for its group.
#[derive(Debug)]
struct Witness {
    uid: InstanceUid,
    name: String,
    /// Lower is better: connected first, then the newest sample.
    rank: (bool, usize),
    /// The hashes of its offers before and after the change.
    offers: [Vec<u8>; 2],
    /// `None` for the empty configuration.
    files: Option<ConfigFiles>,
}

/// What one replay showed.
#[derive(Debug, Clone)]
struct Comparison {
    effects: Vec<DataEffect>,
    findings: Vec<Finding>,
    drop: VolumeDrop,
    records: usize,
    limits: Vec<String>,
}

/// An agent, its offers and its samples.
type Key = (InstanceUid, [Vec<u8>; 2], Vec<String>);
type Replay = Arc<OnceCell<Result<Comparison, String>>>;

/// Recent replays, including those in progress.
#[derive(Debug, Default)]
pub(crate) struct Replays(Mutex<HashMap<Key, (Instant, Replay)>>);

impl Replays {
    fn get(&self, key: Key) -> Replay {
        let mut all = server_base::lock(&self.0);
        all.retain(|_, (at, _)| at.elapsed() < REUSE);
        all.entry(key).or_insert_with(|| (Instant::now(), Replay::default())).1.clone()
    }
}

impl Groups {
    /// `sampled` is ordered by the age of their samples, newest first.
    pub(super) fn new(sampled: Vec<InstanceUid>) -> Self {
        Self { sampled: sampled.into_iter().zip(0..).collect(), ..Self::default() }
    }

    /// Adds an agent's present offer, and the one that it has in the end.
    pub(super) fn add(&mut self, agent: &Affected, old: &View, new: &View, survey: &Survey) {
        let Survey { before, after: plan, outlines, .. } = survey;
        if new.offer.is_none() || old.offer == new.offer {
            return;
        }
        let has_room = self.groups.len() < MAX_READ;
        let group = self.groups.entry([old, new].map(|view| view.revisions().collect())).or_default();
        if group.agents == 0 && has_room {
            group.revisions = Revisions::of(old.files(before).as_ref(), new.files(plan).as_ref());
            let [current, next] = [old, new].map(|view| view.outline.clone().unwrap_or_default());
            group.unresolved = unresolved(&current, &next);
            if !current.is_empty() || !next.is_empty() {
                group.edit = Some(Edit::new(old.files(before).as_ref(), new.files(plan).as_ref()));
            }
        }
        if group.edit.is_some() && (group.members.is_empty() || self.members < MAX_MEMBERS) {
            let applied = outlines.get(&agent.uid).cloned().unwrap_or_default();
            group.members.push(Member { uid: agent.uid, name: display_name(agent), applied });
            self.members += 1;
        }
        group.agents += 1;
        group.examples.extend((group.examples.len() < MAX_EXAMPLES).then(|| display_name(agent)));
        let Some(rank) = self.sampled.get(&agent.uid).map(|age| (!agent.connected, *age)) else { return };
        if group.witness.as_ref().is_none_or(|known| rank < known.rank) {
            let offers = [old, new].map(|view| view.offer.iter().flat_map(|it| it.hash().to_vec()).collect());
            let (uid, name, files) = (agent.uid, display_name(agent), new.files(plan));
            group.witness = Some(Witness { uid, name, rank, offers, files });
        }
    }

    /// Replays the largest groups that have a sample.
    pub(super) async fn compare(self, context: &Context) -> Result<DataPlan, ApiError> {
        let total: u64 = self.groups.values().map(|it| it.agents).sum();
        let mut groups: Vec<_> =
            self.groups.values().filter_map(|it| Some((it, it.witness.as_ref()?))).collect();
        groups.sort_by_key(|(group, _)| std::cmp::Reverse(group.agents));
        groups.truncate(MAX_REPLAYS);
        let replays = groups.iter().map(|(_, witness)| replay(context, witness));
        let (replays, mut plan) = (futures_util::future::try_join_all(replays).await?, DataPlan::default());
        let is_compared = replays.iter().any(Result::is_ok);
        for ((group, witness), replay) in groups.iter().zip(replays) {
            match replay {
                Ok(comparison) => plan.add(group, &witness.name, comparison),
                Err(reason) => {
                    plan.notes.push(format!("The data of {} was not compared: {reason}", witness.name))
                }
            }
        }
        for group in self.groups.values() {
            plan.add_settings(context, group).await?;
        }
        let mut may_change_data = false;
        for revisions in self.groups.values().filter_map(|group| group.revisions.as_ref()) {
            may_change_data |= !revisions.keeps_receivers() || !revisions.keeps_processing();
            let notes: Vec<_> =
                revisions.restart_notes().into_iter().filter(|it| !plan.notes.contains(it)).collect();
            plan.notes.extend(notes);
        }
        if is_compared {
            plan.notes.push(NOT_SAMPLED.to_owned());
        } else if may_change_data {
            plan.notes.push(NO_SAMPLE.to_owned());
        }
        let unresolved: BTreeSet<_> = self.groups.values().flat_map(|group| &group.unresolved).collect();
        plan.notes.extend(unresolved.iter().take(MAX_READ).map(|effect| format!("Warning: {effect}.")));
        let others = total - groups.iter().map(|(group, _)| group.agents).sum::<u64>();
        if others > 0 && !groups.is_empty() {
            plan.notes.push(format!(
                "The data was not compared for {others} of {total} agents, which run other revisions."
            ));
        }
        Ok(plan)
    }
}

impl DataPlan {
    fn add(&mut self, group: &Group, witness: &str, comparison: Comparison) {
        let Comparison { effects, mut findings, drop, records, limits } = comparison;
        let changed = group.revisions.as_ref().map(Revisions::changed_components).unwrap_or_default();
        findings.iter_mut().for_each(|finding| changed.name_in(finding));
        let verdict = if effects.is_empty() { ": no loss was found" } else { "" };
        self.notes.push(format!("Compared on {records} sampled records from {witness}{verdict}."));

        self.notes.extend(limits.into_iter().map(|limit| format!("Not shown: {limit}")));
        self.drop = self.drop.max(drop);
        self.findings.extend(findings);
        self.add_effects(group.agents, &group.examples, effects);
    }

    /// Adds what the settings show, over the local files of those agents that have some.
    async fn add_settings(&mut self, context: &Context, group: &Group) -> Result<(), ApiError> {
        let plain = group.revisions.as_ref().map(Revisions::effects).unwrap_or_default();
        let judged = match &group.edit {
            Some(edit) => local_files::effects(context, edit, &group.members).await?,
            None => Vec::new(),
        };
        let Some(typical) = judged.iter().flatten().next().cloned() else {
            self.add_effects(group.agents, &group.examples, plain);
            return Ok(());
        };
        for (member, effects) in group.members.iter().zip(judged) {
            self.add_effects(1, std::slice::from_ref(&member.name), effects.unwrap_or_else(|| plain.clone()));
        }
        let unread = group.agents - group.members.len() as u64;
        if unread > 0 {
            self.add_effects(unread, &[], typical);
            self.notes.push(format!(
                "Local files were not read for {unread} of {} agents, and are assumed to be like the others'.",
                group.agents
            ));
        }
        Ok(())
    }

    fn add_effects(&mut self, agents: u64, examples: &[String], effects: Vec<DataEffect>) {
        for DataEffect { kind, id, detail } in effects {
            match self.effects.iter_mut().find(|known| known.id == id) {
                Some(known) => {
                    known.agents += agents;
                    for example in examples {
                        if known.examples.len() < MAX_EXAMPLES && !known.examples.contains(example) {
                            known.examples.push(example.clone());
                        }
                    }
                }
                None => {
                    self.effects.push(PlannedEffect { id, kind, detail, agents, examples: examples.to_vec() })
                }
            }
        }
    }
}

async fn replay(context: &Context, witness: &Witness) -> Result<Result<Comparison, String>, ApiError> {
    let Some((_, opened)) = samples::newest(context, &[witness.uid]).await?.pop() else {
        return Ok(Err("its sample has expired".to_owned()));
    };
    let ids = opened.iter().map(|it| it.row.id.clone()).collect();
    let run = async {
        let draft = witness.files.as_ref().map(ConfigFiles::to_wire).unwrap_or_default();
        let compared =
            tokio::time::timeout(REPLAY_TIMEOUT, samples::compare(context, witness.uid, &opened, draft));
        let compared = compared.await.map_err(|_| format!("it did not finish within {REPLAY_TIMEOUT:?}"))?;
        let compared = compared.map_err(|failure| failure.to_string())?;
        let summarize = move || {
            let diff = diff(&compared.input, &compared.current, &compared.draft);
            let (drop, records) = (volume_drop(&diff), compared.input.count());
            Comparison { effects: diff.effects, findings: diff.findings, drop, records, limits: diff.limits }
        };
        server_base::tasks::blocking(summarize).await.map_err(|error| error.to_string())
    };
    let shared = context.replays.get((witness.uid, witness.offers.clone(), ids));
    Ok(shared.get_or_init(|| run).await.clone())
}
