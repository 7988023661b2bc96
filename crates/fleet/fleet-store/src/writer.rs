//! The state that fleet writes keep on the writer thread: caches, and work on the attribute index that is deferred.

use std::any::Any;
use std::mem::take;
use std::ops::{Deref, DerefMut};

use opamp_proto::InstanceUid;
use store::StoreError;
use store::sql::Connection;
use store::writer::{Durability, Extension, Kind};

use crate::Store;
use crate::agents::cache::Caches;
use crate::agents::pending::Pending;
use crate::agents::{Statements, prefetch};

/// The transaction of one fleet write.
pub(crate) struct Db<'c> {
    base: store::writer::Db<'c>,
    pub(crate) conn: &'c Connection,
    pub(crate) caches: Caches,
    pub(crate) statements: Statements<'c>,
    /// Work that is done once at the end of the transaction, or by a later one.
    pub(crate) pending: Pending,
}

impl<'c> Deref for Db<'c> {
    type Target = store::writer::Db<'c>;

    fn deref(&self) -> &Self::Target {
        &self.base
    }
}

impl DerefMut for Db<'_> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.base
    }
}

#[derive(Default)]
pub(crate) struct AgentIndex {
    caches: Caches,
    pending: Pending,
}

impl AgentIndex {
    /// Runs `body` with a `Db` that holds this state.
    fn with<T>(&mut self, base: store::writer::Db<'_>, body: impl FnOnce(&mut Db<'_>) -> T) -> T {
        let (conn, caches, pending) = (base.conn, take(&mut self.caches), take(&mut self.pending));
        let mut db = Db { base, conn, caches, statements: Statements::new(conn), pending };
        let result = body(&mut db);
        *self = Self { caches: db.caches, pending: db.pending };
        result
    }
}

impl Extension for AgentIndex {
    fn load(&mut self, conn: &Connection) -> Result<(), StoreError> {
        self.pending = Pending::load(conn)?;
        Ok(())
    }

    fn begin(&mut self) {
        self.pending.credential_changed();
        self.caches.begin();
    }

    fn prefetch(&mut self, db: store::writer::Db<'_>, uids: &[uuid::Uuid]) -> Result<(), StoreError> {
        let uids = uids.iter().map(|uid| crate::value::uid(uid.as_bytes())).collect::<Result<Vec<_>, _>>()?;
        crate::trust::prefetch(db.conn, &uids)?;
        self.with(db, |db| prefetch::bindings(db, uids.iter().copied()))
    }

    fn flush(&mut self, db: store::writer::Db<'_>) -> Result<(), StoreError> {
        self.with(db, Pending::flush).map(drop)
    }

    fn roll_back(&mut self) {
        *self = Self::default();
    }

    fn has_deferred_work(&self) -> bool {
        self.pending.is_behind()
    }

    fn is_due(&self) -> bool {
        self.pending.is_due()
    }
}

impl Store {
    /// Runs `body` in the writer's transaction.
    pub(crate) async fn write<T: Send + 'static>(
        &self,
        durability: Durability,
        weight: usize,
        body: impl FnMut(&mut Db<'_>) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        self.write_as(durability, weight, Kind::Other, body).await
    }

    /// Writes an enrolment durably, and may defer its index update. `applicant` is the agent if exactly one is admitted.
    pub(crate) async fn write_enrolment<T: Send + 'static>(
        &self,
        weight: usize,
        applicant: Option<InstanceUid>,
        body: impl FnMut(&mut Db<'_>) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        self.write_as(Durability::Durable, weight, Kind::Enrolment(applicant.map(Into::into)), body).await
    }

    async fn write_as<T: Send + 'static>(
        &self,
        durability: Durability,
        weight: usize,
        kind: Kind,
        mut body: impl FnMut(&mut Db<'_>) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        self.write_extended(durability, weight, kind, move |db, extension: &mut dyn Any| {
            let index = extension.downcast_mut::<AgentIndex>();
            index.ok_or(StoreError::Missing("the agent index"))?.with(db, &mut body)
        })
        .await
    }
}
