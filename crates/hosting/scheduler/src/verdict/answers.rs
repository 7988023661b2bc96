//! The verdict on a replica's answers to probes, and on those of the proxies in front of it. An answer counts only if it
//! is worse than before, so an app may always answer 401 or 404.

use std::time::Duration;

use host_proto::probe::{DomainProbe, ProbeOutcome, ProbeResult};
use hosting_model::database::Database;
use hosting_model::hosting::traffic::Baseline;
use hosting_model::hosting::{Release, Replica, Service};
use model::RunningTime;

use super::limits::{self, Delay, FIRST_RESULT, Sign, WRONG_ANSWER};
use super::{Evidence, Fault, FaultKind, Verdict};
use crate::traffic::fronts::{fronts, is_for_port, is_internal};
use crate::traffic::probes::{Answer, serving, visible_name};

/// What servers and proxies answer while their app loads.
const STARTING_STATUSES: [u16; 3] = [502, 503, 504];
const NOT_FOUND: u16 = 404;
const PROBE_HINT: &str = "if that is intended, set the domain's option `probe` to a page that answers";
const BAD_REQUEST: u16 = 400;

/// Whether a result is in a worse class than the answer before.
pub(super) fn is_worse(result: &ProbeResult, before: &Baseline) -> bool {
    if !before.answered {
        return false;
    }
    let counts_rejection = result.is_rejected() && !is_for_port(&result.domain);
    let Some(old) = before.status.filter(|_| counts_rejection) else { return result.has_failed() };
    // A server that no longer knows its own name answers 400 for every page.
    old < BAD_REQUEST || (old != BAD_REQUEST && result.status == Some(BAD_REQUEST))
}

fn sign(result: &ProbeResult) -> Sign {
    match result.status {
        Some(NOT_FOUND) => Sign::StartOrChange,
        Some(status) if !STARTING_STATUSES.contains(&status) => Sign::Fault,
        _ => Sign::Start,
    }
}

/// Whether a result is what a server gives while its app loads.
pub(crate) fn is_still_starting(result: &ProbeResult) -> bool {
    result.has_failed() && sign(result) == Sign::Start
}

/// The fault of an answer that is worse than `before`.
pub(super) fn wrong_answer(answer: Answer<'_>, before: &Baseline) -> Fault {
    let mut evidence = answer.as_cause();
    if answer.result.status.is_some()
        && let Some(old) = before.status
    {
        evidence.push_str(&format!(", against {old} before"));
    }
    if answer.result.is_rejected() {
        evidence.push_str(&format!("; {PROBE_HINT}"));
    }
    Fault { kind: FaultKind::Answer, evidence, since: answer.since() }
}

/// One probe that a replica must answer.
pub(super) struct Question<'a> {
    pub(super) probe: &'a DomainProbe,
    /// The replica that is asked.
    pub(super) asked: &'a Replica,
    pub(super) result: Option<&'a ProbeResult>,
    /// The replica that is on trial, which may be behind the other.
    pub(super) tried: &'a Replica,
    pub(super) since: RunningTime,
    pub(super) limit: Duration,
}

impl<'a> Evidence<'a> {
    /// The probes that a replica must answer, with how they were answered before.
    fn required(&self, replica: &'a Replica) -> Vec<(DomainProbe, Baseline)> {
        let Some(probing) = self.probing.filter(|probing| probing.hosts.contains(&replica.host_id)) else {
            return Vec::new();
        };
        let baseline = |probe: &DomainProbe| match self.before {
            Some(before) => before.get(&probe.domain).filter(|baseline| baseline.answered).cloned(),
            None => Some(Baseline { answered: true, ..Baseline::default() }),
        };
        let probes = probing.domains.probes(replica).into_iter();
        probes.filter_map(|probe| baseline(&probe).map(|before| (probe, before))).collect()
    }

    pub(super) fn answers(&self, replica: &'a Replica, release: &'a Release) -> Verdict {
        // It has completed.
        if !replica.is_ready() {
            return Verdict::Works;
        }
        let limit = limits::to_start(replica, release);
        let ready_at = replica.state_since();
        // A neighbour that keeps restarting extends the limit only once.
        let since = self.from.clamp(ready_at, ready_at.after(limit));
        let name = format!("replica {}", replica.number);
        self.ports(replica, release, since).and_then(|| {
            Verdict::all(self.required(replica).iter().map(|(probe, before)| {
                let result = replica.probes().find(|result| result.is_of(probe));
                let question = Question { probe, asked: replica, result, tried: replica, since, limit };
                self.judge_answer(&question, before, &name)
            }))
        })
    }

