//! After a restore, agents keep what they run until a person decides, and then return in stages.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use opamp_proto::wire::{self, AgentCapabilities as Bit};
use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::raw::Connection;
use testkit::{Operator, until_some};

use super::configs::{assign, config, revise};
use super::offers::{self, Poller, set_revision, until_state};
use super::rollout_gates::poller;
use super::stages::stage_sizes;
use crate::archive::{backup, restore};
use crate::fixture::{TestServer, bearer, config as effective, uid};
use crate::fleet::{first_admin, operator as log_in};

const ASSIGNMENT: &str = "/assignments/1";
const FIRST: &str = "first: {key: '${secret:key}'}\n";
const SECOND: &str = "first: {key: '${secret:key}'}\nsecond: {}\n";
const BITS: [Bit; 4] = [
    Bit::AcceptsPackages,
    Bit::ReportsPackageStatuses,
    Bit::ReportsOwnLogs,
    Bit::ReportsConnectionSettingsStatus,
];

/// A server, and agents that apply every offer when they are polled.
struct Fleet {
    dir: TempDir,
    server: TestServer,
    operator: Operator,
    password: String,
    agents: Vec<Poller>,
    /// The number of offers since the last restart.
    offers: usize,
}

impl Fleet {
    async fn start(agents: u8) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(&dir.path().join("old")).await;
        let (operator, password) =
            (first_admin(&server).await, server.first_start.admin_password.clone().unwrap());
        let mut fleet = Self { dir, server, operator, password, agents: Vec::new(), offers: 0 };
        for number in 1..=agents {
            fleet.agents.push(poller(&fleet.server, number, &BITS).await);
        }
        fleet.set_secret("old-secret").await;
        config(&fleet.operator, FIRST).await;
        assign(&fleet.operator, json!({})).await;
        fleet.until(ASSIGNMENT, |one| one["state"] == "done").await;
        fleet
    }

    async fn set_secret(&self, value: &str) {
        self.operator
            .call_ok("PUT", "/config-secrets/key?at_once=true", json!({ "content": STANDARD.encode(value) }))
            .await;
    }

    fn back_up(&self) {
        backup(&self.dir.path().join("old"), &self.dir.path().join("backup"), "1").unwrap();
    }

    /// Rolls out revision 2, rotates the secret and adds a layer.
    async fn move_on(&mut self) {
        revise(&self.operator, SECOND).await;
        set_revision(&self.operator, ASSIGNMENT, 2).await;
        self.set_secret("new-secret").await;
        self.operator
            .call_ok(
                "POST",
                "/configs",
                json!({ "name": "extra", "files": [{ "name": "extra.yaml", "body": "extra: {}\n" }] }),
            )
            .await;
        assign(&self.operator, json!({ "config": "layer/extra" })).await;
        self.until("/assignments/2", |one| one["state"] == "done").await;
    }

    /// Starts a server on the restored data, which it restores first if needed.
    async fn restart(mut self) -> Self {
        self.server.stop().await;
        let data = self.dir.path().join("new");
        if !data.exists() {
            let key = self.dir.path().join("old/master.key");
            restore(&self.dir.path().join("backup"), &data, Some(&key)).unwrap();
            std::fs::copy(key, data.join("master.key")).unwrap();
        }
        self.server = TestServer::start(&data).await;
        self.operator = log_in(&self.server, &self.password).await;
        self.agents.iter_mut().for_each(|agent| agent.address = self.server.opamp);
        self.offers = 0;
        self
    }

    /// Polls the agents until a resource satisfies `condition`.
    async fn until(&mut self, path: &str, condition: impl Fn(&Value) -> bool) -> Value {
        until_some(path, async || {
            for agent in &mut self.agents {
                self.offers += poll_and_apply(agent).await;
            }
            Some(self.operator.call_ok("GET", path, Value::Null).await).filter(&condition)
        })
        .await
    }

    async fn until_holds(&mut self, expected: &[&str]) {
        let agent_holds = |holds: &Value| {
            let holds = holds["items"].as_array().unwrap().iter().filter(|hold| hold["kind"] == "agents");
            let mut subjects: Vec<_> =
                holds.map(|hold| hold["subject"].as_str().unwrap().to_owned()).collect();
            subjects.sort();
            subjects
        };
        self.until("/holds", |holds| agent_holds(holds) == expected).await;
    }

    async fn answer(&self, id: &str, decision: &str) {
        let holds = self.operator.call_ok("GET", "/holds", Value::Null).await;
        let hold = holds["items"].as_array().unwrap().iter().find(|hold| hold["id"] == id).unwrap();
        self.operator
            .call_ok("POST", &format!("/holds/{id}/{decision}"), json!({ "effects": hold["effects"] }))
            .await;
    }

    async fn until_kept(&mut self, number: u8) {
        let is_kept =
            |agent: &Value| agent["config"]["reason"].as_str().is_some_and(|it| it.contains("it keeps"));
        self.until(&format!("/agents/{}", uid(number)), is_kept).await;
    }

    /// How many agents run a configuration that contains `text`.
    fn running(&self, text: &str) -> usize {
        self.agents
            .iter()
            .filter(|agent| format!("{:?}", agent.state.effective_config).contains(text))
            .count()
    }
}

