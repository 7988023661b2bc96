//! A project with one volume, its database and its hosts' disks. A client writes a row whenever it can.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::FutureExt;
use host_proto::id::{HostId, VolumeId};
use hosting_model::hosting::{Project, ProjectSnapshot, VolumePlacement};
use hosting_store::ProjectWrite;
use hosting_store::trash::Deletion;
use model::RunningTime;
use scheduler::moves::promoted;
use scheduler::restore::{VolumeSwitch, retired, staged};
use store::StoreError;

use crate::replacement::*;

/// The row that only the backup has.
pub(super) const BACKUP: u32 = 0;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// The server stops before it has stored the next step.
    Crash,
    /// The work in progress fails halfway, as after a power cut on the host.
    WorkFails,
    Obstacle,
    SwitchRefused,
    DoesNotStart,
    Cancel,
    /// The new host does not answer for a few steps, in which a person may force a cancellation.
    Unreachable {
        is_forced: bool,
    },
    /// The database returns to its state before this step. The hosts go on as they are until their holds are answered.
    HistoryLost {
        since: usize,
    },
}

impl Fault {
    pub(super) fn all(step: usize) -> Vec<Self> {
        let mut all = vec![
            Self::Crash,
            Self::WorkFails,
            Self::Obstacle,
            Self::SwitchRefused,
            Self::DoesNotStart,
            Self::Cancel,
        ];
        all.extend([false, true].map(|is_forced| Self::Unreachable { is_forced }));
        all.extend((0..step).map(|since| Self::HistoryLost { since }));
        all
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Work {
    Due,
    Running,
    Done,
    Failed,
    Orphaned,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum End {
    Succeeded,
    Stayed,
    Reverted,
}

#[derive(Debug, Clone)]
struct Database {
    snapshot: ProjectSnapshot,
    config: Config,
    stage: Stage,
    work: Work,
    source: VolumePlacement,
    new: VolumeId,
    has_switched: bool,
    old: Vec<VolumeId>,
    cancellation: Option<Cancellation>,
    end: Option<End>,
}

#[derive(Debug, Clone, Default)]
struct Content {
    rows: BTreeSet<u32>,
    is_whole: bool,
}

pub(super) struct World {
    pub(super) name: String,
    database: Database,
    earlier: Vec<Database>,
    disks: BTreeMap<VolumeId, Content>,
    /// The volume that the client reaches.
    serving: Option<VolumeId>,
    acknowledged: BTreeSet<u32>,
    faults: Vec<Fault>,
    /// How many more steps the holds or the outage last.
    held_for: u32,
    unreachable_for: u32,
    has_lost_history: bool,
    was_forced: bool,
    is_sync: bool,
}

fn id(name: &str) -> VolumeId {
    format!("vol_{name}").parse().unwrap()
}

/// Whether the new volume has its data from the start, as the only copy.
fn is_switch_back(config: Config) -> bool {
    matches!(config.method, Method::SwitchBack { .. })
}

pub(crate) fn empty_project() -> ProjectSnapshot {
    let project = Project {
        classification: Default::default(),
        id: "prj_1".parse().unwrap(),
        name: "shop".to_owned(),
        networks: Vec::new(),
        volumes: Vec::new(),
        created_at: RunningTime(0),
        version: 0,
    };
    ProjectSnapshot {
        project,
        services: Vec::new(),
        releases: BTreeMap::new(),
        replicas: Vec::new(),
        jobs: Vec::new(),
        networks: Vec::new(),
        volumes: Vec::new(),
        deployment: None,
        adoption: None,
    }
}

impl World {
    pub(super) fn new(config: Config, name: String) -> Self {
        let mut snapshot = empty_project();
        let empty = staged(&snapshot, "data", id("old"), "hst_a".parse().unwrap(), RunningTime(0));
        let source = promoted(&empty, &empty);
        snapshot.volumes.push(source.clone());
        let mut disks = BTreeMap::from([(id("old"), Content { rows: [1].into(), is_whole: true })]);
        if is_switch_back(config) {
            let kept = staged(&snapshot, "data", id("new"), source.host_id.clone(), RunningTime(0));
            let kept = retired(&snapshot, &kept);
            snapshot.volumes.push(kept);
            disks.insert(id("new"), Content { rows: [BACKUP].into(), is_whole: true });
        }
        let database = Database {
            snapshot,
            config,
            stage: Stage::Loading,
            work: if is_switch_back(config) { Work::Done } else { Work::Due },
            source,
            new: id("new"),
            has_switched: false,
            old: Vec::new(),
            cancellation: None,
            end: None,
        };
        Self {
            name,
            database,
            earlier: Vec::new(),
            disks,
            serving: Some(id("old")),
            acknowledged: [1].into(),
            faults: Vec::new(),
            held_for: 0,
            unreachable_for: 0,
            has_lost_history: false,
            was_forced: false,
            is_sync: config.method == Method::Sync,
        }
    }

    pub(super) fn suffer(&mut self, fault: Fault) {
        match fault {
            Fault::Cancel => self.database.cancellation = Some(Cancellation::Requested),
            Fault::Unreachable { is_forced } if self.is_sync => {
                self.unreachable_for = 3;
                self.was_forced |= is_forced;
                self.database.cancellation = is_forced.then_some(Cancellation::Forced);
            }
            Fault::HistoryLost { since } => {
                self.database = self.earlier[since].clone();
                self.has_lost_history = true;
                self.held_for = 2;
                self.restart();
            }
            _ => self.faults.push(fault),
        }
    }

    /// The passes of a move end with the server that relays them, and may leave half a copy.
    fn restart(&mut self) {
        if self.is_sync && self.database.stage != Stage::Open && !self.has_ended() {
            self.database.work = Work::Orphaned;
            if let Some(copy) = self.disks.get_mut(&self.database.new).filter(|_| !self.has_lost_history) {
                copy.is_whole = false;
            }
        }
    }

    fn take(&mut self, fault: Fault) -> bool {
        let position = self.faults.iter().position(|other| *other == fault);
        position.map(|position| self.faults.remove(position)).is_some()
    }

    pub(super) fn step(&mut self) {
        self.earlier.push(self.database.clone());
        if !self.has_ended() {
            self.advance_server();
        }
        self.held_for = self.held_for.saturating_sub(1);
        self.unreachable_for = self.unreachable_for.saturating_sub(1);
        if self.held_for == 0 {
            self.advance_hosts();
        }
        if let Some(serving) = &self.serving {
            let content = self.disks.get_mut(serving).filter(|content| content.is_whole);
            let content = content.unwrap_or_else(|| panic!("{}: a client reaches partial data", self.name));
            let row = self.acknowledged.len() as u32 + 1;
            content.rows.insert(row);
            self.acknowledged.insert(row);
        }
        let stored: BTreeSet<u32> = self.disks.values().flat_map(|content| content.rows.clone()).collect();
        assert!(stored.is_superset(&self.acknowledged), "{}: an acknowledged write is on no disk", self.name);
    }

    fn advance_server(&mut self) {
        let history = if self.has_lost_history {
            History::Lost { has_holds: self.held_for > 0 }
        } else {
            History::Intact
        };
        let edit = Edit::new(self.database.snapshot.clone());
        let mut model = Model { record: self.database.clone(), edit, world: self };
        step(&mut model, history).now_or_never().unwrap().unwrap();
        let writes = model.edit.take_writes(&model.volumes());
        let mut record = model.record;
        if self.take(Fault::Crash) {
            return self.restart();
        }
        for write in writes {
            let volumes = &mut record.snapshot.volumes;
            match write {
                ProjectWrite::PutVolume(volume) => {
                    volumes.retain(|other| other.id != volume.id);
                    volumes.push(volume);
                }
                ProjectWrite::TrashVolume(id, deletion) => {
                    assert!(!self.has_lost_history, "{}: deletes {id} without its history", self.name);
                    assert!(!is_switch_back(record.config), "{}: an undo deletes {id}", self.name);
                    volumes.iter_mut().find(|volume| volume.id == id).unwrap().pending_deletion = true;
                    if deletion == deletion.clone().purged() {
                        self.disks.remove(&id);
                    }
                }
                _ => {}
            }
        }
        self.database = record;
    }

    fn advance_hosts(&mut self) {
        let live = self.live().clone();
        let is_stopped = self.database.stage == Stage::CatchingUp && !self.has_ended();
        self.serving = (!live.state.isolated && !is_stopped).then_some(live.id);
        if self.database.work != Work::Running || self.has_ended() {
            return;
        }
        let has_failed = self.take(Fault::WorkFails);
        let Database { config, stage, new, source, .. } = &self.database;
        let rows = if self.is_sync { self.disks[&source.id].rows.clone() } else { [BACKUP].into() };
        let content = self.disks.entry(new.clone()).or_default();
        if config.method == Method::Unpack && !content.rows.is_empty() {
            self.database.work = Work::Failed;
            return;
        }
        // Before its switch, such a dump is only verified.
        let is_written = config.method != Method::LoadInPlace || *stage == Stage::Isolated;
        if is_written && !is_switch_back(*config) {
            *content = Content { rows, is_whole: !has_failed };
        }
        self.database.work = if has_failed { Work::Failed } else { Work::Done };
    }

    fn live(&self) -> &VolumePlacement {
        let volumes = self.database.snapshot.volumes.iter();
        let live: Vec<_> =
            volumes.filter(|volume| volume.spec.name.is_live() && !volume.pending_deletion).collect();
        assert_eq!(live.len(), 1, "{}: live volumes", self.name);
        live[0]
    }

    pub(super) fn has_ended(&self) -> bool {
        self.database.end.is_some()
    }

    pub(super) fn has_succeeded(&self) -> bool {
        let is_way_back = self.is_sync && self.database.config.judge == Judge::Report;
        self.database.end == Some(End::Succeeded) && !is_way_back
    }

    pub(super) fn live_rows(&self) -> &BTreeSet<u32> {
        &self.disks[&self.live().id].rows
    }

    pub(super) fn live_host(&self) -> &str {
        self.live().host_id.as_str()
    }

    pub(super) fn volumes_in_trash(&self) -> usize {
        self.database.snapshot.volumes.iter().filter(|volume| volume.pending_deletion).count()
    }

    pub(super) fn check_end(&self) {
        let (name, live) = (&self.name, self.live());
        assert!(
            !live.state.isolated && self.disks[&live.id].is_whole,
            "{name}: the live volume is not usable"
        );
        let mut left = self.database.snapshot.volumes.iter().filter(|volume| !volume.pending_deletion);
        assert!(left.all(|volume| !volume.spec.name.is_restoring()), "{name}: a staged volume is left");
        let is_reverted = self.database.end == Some(End::Reverted);
        assert_eq!(live.id == self.database.source.id, is_reverted, "{name}: the end names the wrong volume");
        // Otherwise a person has accepted the loss, or has the other volume to look at.
        let was_open = self.database.config.judge == Judge::Revert && self.database.stage == Stage::Open;
        if (is_reverted || self.is_sync) && !self.has_lost_history && !self.was_forced && !was_open {
            assert!(self.live_rows().is_superset(&self.acknowledged), "{name}: the live volume lacks writes");
        }
    }
}

/// One step of the replacement in a [`World`].
struct Model<'a> {
    world: &'a mut World,
    record: Database,
    edit: Edit,
}

impl Replacement for Model<'_> {
    type Failure = Interruption;

    fn config(&self) -> Config {
        self.record.config
    }

    fn stage(&self) -> Stage {
        self.record.stage
    }

    fn volumes(&self) -> Volumes {
        let previous = Vec::from_iter(self.record.has_switched.then(|| self.record.source.clone()));
        Volumes { new: vec![self.record.new.clone()], previous, old: self.record.old.clone() }
    }

    fn edit(&mut self) -> &mut Edit {
        &mut self.edit
    }

    async fn observe(&mut self, history: History) -> Result<Facts<Interruption>, StoreError> {
        let Self { world, record, .. } = self;
        let progress = match record.work {
            _ if record.stage == Stage::Open && world.take(Fault::DoesNotStart) => Progress::Failed(FAILURE),
            Work::Due => Progress::Due,
            Work::Running => Progress::Pending,
            Work::Done => Progress::Verified,
            Work::Failed => Progress::Failed(FAILURE),
            Work::Orphaned => Progress::Orphaned,
        };
        let is_unreachable = world.unreachable_for > 0;
        let in_use = match history {
            History::Lost { .. } if is_unreachable => InUse::Unknown,
            History::Lost { .. } if world.serving.as_ref() == Some(&record.new) => InUse::New,
            _ => InUse::Old,
        };
        Ok(Facts {
            progress,
            obstacle: world.take(Fault::Obstacle).then_some(FAILURE),
            cancellation: record.cancellation,
            in_use,
            new_volumes: if is_unreachable { NewVolumes::Unreachable } else { NewVolumes::Reachable },
            is_source_safe: true,
        })
    }

    async fn load(&mut self) -> Result<(), StepError<Interruption>> {
        if self.edit.volume(&self.record.new).is_none() {
            let moves_away = self.world.is_sync && self.record.source.host_id.as_str() == "hst_a";
            let host: HostId = if moves_away { "hst_b" } else { "hst_a" }.parse().unwrap();
            self.edit.put(staged(&self.edit.snapshot, "data", self.record.new.clone(), host, RunningTime(1)));
        }
        self.record.work = Work::Running;
        Ok(())
    }

    fn catch_up(&mut self) -> Result<(), StoreError> {
        self.record.stage = Stage::CatchingUp;
        self.record.work = Work::Running;
        Ok(())
    }

    fn plan_switch(&self) -> Result<VolumeSwitch, Interruption> {
        let new =
            self.edit.volume(&self.record.new).filter(|_| !self.world.faults.contains(&Fault::SwitchRefused));
        let source = &self.record.source;
        let volumes = vec![retired(&self.edit.snapshot, source), promoted(new.ok_or(FAILURE)?, source)];
        Ok(VolumeSwitch { volumes, ..VolumeSwitch::default() })
    }

    async fn deletion(&self, side: Side) -> Result<Deletion, StoreError> {
        Ok(Deletion::new("test", format!("{side:?}")))
    }

    fn switched(&mut self, _: &VolumeSwitch, previous: Vec<VolumePlacement>) {
        self.record.has_switched = true;
        self.record.old.extend(previous.into_iter().map(|volume| volume.id));
        self.record.stage = Stage::Isolated;
        self.record.work = Work::Due;
    }

    fn opened(&mut self) {
        self.record.stage = Stage::Open;
        self.record.work = Work::Done;
    }

    async fn move_back(&mut self, cause: Interruption) -> Result<(), StepError<Interruption>> {
        if cause != Interruption::Cancelled {
            self.record.old.clear();
        }
        self.record = Database {
            config: Config { judge: Judge::Report, ..self.record.config },
            stage: Stage::Loading,
            source: self.edit.volume(&self.record.new).unwrap().clone(),
            new: id("back"),
            has_switched: false,
            cancellation: None,
            ..self.record.clone()
        };
        self.load().await
    }

    async fn ended(&mut self, ending: Ending<Interruption>) -> Result<(), StoreError> {
        self.record.end = Some(match ending {
            Ending::Succeeded => End::Succeeded,
            Ending::Stayed(_) => End::Stayed,
            Ending::Reverted(..) => End::Reverted,
        });
        Ok(())
    }
}

/// The machine treats all causes alike.
const FAILURE: Interruption = Interruption::VolumeDeleted;
