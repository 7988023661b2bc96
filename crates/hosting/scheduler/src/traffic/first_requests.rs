//! The first minute of a release. Errors that begin with it and never pause are no burst, so they count after seconds.

use std::time::Duration;

use hosting_model::hosting::traffic::{Baseline, Requests};
use model::RunningTime;

use super::{History, MIN_ERRORS, Window, error_rate_limit, sum};
use crate::canary::gate::error_rate_bounds;

/// A report has the requests of the second before it.
const REPORT_LAG: Duration = Duration::from_secs(1);
/// How long errors must last. Caches are warm by then.
const MIN_SPAN: Duration = Duration::from_secs(14);
const MAX_SPAN: Duration = Duration::from_mins(1);
/// They must be in each of this many parts of that time.
const PARTS: u32 = 4;
/// A lower error rate takes longer to judge.
const MIN_RATE: f64 = 0.2;
/// This many good requests, or this long without a bad one, let the release before go.
const ENOUGH_REQUESTS: u64 = 5;
const QUIET: Duration = Duration::from_secs(3);
/// How long it is kept for errors that are neither few nor clear.
const MAX_DOUBT: Duration = Duration::from_secs(20);
/// A 4xx status counts only if at least this many good answers were to be expected.
const MIN_EXPECTED: f64 = 20.0;

/// What the requests since a switch say so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FirstRequests {
    Fine,
    TooFew,
    Failing,
}

/// The two ways to count errors: 5xx alone, and with 4xx.
const MEASURES: [fn(Requests) -> Requests; 2] = [std::convert::identity, Requests::strict];

impl History {
    pub(super) fn reports_since(&self, from: RunningTime) -> Vec<Window> {
        self.reports.iter().filter(|report| report.reported_at > from.after(REPORT_LAG)).copied().collect()
    }

    pub(crate) fn first_requests(
        &self,
        before: &Baseline,
        from: RunningTime,
        now: RunningTime,
    ) -> FirstRequests {
        let requests = sum(&self.reports_since(from));
        let is_worse = |measure: &fn(Requests) -> Requests| {
            measure(requests).error_rate()
                > error_rate_limit(before, measure(before.requests)).max(MIN_RATE / 2.0)
        };
        let age = now.since(from);
        if MEASURES.iter().any(is_worse) {
            return if age < MAX_DOUBT { FirstRequests::Failing } else { FirstRequests::Fine };
        }
        let has_visitors = self.reports.back().is_some_and(|last| now.since(last.reported_at) < MAX_SPAN);
        if has_visitors && requests.total < ENOUGH_REQUESTS && age < QUIET {
            return FirstRequests::TooFew;
        }
        FirstRequests::Fine
    }

    /// The requests since `from`, if they have been clearly worse than `before` all the time.
    pub(crate) fn failing_from_start(
        &self,
        before: &Baseline,
        from: RunningTime,
        now: RunningTime,
    ) -> Option<Requests> {
        let span = now.since(from);
        if !(MIN_SPAN..=MAX_SPAN).contains(&span) {
            return None;
        }
        let reports = self.reports_since(from);
        let requests = sum(&reports);
        let is_failing = |measure: fn(Requests) -> Requests| {
            let limit = error_rate_limit(before, measure(before.requests));
            let is_worse_in = |part: u32| {
                let range = from.after(span * part / PARTS)..=from.after(span * (part + 1) / PARTS);
                let inside = reports.iter().filter(|report| range.contains(&report.reported_at));
                measure(inside.map(|report| report.requests).sum()).error_rate() > limit
            };
            let all = measure(requests);
            all.errors >= MIN_ERRORS
                && all.error_rate() >= MIN_RATE
                && error_rate_bounds(all).start > limit
                && (0..PARTS).all(is_worse_in)
        };
        let [server_errors, all_errors] = MEASURES;
        let is_broken =
            is_failing(server_errors) || (is_failing(all_errors) && has_lost_answers(before, requests, span));
        is_broken.then_some(requests)
    }
}

/// A scanner adds 4xx statuses too, but does not take the good answers away.
fn has_lost_answers(before: &Baseline, requests: Requests, span: Duration) -> bool {
    if before.seconds == 0 {
        return false;
    }
    let expected = before.requests.good() as f64 * span.as_secs_f64() / before.seconds as f64;
    expected >= MIN_EXPECTED && (requests.good() as f64) < expected * 2.0 / 3.0
}
