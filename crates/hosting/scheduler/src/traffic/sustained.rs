//! Recognizes errors that go on. It needs no baseline: they are a failure, whatever the releases before did.

use hosting_model::hosting::traffic::Requests;

use super::{MIN_ERRORS, UNSEEN_ERRORS, WORSE_WINDOWS, Window, sum};
use crate::canary::gate::error_rate_bounds;

/// This error rate is a failure after [`HIGH_WINDOWS`] in a row.
const HIGH_RATE: f64 = 0.1;
const HIGH_WINDOWS: usize = 2;
/// A window with a lower error rate is good.
const LOW_RATE: f64 = 0.02;

/// The requests of the failure that lasts until the latest window, if there is one.
pub(super) fn errors(windows: &[Window]) -> Option<Requests> {
    let high = windows.iter().rev().take_while(|window| window.requests.error_rate() >= HIGH_RATE).count();
    let requests = sum(&windows[windows.len() - high..]);
    if high >= HIGH_WINDOWS && requests.errors >= MIN_ERRORS {
        return Some(requests);
    }
    (0..windows.len()).map(|start| &windows[start..]).find(|run| is_unbroken(run)).map(sum)
}

/// Whether errors are spread over all of these windows.
fn is_unbroken(run: &[Window]) -> bool {
    let is_bad = |window: &Window| window.requests.error_rate() >= LOW_RATE;
    let requests = sum(run);
    if requests.errors < MIN_ERRORS || run.iter().filter(|window| is_bad(window)).count() < WORSE_WINDOWS {
        return false;
    }
    if error_rate_bounds(requests).start < LOW_RATE / 2.0 {
        return false;
    }
    // On a quiet site, most windows have no error by chance.
    run.split(is_bad).all(|good| sum(good).total as f64 * requests.error_rate() < UNSEEN_ERRORS)
}
