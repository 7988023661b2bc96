//! How a volume is backed up. Its policy is its schedule, or else what `backup: daily` would give it. Commands, the
//! console, deployments and copies all start from that, and change only what they name. Pure.

use hosting_api::volumes::{BackupMode, BackupOptions, SERVER_TARGET};
use hosting_model::database::embeds_database;
use hosting_model::hosting::{ProjectSnapshot, Replica, VolumePlacement};
use hosting_model::service::backup::{BackupSpec, Mode};
use scheduler::restore::{services_of, users};
use scheduler::storage::{Declared, database_service, declared};

use super::backup::request::{database_on, dump_replica, is_automatic_dump, resolve};
use super::declared::record;
use super::records::ScheduleRecord;
use super::refusal::BackupRefusal;

/// What a backup must be, beyond its policy.
#[derive(Debug, Clone)]
pub(crate) enum Need {
    /// Whatever the policy says, apart from these options.
    Named(BackupOptions),
    /// All of the volume's data, so that a deployment can be undone.
    Complete,
    /// A dump of every database, which another major version can load.
    FullDump,
    /// Like `Complete`, on the server's disk and without stopping a container.
    Online,
    /// What the default schedule takes, which nobody has allowed to stop a container.
    Default(BackupMode),
}

/// How one backup is taken.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Method {
    /// Its mode and target are set.
    pub(super) options: BackupOptions,
    /// Whether the host stops the containers for a live copy if it finds a database other than SQLite.
    pub(super) may_stop: bool,
}

pub(super) struct Policy<'a> {
    snapshot: &'a ProjectSnapshot,
    volume: &'a VolumePlacement,
    /// The volume's schedule, or the one that it would get.
    pub(super) schedule: ScheduleRecord,
    pub(super) is_scheduled: bool,
    /// Whether nobody has named its target.
    pub(super) has_default_target: bool,
    /// Whether the files decide on a stop, because nobody has chosen a mode.
    stops_if_needed: bool,
    /// Whether `x-muster.backup` asks for its own dump command, or for a stop.
    declares_method: bool,
}

impl<'a> Policy<'a> {
    /// `schedules` are the project's effective ones, and `offsite` is the off-site target.
    pub(super) fn of(
        snapshot: &'a ProjectSnapshot,
        volume: &'a VolumePlacement,
        schedules: &[ScheduleRecord],
        offsite: Option<&str>,
    ) -> Self {
        let name = &volume.spec.name.base;
        let daily = BackupSpec::daily();
        let declaration = declared(snapshot).remove(name);
        let declaration = declaration.unwrap_or_else(|| Declared::for_volume(snapshot, name, &daily));
        // The default schedule holds no choice of anyone's.
        let current = schedules.iter().find(|schedule| schedule.volume == *name && !schedule.is_default);
        let mut schedule = current
            .cloned()
            .unwrap_or_else(|| record(&snapshot.project.name, name.clone(), &declaration, offsite));
        // A command asks before a stop that is certain.
        let mut releases = services_of(snapshot, name).into_iter().map(|user| user.release);
        let will_stop = current.is_none()
            && declaration.stops_if_needed()
            && releases.any(|release| embeds_database(&release.spec.container));
        // No container runs on a replaced volume, so it cannot be dumped, and its files are at rest.
        if will_stop || !volume.spec.name.is_live() {
            schedule.options = plain(schedule.options.target, BackupMode::Stop);
        }
        Self {
            snapshot,
            volume,
            stops_if_needed: declaration.stops_if_needed() && schedule.follows_default_mode(),
            declares_method: declaration.spec.dump_command.is_some()
                || declaration.spec.mode == Some(Mode::Stop),
            is_scheduled: current.is_some(),
            has_default_target: match schedule.declared_by {
                Some(_) => declaration.spec.target.is_none(),
                None => schedule.keeps_default_target,
            },
            schedule,
        }
    }

    pub(super) fn method(&self, need: Need) -> Result<Method, BackupRefusal> {
        let target = self.schedule.options.target.clone();
        let mut may_stop = self.stops_if_needed;
        let options = match need {
            Need::Named(named) => {
                may_stop &= named.mode.is_none();
                self.with(named)?
            }
            Need::Complete => self.complete(),
            Need::Default(mode) => {
                may_stop = false;
                self.without_stop(mode)?
            }
            Need::FullDump => plain(target, BackupMode::Dump),
            Need::Online => {
                may_stop = false;
                BackupOptions { target: Some(SERVER_TARGET.to_owned()), ..self.online()? }
            }
        };
        Ok(Method { may_stop: may_stop && options.mode == Some(BackupMode::Live), options })
    }

    fn with(&self, named: BackupOptions) -> Result<BackupOptions, BackupRefusal> {
        let has_asked_for_dump = self.is_scheduled || named.mode.is_some();
        let options = resolve(named, self.schedule.options.clone())?;
        let Some(database) = database_on(self.snapshot, self.volume).filter(|_| is_automatic_dump(&options))
        else {
            return Ok(options);
        };
        // A database that is stopped cannot be dumped, but its files are consistent. The files of one that keeps
        // crashing must not displace the dumps of a schedule.
        let is_stopped = self.snapshot.desired(database.service).count == 0;
        if is_stopped || !(has_asked_for_dump || self.can_dump_automatically()) {
            return Ok(plain(options.target, BackupMode::Stop));
        }
        Ok(options)
    }

    fn without_stop(&self, mode: BackupMode) -> Result<BackupOptions, BackupRefusal> {
        let options = self.with(plain(None, mode))?;
        if options.mode == Some(BackupMode::Stop) && users(self.snapshot, self.volume).any(Replica::is_active)
        {
            return Err(BackupRefusal::NeedsStop);
        }
        Ok(options)
    }

    fn complete(&self) -> BackupOptions {
        let scheduled = &self.schedule.options;
        // A command schedule may dump only one of a server's databases, so only a declaration overrides the full dump.
        if self.can_dump_automatically() && !self.declares_method {
            return plain(scheduled.target.clone(), BackupMode::Dump);
        }
        if scheduled.dump_command.is_some()
            && dump_replica(self.snapshot, self.volume, scheduled.service.as_deref()).is_ok()
        {
            return scheduled.clone();
        }
        // A live copy of a database's files may not restore.
        if scheduled.mode == Some(BackupMode::Live) && !self.holds_database() {
            return plain(scheduled.target.clone(), BackupMode::Live);
        }
        plain(scheduled.target.clone(), BackupMode::Stop)
    }

    fn online(&self) -> Result<BackupOptions, BackupRefusal> {
        let options = self.complete();
        let is_in_use = users(self.snapshot, self.volume).any(Replica::has_container);
        if options.mode != Some(BackupMode::Stop) || !is_in_use {
            return Ok(options);
        }
        if self.can_dump_automatically() {
            return Ok(plain(None, BackupMode::Dump));
        }
        if self.holds_database() {
            return Err(BackupRefusal::NeedsStop);
        }
        Ok(plain(None, BackupMode::Live))
    }

    fn can_dump_automatically(&self) -> bool {
        let Some(database) = database_on(self.snapshot, self.volume) else { return false };
        dump_replica(self.snapshot, self.volume, Some(&database.service.name)).is_ok()
    }

    fn holds_database(&self) -> bool {
        self.volume.spec.name.as_live().and_then(|name| database_service(self.snapshot, name)).is_some()
    }
}

fn plain(target: Option<String>, mode: BackupMode) -> BackupOptions {
    BackupOptions { target, mode: Some(mode), ..BackupOptions::default() }
}
