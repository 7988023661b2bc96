//! Notices other servers that write to the off-site target, by changes in the listing of their own backups. It compares
//! no clocks. A server that sees another one sends its backup more often, so that the other one sees it too. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use model::{RunningTime, WallTime};
use serde::{Deserialize, Serialize};

/// The setting that holds the [`Writers`].
pub(crate) const WRITERS: &str = "offsite_writers";
/// How often a server sends its backup while it shares its target.
const SHARED_INTERVAL: Duration = Duration::from_mins(5);
/// After this long without a backup, another server counts as stopped.
const SILENCE: Duration = Duration::from_mins(15);

/// What one installation has seen at one location.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Writers {
    installation: String,
    location: String,
    /// The time of its first listing, and no earlier than any backup in that.
    pub(crate) began_at: WallTime,
    /// The time in the name of the last backup that it has begun to upload.
    named_at: WallTime,
    others: BTreeMap<String, Other>,
    shared_since: Option<RunningTime>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Other {
    latest: WallTime,
    /// When `latest` was seen to change.
    wrote_at: Option<RunningTime>,
}

/// The time in the name of each installation's latest backup.
pub(crate) type Listing = BTreeMap<String, WallTime>;

impl Writers {
    /// The first listing says nothing about who still writes.
    pub(crate) fn begin(installation: &str, location: &str, mut listing: Listing, now: WallTime) -> Self {
        let named_at = listing.remove(installation).unwrap_or_default();
        Self {
            installation: installation.to_owned(),
            location: location.to_owned(),
            began_at: listing.values().copied().fold(now, WallTime::max),
            named_at,
            others: listing.into_iter().map(|(id, latest)| (id, Other { latest, wrote_at: None })).collect(),
            shared_since: None,
        }
    }

    pub(crate) fn is_for(&self, installation: &str, location: &str) -> bool {
        self.installation == installation && self.location == location
    }

    /// Whether another server has used this installation's ID, as a cloned machine does.
    pub(crate) fn is_cloned(&self, listing: &Listing) -> bool {
        listing.get(&self.installation).is_some_and(|latest| *latest > self.named_at)
    }

    /// Whether the backups that this installation has sent are all gone.
    pub(crate) fn is_emptied(&self, listing: &Listing) -> bool {
        self.named_at != WallTime::default() && !listing.contains_key(&self.installation)
    }

    pub(crate) fn observe(&mut self, mut listing: Listing, now: RunningTime) {
        listing.remove(&self.installation);
        let before = std::mem::take(&mut self.others);
        for (id, latest) in listing {
            let wrote_at = match before.get(&id) {
                Some(known) if latest <= known.latest => known.wrote_at,
                _ => Some(now),
            };
            self.others.insert(id, Other { latest, wrote_at });
        }
        let is_shared = !self.active(now).is_empty();
        self.shared_since = is_shared.then(|| self.shared_since.unwrap_or(now));
    }

    /// The other installations that have written lately.
    pub(crate) fn active(&self, now: RunningTime) -> Vec<&str> {
        let is_active = |other: &Other| other.wrote_at.is_some_and(|at| now.since(at) < SILENCE);
        self.others.iter().filter(|(_, other)| is_active(other)).map(|(id, _)| id.as_str()).collect()
    }

    /// Whether the other servers need a new backup to see that this one runs.
    pub(crate) fn needs_answer(&self, sent_at: RunningTime, now: RunningTime) -> bool {
        self.shared_since.is_some_and(|since| sent_at < since || now.since(sent_at) >= SHARED_INTERVAL)
    }

    /// The time for the next backup's name. It follows every name seen, so names tell the order whatever the clocks say.
    pub(crate) fn next_name(&mut self, now: WallTime) -> WallTime {
        let seen = self.others.values().map(|other| other.latest).fold(self.named_at, WallTime::max);
        self.named_at = now.max(seen.after(Duration::from_millis(1)));
        self.named_at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn send(writers: &mut Writers, bucket: &mut Listing, clock: i64) {
        bucket.insert(writers.installation.clone(), writers.next_name(WallTime(clock)));
    }

    #[test]
    fn a_bucket_is_emptied_once_it_lacks_the_backups_that_were_sent() {
        let mut bucket = Listing::new();
        let mut writers = Writers::begin("own", "", bucket.clone(), WallTime(0));
        assert!(!writers.is_emptied(&bucket));
        send(&mut writers, &mut bucket, 1);
        assert!(!writers.is_emptied(&bucket));
        assert!(writers.is_emptied(&Listing::new()));
    }

    #[test]
    fn two_servers_on_one_bucket_both_notice_until_one_stops() {
        let mut bucket = Listing::new();
        let mut first = Writers::begin("first", "", bucket.clone(), WallTime(0));
        send(&mut first, &mut bucket, 1);
        // Its clock is ahead.
        let mut second = Writers::begin("second", "", bucket.clone(), WallTime(500));
        send(&mut second, &mut bucket, 500);
        let now = RunningTime(10);
        second.observe(bucket.clone(), now);
        assert!(second.active(now).is_empty(), "a silent predecessor is no second writer");

        first.observe(bucket.clone(), now);
        assert_eq!(first.active(now), ["second"]);
        assert!(first.needs_answer(RunningTime(1), now) && !first.needs_answer(now, now));
        assert!(first.needs_answer(now, now.after(SHARED_INTERVAL)));
        send(&mut first, &mut bucket, 10);
        assert!(bucket["first"] > second.began_at);
        second.observe(bucket.clone(), now);
        assert_eq!(second.active(now), ["first"]);

        let later = now.after(SILENCE);
        first.observe(bucket, later);
        assert!(first.active(later).is_empty() && !first.needs_answer(now, later));
    }

    #[test]
    fn a_clone_shows_in_a_name_that_this_server_did_not_choose() {
        let mut bucket = Listing::from([("own".to_owned(), WallTime(7))]);
        let original = Writers::begin("own", "", bucket.clone(), WallTime(8));
        assert!(!original.is_cloned(&bucket));
        let mut copy = original.clone();
        send(&mut copy, &mut bucket, 0);
        assert!(original.is_cloned(&bucket) && !copy.is_cloned(&bucket));
    }
}
