//! Hosts and the projects on them. Each team has one project, which runs on the team's hosts.

mod adoption;
mod backups;
mod changes;
mod checks;
mod compose;
mod disasters;
mod drills;
mod ledger;
mod machines;
mod moves;
mod previews;
mod recovery;
mod rehearsals;
mod restores;
mod trash;
mod truth;
mod undo;
mod upkeep;

use std::cell::{RefCell, RefMut};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use crate::models::host::{ModelHost, Site};
pub(crate) use checks::check;
pub(crate) use compose::compose_text;
use futures_util::future::LocalBoxFuture;
use ledger::Ledger;
pub(crate) use recovery::recover;
use serde_json::{Value, json};
use server_base::clock;
use tokio::time::Instant;

use crate::api::{TEAMS, text};
use crate::operation::{Arguments, Operation};
use crate::violation::Invariant;
use crate::world::{Breakage, Setup, World};

const HOSTS: [&str; 3] = ["a-1", "a-2", "b-1"];
/// In the order of [`TEAMS`].
const PROJECTS: [&str; 2] = ["a-shop", "b-blog"];
const STARTUP_TIME: Duration = Duration::from_secs(5);

pub(crate) struct Model {
    hosts: Rc<Vec<ModelHost>>,
    site: Site,
    /// In the order of [`PROJECTS`].
    ledgers: Rc<[RefCell<Ledger>; 2]>,
    /// The last confirmed plan of each project.
    promises: BTreeMap<&'static str, checks::Promise>,
    shown: checks::Shown,
    /// What looked wrong at the last check, and since when.
    suspected: BTreeMap<(Invariant, &'static str, String), Instant>,
    breakages: Vec<Breakage>,
    /// Whether the admin has chosen the ingress hosts.
    has_ingress_labels: bool,
    previews: previews::Model,
}

impl Model {
    /// Joins the hosts and deploys the projects.
    pub(crate) async fn start(setup: &Setup<'_>) -> Self {
        let (api, (events, mut received)) = (setup.api, tokio::sync::mpsc::unbounded_channel());
        let wall_clock = || clock::rfc3339(clock::wall());
        let site = Site { server: setup.server.console, events, wall_clock, started_at: Instant::now() };
        let (mut hosts, mut random) = (Vec::new(), fastrand::Rng::with_seed(setup.seed));
        for name in HOSTS {
            let token = api.call_ok("admin", "POST", "/join-tokens", json!({ "host_name": name })).await;
            hosts.push(ModelHost::join(name, text(&token["token"]), &site, random.u64(..)).await);
            let labels = json!({ "labels": { "team": team_of(name) } });
            api.call_ok("admin", "PATCH", &format!("/hosts/{name}"), labels).await;
            // Placement breaks ties by ID, and IDs from different milliseconds are in the order of joining.
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let model = Self {
            hosts: Rc::new(hosts),
            site,
            ledgers: Rc::default(),
            promises: BTreeMap::new(),
            shown: checks::Shown::default(),
            suspected: BTreeMap::new(),
            breakages: Vec::new(),
            has_ingress_labels: false,
            previews: previews::Model::default(),
        };
        let (hosts, ledgers, violations) =
            (model.hosts.clone(), model.ledgers.clone(), setup.violations.clone());
        let previews = model.previews.truth.clone();
        tokio::task::spawn_local(async move {
            while let Some((host, event)) = received.recv().await {
                if !rehearsals::judge(&event, &violations)
                    && !previews.borrow_mut().judge(&event, &violations)
                {
                    ledgers[team_index(&host)].borrow_mut().judge(host, event, &hosts, &violations);
                }
            }
        });
        tokio::time::sleep(STARTUP_TIME).await;
        for (team, project) in TEAMS.into_iter().zip(PROJECTS).filter(|_| setup.has_projects) {
            let deployment = changes::deployment_of(&compose_text(project, "good"));
            api.call_ok(team, "POST", &format!("/projects/{project}/deployments"), deployment).await;
            api.call_ok(
                team,
                "PUT",
                &format!("/projects/{project}/secrets/token"),
                json!({ "content": "b2xk" }),
            )
            .await;
            model.ledger(project).established = ["web", "postgres"].map(str::to_owned).into();
        }
        tokio::time::sleep(STARTUP_TIME).await;
        model.hosts.iter().for_each(ModelHost::take_snapshot);
        model
    }

    pub(crate) fn has_suspicions(&self) -> bool {
        !self.suspected.is_empty()
    }

    /// Ends a person's overrides of the services for which `is_ended` holds.
    pub(crate) fn end_overrides(&self, project: &str, is_ended: impl Fn(&str) -> bool) {
        self.ledger(project).overrides.retain(|service, _| !is_ended(service));
    }

    fn host(&self, name: &str) -> &ModelHost {
        self.hosts.iter().find(|it| it.name == name).unwrap()
    }

    fn ledger(&self, project: &str) -> RefMut<'_, Ledger> {
        self.ledgers[team_index(project)].borrow_mut()
    }
}

/// Records that a person has confirmed these effects on a project.
pub(crate) fn confirm(world: &mut World, project: &str, effects: &[String]) {
    effects.iter().for_each(|it| world.hosting.ledger(project).confirm(it));
}

pub(crate) fn operations() -> Vec<&'static Operation> {
    changes::OPERATIONS
        .iter()
        .chain(&adoption::OPERATIONS)
        .chain(&machines::OPERATIONS)
        .chain(&moves::OPERATIONS)
        .chain(&backups::OPERATIONS)
        .chain(&restores::OPERATIONS)
        .chain(&trash::OPERATIONS)
        .chain(&rehearsals::OPERATIONS)
        .chain(&undo::OPERATIONS)
        .chain(&upkeep::OPERATIONS)
        .chain(&disasters::OPERATIONS)
        .chain(&drills::OPERATIONS)
        .chain(&previews::OPERATIONS)
        .collect()
}

const fn operation(
    (name, feature, weight): (&'static str, &'static str, u32),
    routes: &'static [&'static str],
    arguments: &'static [&'static [&'static str]],
    run: for<'a> fn(&'a mut World, Arguments<'a>) -> LocalBoxFuture<'a, ()>,
) -> Operation {
    Operation { name, feature, weight, routes, arguments, run }
}

/// Work that began after the last restore must not end because of it. A reverted host can look like another restore.
fn check_cause(world: &World, project: &str, work: &Value) {
    if text(&work["error"]).contains("the server's database") && !world.hosting.ledger(project).is_reverted {
        world.violations.report(Invariant::Convergence, "a restore ends later work", work.to_string());
    }
}

/// Reads a list that is filtered by a project, which may not exist.
async fn project_items(world: &World, path: &str) -> Vec<Value> {
    list(&world.api.get(path).await.unwrap_or_default()["items"]).to_vec()
}

/// The names of hosts and projects begin with their team's.
fn team_index(name: &str) -> usize {
    TEAMS.iter().position(|it| name.starts_with(it)).unwrap()
}

fn team_of(name: &str) -> &'static str {
    TEAMS[team_index(name)]
}

fn project_of(name: &str) -> &'static str {
    PROJECTS[team_index(name)]
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}
