//! The evidence for whether a domain answers: the requests that ingress hosts count, here, and the results of
//! [`probes`]. Errors come in bursts, so a finding needs both enough of them and several windows that have them.
//!
//! A release is worse than the one before if its error rate stays above a limit. Where errors were common, the rate must
//! be clearly higher, and must have doubled or halved the answers. Where they were rare, the limit is five percent, or up
//! to ten if the baseline has few requests. If the release before served only briefly, the good time before it can lower
//! that limit. `first_requests` judges sooner when errors begin with the release.

mod first_requests;
pub mod fronts;
pub mod probes;
mod sustained;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

pub(crate) use first_requests::FirstRequests;
use host_proto::id::ServiceId;
use host_proto::limits::METRICS_INTERVAL;
use hosting_model::hosting::traffic::{Baseline, Requests};
use model::RunningTime;

use crate::canary::gate::error_rate_bounds;

/// A window lasts a little less than the interval of reports, so that it has one from each host despite jitter.
const WINDOW: Duration = METRICS_INTERVAL.saturating_sub(Duration::from_secs(2));
/// Only windows with requests are kept, so a quiet site has a baseline too.
const MAX_WINDOWS: usize = 30;
/// During a deployment, each ingress host reports every second.
const MAX_REPORTS: usize = 256;
/// Fewer errors never count.
const MIN_ERRORS: u64 = 5;
/// A window with at least this error rate is failing.
const FAILING_RATE: f64 = 0.25;
/// After this long without a request, only probes say how a domain answers.
const EVIDENCE_LIFETIME: Duration = Duration::from_mins(2);
/// A release is blamed after this many windows that are worse than its predecessor. One burst can touch two.
const WORSE_WINDOWS: usize = 3;
/// How far an error rate may always rise.
const TOLERANCE: f64 = 0.05;
/// Where this many errors are to be expected, there are none only once in a hundred times.
const UNSEEN_ERRORS: f64 = 4.6;
/// The most that a baseline with hardly any errors excuses, however few requests it has.
const MAX_UNSEEN_RATE: f64 = 0.1;

/// The recent requests of a project, by service and domain. An older netd counts only by service, and those requests
/// have the service's ID in place of a domain.
pub type ProjectTraffic = BTreeMap<ServiceId, BTreeMap<String, History>>;

/// The latest requests of one domain, from all ingress hosts.
#[derive(Debug, Clone, Default)]
pub struct History {
    /// Oldest first.
    windows: Vec<Window>,
    /// The latest reports, one by one.
    reports: VecDeque<Window>,
    /// The path that failed every time by the latest report with errors, and when that came.
    failing_path: Option<(String, RunningTime)>,
}

#[derive(Debug, Clone, Copy)]
struct Window {
    reported_at: RunningTime,
    requests: Requests,
}

impl History {
    pub const fn is_empty(&self) -> bool {
        self.windows.is_empty()
    }

    /// Adds the requests that a host has finished since its previous report.
    pub fn record(&mut self, requests: Requests, now: RunningTime) {
        if requests.total == 0 {
            return;
        }
        if self.reports.len() == MAX_REPORTS {
            self.reports.pop_front();
        }
        self.reports.push_back(Window { reported_at: now, requests });
        if let Some(open) = self.windows.last_mut().filter(|last| now.since(last.reported_at) < WINDOW) {
            open.requests = open.requests.plus(requests);
            return;
        }
        if self.windows.len() == MAX_WINDOWS {
            self.windows.remove(0);
        }
        self.windows.push(Window { reported_at: now, requests });
    }

    /// Notes what a report with errors says about the path that fails every time.
    pub fn record_failing_path(&mut self, path: Option<String>, now: RunningTime) {
        self.failing_path = path.map(|path| (path, now));
    }

    /// The method and path that have failed every time, if that was reported since `from`.
    pub(crate) fn failing_path(&self, from: RunningTime) -> Option<&str> {
        self.failing_path.as_ref().filter(|(_, at)| *at >= from).map(|(path, _)| path.as_str())
    }

    /// The windows that have no request from before `from`.
    fn since(&self, from: RunningTime) -> &[Window] {
        let first = self.windows.partition_point(|window| window.reported_at < from.after(METRICS_INTERVAL));
        &self.windows[first..]
    }

