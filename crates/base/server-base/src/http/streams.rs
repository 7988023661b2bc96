//! Limits on open event and log streams: one in total, and one per user so that no user can take them all.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::problem::ApiError;
use crate::lock;

/// Maximum number of open streams.
const MAX_STREAMS: usize = 256;
/// Maximum number of open streams per user, including the user's API tokens. A console uses one, plus one per log view.
const MAX_PER_USER: usize = 32;
/// `Retry-After` for a rejected stream.
const RETRY_AFTER: Duration = Duration::from_secs(30);

/// Counts open streams by user.
#[derive(Debug, Default)]
pub struct Streams {
    open: Mutex<HashMap<String, usize>>,
}

/// A permit for one open stream, released on drop.
#[derive(Debug)]
pub struct StreamPermit {
    streams: Arc<Streams>,
    user: String,
}

impl Streams {
    /// Acquires a permit for this user.
    pub fn open(self: &Arc<Self>, user: &str) -> Result<StreamPermit, ApiError> {
        let mut open = lock(&self.open);
        if open.values().sum::<usize>() >= MAX_STREAMS {
            return Err(ApiError::unavailable(
                format!("too many open streams (limit {MAX_STREAMS})"),
                RETRY_AFTER,
            ));
        }
        let count = open.entry(user.to_owned()).or_default();
        if *count >= MAX_PER_USER {
            let text = format!(
                "user {user} has too many open streams (limit {MAX_PER_USER}); close a console tab or stop a \
                 muster logs -f"
            );
            return Err(ApiError::unavailable(text, RETRY_AFTER));
        }
        *count += 1;
        Ok(StreamPermit { streams: self.clone(), user: user.to_owned() })
    }

    /// Number of open streams.
    pub fn count(&self) -> usize {
        lock(&self.open).values().sum()
    }
}

impl Drop for StreamPermit {
    fn drop(&mut self) {
        let mut open = lock(&self.streams.open);
        if let Some(count) = open.get_mut(&self.user) {
            *count -= 1;
            if *count == 0 {
                open.remove(&self.user);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn enforces_user_and_total_limits_and_releases_on_drop() {
        let streams = Arc::new(Streams::default());
        let open_all =
            |user: &str| -> Vec<StreamPermit> { (0..500).map_while(|_| streams.open(user).ok()).collect() };
        let mut first = open_all("a");
        assert_eq!((first.len(), streams.count()), (MAX_PER_USER, MAX_PER_USER));
        let others: Vec<_> =
            ["b", "c", "d", "e", "f", "g", "h", "i"].iter().flat_map(|user| open_all(user)).collect();
        assert_eq!((others.len(), streams.count()), (MAX_STREAMS - MAX_PER_USER, MAX_STREAMS));
        assert!(streams.open("i").is_err());
        drop(first.pop());
        let last = streams.open("i").unwrap();
        drop((first, others, last));
        assert_eq!((streams.count(), lock(&streams.open).len()), (0, 0));
    }
}
