//! A model of Docker: containers that behave as their image's tag says, restart policies, health checks, and volumes
//! with the rows that a database has acknowledged.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use host_proto::DesiredState;
use host_proto::desired::{DesiredRun, HealthCheck, ReplicaSpec, RestartPolicy};
use host_proto::id::VolumeId;
use host_proto::inventory::{ComposeService, ForeignContainer, StorageMount};
use host_proto::report::HealthState;
use host_proto::task::backup::BackupLocation;
use host_proto::task::schema;
use reconcile::executor::{Executor, known};
use reconcile::{Action, Actual, Container, ContainerState, Details};
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::Instant;

use super::app::{self, APP_PATH, App, Flaw};

/// Where a database keeps its rows.
pub const DATA_PATH: &str = "/var/lib/postgresql/data";
const JOB_DURATION: Duration = Duration::from_secs(3);
const MIN_RESTART_DELAY: Duration = Duration::from_millis(100);
const MAX_RESTART_DELAY: Duration = Duration::from_secs(60);
/// A run of this length resets the restart delay.
const STABLE_RUN: Duration = Duration::from_secs(10);

/// Rows, each named by its host and its time.
pub type Rows = BTreeSet<(String, Instant)>;

/// How an image behaves. Any other tag than these is good.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Behavior {
    Good,
    /// `slow` needs 13 seconds to start.
    Slow,
    /// `crash`, `crash-6s` and `crash-2m` exit with an error after this long.
    Crashes(Duration),
    /// `unhealthy` fails its health check, if it has one.
    Unhealthy,
    /// `missing` cannot be pulled.
    Missing,
}

impl Behavior {
    pub fn of(image: &str) -> Self {
        match image.rsplit(':').next() {
            Some("slow") => Self::Slow,
            Some("crash") => Self::Crashes(Duration::from_millis(200)),
            Some("crash-6s") => Self::Crashes(Duration::from_secs(6)),
            Some("crash-2m") => Self::Crashes(Duration::from_secs(120)),
            Some("unhealthy") => Self::Unhealthy,
            Some("missing") => Self::Missing,
            _ => Self::Good,
        }
    }

    pub fn is_good(self) -> bool {
        matches!(self, Self::Good | Self::Slow)
    }

    /// Whether it passes a health check at some time.
    pub fn can_start(self) -> bool {
        self.is_good() || matches!(self, Self::Crashes(after) if after > self.startup())
    }

    fn startup(self) -> Duration {
        Duration::from_secs(if self == Self::Slow { 13 } else { 1 })
    }
}

/// Something that happened on a host.
#[derive(Debug, Clone)]
pub enum Event {
    /// A database acknowledged a row, and can read `rows`. Without a volume, it has none.
    Wrote { spec: Box<ReplicaSpec>, volume: Option<String>, rows: Rows },
    /// The agent started a database on a volume that another container has open.
    SecondWriter { volume: String, container: String },
    /// The agent stopped a container that worked.
    Stopped(Box<ReplicaSpec>),
    /// A job's container started.
    JobStarted(Box<ReplicaSpec>),
    /// The agent deleted a volume that a database has written to.
    Deleted(String),
    /// An app started on data that a later version has migrated.
    OldCodeOnNewData(Box<ReplicaSpec>),
    /// The agent stopped an app while it upgraded its volume.
    UpgradeInterrupted(Box<ReplicaSpec>),
}

/// The ground truth about a managed container.
#[derive(Debug, Clone)]
pub struct Process {
    pub spec: ReplicaSpec,
    pub behavior: Behavior,
    /// Whether it answers requests now.
    pub is_working: bool,
    pub restarts: u64,
    /// The volume at [`DATA_PATH`].
    pub volume: Option<String>,
    /// Every volume that it mounts.
    pub volumes: BTreeSet<String>,
    pub app: Option<App>,
    /// The volume at [`APP_PATH`].
    pub(super) app_volume: Option<String>,
    /// How long it needs to start, or to complete.
    startup: Duration,
    is_upgrading_volume: bool,
    /// When it last started or crashed.
    since: Instant,
    restart_delay: Duration,
}

impl Process {
    pub fn is_database(&self) -> bool {
        self.spec.image.reference.contains("postgres") && !self.is_job()
    }

    pub fn is_job(&self) -> bool {
        self.spec.desired == DesiredRun::Job
    }

    pub fn has_health_check(&self) -> bool {
        !matches!(self.spec.health.check, HealthCheck::None | HealthCheck::Disabled)
    }

