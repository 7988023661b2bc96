//! Chooses hosts for the services of a draft, so that a plan that cannot fit is refused before anything changes.

mod capacity;
pub(crate) mod state_size;
mod warnings;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use host_proto::id::{FileId, HostId};
use hosting_model::hosting::{
    DataSteps, Deployment, DeploymentId, DeploymentState, ProjectSnapshot, Release,
};
use hosting_model::service::{Scale, Spread, TelemetryRole};
use model::RunningTime;
use scheduler::HostView;

use self::state_size::Growths;
use super::plan::Draft;
use super::releases::{active_replicas, kept_replicas};
use super::{Change, DeploymentPlan, PlanRefusal, PlanWarning, ServicePlan};

/// A plan whose services have hosts.
pub(crate) struct Placed {
    pub(crate) plan: DeploymentPlan,
    /// The hosts that were considered.
    pub(crate) hosts: Vec<HostView>,
    /// Whether the project's current hosts are sufficient, so that no others need to be considered.
    pub(crate) fits_current_hosts: bool,
    pub(crate) growths: Growths,
}

/// The project with the draft as its running deployment. Placement uses this state, so that a port that one service
/// releases is free.
pub(crate) fn while_deploying(Draft { plan, snapshot, .. }: &Draft, now: RunningTime) -> ProjectSnapshot {
    let deployment = Deployment {
        id: DeploymentId(0),
        project_id: plan.project.id.clone(),
        state: DeploymentState::Running,
        stage: Default::default(),
        failure: None,
        items: plan.items(),
        created_by: String::new(),
        message: String::new(),
        created_at: now,
        finished_at: None,
        aborted: false,
        watch: Default::default(),
        data: DataSteps::default(),
    };
    let mut snapshot = ProjectSnapshot { deployment: Some(deployment), ..snapshot.clone() };
    for release in plan.releases() {
        snapshot.releases.insert(release.id.clone(), release.clone());
    }
    snapshot
}

/// `snapshot` is the project [`while_deploying`].
pub(crate) fn place(mut plan: DeploymentPlan, snapshot: &ProjectSnapshot, hosts: Vec<HostView>) -> Placed {
    let mut placer = Placer {
        snapshot,
        hosts: &hosts,
        remaining: Cow::Borrowed(&hosts),
        file_sizes: &plan.file_sizes,
        warnings: &mut plan.warnings,
        refusals: &mut plan.refusals,
        fits_current_hosts: true,
        growths: Growths::default(),
    };
    let mut services = plan.planned.iter_mut().peekable();
    while let Some(planned) = services.next() {
        placer.place_service(planned);
        placer.refusals.extend(capacity::unstoppable(snapshot, planned, &hosts));
        // Reserving copies every host, and only later services need it.
        if services.peek().is_some()
            && let Some(release) = planned.starting_release()
        {
            capacity::reserve(placer.remaining.to_mut(), release, &planned.starts_on);
        }
    }
    let Placer { fits_current_hosts, growths, .. } = placer;
    warnings::about_unreachable_hosts(&mut plan, snapshot, &hosts);
    place_collector(&mut plan.planned);
    Placed { plan, hosts, fits_current_hosts, growths }
}

pub(crate) fn view_of<'a>(hosts: &'a [HostView], id: &HostId) -> Option<&'a HostView> {
    hosts.iter().find(|view| view.host.id == *id)
}

struct Placer<'a> {
    snapshot: &'a ProjectSnapshot,
    hosts: &'a [HostView],
    /// The hosts without the capacity that earlier services have taken.
    remaining: Cow<'a, [HostView]>,
    file_sizes: &'a BTreeMap<FileId, usize>,
    warnings: &'a mut Vec<PlanWarning>,
    refusals: &'a mut Vec<PlanRefusal>,
    fits_current_hosts: bool,
    growths: Growths,
}

