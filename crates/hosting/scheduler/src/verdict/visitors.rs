//! The verdict on a domain that gets requests: its probe, and what its visitors get, against the time before.

use std::time::Duration;

use host_proto::probe::ProbeOutcome;
use hosting_model::hosting::Service;
use hosting_model::hosting::traffic::Requests;

use super::answers::{is_worse, wrong_answer};
use super::limits::WRONG_ANSWER;
use super::{Evidence, Fault, FaultKind, Verdict};
use crate::traffic::probes::{self, serving};
use crate::traffic::{FirstRequests, History};

/// Request counts do not wake the controller.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A hang that began with the first visitors is reported within this time, after three probes that timed out.
const EARLY_HANG: Duration = Duration::from_mins(2);

impl<'a> Evidence<'a> {
    pub(super) fn history(&self, service: &Service, domain: &str) -> Option<&'a History> {
        self.traffic?.get(&service.id)?.get(domain)
    }

    /// Whether a domain of a service has done as well as before, since `from`.
    pub fn domain(&self, service: &Service, domain: &str) -> Verdict {
        let Some(before) = self.before.and_then(|before| before.get(domain)) else { return Verdict::Works };
        let backends = serving(self.snapshot, &service.id);
        let best = probes::best_answer(self.snapshot, &backends, domain);
        let history = self.history(service, domain);
        let mut verdict = Verdict::Works;
        if let Some(answer) = best.filter(|answer| is_worse(answer.result, before)) {
            let until = answer.since().max(self.from).after(WRONG_ANSWER);
            verdict =
                Verdict::unknown(format!("{domain} to answer"), until.max(self.now.after(POLL_INTERVAL)));
            // A release that has answered for a while and now hangs is most likely waiting for something else.
            if answer.result.outcome == ProbeOutcome::TimedOut && answer.since() > self.from.after(EARLY_HANG)
            {
                return verdict;
            }
            // No outage elsewhere causes a 4xx status, so visitors can confirm one at any time.
            let is_confirmed = |history: &History| {
                history.failing_from_start(before, answer.since().max(self.from), self.now).is_some()
            };
            if self.now >= until || (answer.result.is_rejected() && history.is_some_and(is_confirmed)) {
                return Verdict::Broken(wrong_answer(answer, before));
            }
        }
        let Some(new) = history.and_then(|history| history.regression(before, self.from, self.now)) else {
            return verdict;
        };
        let name = if domain == service.id.as_str() { &service.name } else { domain };
        let mut evidence = describe(name, new, before.requests);
        if let Some(path) = history.and_then(|history| history.failing_path(self.from)) {
            evidence.push_str(&format!("; `{path}` fails every time"));
        }
        // Some servers answer 404 while their app loads, which no probe can tell from a root page of 404.
        if new.rejected == new.total && !backends.iter().any(|replica| replica.has_health_check()) {
            evidence.push_str("; if it was still starting, give it a health check");
        }
        Verdict::Broken(Fault { kind: FaultKind::Requests, evidence, since: self.from })
    }

    /// Whether the first visitors of a service's domains since `from` have done as well as before.
    pub fn first_visitors(&self, service: &Service) -> Verdict {
        let histories = self.traffic.and_then(|traffic| traffic.get(&service.id)).into_iter().flatten();
        Verdict::all(histories.map(|(domain, history)| {
            let Some(before) = self.before.and_then(|before| before.get(domain)) else {
                return Verdict::Works;
            };
            if let broken @ Verdict::Broken(_) = self.domain(service, domain) {
                return broken;
            }
            let awaited = match history.first_requests(before, self.from, self.now) {
                FirstRequests::Fine => return Verdict::Works,
                FirstRequests::TooFew => "its first requests",
                FirstRequests::Failing => "more requests, because some of the first have failed",
            };
            Verdict::unknown(awaited, self.now.after(POLL_INTERVAL))
        }))
    }
}

fn describe(name: &str, new: Requests, old: Requests) -> String {
    let (outcome, new_count, old_count) = if new.rejected > new.errors {
        ("got a 4xx status", new.rejected, old.rejected)
    } else {
        ("failed", new.errors, old.errors)
    };
    format!(
        "{new_count} of {} requests for {name} {outcome}, against {old_count} of {} before",
        new.total, old.total
    )
}
