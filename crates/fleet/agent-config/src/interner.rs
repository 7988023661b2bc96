//! Interning of offers: agents that are offered the same bytes share one copy.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError, Weak};

/// Maximum number of distinct offers cached.
const CAPACITY: usize = 64;

/// The most recently used offers.
#[derive(Debug)]
pub struct OfferInterner<T>(Mutex<VecDeque<Weak<T>>>);

impl<T> Default for OfferInterner<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T: PartialEq> OfferInterner<T> {
    /// Returns an equal offer that another agent already holds, or else this one.
    pub fn intern(&self, offer: Arc<T>) -> Arc<T> {
        let mut recent = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let at = recent.iter().position(|known| known.upgrade().is_some_and(|known| known == offer));
        let offer = at.and_then(|at| recent.remove(at)?.upgrade()).unwrap_or(offer);
        recent.push_front(Arc::downgrade(&offer));
        recent.truncate(CAPACITY);
        offer
    }
}
