//! Decides the next step of a replacement. Pure. It keeps three rules:
//!
//! - No client reaches a new volume before its data is complete.
//! - Once a client may have written to a new volume, only a person deletes that volume.
//! - After the database has lost history, nothing is deleted or overwritten.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The new volumes are filled while the services run on the old ones.
    Loading,
    /// The services are stopped, and their last changes are copied.
    CatchingUp,
    /// The new volumes are the project's, but are still being filled. Their containers have no network.
    Isolated,
    /// Clients may have written to the new volumes.
    Open,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Config {
    pub(crate) method: Method,
    pub(crate) judge: Judge,
    /// What becomes of the old volumes after a success.
    pub(crate) old_data: Disposal,
}

/// How the new volumes get their data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Method {
    /// Archives are unpacked, which a host does only into an empty volume.
    Unpack,
    /// A command loads a dump before the switch. It would overwrite what the volume has.
    LoadBeside,
    /// The service loads a dump itself, or its host swaps the files of a directory. Both follow the switch.
    LoadInPlace,
    /// The old volumes are copied while they change, so the new ones end up with all their writes.
    Sync,
    /// They have the data from before an earlier replacement, which may exist nowhere else.
    SwitchBack {
        /// Whether a host swaps the files of a directory, after the switch.
        has_swap: bool,
    },
}

/// Who acts on the verdict about the services on their new data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Judge {
    /// The deployment that waits for the data. The replacement ends when it opens.
    Deployment,
    /// The replacement, which reports a failure. The old data may be no better.
    Report,
    /// The replacement, which puts the old data back because the site worked on it. The new volumes are kept.
    Revert,
    /// The replacement, which takes the services back with all that they have written.
    MoveBack,
}

/// What happens to a volume that is given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Disposal {
    /// It is deleted at once, because it has nothing of its own.
    Purge,
    Trash,
    /// It stays in the project as a replaced volume.
    Keep,
}

/// Whether the database knows everything that the hosts have done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum History {
    Intact,
    /// The hosts may have gone further than the record says.
    Lost {
        /// Hosts keep what they run until a person has read what their holds would change.
        has_holds: bool,
    },
}

/// The state of the stage's work: a load, or in [`Stage::Open`] the verdict.
#[derive(Debug)]
pub(crate) enum Progress<F> {
    /// There is more to load, and it can start.
    Due,
    Pending,
    Verified,
    Failed(F),
    /// It ended with another run of the server, so its stored results prove nothing.
    Orphaned,
}

/// The volumes that the services run on, according to their hosts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum InUse {
    /// The old ones, or none.
    Old,
    New,
    /// A host does not say.
    Unknown,
    /// A host is about to reconnect, and may then show that it is ahead of the database.
    Awaited,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NewVolumes {
    Reachable,
    Unreachable,
    /// A person has deleted one, or removed its host.
    GivenUp,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Cancellation {
    Requested,
    /// A person has accepted the loss of what was written on an unreachable new host.
    Forced,
}

/// What a replacement has observed.
#[derive(Debug)]
pub(crate) struct Facts<F> {
    pub(crate) progress: Progress<F>,
    /// Why it cannot go on, whatever its progress.
    pub(crate) obstacle: Option<F>,
    pub(crate) cancellation: Option<Cancellation>,
    /// Needed only if the history is lost or the work is orphaned.
    pub(crate) in_use: InUse,
    /// Needed only in [`Stage::Open`].
    pub(crate) new_volumes: NewVolumes,
    /// Whether the source is known to have all that the new volumes have.
    pub(crate) is_source_safe: bool,
}

impl<F> Facts<F> {
    /// The facts when nothing is wrong.
    pub(crate) const fn of(progress: Progress<F>) -> Self {
        Self {
            progress,
            obstacle: None,
            cancellation: None,
            in_use: InUse::Old,
            new_volumes: NewVolumes::Reachable,
            is_source_safe: true,
        }
    }
}

/// The failures that the machine itself concludes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Interruption {
    #[error("it was cancelled")]
    Cancelled,
    #[error("the server restarted")]
    ServerRestarted,
    #[error("the server's database has lost its progress")]
    HistoryLost,
    #[error("its new volume was deleted")]
    VolumeDeleted,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Waiting {
    Work,
    Hosts,
    Holds,
    /// The new host may have switched in the history that is lost.
    LostSwitch,
    /// The new host is unreachable, and may have writes.
    NewerData,
}

#[derive(Debug)]
pub(crate) enum Ending<F> {
    Succeeded,
    /// It has failed, and the services stay on the new volumes.
    Stayed(F),
    /// It has failed, and the services are on the old volumes. The disposal is that of the new ones.
    Reverted(F, Disposal),
}

/// A part of a step. All actions of a step are stored in one transaction.
#[derive(Debug)]
pub(crate) enum Action<F> {
    Wait(Waiting),
    Load,
    /// Stop the services, and copy their last changes.
    CatchUp,
    Switch {
        is_isolated: bool,
    },
    Open,
    MoveBack(F),
    Revert(Disposal),
    DisposeOfOld(Disposal),
    End(Ending<F>),
}

/// A replacement at one moment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Machine {
    pub(crate) config: Config,
    pub(crate) stage: Stage,
    pub(crate) history: History,
}

