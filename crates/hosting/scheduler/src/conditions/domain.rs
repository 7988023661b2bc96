//! The condition of a domain: it is served, with a certificate that is not about to expire.

use std::time::Duration;

use hosting_model::hosting::Host;
use hosting_model::hosting::ingress::{Certificate, LETS_ENCRYPT_STAGING};
use model::alert::Rule;
use model::condition::Condition;
use model::{Calendar, RunningTime, WallTime};

use crate::certificates::renew_at;

/// How long before expiry to alert, capped at a quarter of the certificate's lifetime.
const WARNING_PERIOD: Duration = Duration::from_hours(14 * 24);

/// What the server knows about a domain.
#[derive(Debug, Clone, Copy)]
pub struct DomainFacts<'a> {
    pub name: &'a str,
    pub https: bool,
    pub certificate: Option<&'a Certificate>,
    /// Why a certificate that is due was not issued.
    pub order_error: Option<&'a str>,
    pub acme_directory: &'a str,
    pub ingress_hosts: &'a [Host],
    pub has_online_ingress: bool,
    /// It has access rules, and an ingress host is too old to enforce them.
    pub has_outdated_ingress: bool,
    pub calendar: &'a Calendar,
    pub now: RunningTime,
}

/// Computes a domain's condition.
pub fn condition(facts: &DomainFacts<'_>) -> Condition {
    let name = facts.name;
    let rule = Rule::CertificateExpiring;
    let unserved = |reason, cause: &str| {
        Condition::unmet(rule, reason, format!("Domain {name} is not served: {cause}."))
            .next_step("muster ingress status")
    };
    if !facts.has_online_ingress {
        let cause = facts.ingress_hosts.first().map(|host| (Rule::HostOffline, host.name.clone()));
        return Condition { cause, ..unserved("no_ingress", "no ingress host is online") };
    }
    if facts.has_outdated_ingress {
        return unserved("ingress_outdated", "an ingress host is too old for its access rules");
    }
    if !facts.https {
        return Condition::met(rule);
    }
    let Some(condition) = certificate_problem(facts) else { return Condition::met(rule) };
    let next_step = match facts.order_error {
        Some(_) => format!("muster domains retry '{name}'"),
        None if facts.acme_directory == LETS_ENCRYPT_STAGING => {
            "muster ingress set --acme-directory letsencrypt".to_owned()
        }
        None => "muster ingress certificates list".to_owned(),
    };
    condition.detail(facts.order_error.unwrap_or_default()).next_step(next_step)
}

fn certificate_problem(facts: &DomainFacts<'_>) -> Option<Condition> {
    let rule = Rule::CertificateExpiring;
    let message = |text: &str| format!("The certificate of {} {text}.", facts.name);
    let Some(certificate) = facts.certificate else {
        if facts.order_error.is_some() {
            return Some(Condition::unmet(rule, "order_failed", message("could not be ordered")));
        }
        // An attempt that hangs times out, and then has an error.
        return Some(Condition::unknown(rule, "ordering", message("is being ordered")).expected());
    };
    let now = facts.calendar.to_wall(facts.now);
    if certificate.not_after <= now {
        return Some(Condition::unmet(rule, "expired", message("has expired")));
    }
    if certificate.acme_directory.as_deref() == Some(LETS_ENCRYPT_STAGING) {
        let text = "is from Let's Encrypt's staging CA, which browsers do not trust";
        return Some(Condition::unmet(rule, "staging", message(text)));
    }
    let warning_start = warn_at(certificate, facts.acme_directory);
    if warning_start <= now {
        let hours = certificate.not_after.since(now).as_secs() / 3600;
        let left = model::duration::describe_rounded_up(std::time::Duration::from_hours(hours + 1));
        let expiring = Condition::unmet(rule, "expiring", message(&format!("expires within {left}")));
        return Some(expiring.since(facts.calendar.to_running(warning_start, facts.now)));
    }
    if facts.order_error.is_some() {
        return Some(Condition::unmet(rule, "order_failed", message("could not be renewed")));
    }
    None
}

fn warn_at(certificate: &Certificate, directory: &str) -> WallTime {
    let near_expiry = certificate
        .not_after
        .before(WARNING_PERIOD.min(certificate.not_after.since(certificate.not_before) / 4));
    // A CA can ask for a later renewal.
    if certificate.acme_directory.is_some() {
        near_expiry.max(renew_at(certificate, directory))
    } else {
        near_expiry
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400_000;

    fn certificate(days: i64, directory: Option<&str>, suggested: Option<i64>) -> Certificate {
        Certificate {
            id: "crt_1".parse().unwrap(),
            names: Vec::new(),
            chain_pem: String::new(),
            issuer: String::new(),
            acme_directory: directory.map(str::to_owned),
            not_before: WallTime(0),
            not_after: WallTime(days * DAY),
            created_at: WallTime(0),
            suggested_renewal: suggested.map(|it| WallTime(it * DAY)),
        }
    }

    #[test]
    fn the_warning_comes_after_the_renewal_was_due() {
        let warning_day =
            |days, directory, suggested| warn_at(&certificate(days, directory, suggested), "ca").0 / DAY;
        assert_eq!(
            [
                warning_day(365, None, None),
                warning_day(90, Some("ca"), None),
                warning_day(8, Some("ca"), None)
            ],
            [351, 76, 6]
        );
        assert_eq!(warning_day(90, Some("ca"), Some(80)), 80);
    }

    fn judge(served: &Certificate, day: i64, order_error: Option<&str>) -> Condition {
        condition(&DomainFacts {
            name: "shop.test",
            calendar: &Calendar::default(),
            https: true,
            certificate: Some(served),
            order_error,
            acme_directory: served.acme_directory.as_deref().unwrap(),
            ingress_hosts: &[],
            has_online_ingress: true,
            has_outdated_ingress: false,
            now: RunningTime(day * DAY),
        })
    }

    #[test]
    fn a_failed_renewal_is_a_problem_before_the_certificate_expires() {
        let served = certificate(90, Some("ca"), None);
        let reason = |day, order_error| judge(&served, day, order_error).reason;
        let reasons = [reason(65, None), reason(65, Some("CAA")), reason(80, None), reason(90, None)];
        assert_eq!(reasons, ["", "order_failed", "expiring", "expired"]);
    }

    #[test]
    fn a_staging_certificate_is_not_healthy() {
        let staging = judge(&certificate(90, Some(LETS_ENCRYPT_STAGING), None), 1, None);
        assert_eq!(staging.reason, "staging");
        assert_eq!(staging.next_step.unwrap(), "muster ingress set --acme-directory letsencrypt");
        assert_eq!(judge(&certificate(90, Some("https://ca.staging.test"), None), 1, None).reason, "");
    }
}
