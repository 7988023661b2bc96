//! The verdict on a site once new replicas serve it. Its entrances are the services that visitors reach through a domain
//! or a published port. An entrance that answers worse than before is a reason to go back. One that did not answer before
//! has nothing to go back to, but the change has not succeeded while it fails.

use std::time::Duration;

use host_proto::probe::{DomainProbe, ProbeOutcome};
use hosting_model::hosting::traffic::Baseline;
use hosting_model::hosting::{Replica, Service};
use model::RunningTime;

use super::answers::{Question, awaited};
use super::limits::{self, FIRST_RESULT};
use super::{Evidence, Fault, FaultKind, Verdict};
use crate::traffic::fronts::{is_entrance_of, is_for_port, is_internal};
use crate::traffic::has_answers;
use crate::traffic::probes::{Answer, serving, visible_name};

/// A published port may belong to another protocol, whose server lets the probe time out.
const FIRST_PORT_RESULT: Duration = Duration::from_secs(3);

/// How a site answers on its new data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SiteVerdict {
    Answers,
    Pending,
    /// It answered before, and has this fault now.
    Worse(String),
    /// It has this fault, and was not known to answer before.
    Unanswered(String),
}

/// Which of an entrance's probes are judged.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Probes {
    AnsweredBefore,
    Others,
}

/// The time that an entrance gets.
#[derive(Clone, Copy)]
struct Allowance {
    since: RunningTime,
    limit: Duration,
}