/// Returns the number of offers in the response.
async fn poll_and_apply(agent: &mut Poller) -> usize {
    let wire::ServerToAgent { remote_config, connection_settings, packages_available, .. } =
        agent.poll().await;
    let offers = [remote_config.is_some(), connection_settings.is_some(), packages_available.is_some()];
    if let Some(offer) = remote_config {
        let body: Vec<u8> =
            offer.config.unwrap().config_map.into_values().flat_map(|file| file.body).collect();
        agent.state.effective_config = Some(effective("", std::str::from_utf8(&body).unwrap()));
        agent.state.remote_config_status = Some(wire::RemoteConfigStatus {
            last_remote_config_hash: offer.config_hash,
            status: wire::RemoteConfigStatuses::Applied.into(),
            ..Default::default()
        });
    }
    if let Some(offer) = connection_settings {
        agent.state.connection_settings_status = Some(wire::ConnectionSettingsStatus {
            last_connection_settings_hash: offer.hash,
            status: wire::ConnectionSettingsStatuses::Applied.into(),
            ..Default::default()
        });
    }
    if let Some(offer) = packages_available {
        let installed = |package: wire::PackageAvailable| wire::PackageStatus {
            agent_has_version: package.version,
            agent_has_hash: package.hash.clone(),
            server_offered_hash: package.hash,
            ..Default::default()
        };
        agent.state.package_statuses = Some(wire::PackageStatuses {
            packages: offer.packages.into_iter().map(|(name, package)| (name, installed(package))).collect(),
            server_provided_all_packages_hash: offer.all_packages_hash,
            ..Default::default()
        });
    }
    offers.into_iter().filter(|is_offered| *is_offered).count()
}

