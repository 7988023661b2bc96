//! The life of one app with default settings: it is deployed, upgraded, and then upgraded to a bad release, while
//! visitors ask for its pages. The apps are those of `apps.toml`, or have random traits.

mod compose;

use std::time::Duration;

use serde::Deserialize;
use serde_json::{Value, json};
use server_base::clock;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::Instant;

use crate::api::{Api, text};
use crate::models::host::app::{Database, Flaw, HealthCheck, Migrates, Traits, Version};
use crate::models::host::{Event, ModelHost, Site};
use crate::run::{simulate, trace};
use crate::server::Server;
use crate::violation::{Invariant, Violation, Violations};

const PROJECT: &str = "site";
const REQUESTS_PER_SECOND: u64 = 5;
/// Longer than any deadline, and than the slowest app's upgrade.
const LIMIT: Duration = Duration::from_mins(40);
/// How long a person lets an upgrade run despite an alert. Every default deadline is shorter.
const PATIENCE: Duration = Duration::from_mins(20);
/// Longer than a deployment is watched.
const WATCH: Duration = Duration::from_mins(7);
/// How long a release that fails its visitors may be shown as done.
const MAX_FALSE_STATUS: Duration = Duration::from_secs(30);

/// The apps of `apps.toml`.
pub fn known() -> Vec<Traits> {
    #[derive(Deserialize)]
    struct Table {
        app: Vec<Traits>,
    }
    basic_toml::from_str::<Table>(include_str!("../apps.toml")).unwrap().app
}

/// An app with random traits. Without a volume of its own, it starts within the default deadline.
pub fn random(seed: u64) -> Traits {
    let mut random = fastrand::Rng::with_seed(seed);
    let database = random.choice([Database::Postgres, Database::Sqlite, Database::None]).unwrap();
    let own_volume = database == Database::Sqlite || random.bool();
    let migrates = match database {
        Database::Postgres => random.choice([Migrates::AtStart, Migrates::Job]).unwrap(),
        _ if own_volume => Migrates::AtStart,
        _ => Migrates::Never,
    };
    let start_seconds = random.choice([1, 8, 20, 40, 90, 200]).unwrap();
    let check = HealthCheck { interval: 10, retries: 3, start_period: 0 };
    Traits {
        name: format!("random{seed}"),
        start_seconds,
        upgrade_seconds: start_seconds + random.choice([0, 60, if own_volume { 900 } else { 90 }]).unwrap(),
        while_starting: random.choice(["closed", "closed", "503", "404"]).unwrap().to_owned(),
        root_status: random.choice([200, 200, 302, 401, 404]).unwrap(),
        health_check: random.bool().then_some(check),
        database,
        own_volume,
        migrates,
        upgrades_volume: own_volume && random.bool(),
        refuses_newer_data: random.bool(),
        behind_proxy: random.bool(),
    }
}

/// The release that goes wrong.
#[derive(Debug, Clone, Copy)]
pub struct BadRelease {
    pub flaw: Flaw,
    pub migrates: bool,
}

/// Plays an app's life, and returns the first invariant that it breaks.
pub fn play(traits: &Traits, bad: BadRelease, is_traced: bool) -> Option<Violation> {
    let violations = Violations::default();
    simulate(1, is_traced, &violations, async {
        let mut life = Life::begin(traits, &violations).await;
        if let Err((invariant, check)) = life.live(bad).await {
            violations.report(invariant, check, life.latest().await.to_string());
        }
    });
    violations.first()
}

type Checked<T> = Result<T, (Invariant, &'static str)>;

fn ensure(holds: bool, invariant: Invariant, check: &'static str) -> Checked<()> {
    holds.then_some(()).ok_or((invariant, check))
}

struct Life<'a> {
    traits: &'a Traits,
    _server: Server,
    api: Api,
    host: ModelHost,
    events: UnboundedReceiver<(String, Event)>,
    failed_requests: u64,
    /// Whether a person has asked for the old code.
    has_commanded: bool,
}

