//! Holds a domain's requests while a deployment leaves it without a replica. A held request has reached no backend and
//! its body is unread, so it is sent once like any other, whatever its method.

use std::sync::Arc;
use std::time::{Duration, Instant};

use host_proto::desired::Domain;
use http::StatusCode;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout_at;

use super::forward::Failure;

/// The longest wait of one request. CDNs give up on an origin after about 100 s.
const MAX_WAIT: Duration = Duration::from_secs(60);
/// A longer gap is an outage. This also ends the hold of a host that has lost its server.
const MAX_GAP: Duration = Duration::from_secs(120);
/// Maximum number of held requests of one domain.
const MAX_HELD: usize = 1_000;
/// How many held requests go to the new replica at once. All of them would overflow its listen queue.
const TURNS: usize = 16;
/// A request whose response takes longer gives up its turn, so that long polls block no others.
pub(super) const MAX_TURN: Duration = Duration::from_millis(100);

const NOT_READY: Failure =
    Failure(StatusCode::SERVICE_UNAVAILABLE, "the service is being updated, and is not ready yet");
const FULL: Failure = Failure(
    StatusCode::SERVICE_UNAVAILABLE,
    "the service is being updated, and too many requests wait for it",
);

/// The time in which a route has no backend on purpose.
pub(super) struct Gap {
    began: Instant,
    max_wait: Duration,
    places: Semaphore,
    /// Has no permits until the gap ends. It is fair, so requests go on in the order of their arrival.
    turns: Arc<Semaphore>,
}

impl Gap {
    pub(super) fn new(domain: &Domain) -> Arc<Self> {
        Arc::new(Self {
            began: Instant::now(),
            max_wait: MAX_WAIT.min(Duration::from_millis(domain.timeout_ms)),
            places: Semaphore::new(MAX_HELD),
            turns: Arc::new(Semaphore::new(0)),
        })
    }

    /// Lets the requests go on. They are routed again, so the table without this gap must be in place.
    pub(super) fn end(&self) {
        self.turns.add_permits(TURNS);
    }

    /// Fails the requests, because the proxy stops.
    pub(super) fn abort(&self) {
        self.turns.close();
    }

    /// Waits for a request's turn. It gets none if its time runs out, but is routed again all the same: the replica may
    /// be there, and only the queue long. `host_places` limits the held requests of all domains.
    pub(super) async fn wait(
        &self,
        arrived: Instant,
        host_places: &Semaphore,
    ) -> Result<Option<OwnedSemaphorePermit>, Failure> {
        let deadline = (arrived + self.max_wait).min(self.began + MAX_GAP);
        if Instant::now() >= deadline {
            return Err(NOT_READY);
        }
        let _place = self.places.try_acquire().map_err(|_| FULL)?;
        let _host_place = host_places.try_acquire().map_err(|_| FULL)?;
        let turn = timeout_at(deadline.into(), self.turns.clone().acquire_owned()).await;
        turn.ok().transpose().map_err(|_| NOT_READY)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    /// The reason if a request is refused at once.
    fn refusal(gap: &Gap, host_places: &Semaphore) -> Option<&'static str> {
        gap.wait(Instant::now(), host_places).now_or_never()?.err().map(|failure| failure.1)
    }

    #[tokio::test]
    async fn a_request_beyond_the_domains_or_the_hosts_limit_is_refused_until_another_leaves() {
        for (host_limit, limit) in [(3, 3), (2 * MAX_HELD, MAX_HELD)] {
            let gap = Gap::new(&Domain::default());
            let host_places = Semaphore::new(host_limit);
            let mut held: Vec<_> =
                (0..limit).map(|_| Box::pin(gap.wait(Instant::now(), &host_places))).collect();
            assert!(held.iter_mut().all(|request| request.now_or_never().is_none()));
            assert_eq!(refusal(&gap, &host_places), Some(FULL.1));
            held.clear();
            assert_eq!(refusal(&gap, &host_places), None);
        }
    }

    #[tokio::test]
    async fn only_some_requests_go_on_at_once() {
        let gap = Gap::new(&Domain::default());
        let host_places = Semaphore::new(MAX_HELD);
        gap.end();
        let take_turn = || gap.wait(Instant::now(), &host_places).now_or_never()?.ok()?;
        let mut turns: Vec<_> = std::iter::from_fn(take_turn).collect();
        assert_eq!(turns.len(), TURNS);
        turns.pop();
        assert!(take_turn().is_some());
    }

    #[tokio::test]
    async fn a_gap_that_lasts_too_long_holds_nothing() {
        let mut gap = Arc::into_inner(Gap::new(&Domain::default())).unwrap();
        gap.began -= MAX_GAP;
        assert_eq!(refusal(&gap, &Semaphore::new(1)), Some(NOT_READY.1));
    }
}
