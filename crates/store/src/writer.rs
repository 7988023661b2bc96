//! The one thread that writes. It takes what waits in the queue, runs it in one transaction and answers when
//! that is committed: with an fsync when any of the calls asked to be durable (group commit), else without.
//! On PostgreSQL every commit is durable, since a server outlives a database crash and would not repeat lost writes.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use opamp_proto::InstanceUid;
use tokio::sync::oneshot;

use crate::agents::{Statements, cache::Caches, pending::Pending};
use crate::cluster::Live;
use crate::error::StoreError;
use crate::queue::{Next, Queue};
use crate::sql::Connection;

/// How much of a machine's crash a write must survive. A crash of the process loses neither kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Durability {
    /// May be lost when the machine stops: agents report again.
    Behind,
    /// On the disk before the answer.
    Durable,
}

/// What a call may use while it runs.
pub(crate) struct Db<'c> {
    pub(crate) conn: &'c Connection,
    pub(crate) caches: Caches,
    pub(crate) statements: Statements<'c>,
    /// What calls of this transaction left to be done at its end, once for all of them.
    pub(crate) pending: Pending,
    /// Whether all calls of this transaction leave the index to a later one.
    pub(crate) index_later: bool,
    pub(crate) epoch: u64,
    /// The live epochs, which only this transaction can change.
    pub(crate) live: Live,
}

/// What the writer can assume about a call.
#[derive(Clone, Copy)]
pub(crate) enum Kind {
    /// May leave the index of attributes to a later transaction. With the agent, if it admits exactly one.
    Enrolment(Option<InstanceUid>),
    Other,
}

impl Kind {
    const fn applicant(self) -> Option<InstanceUid> {
        match self {
            Self::Enrolment(uid) => uid,
            Self::Other => None,
        }
    }
}

/// A call's result. Its type is erased, so that queues and channels are compiled once instead of for each call.
pub(crate) type Outcome = Result<Box<dyn Any + Send>, StoreError>;

/// May run again when another call of its group failed.
pub(crate) type Body = Box<dyn FnMut(&mut Db<'_>) -> Outcome + Send>;

/// A call that waits for the writer.
pub(crate) struct Job {
    pub(crate) durability: Durability,
    /// About how many rows it writes.
    pub(crate) weight: usize,
    pub(crate) kind: Kind,
    pub(crate) body: Body,
    pub(crate) value: Option<Box<dyn Any + Send>>,
    pub(crate) reply: oneshot::Sender<Outcome>,
}

impl Job {
    fn run(&mut self, db: &mut Db<'_>) -> Result<(), StoreError> {
        self.value = Some((self.body)(db)?);
        Ok(())
    }

    fn answer(self, failure: Option<StoreError>) {
        let outcome = match (failure, self.value) {
            (Some(error), _) => Err(error),
            (None, Some(value)) => Ok(value),
            (None, None) => Err(StoreError::Closed),
        };
        // Who asked may have gone; what was asked is done all the same.
        let _ = self.reply.send(outcome);
    }
}

/// Rows after which a transaction is closed although more calls wait, so that none waits long.
const MAX_GROUP: usize = 4_000;

/// When agents join together, the writer waits this long so that more of them share the next commit.
const COMMIT_DELAY: Duration = Duration::from_millis(5);
/// From this many admissions on, a group needs no such wait.
const LARGE_GROUP: usize = 100;

/// How long the writer idles before it brings the index up to date.
const IDLE: Duration = Duration::from_millis(200);

pub(crate) type WriteQueue = Arc<Queue<Job>>;

/// Runs until the queue is closed and empty. `behind` is true while the index does not know every agent yet; `None`
/// for who works beside a server, which alone knows that.
pub(crate) fn run(conn: &Connection, epoch: u64, queue: &WriteQueue, behind: Option<&AtomicBool>) {
    let (caches, statements, pending) = (Caches::new(), Statements::new(conn), Pending::default());
    let db = Db { conn, caches, statements, pending, index_later: false, epoch, live: Live::default() };
    let mut writer = Writer { db, synchronous: Durability::Behind, behind };
    writer.load_pending();
    writer.tell();
    let mut delays = false;
    loop {
        let first = match writer.db.pending.is_behind() {
            true => queue.pop_within(IDLE),
            false => queue.pop().map_or(Next::Closed, Next::Item),
        };
        match first {
            Next::Item(first) => {
                if delays && first.kind.applicant().is_some() {
                    std::thread::sleep(COMMIT_DELAY);
                }
                let group = gather(first, queue);
                let admissions = group.iter().filter(|job| job.kind.applicant().is_some()).count();
                delays = (2..LARGE_GROUP).contains(&admissions);
                writer.commit_group(group);
            }
            Next::Nothing => writer.catch_up(),
            Next::Closed => break,
        }
        if writer.db.pending.is_due() {
            writer.catch_up();
        }
        writer.tell();
    }
    writer.catch_up();
}

/// What waits, up to the bound.
fn gather(first: Job, queue: &WriteQueue) -> Vec<Job> {
    let mut weight = first.weight;
    let mut group = vec![first];
    while weight < MAX_GROUP
        && let Some(next) = queue.try_pop()
    {
        weight += next.weight;
        group.push(next);
    }
    group
}

struct Writer<'c> {
    db: Db<'c>,
    synchronous: Durability,
    behind: Option<&'c AtomicBool>,
}

