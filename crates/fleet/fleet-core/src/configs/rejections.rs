//! Offers that agents reported as FAILED. An agent that rolls itself back reports its old hash again, which looks like a
//! lost offer; sending it again would restart the agent in a loop. Cached here and written behind to the store.

use std::collections::{HashMap, HashSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use fleet_store::{Rejection, Store};
use model::AssignmentId;
use opamp_proto::InstanceUid;
use store::StoreError;

use crate::peers::{Notice, Peers, Rejected, Uid};

/// The rejection of each agent that has one.
#[derive(Debug)]
pub(crate) struct Rejections(Mutex<Cache>);

#[derive(Debug)]
struct Cache {
    by_agent: HashMap<InstanceUid, Rejection>,
    dirty: HashSet<InstanceUid>,
}

impl Rejections {
    pub(super) async fn load(store: &Store) -> Result<Self, StoreError> {
        Ok(Self(Mutex::new(Cache { by_agent: store.rejections().await?, dirty: HashSet::new() })))
    }

    fn lock(&self) -> MutexGuard<'_, Cache> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn get(&self, uid: InstanceUid) -> Option<Rejection> {
        self.lock().by_agent.get(&uid).cloned()
    }

    pub(crate) fn set(&self, uid: InstanceUid, rejection: Option<Rejection>) {
        let mut cache = self.lock();
        if cache.by_agent.get(&uid) != rejection.as_ref() {
            cache.dirty.insert(uid);
            cache.by_agent.remove(&uid);
            cache.by_agent.extend(rejection.map(|rejection| (uid, rejection)));
        }
    }

    /// The agents that rejected any offer.
    pub(crate) fn all(&self) -> Vec<InstanceUid> {
        self.lock().by_agent.keys().copied().collect()
    }

    /// The agents that rejected this offer of this assignment.
    pub(crate) fn agents(&self, id: AssignmentId, hash: &[u8]) -> Vec<InstanceUid> {
        let cache = self.lock();
        let matching = cache.by_agent.iter().filter(|(_, it)| it.assignment == Some(id) && it.hash == hash);
        matching.map(|(uid, _)| *uid).collect()
    }

    /// Persists changes and notifies the other servers, since agents may move there. After an error, the next call
    /// retries.
    pub(crate) async fn flush(&self, store: &Store, peers: &Peers) -> Result<(), StoreError> {
        let dirty = std::mem::take(&mut self.lock().dirty);
        if dirty.is_empty() {
            return Ok(());
        }
        let changes: Vec<_> = dirty.iter().map(|uid| (*uid, self.get(*uid))).collect();
        let wire = |it: &Rejection| (it.assignment, hex::encode(&it.hash), it.error.clone());
        let notice =
            Notice::Rejections(changes.iter().map(|(uid, it)| (Uid(*uid), it.as_ref().map(wire))).collect());
        store.put_rejections(changes).await.inspect_err(|_| self.lock().dirty.extend(dirty))?;
        peers.publish(notice);
        Ok(())
    }
}

impl super::Configs {
    /// Applies rejections stored by another server, unless this server has a newer, unflushed value.
    pub(crate) fn apply_remote_rejections(&self, changes: Vec<(Uid, Option<Rejected>)>) {
        let mut cache = self.rejections.lock();
        for (Uid(uid), rejected) in changes {
            if !cache.dirty.contains(&uid) {
                cache.by_agent.remove(&uid);
                cache.by_agent.extend(rejected.map(|(assignment, hash, error)| {
                    (uid, Rejection { assignment, hash: hex::decode(hash).unwrap_or_default(), error })
                }));
            }
        }
    }
}
