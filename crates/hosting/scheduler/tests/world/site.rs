//! A site with visitors and probes. Its containers are healthy at once, and it advances by whole seconds, so that a
//! thousand deployments and their watches take little time.

use std::collections::BTreeMap;

use host_proto::id::ReplicaId;
use host_proto::message::Facts;
use host_proto::probe::ProbeOutcome;
use host_proto::report::{HealthState, ReplicaReport, ReplicaState};
use hosting_model::hosting::Phase;
use hosting_model::hosting::traffic::Requests;
use model::RunningTime;
use reconcile::domain_probes::Attempts;
use scheduler::Decision;
use scheduler::traffic::probes::ProjectDomains;

use super::Sim;
use crate::controller;

pub(crate) const DOMAIN: &str = "shop.test";

/// The service `web` serves [`DOMAIN`].
pub(crate) struct Site {
    pub(crate) sim: Sim,
    pub(crate) random: fastrand::Rng,
    pub(crate) requests_per_second: f64,
    /// The share of requests and probes that fail, whatever the release.
    pub(crate) error_rate: f64,
    /// What a probe that fails gets.
    pub(crate) error_status: u16,
    /// Whether the page that probes request works even while others fail.
    pub(crate) has_static_home_page: bool,
    /// An image that fails every request.
    pub(crate) broken_image: Option<&'static str>,
    /// An image that answers no probe.
    pub(crate) hanging_image: Option<&'static str>,
    pub(crate) unhealthy_image: Option<&'static str>,
    pub(crate) failed_requests: u64,
    /// Set while the ingress releases no replica. Says whether it can hold requests.
    busy_ingress_holds: Option<bool>,
    unreported: Requests,
    probes: BTreeMap<ReplicaId, Probe>,
}

struct Probe {
    attempts: Attempts,
    due_at: RunningTime,
}

impl Site {
    pub(crate) fn new(seed: u64) -> Self {
        let mut sim = Sim::new();
        sim.host.host.facts = Facts { ingress: true, ..Facts::clone(&sim.host.host.facts) }.into();
        Self {
            sim,
            random: fastrand::Rng::with_seed(seed),
            requests_per_second: 0.0,
            error_rate: 0.0,
            error_status: 500,
            has_static_home_page: false,
            broken_image: None,
            hanging_image: None,
            unhealthy_image: None,
            failed_requests: 0,
            busy_ingress_holds: None,
            unreported: Requests::default(),
            probes: BTreeMap::new(),
        }
    }

    pub(crate) fn run_for(&mut self, seconds: u32) {
        for _ in 0..seconds {
            let is_due = self.sim.is_deploying() || self.sim.now % 10_000 == 0;
            self.sim.now += 1000;
            if is_due {
                self.step_deployment();
            }
            self.report_replicas();
            self.serve_visitors();
        }
    }

    /// From now on, only the ingress uses the replicas that drain.
    pub(crate) fn keep_requests_open(&mut self, holds_requests: bool) {
        self.busy_ingress_holds = Some(holds_requests);
        let sim = &mut self.sim;
        let draining = sim.snapshot.replicas.iter().filter(|replica| replica.phase == Phase::Draining);
        sim.host.drained = draining.map(|replica| (replica.id.clone(), RunningTime(sim.now))).collect();
    }

    /// Applies decisions up to the updater's next step.
    fn step_deployment(&mut self) {
        let sim = &mut self.sim;
        for _ in 0..16 {
            let mut observed = sim.observed();
            let ingress = observed.ingress.as_mut().unwrap();
            ingress.probing.hosts.insert(&sim.host.host.id);
            if let Some(holds_requests) = self.busy_ingress_holds {
                ingress.undrained.extend(sim.snapshot.replicas.iter().map(|replica| (&replica.id, "h1")));
                ingress.holds_requests = holds_requests;
            }
            let hosts = observed.hosts;
            let decision = controller::decide(&sim.snapshot, observed, hosts, RunningTime(sim.now));
            let is_last = !matches!(decision, Decision::Judge(..));
            controller::changes_of(decision).into_iter().for_each(|change| sim.apply(change));
            if is_last {
                break;
            }
        }
        sim.snapshot.replicas.retain(|replica| replica.phase != Phase::Removing);
    }

    fn report_replicas(&mut self) {
        let now = RunningTime(self.sim.now);
        for index in 0..self.sim.snapshot.replicas.len() {
            let snapshot = &self.sim.snapshot;
            let replica = &snapshot.replicas[index];
            let domains = ProjectDomains { project: snapshot, manual: &[], rules: &[] };
            // Only a deployment begins a new round.
            if let Some(last) = replica.probes().next().filter(|_| snapshot.deployment.is_some())
                && domains.probes(replica).iter().any(|request| request.round != last.round)
            {
                self.probes.remove(&replica.id);
            }
            if self.probes.get(&replica.id).is_some_and(|probe| now < probe.due_at) {
                continue;
            }
            let image = snapshot.releases[&replica.release_id].spec.container.image.short();
            let (state, health) = match replica.phase {
                Phase::Preparing => (ReplicaState::Creating, HealthState::None),
                _ if self.unhealthy_image == Some(image.as_str()) => {
                    (ReplicaState::Unhealthy, HealthState::Unhealthy)
                }
                _ => (ReplicaState::Running, HealthState::Healthy),
            };
            let ids = (replica.id.clone(), replica.service_id.clone(), replica.release_id.clone());
            let container_id = Some(replica.id.to_string());
            let mut report = ReplicaReport { container_id, health, ..ReplicaReport::new(ids, "", state) };
            if let Some(request) = domains.probes(replica).first().filter(|_| state == ReplicaState::Running)
            {
                let fails = self.broken_image == Some(image.as_str()) || self.random.f64() < self.error_rate;
                let status = if fails && !self.has_static_home_page { self.error_status } else { 200 };
                let hangs = self.hanging_image == Some(image.as_str());
                let result =
                    if hangs { request.result(ProbeOutcome::TimedOut) } else { request.response(status) };
                let first = Probe { attempts: Attempts::default(), due_at: now };
                let probe = self.probes.entry(replica.id.clone()).or_insert(first);
                report.probes.push(probe.attempts.record(result));
                probe.due_at = now.after(probe.attempts.delay());
            }
            let replica = &mut self.sim.snapshot.replicas[index];
            if replica.report.as_ref() != Some(&report) {
                replica.history.record(replica.report.as_ref(), &report, now);
                replica.report = Some(report);
                replica.reported_since = Some(now);
            }
        }
    }

    fn serve_visitors(&mut self) {
        let is_broken = self
            .broken_image
            .is_some_and(|image| self.sim.images_in("web", Phase::Serving).contains(&image.to_owned()));
        let mut expected = self.requests_per_second;
        while self.random.f64() < expected {
            expected -= 1.0;
            let errors = u64::from(is_broken || self.random.f64() < self.error_rate);
            self.unreported = self.unreported.plus(Requests { total: 1, errors, rejected: 0 });
            self.failed_requests += errors;
        }
        if self.sim.now % 30_000 == 0 {
            let web = self.sim.snapshot.service("web").unwrap().id.clone();
            let history = self.sim.visitors.entry(web).or_default().entry(DOMAIN.to_owned()).or_default();
            history.record(std::mem::take(&mut self.unreported), RunningTime(self.sim.now));
        }
    }
}