impl<'a> Placer<'a> {
    fn place_service(&mut self, planned: &mut ServicePlan) {
        let Self { snapshot, hosts, .. } = *self;
        planned.stop_first = scheduler::anonymous::in_use(snapshot, &planned.service);
        let mut runs_on: Vec<&HostView> = active_replicas(snapshot, &planned.service.id)
            .filter_map(|replica| view_of(hosts, &replica.host_id))
            .collect();
        let Some(release) = planned.starting_release().cloned() else {
            planned.hosts = distinct_names(&runs_on);
            return;
        };
        let new_replicas =
            (planned.after() as usize).saturating_sub(kept_replicas(snapshot, &release).count());
        let chosen = self.choose_hosts(planned, &release, new_replicas);
        let starts_on: Vec<&HostView> = chosen.iter().copied().cycle().take(new_replicas).collect();
        planned.starts_on = starts_on.iter().map(|view| view.host.id.clone()).collect();
        self.growths.add(snapshot, &planned.service, &release, &starts_on, self.file_sizes);

        if let Some(spread) = &release.spec.placement.spread {
            let kept = kept_replicas(snapshot, &release).filter(|replica| replica.number <= planned.after());
            let kept = kept.filter_map(|replica| view_of(hosts, &replica.host_id));
            let replica_hosts: Vec<&HostView> = kept.chain(chosen.iter().copied()).collect();
            planned.spread = Some(describe_spread(spread, &replica_hosts));
        }
        // In these cases `chosen` has the host of every replica.
        let is_spread_anew = planned.spread.is_some() && planned.change == Change::Changed;
        if is_spread_anew || release.spec.scale == Scale::Global {
            runs_on.clear();
        }
        runs_on.extend_from_slice(&chosen);
        planned.hosts = distinct_names(&runs_on);
        warnings::PlacedService { snapshot, planned, release: &release, hosts, chosen: &chosen }
            .warn(self.warnings);
    }

    fn choose_hosts(&mut self, planned: &ServicePlan, release: &Release, count: usize) -> Vec<&'a HostView> {
        let Self { snapshot, hosts, .. } = *self;
        let service = &planned.service;
        let choice = capacity::choose(snapshot, service, release, &self.remaining, count);
        self.fits_current_hosts &= choice.fits_current_hosts;
        if let Some(failure) = choice.failure {
            self.refusals.push(PlanRefusal::Placement { service: service.name.clone(), failure });
        } else {
            self.refusals.extend(capacity::blocked_by_adopting(snapshot, service, release, hosts));
        }
        let mut chosen = choice.hosts;
        if release.spec.scale == Scale::Global {
            chosen =
                scheduler::global::slots(snapshot, service, release, hosts).into_values().flatten().collect();
        } else if release.spec.placement.spread.is_some() {
            // One host is chosen even for no replica, and must not count towards the spread.
            chosen.truncate(count);
        }
        let mut chosen: Vec<_> = chosen.iter().filter_map(|id| view_of(hosts, id)).collect();
        if release.spec.scale != Scale::Global {
            // The scheduler keeps a replica with its anonymous volumes, and the review must look at the same host.
            let kept: BTreeSet<u32> =
                kept_replicas(snapshot, release).map(|replica| replica.number).collect();
            let new_numbers = (1..=planned.after()).filter(|number| !kept.contains(number));
            for (host, number) in chosen.iter_mut().zip(new_numbers) {
                *host = scheduler::anonymous::bound_host(snapshot, service, number, release, hosts)
                    .unwrap_or(host);
            }
        }
        chosen
    }
}

fn distinct_names(hosts: &[&HostView]) -> Vec<String> {
    let names: BTreeSet<&String> = hosts.iter().map(|view| &view.host.name).collect();
    names.into_iter().cloned().collect()
}

/// Places the Collector on its source services' hosts, which the scheduler cannot see while planning.
fn place_collector(services: &mut [ServicePlan]) {
    let mut source_hosts = BTreeSet::new();
    let mut collector = None;
    for planned in services {
        match planned.release.as_ref().and_then(|release| release.spec.container.telemetry) {
            Some(TelemetryRole::Source) => source_hosts.extend(planned.hosts.iter().cloned()),
            Some(TelemetryRole::Collector { .. }) => collector = Some(planned),
            None => {}
        }
    }
    if let Some(collector) = collector
        && !source_hosts.is_empty()
    {
        collector.hosts = source_hosts.into_iter().collect();
    }
}

/// Describes a spread, such as `spread over zone: 2 in a, 1 in b`.
fn describe_spread(spread: &Spread, replica_hosts: &[&HostView]) -> String {
    let mut counts: BTreeMap<Option<&str>, usize> = BTreeMap::new();
    for view in replica_hosts {
        *counts.entry(scheduler::spread::value(spread, view)).or_default() += 1;
    }
    let preposition = if *spread == Spread::Hosts { "on" } else { "in" };
    let parts = counts.into_iter().map(|(value, count)| match value {
        Some(value) => format!("{count} {preposition} {value}"),
        None => format!("{count} on hosts without that label, because no labelled host can run them"),
    });
    format!("spread over {spread}: {}", parts.collect::<Vec<_>>().join(", "))
}