impl<'a> Life<'a> {
    async fn begin(traits: &'a Traits, violations: &Violations) -> Self {
        let mut server = Server::new();
        let password = server.start().await.admin_password.unwrap();
        let api = Api::as_admin(server.console, password, violations.clone());
        let (sender, events) = unbounded_channel();
        let wall_clock = || clock::rfc3339(clock::wall());
        let site = Site { server: server.console, events: sender, wall_clock, started_at: Instant::now() };
        let token = api.call_ok("admin", "POST", "/join-tokens", json!({ "host_name": "one" })).await;
        let host = ModelHost::join("one", text(&token["token"]), &site, 1).await;
        tokio::time::sleep(Duration::from_secs(5)).await;
        Self { traits, _server: server, api, host, events, failed_requests: 0, has_commanded: false }
    }

    async fn live(&mut self, bad: BadRelease) -> Checked<()> {
        let schema = if self.traits.migrates == Migrates::Never { 1 } else { 2 };
        self.deploy_good(Version { number: 1, schema: 1, flaw: None }).await?;
        self.pass(Duration::from_mins(1)).await?;
        self.failed_requests = 0;
        let upgrade = self.deploy_good(Version { number: 2, schema, flaw: None }).await;
        if upgrade.is_err() && !self.is_start_visible() {
            return self.check_advice().await;
        }
        upgrade?;
        self.pass(WATCH).await?;
        ensure(self.latest().await["state"] == "done", Invariant::TrueStatus, "a good release fails later")?;
        self.check_seamless("a good upgrade fails requests")?;

        let migrates = bad.migrates && self.traits.migrates != Migrates::Never;
        self.failed_requests = 0;
        self.deploy(Version { number: 3, schema: schema + u32::from(migrates), flaw: Some(bad.flaw) }).await;
        let deployment = self.await_failure().await?;
        if deployment["state"] == "rolled back" {
            self.await_site().await?;
            // Errors on real pages, and a redirect that turns into one, show only once visitors arrive.
            if bad.flaw != Flaw::Pages && self.traits.root_status < 400 {
                self.check_seamless("a bad release gets visitors")?;
            }
            return Ok(());
        }
        let is_certain = deployment["state"] == "failed" && self.traits.database != Database::Other;
        ensure(
            migrates || !is_certain,
            Invariant::OneStage,
            "a release that migrated nothing is not rolled back",
        )?;
        self.has_commanded = true;
        let has_backup = deployment["backups"].as_array().unwrap().iter().any(|it| !it["taken_at"].is_null());
        if has_backup {
            self.command(&format!("/projects/{PROJECT}/rollback"), json!({ "data": true })).await?;
        } else if deployment["state"] == "running" {
            self.command(&format!("/deployments/{}/abort", text(&deployment["id"])), Value::Null).await?;
        } else {
            self.command(&format!("/projects/{PROJECT}/rollback"), json!({})).await?;
        }
        self.await_end().await?;
        self.await_site().await
    }

    /// A start page of 4xx hides when an app is up, if its root page has such a status too.
    fn is_start_visible(&self) -> bool {
        let traits = self.traits;
        traits.health_check.is_some() || traits.while_starting != "404" || traits.root_status < 400
    }

    /// A long start that only visitors see looks like a broken release. The site must return, and the reason must help.
    async fn check_advice(&mut self) -> Checked<()> {
        let deployment = self.latest().await;
        let has_advice = text(&deployment["reason"]).contains("give it a health check");
        ensure(
            deployment["state"] == "rolled back" && has_advice,
            Invariant::TrueStatus,
            "a good release fails",
        )?;
        self.await_site().await
    }

    /// Two replicas of an app can run side by side unless it has a volume.
    fn check_seamless(&self, check: &'static str) -> Checked<()> {
        ensure(
            self.failed_requests == 0 || self.traits.own_volume || !self.is_start_visible(),
            Invariant::OneStage,
            check,
        )
    }

