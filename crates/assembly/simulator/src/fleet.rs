//! Telemetry agents, their configurations and their rollouts. `configs` writes the YAML, `rollouts` and `agents` hold
//! what users do, and `machines` the faults. `history` checks what agents were sent, and `status` what the server
//! shows.

mod agents;
mod configs;
mod history;
mod machines;
mod recovery;
mod rollouts;
mod status;
mod truth;
mod usage;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use crate::models::agent::ModelAgent;
pub(crate) use configs::{VARIANTS, manifest};
use opamp_attestation::TrustAnchor;
pub(crate) use recovery::recover;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::api::{TEAMS, describe, text};
use crate::operation::Operation;
use crate::world::{Breakage, Setup, World};

/// Every machine. The name starts with its team.
const AGENTS: &[&str] = &["a1", "a2", "a3", "a4", "b1", "a5", "a6"];
/// How many of them exist at the start.
const INITIAL_AGENTS: usize = 5;
const CONFIGS: &[&str] = &["a-base", "a-base", "a-base", "a-layer", "a-layer", "b-base"];
const USERS: &[&str] = &["team", "team", "admin"];
/// Lets the server see two scrapes, so that the first rollout has a baseline.
const WARM_UP: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct Model {
    seed: u64,
    /// Numbers releases, secrets and installations.
    serial: u32,
    agents: BTreeMap<&'static str, ModelAgent>,
    trust_anchor: Option<TrustAnchor>,
    /// The ID of each restart that still has to be checked, when it was requested, and the number of rewinds before it.
    restarts: Vec<(String, Instant, u32)>,
    /// The gateways that have been used, by name.
    gateways: BTreeMap<&'static str, SocketAddr>,
    /// The secret of each team's latest enrolment token.
    tokens: BTreeMap<&'static str, String>,
    /// The ID of each token, by its secret.
    token_ids: BTreeMap<String, Value>,
    /// When each machine was last replaced while its agent was connected.
    replaced_at: BTreeMap<&'static str, Instant>,
    outage_ends: BTreeMap<&'static str, Instant>,
    /// The effects that a person confirmed, as plans word them, each for one agent or for all of a team.
    confirmed: BTreeSet<(&'static str, String)>,
    /// The releases that only a gated rollout may bring to agents.
    staged: BTreeMap<String, history::Staged>,
    /// The releases that were shown as rolled back.
    rolled_back: BTreeSet<String>,
    /// The release in each revision, by the number of rewinds, the configuration and the revision.
    releases: BTreeMap<(u32, String, u64), String>,
    /// The subject of each agent's alerts, and since when it has been that.
    subjects: BTreeMap<&'static str, (String, Instant)>,
    /// The agents that are shown with a change on hold.
    held: BTreeSet<&'static str>,
    /// Since when the server has wrongly counted an agent as running a release.
    miscounted: BTreeMap<(String, &'static str), Instant>,
    /// The time of the last change by a person, and the number of rewinds before it.
    decided_at: Option<Instant>,
    decided_after: u32,
    /// Whether team `a` had anything but good releases and outages, which could rightly stop a rollout.
    may_fail_gates: bool,
}

impl Model {
    pub(crate) async fn start(setup: &Setup<'_>) -> Self {
        let (mut model, api) = (Self { seed: setup.seed, ..Self::default() }, setup.api);
        let attestation = api.call_ok("admin", "GET", "/attestation", Value::Null).await;
        model.trust_anchor =
            Some(TrustAnchor::from_pem(text(&attestation["trust_anchor"]).as_bytes()).unwrap());
        let profile = json!({ "own_metrics": { "this_server": true } });
        api.call_ok("admin", "PUT", "/connections/metrics", profile).await;
        let upstream = "supervisor=Upstream";
        // These are settled before any agent exists.
        let at_once = json!({ "on_failure": "pause" });
        let assignment = json!({ "config": "connection/metrics", "selector": upstream, "batch_percent": 100, "strategy": at_once });
        api.call_ok("admin", "POST", "/assignments", assignment).await;
        for team in TEAMS {
            let config = format!("{team}-base");
            model.create_token(api, team).await;
            api.call_ok(team, "PUT", &format!("/config-secrets/{team}-key"), model.new_secret("valid")).await;
            let files = configs::files(&model.new_release(&config, "good"));
            api.call_ok(team, "POST", "/configs", json!({ "name": config, "files": files })).await;
            let assignment = json!({ "config": config, "selector": selector(team, "all"), "batch_percent": 100, "strategy": at_once });
            api.call_ok(team, "POST", "/assignments", assignment).await;
        }
        for name in &AGENTS[..INITIAL_AGENTS] {
            model.install(setup.server.opamp, name);
        }
        tokio::time::sleep(WARM_UP).await;
        model
    }

    fn next_serial(&mut self) -> u32 {
        self.serial += 1;
        self.serial
    }

    fn team_agents(&self, team: &str) -> impl Iterator<Item = (&'static str, &ModelAgent)> {
        self.agents.iter().filter(move |(name, _)| team_of(name) == team).map(|(name, agent)| (*name, agent))
    }

    fn uid(&self, name: &str) -> Option<String> {
        Some(self.agents.get(name)?.truth().installation.uid.to_string())
    }

    /// Records the effects that carrying out a plan confirms.
    fn confirm_plan(&mut self, target: &'static str, plan: &Value) {
        let effects = plan["effects"].as_array().into_iter().flatten();
        let confirmed = effects.filter(|it| it["kind"] != "invalid merge" && it["kind"] != "waits for queue");
        self.confirmed.extend(confirmed.map(|it| (target, text(&it["detail"]).to_owned())));
    }

    pub(crate) fn breakages(&self) -> Vec<Breakage> {
        let breakage = |(name, agent): (&&'static str, &ModelAgent)| {
            let (truth, (subject, labelled_at)) = (agent.truth(), self.subjects.get(name)?);
            let collector = truth.collector.as_ref();
            let unhealthy_since = truth.down_since.or(collector.and_then(|it| it.unhealthy_since()));
            let (since, rules): (_, &[_]) =
                match (collector.and_then(|it| it.failing_since()), truth.observed_since) {
                    // An absence does not end a fault, and nobody can see whether it has ended.
                    _ if !truth.is_online => (truth.link_since, &["optional"]),
                    (Some(failing), Some(observed)) => (failing.max(observed), &["agents_not_delivering"]),
                    (Some(failing), None) => (failing, &["optional"]),
                    // It has been given nothing to run, and a hold keeps it so.
                    _ if collector.is_none() && unhealthy_since.is_none() && self.held.contains(name) => {
                        (truth.link_since, &["optional"])
                    }
                    _ => (unhealthy_since?.max(truth.link_since), &["agents_unhealthy"]),
                };
            Some(Breakage {
                team: team_of(name),
                subject: subject.clone(),
                rules,
                since: since.max(*labelled_at),
            })
        };
        self.agents.iter().filter_map(breakage).collect()
    }
}

pub(crate) fn operations() -> Vec<&'static Operation> {
    rollouts::OPERATIONS.iter().chain(&agents::OPERATIONS).chain(&machines::OPERATIONS).collect()
}

pub(crate) async fn check(world: &mut World) {
    let assignments = history::check(world).await;
    status::check(world, &assignments).await;
    usage::check(world).await;
    agents::check_restarts(world).await;
}

/// Judges what has happened so far, while the database still shows its rollbacks.
pub(crate) async fn prepare_rewind(world: &mut World) {
    let assignments = history::check(world).await;
    // The next base takes away a layer that the database has lost.
    world.fleet.may_fail_gates |= assignments.iter().any(|it| configs::config_of(it) == "a-layer");
}

/// The text of a new release of a configuration, for a commit.
pub(crate) fn config_text(world: &mut World, config: &'static str, variant: &str) -> String {
    note_decision(world);
    world.fleet.may_fail_gates = true;
    let text = world.fleet.new_release(config, variant);
    world.fleet.staged.insert(configs::release_in(&text).to_owned(), history::Staged::default());
    text
}

/// Records that a person syncs a source by hand, which retries its rollout.
pub(crate) fn retry(world: &mut World, config: &str) {
    note_decision(world);
    world.fleet.overrule_gates(config);
}

/// Records the effects that a person approved. `subject` starts with the team.
pub(crate) fn confirm(world: &mut World, subject: &str, effects: &[String]) {
    note_decision(world);
    world.fleet.confirmed.extend(effects.iter().map(|effect| (team_of(subject), effect.clone())));
}

/// Judges what has happened so far, since a person's next change may excuse it. Returns the assignments.
async fn prepare_change(world: &mut World) -> Vec<Value> {
    let assignments = history::check(world).await;
    history::expire_confirmations(world, &assignments).await;
    note_decision(world);
    assignments
}

fn note_decision(world: &mut World) {
    world.fleet.decided_at = Some(Instant::now());
    world.fleet.decided_after = world.faults.rewinds;
}

fn team_of(name: &str) -> &'static str {
    TEAMS.into_iter().find(|team| name.starts_with(team)).unwrap()
}

/// The user for an argument out of [`USERS`].
fn user(choice: &str, team: &'static str) -> &'static str {
    if choice == "admin" { "admin" } else { team }
}

/// Selects `all` of a team's agents, or those in the `ring`.
fn selector(team: &str, choice: &str) -> String {
    format!("label:team={team}{}", if choice == "ring" { ",label:ring=1" } else { "" })
}