impl Machine {
    pub(crate) fn next<F: From<Interruption>>(self, facts: Facts<F>) -> Vec<Action<F>> {
        if self.stage == Stage::Open {
            return self.after_opening(facts);
        }
        if let Some(actions) = self.resolve_doubt(&facts) {
            return actions;
        }
        if facts.cancellation.is_some() {
            return self.give_up(Interruption::Cancelled.into(), facts.is_source_safe);
        }
        if let Some(obstacle) = facts.obstacle {
            return self.give_up(obstacle, facts.is_source_safe);
        }
        match facts.progress {
            Progress::Due => vec![Action::Load],
            Progress::Pending => vec![Action::Wait(Waiting::Work)],
            Progress::Verified => self.after_verification(),
            Progress::Failed(failure) => self.give_up(failure, facts.is_source_safe),
            Progress::Orphaned => self.give_up(Interruption::ServerRestarted.into(), facts.is_source_safe),
        }
    }

    /// Ends a replacement that cannot go on.
    pub(crate) fn give_up<F>(self, cause: F, is_source_safe: bool) -> Vec<Action<F>> {
        let disposal = match self.stage {
            Stage::Open => return self.end(Ending::Stayed(cause)),
            _ if self.history != History::Intact => Disposal::Keep,
            _ if matches!(self.config.method, Method::SwitchBack { .. }) => Disposal::Keep,
            Stage::Loading | Stage::CatchingUp if is_source_safe => Disposal::Purge,
            Stage::Loading | Stage::CatchingUp | Stage::Isolated => Disposal::Trash,
        };
        self.revert(cause, disposal)
    }

    /// Goes by the hosts where the record may be behind them. `None` if the record decides.
    fn resolve_doubt<F: From<Interruption>>(self, facts: &Facts<F>) -> Option<Vec<Action<F>>> {
        if facts.in_use == InUse::Awaited {
            return Some(vec![Action::Wait(Waiting::Hosts)]);
        }
        let History::Lost { has_holds } = self.history else { return None };
        if facts.in_use == InUse::New {
            let ending = Ending::Stayed(Interruption::HistoryLost.into());
            let switch = (self.stage != Stage::Isolated).then_some(Action::Switch { is_isolated: false });
            return Some(switch.into_iter().chain([Action::Open, Action::End(ending)]).collect());
        }
        if facts.in_use == InUse::Unknown && facts.cancellation != Some(Cancellation::Forced) {
            return Some(vec![Action::Wait(Waiting::LostSwitch)]);
        }
        if has_holds && facts.cancellation.is_none() {
            return Some(vec![Action::Wait(Waiting::Holds)]);
        }
        // The new volumes may have been in use for long, and only unpacking cannot overwrite that.
        if self.config.method == Method::Unpack {
            return None;
        }
        Some(self.revert(Interruption::HistoryLost.into(), Disposal::Keep))
    }

    fn after_verification<F>(self) -> Vec<Action<F>> {
        let mut actions = match (self.stage, self.config.method) {
            (Stage::Loading, Method::Sync) => return vec![Action::CatchUp],
            (Stage::Loading, Method::LoadInPlace | Method::SwitchBack { has_swap: true }) => {
                return vec![Action::Switch { is_isolated: true }];
            }
            (Stage::Loading | Stage::CatchingUp, _) => vec![Action::Switch { is_isolated: false }],
            (Stage::Isolated | Stage::Open, _) => Vec::new(),
        };
        actions.push(Action::Open);
        if self.config.judge == Judge::Deployment {
            actions.extend(self.end(Ending::Succeeded));
        }
        actions
    }

    fn after_opening<F: From<Interruption>>(self, facts: Facts<F>) -> Vec<Action<F>> {
        match facts.new_volumes {
            NewVolumes::Reachable => {}
            NewVolumes::GivenUp => return self.revert(Interruption::VolumeDeleted.into(), Disposal::Keep),
            NewVolumes::Unreachable if facts.cancellation == Some(Cancellation::Forced) => {
                return self.revert(Interruption::Cancelled.into(), Disposal::Keep);
            }
            NewVolumes::Unreachable => return vec![Action::Wait(Waiting::NewerData)],
        }
        if let Some(obstacle) = facts.obstacle {
            return self.end(Ending::Stayed(obstacle));
        }
        let may_move_back = self.config.judge == Judge::MoveBack;
        // A move that is on its way back has nowhere else to go.
        let heeds_cancellation = may_move_back || self.config.method != Method::Sync;
        let failure = match facts.progress {
            _ if heeds_cancellation && facts.cancellation.is_some() => Interruption::Cancelled.into(),
            Progress::Failed(failure) => failure,
            Progress::Verified => return self.end(Ending::Succeeded),
            Progress::Due | Progress::Pending | Progress::Orphaned => {
                return vec![Action::Wait(Waiting::Work)];
            }
        };
        if may_move_back && self.history == History::Intact {
            return vec![Action::MoveBack(failure)];
        }
        if self.config.judge == Judge::Revert && self.history == History::Intact {
            return self.revert(failure, Disposal::Keep);
        }
        self.end(Ending::Stayed(failure))
    }

    fn revert<F>(self, cause: F, disposal: Disposal) -> Vec<Action<F>> {
        let mut actions = vec![Action::Revert(disposal)];
        actions.extend(self.end(Ending::Reverted(cause, disposal)));
        actions
    }

    fn end<F>(self, ending: Ending<F>) -> Vec<Action<F>> {
        let is_needed = match ending {
            Ending::Succeeded => false,
            Ending::Stayed(_) => true,
            // Services that could not move back have all that an earlier copy has.
            Ending::Reverted(..) => self.config.method != Method::Sync,
        };
        if is_needed || self.history != History::Intact {
            return vec![Action::End(ending)];
        }
        vec![Action::DisposeOfOld(self.config.old_data), Action::End(ending)]
    }
}