impl<'a> Evidence<'a> {
    /// Whether the probes of an entrance that has not answered before are answered, now that `tried` serve it.
    pub(crate) fn first_answers(&self, entrance: &'a Service, tried: &[&'a Replica]) -> Verdict {
        self.entrance(entrance, tried, Probes::Others)
    }

    /// Judges the site after the data of `services` was replaced. Their containers must be known to work.
    pub fn after_replacement(&self, services: &[&'a Service]) -> SiteVerdict {
        let snapshot = self.snapshot;
        let tried: Vec<&Replica> = services.iter().flat_map(|it| serving(snapshot, &it.id)).collect();
        if tried.iter().any(|replica| self.awaits_published_port(replica)) {
            return SiteVerdict::Pending;
        }
        let judge = |probes| {
            let is_entrance = |it: &&Service| services.iter().any(|own| is_entrance_of(snapshot, it, own));
            let entrances = snapshot.services.iter().filter(is_entrance);
            Verdict::all(entrances.map(|entrance| self.entrance(entrance, &tried, probes)))
        };
        match judge(Probes::AnsweredBefore) {
            Verdict::Works => {}
            Verdict::Unknown(_) => return SiteVerdict::Pending,
            Verdict::Broken(fault) => return SiteVerdict::Worse(fault.evidence),
        }
        // A site that lacks one of its services cannot be expected to answer, and that service's condition says so.
        let is_up = |replica: &Replica| {
            snapshot.is_working(replica) && self.probing.is_some_and(|it| it.hosts.contains(&replica.host_id))
        };
        let is_missing =
            |service: &Service| service.current.is_some() && !snapshot.replicas_of(&service.id).any(is_up);
        if snapshot.services.iter().any(is_missing) {
            return SiteVerdict::Answers;
        }
        match judge(Probes::Others) {
            Verdict::Works => SiteVerdict::Answers,
            Verdict::Unknown(_) => SiteVerdict::Pending,
            Verdict::Broken(fault) => SiteVerdict::Unanswered(fault.evidence),
        }
    }

    fn awaits_published_port(&self, replica: &Replica) -> bool {
        let Some(release) = self.release_of(replica).filter(|_| replica.is_ready()) else { return false };
        Self { before: None, ..*self }.ports(replica, release, replica.state_since()) != Verdict::Works
    }

    fn entrance(&self, entrance: &'a Service, tried: &[&'a Replica], probes: Probes) -> Verdict {
        let Some((probing, allowance)) = self.probing.zip(self.allowance(tried)) else {
            return Verdict::Works;
        };
        let mut backends = serving(self.snapshot, &entrance.id);
        backends.retain(|replica| probing.hosts.contains(&replica.host_id));
        let Some(first) = backends.first() else { return Verdict::Works };
        let mut verdicts = Vec::new();
        for probe in probing.domains.probes(first) {
            let before = self.before.and_then(|before| before.get(&probe.domain));
            let answered = before.filter(|before| before.answered);
            if answered.is_some() != (probes == Probes::AnsweredBefore) {
                continue;
            }
            // The proxy in front is asked for the same domain.
            if is_internal(&probe.domain) && !is_for_port(&probe.domain) {
                continue;
            }
            // An API may fail on a page that none of its clients asks for.
            if answered.is_none() && before.is_some_and(|before| has_answers(before.requests)) {
                continue;
            }
            let judge = |asked: &&'a Replica| match answered {
                Some(before) => self.repeated_answer(entrance, asked, &probe, allowance, before),
                None => self.first_answer(entrance, asked, &probe, allowance),
            };
            verdicts.extend(Verdict::any(backends.iter().map(judge)));
        }
        Verdict::all(verdicts)
    }

    /// The site has as long as its slowest new replica, from when the last one was ready.
    fn allowance(&self, tried: &[&'a Replica]) -> Option<Allowance> {
        let limit = tried.iter().filter_map(|it| Some(limits::to_start(it, self.release_of(it)?))).max()?;
        let switched_at = tried.iter().map(|replica| replica.phase_since).max()?;
        let ready_at = tried.iter().map(|replica| replica.state_since()).fold(self.from, Ord::max);
        // A replica that keeps restarting extends the limit only once.
        Some(Allowance { since: ready_at.clamp(switched_at, switched_at.after(limit)), limit })
    }

    fn repeated_answer(
        &self,
        entrance: &Service,
        asked: &Replica,
        probe: &DomainProbe,
        allowance: Allowance,
        before: &Baseline,
    ) -> Verdict {
        if asked.is_ready() {
            return self.current_answer(entrance, asked, probe, allowance, before);
        }
        // An app may exit when it loses its database, and then has to start again.
        let until = allowance.since.after(allowance.limit);
        if self.now < until {
            return Verdict::unknown(awaited(&entrance.name, probe), until);
        }
        let evidence =
            format!("{} is down, and nothing serves {}", entrance.name, visible_name(&probe.domain));
        Verdict::Broken(Fault { kind: FaultKind::Answer, evidence, since: allowance.since })
    }

    fn first_answer(
        &self,
        entrance: &Service,
        asked: &Replica,
        probe: &DomainProbe,
        allowance: Allowance,
    ) -> Verdict {
        // A container that is down is judged as such.
        if !asked.is_ready() {
            return Verdict::Works;
        }
        let is_port = is_for_port(&probe.domain);
        if let Some(result) = asked.probes().find(|result| result.is_of(probe)) {
            // Only an HTTP status shows that a published port is meant to answer the probe.
            if is_port && result.outcome != ProbeOutcome::ServerError {
                return Verdict::Works;
            }
            let since = Answer { replica: asked, result }.since().max(allowance.since);
            if self.history(entrance, &probe.domain).is_some_and(|history| history.is_answering(since)) {
                return Verdict::Works;
            }
        }
        let any_answer = Baseline { answered: true, ..Baseline::default() };
        let mut verdict = self.current_answer(entrance, asked, probe, allowance, &any_answer);
        if let Verdict::Broken(fault) = &mut verdict {
            let remedy =
                if is_port { "give the service a health check" } else { "set the domain's option `probe`" };
            fault.evidence.push_str(&format!("; if only that page fails, {remedy}"));
        }
        verdict
    }

    /// Judges a result that is no older than the replicas behind the entrance.
    fn current_answer(
        &self,
        entrance: &Service,
        asked: &Replica,
        probe: &DomainProbe,
        allowance: Allowance,
        before: &Baseline,
    ) -> Verdict {
        let Allowance { since, limit } = allowance;
        let result = asked.probes().find(|result| result.is_of(probe));
        if result.is_none_or(|result| result.round != probe.round) {
            let until = if is_for_port(&probe.domain) && before.status.is_none() {
                asked.state_since().after(FIRST_PORT_RESULT)
            } else {
                asked.state_since().clamp(since, since.after(limit)).after(FIRST_RESULT)
            };
            if self.now < until {
                return Verdict::unknown(awaited(&entrance.name, probe), until);
            }
        }
        // An older agent repeats no round, and a container without an address is not probed.
        if result.is_none() {
            return Verdict::Works;
        }
        let question = Question { probe, asked, result, tried: asked, since, limit };
        self.judge_answer(&question, before, &entrance.name)
    }
}
