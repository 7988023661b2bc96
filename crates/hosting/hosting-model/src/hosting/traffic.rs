//! What the visitors of a domain got.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::Sum;

use serde::{Deserialize, Serialize};

/// A number of requests, and how many of them got a 5xx or a 4xx status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Requests {
    pub total: u64,
    pub errors: u64,
    #[serde(default)]
    pub rejected: u64,
}

impl Requests {
    /// From 0 to 1; 0 without requests.
    pub fn error_rate(self) -> f64 {
        self.errors.min(self.total) as f64 / self.total.max(1) as f64
    }

    /// Those with a status below 400.
    pub const fn good(self) -> u64 {
        self.total.saturating_sub(self.errors).saturating_sub(self.rejected)
    }

    /// The same requests, with every 4xx status counted as an error.
    #[must_use]
    pub const fn strict(self) -> Self {
        Self { total: self.total, errors: self.errors.saturating_add(self.rejected), rejected: 0 }
    }

    #[must_use]
    pub const fn plus(self, other: Self) -> Self {
        Self {
            total: self.total.saturating_add(other.total),
            errors: self.errors.saturating_add(other.errors),
            rejected: self.rejected.saturating_add(other.rejected),
        }
    }
}

impl Sum for Requests {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), Self::plus)
    }
}

/// The baselines of a deployment: those of domains by name, and those of services by ID.
pub type Baselines = BTreeMap<String, Baseline>;

/// How a domain or a service answered before a deployment. A release is blamed only for doing worse.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Baseline {
    /// Whether its probe was answered, and its visitors did not contradict that.
    pub answered: bool,
    /// The status of that answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<u16>,
    pub requests: Requests,
    /// The time in which those requests came.
    pub seconds: u64,
    /// The requests that earlier releases served, so that a short release does not lower the standard.
    pub earlier: Requests,
    /// The ports that a service had open.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub ports: BTreeSet<u16>,
}