    async fn deploy(&self, version: Version) {
        trace(format_args!("> deploy {}", version.tag()));
        let files =
            json!({ "files": [{ "name": "compose.yaml", "text": compose::file(self.traits, version) }] });
        self.api.call_ok("admin", "POST", &format!("/projects/{PROJECT}/deployments"), files).await;
    }

    async fn deploy_good(&mut self, version: Version) -> Checked<()> {
        self.deploy(version).await;
        ensure(self.await_end().await?["state"] == "done", Invariant::TrueStatus, "a good release fails")?;
        self.await_site().await
    }

    async fn command(&self, path: &str, body: Value) -> Checked<()> {
        let (status, _) = self.api.call("admin", "POST", path, body).await;
        ensure(status < 300, Invariant::Convergence, "the way back is refused")
    }

    async fn latest(&self) -> Value {
        let deployment = self.api.items(&format!("/deployments?project={PROJECT}&limit=1")).await.remove(0);
        let waits =
            deployment["services"].as_array().unwrap().iter().map(|service| text(&service["waits_for"]));
        let shown = json!({ "state": format!("{} {} {}", text(&deployment["state"]), text(&deployment["reason"]), waits.collect::<String>()) });
        crate::run::trace_shown(format_args!("deployment"), &shown);
        deployment
    }

    /// Lets visitors come for a while. Returns whether the last of them were all served.
    async fn pass(&mut self, duration: Duration) -> Checked<bool> {
        let mut failed = 0;
        for _ in 0..duration.as_secs() {
            tokio::time::sleep(Duration::from_secs(1)).await;
            failed = self.host.visit(REQUESTS_PER_SECOND);
            self.failed_requests += failed;
        }
        while let Ok((_, event)) = self.events.try_recv() {
            match event {
                Event::OldCodeOnNewData(_) if !self.has_commanded => {
                    return Err((Invariant::NoLoss, "old code starts by itself on migrated data"));
                }
                Event::UpgradeInterrupted(_) => return Err((Invariant::NoLoss, "an upgrade is interrupted")),
                _ => {}
            }
        }
        Ok(failed == 0)
    }

    async fn await_site(&mut self) -> Checked<()> {
        let deadline = Instant::now() + LIMIT;
        while !self.pass(Duration::from_secs(5)).await? {
            ensure(Instant::now() < deadline, Invariant::Convergence, "the site does not come back")?;
        }
        Ok(())
    }

    async fn await_end(&mut self) -> Checked<Value> {
        let deadline = Instant::now() + LIMIT;
        loop {
            self.pass(Duration::from_secs(5)).await?;
            let deployment = self.latest().await;
            if !deployment["finished_at"].is_null() {
                return Ok(deployment);
            }
            ensure(Instant::now() < deadline, Invariant::Convergence, "a deployment never ends")?;
        }
    }

    /// Waits until the deployment has failed, or an alert calls a person.
    async fn await_failure(&mut self) -> Checked<Value> {
        let began_at = Instant::now();
        let deadline = began_at + LIMIT;
        let mut false_status = Duration::ZERO;
        let step = Duration::from_secs(5);
        loop {
            let is_served = self.pass(step).await?;
            let deployment = self.latest().await;
            match text(&deployment["state"]) {
                "rolled back" | "failed" => return Ok(deployment),
                "running" if began_at.elapsed() > PATIENCE && self.is_alerting().await => {
                    return Ok(deployment);
                }
                "done" if !is_served => false_status += step,
                _ => {}
            }
            ensure(false_status <= MAX_FALSE_STATUS, Invariant::TrueStatus, "a bad release stays healthy")?;
            ensure(Instant::now() < deadline, Invariant::TrueStatus, "a bad release is never reported")?;
        }
    }

    async fn is_alerting(&self) -> bool {
        self.api.items("/alerts").await.iter().any(|alert| alert["state"] == "firing")
    }
}