impl Writer<'_> {
    /// Runs all calls in one transaction. When one fails, each gets a transaction of its own, so that only
    /// the guilty one fails.
    fn commit_group(&mut self, mut group: Vec<Job>) {
        match self.transaction(&mut group) {
            Ok(()) => {
                // Whoever reads after the answer must find out that the index is behind.
                self.tell();
                group.into_iter().for_each(|job| job.answer(None));
            }
            // Retrying would only repeat the wait, or a commit whose outcome is unknown.
            Err(StoreError::Unavailable(error)) => {
                group.into_iter().for_each(|job| job.answer(Some(StoreError::Unavailable(error.clone()))));
            }
            Err(StoreError::Evicted) => {
                group.into_iter().for_each(|job| job.answer(Some(StoreError::Evicted)))
            }
            Err(error) if group.len() == 1 => {
                if let Some(job) = group.pop() {
                    job.answer(Some(error));
                }
            }
            Err(_) => group.into_iter().for_each(|job| self.commit_group(vec![job])),
        }
    }

    fn transaction(&mut self, group: &mut [Job]) -> Result<(), StoreError> {
        let durability = group.iter().map(|job| job.durability).max().unwrap_or(Durability::Behind);
        self.set_synchronous(durability)?;
        // Other servers could not bring this one's deferred index up to date.
        let is_shared = self.db.conn.is_postgres();
        self.db.index_later =
            !is_shared && !group.is_empty() && group.iter().all(|job| matches!(job.kind, Kind::Enrolment(_)));
        self.db.pending.credential_changed();
        self.db.caches.begin();
        self.db.conn.begin_write()?;
        let outcome = self
            .check_fence()
            .and_then(|()| self.flush())
            .and_then(|()| self.run_jobs(group))
            .and_then(|()| self.flush())
            .and_then(|()| Ok(self.db.conn.commit()?));
        if outcome.is_err() {
            self.roll_back();
        }
        outcome
    }

    /// Fails if this server was evicted. An administrator has no epoch of its own.
    fn check_fence(&mut self) -> Result<(), StoreError> {
        self.db.live = Live::load(self.db.conn)?;
        if self.behind.is_none() || self.db.live.contains(self.db.epoch) {
            Ok(())
        } else {
            Err(StoreError::Evicted)
        }
    }

    /// Consecutive admissions share their lookups.
    fn run_jobs(&mut self, group: &mut [Job]) -> Result<(), StoreError> {
        for jobs in
            group.chunk_by_mut(|one, next| one.kind.applicant().is_some() && next.kind.applicant().is_some())
        {
            if jobs.len() > 1 && self.db.conn.is_postgres() {
                let uids: Vec<_> = jobs.iter().filter_map(|job| job.kind.applicant()).collect();
                crate::trust::prefetch(self.db.conn, &uids)?;
                crate::agents::prefetch::bindings(&mut self.db, uids.into_iter())?;
            }
            jobs.iter_mut().try_for_each(|job| job.run(&mut self.db))?;
            self.db.conn.clear_prefetched();
        }
        Ok(())
    }

    /// Does what was left to be done, unless this transaction leaves it too.
    fn flush(&mut self) -> Result<(), StoreError> {
        if self.db.index_later { Ok(()) } else { Pending::flush(&mut self.db).map(drop) }
    }

    /// Brings the index up to date in a transaction of its own.
    fn catch_up(&mut self) {
        if self.db.pending.is_behind()
            && let Err(error) = self.transaction(&mut [])
        {
            tracing::warn!(
                error = &error as &dyn std::error::Error,
                "cannot update the attribute index; will retry"
            );
        }
    }

    fn tell(&self) {
        if let Some(behind) = self.behind {
            behind.store(self.db.pending.is_behind(), Ordering::Release);
        }
    }

    /// What the last run left to be done.
    fn load_pending(&mut self) {
        if self.behind.is_none() {
            return;
        }
        match Pending::load(self.db.conn) {
            Ok(pending) => self.db.pending = pending,
            Err(error) => tracing::error!(
                error = &error as &dyn std::error::Error,
                "cannot read pending attribute index updates"
            ),
        }
    }

    /// SQLite takes the setting only between transactions.
    fn set_synchronous(&mut self, durability: Durability) -> Result<(), StoreError> {
        if self.synchronous != durability && !self.db.conn.is_postgres() {
            let level = match durability {
                Durability::Behind => "NORMAL",
                Durability::Durable => "FULL",
            };
            self.db.conn.execute_batch(&format!("PRAGMA synchronous = {level}"))?;
            self.synchronous = durability;
        }
        Ok(())
    }

    /// What was learnt and left to do in the transaction is gone with it.
    fn roll_back(&mut self) {
        self.db.caches = Caches::new();
        self.db.pending = Pending::default();
        self.db.conn.rollback();
        // On PostgreSQL, only an imported database can have deferred work.
        if !self.db.conn.is_postgres() || self.behind.is_some_and(|behind| behind.load(Ordering::Acquire)) {
            self.load_pending();
        }
    }
}