fn is_caught_up(assignment: &Value) -> bool {
    assignment["state"] == "done" && assignment["progress"]["waiting"] == 0
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn agents_keep_what_they_run_until_released_and_late_ones_get_stages_too() {
    let mut fleet = Fleet::start(4).await;
    fleet.back_up();
    fleet.move_on().await;
    let mut fleet = fleet.restart().await;
    let mut late = fleet.agents.split_off(2);
    fleet.until_holds(&["restored-1"]).await;
    fleet.answer("history:server", "release").await;
    let mut blank =
        Poller { address: fleet.server.opamp, token: late[0].token.clone(), state: late[0].state.clone() };
    blank.state.instance_uid = uid(9).to_bytes();
    blank.state.agent_description = crate::fixture::full_report(9).agent_description;
    blank.state.remote_config_status = None;
    assert_eq!(poll_and_apply(&mut blank).await, 1, "an agent that has nothing is configured");
    fleet.until_kept(2).await;
    assert_eq!((fleet.offers, fleet.running("new-secret"), fleet.running("extra")), (0, 2, 2));

    fleet.answer("agents:restored-1", "release").await;
    fleet.until(ASSIGNMENT, is_caught_up).await;
    assert_eq!((fleet.running("old-secret"), fleet.running("extra")), (2, 0));
    assert_eq!(stage_sizes(&fleet.operator).await, [1, 1]);

    fleet.agents.append(&mut late);
    fleet.until(ASSIGNMENT, |one| one["state"] == "rolling").await;
    fleet.until(ASSIGNMENT, is_caught_up).await;
    assert_eq!((fleet.running("old-secret"), stage_sizes(&fleet.operator).await), (4, vec![1; 4]));
    fleet.until_holds(&[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn discarding_imports_what_runs_without_its_secrets_and_a_new_rollout_goes_ahead() {
    let mut fleet = Fleet::start(2).await;
    fleet.back_up();
    fleet.move_on().await;
    let mut fleet = fleet.restart().await;
    fleet.until_holds(&["restored-1"]).await;
    fleet.answer("agents:restored-1", "discard").await;
    let import =
        fleet.operator.call_ok("GET", "/configs/web-recovered-1", Value::Null).await["files"].to_string();
    assert!(
        import.contains("extra") && import.contains("${secret:key}") && !import.contains("new-secret"),
        "{import}"
    );
    assert_eq!(fleet.offers, 0);

    let mut fleet = fleet.restart().await;
    fleet.until_kept(1).await;
    fleet.until_holds(&[]).await;
    assert_eq!(fleet.offers, 0);
    revise(&fleet.operator, "third: {}\n").await;
    fleet
        .operator
        .call_ok("POST", "/assignments/1/revision", json!({ "revision": 2, "batch_percent": 50 }))
        .await;
    fleet.until(ASSIGNMENT, |one| one["settled_revision"] == 2).await;
    assert_eq!((fleet.running("third"), stage_sizes(&fleet.operator).await), (2, vec![1, 1]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn discarding_waits_for_a_report_from_after_the_restore() {
    let mut fleet = Fleet::start(1).await;
    fleet.back_up();
    fleet.move_on().await;
    let running = fleet.agents[0].state.effective_config.take();
    let mut fleet = fleet.restart().await;
    fleet.until_holds(&["restored-1"]).await;
    let holds = fleet.operator.call_ok("GET", "/holds", Value::Null).await;
    let hold = holds["items"].as_array().unwrap().iter().find(|hold| hold["kind"] == "agents").unwrap();
    let seen = json!({ "effects": hold["effects"] });
    let (status, problem) = fleet.operator.call("POST", "/holds/agents:restored-1/discard", seen).await;
    assert!(status == 409 && problem.to_string().contains("still reporting"), "{problem}");

    // The report is not stored yet when the hold is discarded.
    fleet.agents[0].state.effective_config = running;
    fleet.agents[0].poll().await;
    fleet.answer("agents:restored-1", "discard").await;
    let import = fleet.operator.call_ok("GET", "/configs/web-recovered-1", Value::Null).await;
    assert!(import["files"].to_string().contains("second"), "{import}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn agents_that_match_the_backup_are_not_held_and_its_rollout_waits_for_a_person() {
    let fleet = Fleet::start(2).await;
    revise(&fleet.operator, SECOND).await;
    assign(&fleet.operator, json!({ "selector": "ring=2", "priority": 1, "batch_percent": 50 })).await;
    until_state(&fleet.operator, "/assignments/2", "done").await;
    fleet.back_up();

    let mut fleet = fleet.restart().await;
    fleet.until("/overview", |body| body["agents"]["connected"] == 2).await;
    fleet.operator.call_ok("POST", "/labels", json!({ "selector": "", "set": { "ring": "2" } })).await;
    // A person's rollout goes ahead, which also shows that the rollout task has had its turn.
    assign(&fleet.operator, json!({ "selector": "ring=3" })).await;
    fleet.until("/assignments/3", |one| one["state"] == "done").await;
    assert_eq!(fleet.until("/assignments/2", |one| one["progress"]["waiting"] == 2).await["state"], "done");
    fleet.until_holds(&[]).await;
    assert_eq!(fleet.offers, 0);
    fleet.answer("history:server", "release").await;
    fleet.until("/assignments/2", |one| one["settled_revision"] == 2).await;

    // They follow the database again, so a change while they are away is no sign of lost history.
    let mut fleet = fleet.restart().await;
    fleet.set_secret("later-secret").await;
    fleet.until_holds(&[]).await;
    assert_eq!(fleet.running("later-secret"), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agents_own_credential_is_renewed_while_the_server_is_held() {
    let mut fleet = Fleet::start(1).await;
    fleet.operator.call_ok("PATCH", "/trust/policy", json!({ "issue": "token" })).await;
    fleet.agents.push(poller(&fleet.server, 2, &[Bit::AcceptsOpAmpConnectionSettings]).await);
    take_new_token(&mut fleet.agents[1]).await;
    fleet.back_up();

    let mut fleet = fleet.restart().await;
    fleet.agents[1].poll().await;
    let rotation = json!({ "action": "rotate", "agents": [uid(2).to_string()] });
    fleet.operator.call_ok("POST", "/trust/decisions", rotation).await;
    take_new_token(&mut fleet.agents[1]).await;
    fleet.answer("history:server", "release").await;
}

async fn take_new_token(agent: &mut Poller) {
    let token = until_some("a new token", async || {
        let header = agent.poll().await.connection_settings?.opamp?.headers?.headers.pop()?;
        header.value.strip_prefix("Bearer ").filter(|token| *token != agent.token).map(str::to_owned)
    })
    .await;
    agent.token = token;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn packages_connection_settings_and_pins_are_kept_too() {
    let mut fleet = Fleet::start(1).await;
    let authorization = bearer(fleet.operator.token());
    for version in ["1", "2"] {
        let line = format!("PUT /api/v1/packages/tool/versions/{version}?type=addon");
        let mut connection = Connection::to(fleet.server.console).await;
        let response =
            connection.request(&line, &[("authorization", &authorization)], version.as_bytes()).await;
        assert_eq!(response.status, 200);
        let settings = json!({ "own_logs": { "endpoint": format!("https://logs-{version}.test/v1/logs") } });
        fleet.operator.call_ok("PUT", "/connections/logs", settings).await;
    }
    revise(&fleet.operator, SECOND).await;
    let pin = format!("/agents/{}/config", uid(1));
    fleet.operator.call_ok("PUT", &pin, json!({ "config": "web", "revision": 1 })).await;
    let mut paths = Vec::new();
    for resource in ["package/tool", "connection/logs"] {
        let path = offers::assign(&fleet.operator, resource, 1, 100).await;
        fleet.until(&path, |one| one["state"] == "done").await;
        paths.push(path);
    }
    fleet.back_up();
    fleet.operator.call_ok("PUT", &pin, json!({ "config": "web", "revision": 2 })).await;
    for path in &paths {
        set_revision(&fleet.operator, path, 2).await;
        fleet.until(path, |one| one["state"] == "done").await;
    }

    let mut fleet = fleet.restart().await;
    fleet.until_holds(&["restored-2", "restored-3", "restored-pins"]).await;
    assert_eq!(fleet.offers, 0);
    for (path, hold) in paths.iter().zip(["agents:restored-2", "agents:restored-3"]) {
        fleet.answer(hold, "release").await;
        fleet.until(path, |one| is_caught_up(one) && one["progress"]["applied"] == 1).await;
    }
    let installed = &fleet.agents[0].state.package_statuses.as_ref().unwrap().packages["tool"];
    assert_eq!((&*installed.agent_has_version, fleet.running("second")), ("1", 1));
    fleet.answer("agents:restored-pins", "release").await;
    fleet.until_holds(&[]).await;
    assert_eq!(fleet.running("second"), 0);
}