    /// How long it runs, and its exit code.
    fn exit(&self) -> Option<(Duration, i64)> {
        match self.behavior {
            _ if self.app.as_ref().is_some_and(|app| app.is_migration_job) => Some((self.startup, 0)),
            Behavior::Crashes(after) if !self.is_job() || after < JOB_DURATION => Some((after, 1)),
            _ => self.is_job().then_some((JOB_DURATION, 0)),
        }
    }

    /// How long its health check may fail before Docker calls it unhealthy.
    fn patience(&self) -> Duration {
        let health = &self.spec.health;
        Duration::from_millis(health.start_period_ms + health.interval_ms * u64::from(health.retries))
    }

    /// How long after a start its health is settled, and the result.
    fn verdict(&self) -> (Duration, HealthState) {
        match (self.has_health_check(), self.behavior) {
            (false, _) => (self.startup, HealthState::None),
            (true, Behavior::Unhealthy) => (self.patience(), HealthState::Unhealthy),
            (true, _) => (self.startup, HealthState::Healthy),
        }
    }

    fn start(&mut self, container: &mut Container, wall_clock: fn() -> String) {
        self.since = Instant::now();
        container.state = ContainerState::Running;
        let started_at = Some(wall_clock());
        container.details = Some(Details { started_at, restarts: self.restarts, ..Details::default() });
    }

    /// Applies what is due, and returns the time of the next change.
    fn advance(&mut self, container: &mut Container, wall_clock: fn() -> String) -> Option<Instant> {
        if container.state == ContainerState::Restarting && self.since.elapsed() >= self.restart_delay {
            self.restarts += 1;
            self.start(container, wall_clock);
        }
        let has_ended = |it: &(Duration, i64)| self.since.elapsed() >= it.0;
        if let Some((run, code)) =
            self.exit().filter(has_ended).filter(|_| container.state == ContainerState::Running)
        {
            let restarts = code != 0 && !self.is_job() && self.spec.restart.policy != RestartPolicy::No;
            container.state = if restarts { ContainerState::Restarting } else { ContainerState::Exited };
            let details = container.details.get_or_insert_default();
            details.exit_code = Some(code);
            details.completed = code == 0;
            let delay = if run >= STABLE_RUN { Duration::ZERO } else { self.restart_delay * 2 };
            self.restart_delay = delay.clamp(MIN_RESTART_DELAY, MAX_RESTART_DELAY);
            self.since = Instant::now();
        }
        let (settles_after, health) = self.verdict();
        let is_settled = self.since.elapsed() >= settles_after;
        self.is_working =
            container.state == ContainerState::Running && is_settled && health != HealthState::Unhealthy;
        let is_patient = self.since.elapsed() < self.patience();
        let unsettled = if is_patient { HealthState::Starting } else { HealthState::Unhealthy };
        container.health = if is_settled || !self.has_health_check() { health } else { unsettled };
        self.is_upgrading_volume &= !is_settled;
        let settles_after = if is_patient && self.has_health_check() {
            settles_after.min(self.patience())
        } else {
            settles_after
        };
        let next = match container.state {
            ContainerState::Restarting => Some(self.restart_delay),
            ContainerState::Running => {
                self.exit().map(|it| it.0).into_iter().chain((!is_settled).then_some(settles_after)).min()
            }
            _ => None,
        };
        next.map(|it| self.since + it)
    }
}

/// A host's engine. A clone is a snapshot of its disk.
#[derive(Debug, Clone)]
pub struct Engine {
    pub(super) actual: Actual,
    /// By container ID.
    pub processes: BTreeMap<String, Process>,
    /// By volume name.
    pub(super) rows: BTreeMap<String, Rows>,
    pub(super) logs: BTreeMap<String, super::wal::Log>,
    /// The backups that the agent has noted, by data set.
    pub(super) noted_backups: BTreeMap<String, Vec<String>>,
    /// The volumes that a database has written to, unlike an unfinished restore's.
    written: BTreeSet<String>,
    /// The agent's markers of the volume incarnations that have held data.
    markers: BTreeSet<(VolumeId, Option<u32>)>,
    /// The containers that start when the engine does.
    halted: BTreeSet<String>,
    next_id: u32,
    host: String,
    events: UnboundedSender<(String, Event)>,
    pub(super) wall_clock: fn() -> String,
}