    /// Whether the proxies in front of a service answer, since its replicas last changed. `patience` shortens the limit.
    pub fn fronts(&self, service: &'a Service, patience: Option<Duration>) -> Verdict {
        let replicas = self.snapshot.replicas_of(&service.id).filter(|replica| replica.is_active());
        let Some(tried) = replicas.max_by_key(|replica| replica.phase_since) else { return Verdict::Works };
        let Some((probing, release)) = self.probing.zip(self.release_of(tried)) else {
            return Verdict::Works;
        };
        let allowed = limits::to_start(tried, release);
        let switched_at = tried.phase_since.max(tried.state_since());
        let since = self.from.clamp(switched_at, switched_at.after(allowed));
        let limit = patience.map_or(allowed, |patience| patience.min(allowed));
        let mut verdicts = Vec::new();
        for front in fronts(&probing.domains, service) {
            let replicas = serving(self.snapshot, &front.id);
            let Some(asked) = replicas.into_iter().find(|replica| replica.is_ready()) else { continue };
            for (probe, before) in &self.required(asked) {
                let result = asked.probes().find(|result| result.is_of(probe) && result.round == probe.round);
                let question = Question { probe, asked, result, tried, since, limit };
                let mut verdict = match result {
                    // An older agent does not repeat the round.
                    None if self.now >= since.after(FIRST_RESULT) => continue,
                    None => Verdict::unknown(awaited(&front.name, probe), since.after(FIRST_RESULT)),
                    Some(_) if patience.is_some() => self.judge_switch(&question, before, &front.name),
                    Some(_) => self.judge_answer(&question, before, &front.name),
                };
                if let Verdict::Broken(fault) = &mut verdict {
                    fault.evidence.insert_str(0, &format!("behind {}, ", front.name));
                }
                verdicts.push(verdict);
            }
        }
        Verdict::all(verdicts)
    }

    /// Visitors get this answer now, and the release before can take over at once.
    fn judge_switch(&self, question: &Question<'_>, before: &Baseline, name: &str) -> Verdict {
        let Some(result) = question.result.filter(|result| is_worse(result, before)) else {
            return Verdict::Works;
        };
        let answer = Answer { replica: question.asked, result };
        let until = answer.since().max(question.since).after(question.limit);
        if self.now < until {
            return Verdict::unknown(
                format!("{} ({})", awaited(name, question.probe), answer.describe()),
                until,
            );
        }
        Verdict::Broken(wrong_answer(answer, before))
    }

    pub(super) fn judge_answer(&self, question: &Question<'_>, before: &Baseline, name: &str) -> Verdict {
        let Question { probe, asked, result, tried, mut since, mut limit } = *question;
        let awaited = awaited(name, probe);
        let Some(result) = result else {
            let until = since.after(limit.min(limits::HOST));
            if self.now < until {
                return Verdict::unknown(awaited, until);
            }
            let evidence =
                format!("its host did not report whether it answers for {}", visible_name(&probe.domain));
            return Verdict::Broken(Fault { kind: FaultKind::Answer, evidence, since });
        };
        // Which of its ports an app must keep is a question of its own.
        let is_given_up = is_internal(&probe.domain)
            && result.outcome == ProbeOutcome::Refused
            && !asked.open_ports().contains(&probe.port);
        if is_given_up || !is_worse(result, before) {
            return Verdict::Works;
        }
        let answer = Answer { replica: asked, result };
        // A database that is ready has started, whatever its clients answer.
        let is_database =
            self.release_of(tried).is_some_and(|own| Database::of(&own.spec.container).is_some());
        let sign = if is_database { Sign::Fault } else { sign(result) };
        if sign == Sign::Fault {
            since = since.max(answer.since());
            limit = limit.min(WRONG_ANSWER);
        }
        let hint = if result.is_rejected() { format!("; {PROBE_HINT}") } else { String::new() };
        let awaited = format!("{awaited} ({}{hint})", answer.describe());
        let delay = Delay { replica: tried, awaited, limit, until: since.after(limit), sign };
        self.allow(delay, || wrong_answer(answer, before))
    }
}

pub(super) fn awaited(name: &str, probe: &DomainProbe) -> String {
    format!("{name} to answer for {}", visible_name(&probe.domain))
}
