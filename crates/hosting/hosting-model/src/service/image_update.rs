//! Image update policy, and detection of tags that point to a new digest.

use std::time::Duration;

use model::RunningTime;
use serde::{Deserialize, Serialize};

use super::{ANY_HOST, Pull, ServiceSpec};
use crate::hosting::Release;

/// Docker Hub counts each check as a pull.
pub const DEFAULT_INTERVAL_MS: u64 = 6 * 3_600_000;
/// Maximum delay before retrying a failed check.
const RETRY_MS: u64 = 15 * 60_000;

/// `x-muster.image_updates`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ImageUpdates {
    /// Action when the tag points to a new digest.
    pub action: Action,
    /// The time between checks.
    pub interval_ms: Option<u64>,
    /// Whether an image update set the release's pin. The update pulled by digest, so the hosts' local tag is older
    /// than the pin.
    pub applied: bool,
}

stored_states! {
    /// Action when a service's tag points to a new digest.
    #[derive(Default)]
    pub enum Action {
        /// The tag is checked only on request.
        #[default]
        Off = "off",
        Notify = "notify",
        Deploy = "deploy",
    }

    /// How a service's image compares with its tag.
    pub enum State {
        Unchecked = "not checked",
        Current = "up to date",
        Available = "update available",
        Failed = "check failed",
        /// The image is built by Muster, referenced by digest, or not in a registry.
        Untracked = "no registry tag",
    }
}

/// The latest lookup of a tag.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Check {
    /// The image with its tag.
    pub image: String,
    /// The digest, or the lookup error.
    pub result: Result<String, String>,
    /// When the lookup began.
    pub at: RunningTime,
}

/// A release with the latest check of its tag.
#[derive(Debug, Clone, Copy)]
pub struct TrackedImage<'a> {
    pub release: &'a Release,
    /// The latest check, unless it predates the release, which may have pulled something newer.
    pub check: Option<&'a Check>,
}

impl<'a> TrackedImage<'a> {
    /// Finds the release's check.
    pub fn new(release: &'a Release, checks: &'a [Check]) -> Self {
        let image = release.spec.container.image.to_string();
        Self {
            release,
            check: checks.iter().find(|check| check.image == image && check.at >= release.created_at),
        }
    }

    /// The registry digest that the release's tag resolved to.
    pub fn running(&self) -> Option<&'a String> {
        self.release.spec.image_pins.get(ANY_HOST).filter(|_| self.release.spec.container.pull != Pull::Never)
    }

    /// Returns the tag's new digest, if it differs from the running one.
    pub fn available(&self) -> Option<&'a String> {
        let (found, running) = (self.check?.result.as_ref().ok()?, self.running()?);
        (found != running).then_some(found)
    }

    pub fn state(&self) -> State {
        match self.check {
            _ if self.running().is_none() => State::Untracked,
            None => State::Unchecked,
            Some(Check { result: Err(_), .. }) => State::Failed,
            Some(_) if self.available().is_some() => State::Available,
            Some(_) => State::Current,
        }
    }

    /// Whether a scheduled check is due.
    pub fn is_due(&self, now: RunningTime) -> bool {
        let ImageUpdates { action, interval_ms, .. } = self.release.spec.image_updates;
        let interval = interval_ms.unwrap_or(DEFAULT_INTERVAL_MS);
        let wait = |check: &Check| {
            Duration::from_millis(if check.result.is_ok() { interval } else { interval.min(RETRY_MS) })
        };
        action != Action::Off && self.check.is_none_or(|check| check.at.after(wait(check)) <= now)
    }
}

/// Carries an applied image update over to the next release of the same tag, which would otherwise revert to the host's
/// older copy.
pub fn keep_update(current: &ServiceSpec, next: &mut ServiceSpec) {
    if current.image_updates.applied && current.container.image == next.container.image {
        next.image_updates.applied = true;
        if next.container.pull != Pull::Always {
            next.image_pins.clone_from(&current.image_pins);
        }
    }
}