impl Engine {
    pub(super) fn new(
        host: &str,
        events: UnboundedSender<(String, Event)>,
        wall_clock: fn() -> String,
    ) -> Self {
        Self {
            actual: Actual::empty(),
            processes: BTreeMap::new(),
            rows: BTreeMap::new(),
            logs: BTreeMap::new(),
            noted_backups: BTreeMap::new(),
            written: BTreeSet::new(),
            markers: BTreeSet::new(),
            halted: BTreeSet::new(),
            next_id: 0,
            host: host.to_owned(),
            events,
            wall_clock,
        }
    }

    pub(super) fn emit(&self, event: Event) {
        let _ = self.events.send((self.host.clone(), event));
    }

    pub(super) fn containers(&self) -> &[Container] {
        self.actual.containers.known().expect("the model knows its containers")
    }

    /// The volumes that Muster created.
    pub fn volumes(&self) -> impl Iterator<Item = &String> {
        self.actual.volumes.known().into_iter().flat_map(|it| it.managed.values())
    }

    pub fn rows_on(&self, volume: &str) -> Option<&Rows> {
        self.rows.get(volume)
    }

    /// The containers that have or are about to have a process.
    pub fn active(&self) -> impl Iterator<Item = &Process> {
        self.containers().iter().filter(|it| it.is_active()).map(|it| &self.processes[&it.id])
    }

    pub(super) fn running(&self) -> impl Iterator<Item = &Process> {
        let has_process =
            |it: &&Container| matches!(it.state, ContainerState::Running | ContainerState::Paused);
        self.containers().iter().filter(has_process).map(|it| &self.processes[&it.id])
    }

    /// How many apps have finished starting. Docker does not show that, but probes do.
    pub(super) fn started_apps(&self) -> usize {
        self.processes.values().filter(|process| process.app.is_some() && process.is_working).count()
    }

    /// Whether a container that Muster does not manage has the volume open.
    pub fn has_foreign_writer(&self, volume: &str) -> bool {
        self.foreign_volumes().any(|it| it == volume)
    }

    /// The volumes that containers of Docker Compose have open.
    pub fn foreign_volumes(&self) -> impl Iterator<Item = &String> {
        let mounts = self.actual.foreign.iter().filter(|it| it.running).flat_map(|it| &it.mounts);
        mounts.filter_map(|it| it.storage.volume.as_ref())
    }

    /// Lets processes change and databases write, and returns the time of the next change.
    pub(super) fn advance(&mut self) -> Option<Instant> {
        let containers = known(&mut self.actual.containers).iter_mut();
        let advance = |it: &mut Container| self.processes.get_mut(&it.id)?.advance(it, self.wall_clock);
        containers.filter_map(advance).min()
    }

    /// The volume that a backup reads or a restore writes. A command needs a database that works.
    pub(super) fn volume_at(&self, location: &BackupLocation) -> Option<String> {
        match location {
            BackupLocation::Volume(name) => Some(name.clone()),
            BackupLocation::Directory(_) | BackupLocation::Loader { .. } => None,
            BackupLocation::Command { replica_id, .. } => {
                self.active().find(|it| it.spec.replica_id == *replica_id && it.is_working)?.volume.clone()
            }
        }
    }

    /// Has each working database that clients can reach acknowledge a row.
    pub(super) fn write_rows(&mut self) {
        let is_reached = |it: &&Process| it.is_working && it.is_database() && !it.spec.networks.is_empty();
        for process in self.processes.values().filter(is_reached) {
            let rows = process.volume.as_ref().map(|volume| {
                self.written.insert(volume.clone());
                let rows = self.rows.entry(volume.clone()).or_default();
                rows.insert((self.host.clone(), Instant::now()));
                rows.clone()
            });
            let (spec, volume) = (Box::new(process.spec.clone()), process.volume.clone());
            self.emit(Event::Wrote { spec, volume, rows: rows.unwrap_or_default() });
        }
    }