    /// The requests of the failure that visitors see now, if there is one.
    pub fn failing(&self, from: RunningTime, now: RunningTime) -> Option<Requests> {
        let windows = self.since(from);
        if now.since(windows.last()?.reported_at) > EVIDENCE_LIFETIME {
            return None;
        }
        sustained::errors(windows)
    }

    /// Whether the latest visitors since `from` got answers.
    pub fn is_answering(&self, from: RunningTime) -> bool {
        let windows = self.since(from);
        has_answers(sum(windows)) && failing_streak(windows).is_empty()
    }

    /// Whether the first requests since `from` did clearly better than the latest.
    pub(crate) fn began_well(&self, from: RunningTime) -> bool {
        let [first, .., latest] = self.since(from) else { return false };
        error_rate_bounds(first.requests).end < error_rate_bounds(latest.requests).start
            || first.requests.errors == 0
    }

    /// What a new release is compared with. A failure that has just begun is not diluted by the good time before it.
    pub(crate) fn baseline(&self, from: RunningTime) -> Baseline {
        let mut windows = self.since(from);
        let streak = failing_streak(windows);
        if sum(streak).errors >= MIN_ERRORS {
            return measure(streak, METRICS_INTERVAL);
        }
        // A release that is replaced within a minute has no whole window.
        let reports = self.reports_since(from);
        let mut length = METRICS_INTERVAL;
        if windows.is_empty() && reports.len() > 1 {
            windows = &reports[1..];
            length = Duration::from_secs(1);
        }
        Baseline { earlier: self.good_time_before(from), ..measure(windows, length) }
    }

    /// The requests up to `from`, since the last burst of errors.
    fn good_time_before(&self, from: RunningTime) -> Requests {
        let earlier = &self.windows[..self.windows.len() - self.since(from).len()];
        let is_burst = |window: &Window| {
            window.requests.errors >= MIN_ERRORS && window.requests.error_rate() >= TOLERANCE
        };
        sum(&earlier[earlier.iter().rposition(is_burst).map_or(0, |index| index + 1)..])
    }

    /// The requests that show a release to be clearly worse than the one `before`, if that goes on.
    pub(crate) fn regression(
        &self,
        before: &Baseline,
        from: RunningTime,
        now: RunningTime,
    ) -> Option<Requests> {
        self.failing_from_start(before, from, now).or_else(|| self.lasting_regression(before, from, now))
    }

    fn lasting_regression(&self, before: &Baseline, from: RunningTime, now: RunningTime) -> Option<Requests> {
        let windows = self.since(from);
        let limit = error_rate_limit(before, before.requests);
        let is_worse = |window: &Window| window.requests.error_rate() > limit;
        let latest = windows.last()?;
        if !is_worse(latest) || now.since(latest.reported_at) > EVIDENCE_LIFETIME {
            return None;
        }
        for start in 0..windows.len() {
            let run = &windows[start..];
            let worse = run.iter().filter(|window| is_worse(window)).count();
            // Separate bursts do not add up to a lasting failure: four in five windows must be worse.
            if worse < WORSE_WINDOWS || worse * 5 < run.len() * 4 {
                continue;
            }
            let requests = sum(run);
            if requests.errors >= MIN_ERRORS && error_rate_bounds(requests).start > limit {
                return Some(requests);
            }
        }
        None
    }
}

/// The highest error rate that is no worse than that of `baseline`, which is one way to count the requests `before`.
fn error_rate_limit(before: &Baseline, baseline: Requests) -> f64 {
    // Where errors are common their rate wanders, so it must double, or the answers must halve.
    let doubled = |rate: f64| (2.0 * rate).min(f64::midpoint(rate, 1.0));
    if !before.answered || baseline.errors >= MIN_ERRORS {
        return doubled(baseline.error_rate()).max(error_rate_bounds(baseline).end + TOLERANCE);
    }
    // Few requests prove little, but a domain that answered with hardly an error was not failing.
    let limit = |requests: Requests| {
        let unseen = (UNSEEN_ERRORS + 2.0 * requests.errors as f64) / requests.total.max(1) as f64;
        // One error may be that of a cold start.
        let repeated = Requests { errors: requests.errors.saturating_sub(1), ..requests };
        doubled(repeated.error_rate()).max(unseen.clamp(TOLERANCE, MAX_UNSEEN_RATE))
    };
    // The releases before one that served briefly can raise the standard, but their errors excuse nothing.
    limit(baseline).min(limit(baseline.plus(before.earlier)))
}

