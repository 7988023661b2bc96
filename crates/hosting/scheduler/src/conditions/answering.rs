//! A domain's condition `Answering`: visitors can reach it, and get no server errors. Their requests decide, and probes
//! do while there are none.

use host_proto::message::HostFirewall;
use host_proto::probe::ProbeOutcome;
use hosting_model::hosting::Replica;
use hosting_model::hosting::ingress::Claim;
use model::RunningTime;
use model::alert::Rule;
use model::condition::Condition;

use super::service::is_updating;
use crate::traffic::History;
use crate::traffic::fronts::behind_since;
use crate::traffic::probes::best_answer;

const RULE: Rule = Rule::DomainFailing;

/// Why visitors cannot reach an ingress host's port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Blockage {
    Firewall(HostFirewall),
    /// netd cannot listen on it, with this error.
    NotListening(String),
}

/// A reachable ingress host, as one domain's visitors find it.
#[derive(Debug, Clone)]
pub struct Entrance<'a> {
    pub host: &'a str,
    pub blockage: Option<Blockage>,
    /// Whether it has counted requests for the domain's service.
    pub has_visitors: bool,
}

/// What the server knows about how a domain answers.
#[derive(Debug, Clone)]
pub struct AnsweringFacts<'a> {
    pub claim: Claim<'a>,
    /// The port that visitors connect to.
    pub public_port: u16,
    pub entrances: Vec<Entrance<'a>>,
    pub only_redirects: bool,
    /// The ready replicas that it routes to.
    pub backends: Vec<&'a Replica>,
    /// Whether the host of any of them runs a probe for it.
    pub is_probed: bool,
    pub history: Option<&'a History>,
    pub now: RunningTime,
}

/// Computes the condition. It is left out where there is no way to tell, as with an idle domain on older hosts.
pub fn condition(facts: &AnsweringFacts<'_>) -> Option<Condition> {
    // The domain's other condition reports that.
    if facts.entrances.is_empty() {
        return None;
    }
    if let Some(blocked) = blocked(facts) {
        return Some(blocked);
    }
    if facts.only_redirects {
        return Some(Condition::met(RULE));
    }
    // The errors of replicas that have since been replaced say nothing about the present.
    let Some(serving_since) = facts.backends.iter().map(|replica| replica.phase_since).min() else {
        return Some(without_backend(&facts.claim));
    };
    let serving_since = serving_since.max(behind_since(facts.claim.project, facts.claim.service));
    let domain = facts.claim.domain.to_string();
    let owner = facts.claim.owner();
    let is_answering_since = |from| facts.history.is_some_and(|history| history.is_answering(from));
    let probed = best_answer(facts.claim.project, &facts.backends, &domain);
    if let Some(failed) = probed.filter(|answer| answer.result.has_failed()) {
        let message = format!("Domain {domain} fails: in service {owner}, {}.", failed.describe());
        if failed.result.outcome == ProbeOutcome::Refused {
            let closed = Condition::unmet(RULE, "port_closed", message);
            return Some(closed.since(failed.since()).next_step(format!("muster services show {owner}")));
        }
        // An API may fail on a page that none of its clients asks for.
        if !is_answering_since(failed.since()) {
            let message = format!(
                "{message} If only the probed page fails, set the domain's option `probe` to another."
            );
            let failing = Condition::unmet(RULE, "probe_failed", message);
            return Some(failing.since(failed.since()).next_step(format!("muster logs {owner}")));
        }
    }
    if let Some(requests) = facts.history.and_then(|history| history.failing(serving_since, facts.now)) {
        let failing =
            Condition::unmet(RULE, "server_errors", format!("Domain {domain} answers with 5xx errors."));
        let counts = format!("{} of the last {} requests failed", requests.errors, requests.total);
        return Some(failing.detail(counts).next_step(format!("muster logs {owner}")));
    }
    if probed.is_some() || is_answering_since(serving_since) {
        return Some(Condition::met(RULE));
    }
    facts
        .is_probed
        .then(|| Condition::unknown(RULE, "probing", format!("Domain {domain} is being probed.")).expected())
}

fn blocked(facts: &AnsweringFacts<'_>) -> Option<Condition> {
    // Every host is an ingress host by default, also one that no DNS record points to.
    let is_served_elsewhere =
        facts.entrances.iter().any(|other| other.has_visitors && other.blockage.is_none());
    let mut relevant =
        facts.entrances.iter().filter(|entrance| entrance.has_visitors || !is_served_elsewhere);
    let (host, blockage) =
        relevant.find_map(|entrance| Some((entrance.host, entrance.blockage.as_ref()?)))?;
    let port = facts.public_port;
    let unmet = |reason, cause: String| {
        Condition::unmet(
            RULE,
            reason,
            format!("Domain {} cannot be reached on {host}: {cause}.", facts.claim.domain),
        )
    };
    let condition = match blockage {
        Blockage::Firewall(HostFirewall::Ufw) => {
            unmet("firewall", format!("ufw blocks port {port}; run `sudo ufw allow {port}/tcp` there"))
        }
        Blockage::Firewall(HostFirewall::Firewalld) => {
            let command =
                format!("sudo firewall-cmd --permanent --add-port={port}/tcp && sudo firewall-cmd --reload");
            unmet("firewall", format!("firewalld blocks port {port}; run `{command}` there"))
        }
        Blockage::Firewall(HostFirewall::Unknown) => {
            unmet("firewall", format!("its firewall blocks port {port}"))
        }
        Blockage::NotListening(error) => {
            unmet("not_listening", format!("the ingress cannot listen on port {port}")).detail(error)
        }
    };
    Some(condition.next_step("muster ingress status"))
}

/// The service's own conditions say why, and alert.
fn without_backend(claim: &Claim<'_>) -> Condition {
    let owner = claim.owner();
    let message = format!("Domain {} has no working replica of {owner} to route to.", claim.domain);
    let condition = if claim.project.desired(claim.service).count == 0 {
        Condition::unmet(RULE, "stopped", message).expected()
    } else if is_updating(claim.project, claim.service) {
        Condition::unknown(RULE, "deploying", message).expected()
    } else {
        Condition::unknown(RULE, "no_backend", message).caused_by(Rule::ServiceDown, &owner)
    };
    condition.next_step(format!("muster services show {owner}"))
}