    pub(super) fn apply(&mut self, action: &Action, desired: &DesiredState) -> Result<(), String> {
        if matches!(action, Action::PullImage { image } if Behavior::of(image) == Behavior::Missing) {
            return Err("pull: manifest unknown".to_owned());
        }
        Executor { desired, actual: &mut self.actual, next_id: &mut self.next_id }.apply(action)?;
        match action {
            Action::CreateContainer { replica, .. } => {
                self.add_process(desired.replicas.iter().find(|it| it.replica_id == *replica).unwrap());
            }
            Action::Start { container } => {
                let id = self.containers().iter().find(|it| it.id == *container || it.name == *container);
                let id = id.unwrap().id.clone();
                self.check_writers(&id);
                self.start(&id);
            }
            Action::Stop { container, .. } | Action::Kill { container } => {
                let process = self.processes.get_mut(container).unwrap();
                let spec = Box::new(process.spec.clone());
                if std::mem::take(&mut process.is_working) {
                    self.emit(Event::Stopped(spec));
                } else if std::mem::take(&mut process.is_upgrading_volume) {
                    self.emit(Event::UpgradeInterrupted(spec));
                }
            }
            Action::RemoveContainer { container, .. } => drop(self.processes.remove(container)),
            Action::DeleteVolume { name } => {
                self.rows.remove(name);
                if self.written.remove(name) {
                    self.emit(Event::Deleted(name.clone()));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn add_process(&mut self, spec: &ReplicaSpec) {
        let container = known(&mut self.actual.containers).last_mut().unwrap();
        container.volumes = container.mounts.iter().filter_map(|it| it.storage.volume.clone()).collect();
        container.details = Some(Details::default());
        let volume_at = |path| container.mounts.iter().find(|it| it.target == path)?.storage.volume.clone();
        let behavior = Behavior::of(&spec.image.reference);
        let process = Process {
            spec: spec.clone(),
            behavior,
            app: App::of(spec),
            app_volume: volume_at(APP_PATH),
            startup: behavior.startup(),
            is_upgrading_volume: false,
            is_working: false,
            restarts: 0,
            volume: volume_at(DATA_PATH),
            volumes: container.volumes.clone(),
            since: Instant::now(),
            restart_delay: Duration::ZERO,
        };
        self.processes.insert(container.id.clone(), process);
    }

    fn check_writers(&self, id: &str) {
        let process = &self.processes[id];
        let Some(volume) = process.volume.clone().filter(|_| process.is_database()) else { return };
        let writers = self.active().filter(|it| it.is_database() && it.volume == process.volume);
        if writers.count() > 1 || self.has_foreign_writer(&volume) {
            self.emit(Event::SecondWriter { volume, container: process.spec.name.clone() });
        }
    }

    /// `docker start`, which resets the restart count.
    pub(super) fn start(&mut self, id: &str) {
        self.open_data(id);
        let container = known(&mut self.actual.containers).iter_mut().find(|it| it.id == id);
        if let Some((container, process)) = container.zip(self.processes.get_mut(id)) {
            process.restarts = 0;
            process.start(container, self.wall_clock);
        }
    }

    /// Lets an app that starts find its data, and migrate it.
    fn open_data(&mut self, id: &str) {
        let Some(process) = self.processes.get(id) else { return };
        let Some(app) = process.app.clone() else { return };
        let is_its_database =
            |other: &&Process| other.is_database() && other.spec.project == process.spec.project;
        let database =
            self.processes.values().find(is_its_database).and_then(|database| database.volume.clone());
        let has_own_schema = app.traits.upgrades_volume || database.is_none();
        let own = process.app_volume.clone();
        let volumes: Vec<String> =
            database.into_iter().chain(own.clone().filter(|_| has_own_schema)).collect();
        let found = volumes.iter().map(|volume| app::schema_of(self.rows.get(volume))).max().unwrap_or(0);
        let is_outdated = found > app.version.schema;
        if is_outdated {
            self.emit(Event::OldCodeOnNewData(Box::new(process.spec.clone())));
        }
        if let Some(volume) = &own {
            self.rows.entry(volume.clone()).or_default().insert(("upload".to_owned(), Instant::now()));
        }
        let is_upgrade = app.migrates() && (1..app.version.schema).contains(&found);
        for volume in volumes.iter().filter(|_| app.migrates() && !is_outdated) {
            self.rows
                .entry(volume.clone())
                .or_default()
                .insert((app::schema_row(app.version.schema), Instant::now()));
        }
        let process = self.processes.get_mut(id).unwrap();
        process.startup = app.startup(is_upgrade);
        process.is_upgrading_volume =
            is_upgrade && has_own_schema && own.is_some() && app.version.flaw.is_none();
        if app.version.flaw == Some(Flaw::Crash) || (is_outdated && app.traits.refuses_newer_data) {
            process.behavior = Behavior::Crashes(Duration::from_millis(500));
        } else {
            process.behavior = Behavior::Good;
        }
    }

    /// Whether a volume has a database that Muster does not know.
    pub(super) fn is_opaque(&self, volume: &str) -> bool {
        let mut users =
            self.processes.values().filter(|process| process.app_volume.as_deref() == Some(volume));
        users.any(|process| {
            process.app.as_ref().is_some_and(|app| app.traits.database == app::Database::Other)
        })
    }

    /// What a job logs about a volume's schema.
    pub(super) fn schema_log(&self, volume: &str) -> String {
        match app::schema_of(self.rows.get(volume)) {
            _ if self.is_opaque(volume) => schema::line("data", schema::UNREADABLE),
            0 => String::new(),
            version => schema::line("data", &version.to_string()),
        }
    }

    /// Ends the processes that match, and returns their containers' IDs.
    pub(super) fn interrupt(
        &mut self,
        state: ContainerState,
        matches: impl Fn(&Container) -> bool,
    ) -> Vec<String> {
        let containers = known(&mut self.actual.containers).iter_mut();
        let interrupt = |container: &mut Container| {
            container.state = state;
            container.details.get_or_insert_default().exit_code = Some(137);
            self.processes.get_mut(&container.id).unwrap().is_working = false;
            container.id.clone()
        };
        containers.filter(|it| it.is_active() && matches(it)).map(interrupt).collect()
    }

    /// Stops the daemon, and with it every container.
    pub(super) fn halt(&mut self) {
        let stopped = self.interrupt(ContainerState::Exited, |_| true);
        self.halted.extend(stopped.into_iter().filter(|id| !self.processes[id].is_job()));
    }

    pub(super) fn boot(&mut self) {
        std::mem::take(&mut self.halted).iter().for_each(|id| self.start(id));
    }

    /// `docker stop` for a project's containers.
    pub fn stop_project(&mut self, project: &str) {
        self.interrupt(ContainerState::Exited, |it| it.title.split('/').next() == Some(project));
    }

    pub(super) fn written_volumes(&mut self, desired: &host_proto::DesiredState) -> BTreeSet<VolumeId> {
        let marker = |volume: &host_proto::desired::Volume| (volume.id.clone(), volume.incarnation);
        let in_use = reconcile::volumes::being_written(desired, self.containers());
        self.markers.extend(in_use.into_iter().map(marker));
        desired.volumes.iter().map(marker).filter(|it| self.markers.contains(it)).map(|it| it.0).collect()
    }

    /// `docker volume prune --all`, for the volumes that Muster created. Returns the removed volumes.
    pub fn prune_volumes(&mut self) -> Vec<String> {
        let is_mounted = |name: &String| self.containers().iter().any(|it| it.volumes.contains(name));
        let unused: Vec<_> =
            self.volumes().filter(|it| !is_mounted(it) && !self.has_foreign_writer(it)).cloned().collect();
        known(&mut self.actual.volumes).managed.retain(|_, name| !unused.contains(name));
        self.rows.retain(|name, _| !unused.contains(name));
        self.written.retain(|name| !unused.contains(name));
        unused
    }

    /// `docker rm --force` of a volume's containers, and then `docker volume rm`.
    pub fn remove_volume(&mut self, volume: &str) {
        known(&mut self.actual.containers).retain(|container| !container.volumes.contains(volume));
        self.processes.retain(|_, process| !process.volumes.contains(volume));
        known(&mut self.actual.volumes).managed.retain(|_, name| name != volume);
        known(&mut self.actual.volumes).foreign.remove(volume);
        self.rows.remove(volume);
        self.logs.remove(volume);
        self.written.remove(volume);
    }

    /// The engine of a new machine in this one's place.
    pub(super) fn blank(&self) -> Self {
        Self { next_id: self.next_id, ..Self::new(&self.host, self.events.clone(), self.wall_clock) }
    }

    /// `docker compose up` of a database on this volume. It writes one row, and returns all that it can read.
    pub fn compose_up(&mut self, project: &str, volume: &str) -> Rows {
        if self.volumes().all(|it| it != volume) {
            known(&mut self.actual.volumes).foreign.insert(volume.to_owned());
        }
        let storage = host_proto::inventory::Storage::volume(volume, None);
        self.actual.foreign = vec![ForeignContainer {
            id: "f".repeat(64),
            name: format!("{project}-db-1"),
            image: "postgres:good".to_owned(),
            running: true,
            compose: Some(ComposeService {
                project: project.to_owned(),
                service: "db".to_owned(),
                number: 1,
                directory: format!("/srv/{project}"),
                restart: "always".to_owned(),
            }),
            mounts: vec![StorageMount { storage, target: DATA_PATH.to_owned(), read_only: false }],
        }];
        let rows = self.rows.entry(volume.to_owned()).or_default();
        rows.insert((self.host.clone(), Instant::now()));
        rows.clone()
    }

    pub fn compose_down(&mut self) {
        self.actual.foreign.clear();
    }
}