/// The requests in windows of this `length`, and the time that they span.
fn measure(windows: &[Window], length: Duration) -> Baseline {
    let ends = windows.first().zip(windows.last());
    let span = ends.map(|(first, last)| last.reported_at.since(first.reported_at) + length);
    Baseline { requests: sum(windows), seconds: span.unwrap_or_default().as_secs(), ..Baseline::default() }
}

/// The failing windows at the end.
fn failing_streak(windows: &[Window]) -> &[Window] {
    let last_good = windows.iter().rposition(|window| window.requests.error_rate() < FAILING_RATE);
    &windows[last_good.map_or(0, |index| index + 1)..]
}

fn sum(windows: &[Window]) -> Requests {
    windows.iter().map(|window| window.requests).sum()
}

/// Whether enough visitors got answers to outweigh a probe that fails.
pub(crate) fn has_answers(requests: Requests) -> bool {
    // A request that its visitor gave up counts as a 4xx status.
    requests.good() >= MIN_ERRORS && requests.error_rate() < FAILING_RATE
}

/// Whether so many requests failed that an answered probe was luck.
pub(crate) fn is_unreliable(requests: Requests) -> bool {
    requests.errors >= MIN_ERRORS && requests.error_rate() >= 2.0 * FAILING_RATE
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn requests(errors: u64, total: u64) -> Requests {
        Requests { total, errors, rejected: 0 }
    }

    /// Adds a window for each of `reports`.
    fn serve(history: &mut History, now: &mut RunningTime, reports: &[Requests]) {
        for report in reports {
            *now = now.after(METRICS_INTERVAL);
            history.record(*report, *now);
        }
    }

    fn is_worse(before: Baseline, new: Requests) -> bool {
        let mut history = History::default();
        let mut now = RunningTime(0);
        serve(&mut history, &mut now, &[new; 10]);
        history.regression(&Baseline { answered: true, ..before }, RunningTime(0), now).is_some()
    }

    #[test]
    fn a_fifth_of_errors_is_worse_than_a_few_requests_with_at_most_one() {
        for old in [requests(0, 0), requests(0, 42), requests(1, 21), requests(1, 3)] {
            let before = Baseline { requests: old, seconds: 30, ..Baseline::default() };
            assert!(is_worse(before.clone(), requests(16, 80)), "{old:?}");
            assert!(!is_worse(before, requests(8, 80)), "{old:?}");
        }
    }

    #[test]
    fn the_baseline_outlives_a_release_that_served_for_seconds() {
        for (earlier, new, expected) in [
            (requests(0, 150), requests(24, 300), true),
            (requests(90, 150), requests(24, 300), false),
            (requests(90, 150), requests(60, 300), true),
        ] {
            let mut history = History::default();
            let mut now = RunningTime(0);
            serve(&mut history, &mut now, &[earlier; 10]);
            assert_eq!(is_worse(history.baseline(now), new), expected, "{earlier:?} {new:?}");
        }
    }

    #[test]
    fn errors_that_go_on_are_a_failure_but_bursts_and_rare_ones_are_not() {
        let good = requests(0, 150);
        let burst = requests(60, 150);
        let quiet: Vec<_> = (1..=25).map(|number| requests(u64::from(number % 5 == 0), 1)).collect();
        let cases: [(&[Requests], bool); 8] = [
            (&[requests(30, 150); 2], true),
            (&[requests(6, 150); 3], true),
            (&quiet, true),
            (&[requests(1, 150); 20], false),
            (&[good, good, burst], false),
            (&[burst, good, burst, good, burst], false),
            (&[burst, burst, burst, good], false),
            (&[burst, requests(1, 150), requests(1, 150)], false),
        ];
        for (reports, is_failing) in cases {
            let mut history = History::default();
            let mut now = RunningTime(0);
            serve(&mut history, &mut now, reports);
            assert_eq!(history.failing(RunningTime(0), now).is_some(), is_failing, "{reports:?}");
        }
    }
}
