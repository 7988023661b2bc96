//! Alert condition for certificates that are about to expire and have not been replaced.

use std::time::Duration;

use hosting_model::hosting::ingress::Certificate;
use model::UnixMillis;
use model::alert::{Condition, Owner, Rule};
use scheduler::certificates::{best, renew_at};
use server_base::clock;
use store::StoreError;

use crate::Context;

/// How long before expiry to alert, capped at a quarter of the certificate's lifetime.
const WARNING_PERIOD: Duration = Duration::from_hours(14 * 24);

pub(crate) async fn expiring(context: Context) -> Result<Vec<Condition>, StoreError> {
    let (snapshot, now) = (context.services.ingress.snapshot().await?, clock::now());
    let (rows, mut conditions) = (&snapshot.rows, Vec::new());
    for claim in rows.domains.claims().iter().filter(|it| it.domain.https) {
        let (name, project) = (&claim.domain.name, &claim.project.project.name);
        let served = best(&rows.certificates, name, now);
        let Some(served) = served.filter(|it| warn_at(it, &rows.settings.acme_directory) <= now) else {
            continue;
        };
        let verb = if served.not_after <= now { "expired" } else { "expires" };
        let summary = format!("The certificate of {name} {verb} at {}.", clock::rfc3339(served.not_after));
        let (subject, owner) = (format!("{project}/{name}"), Owner::Project(project.clone()));
        conditions.push(Condition::new(Rule::CertificateExpiring, subject, owner, summary));
    }
    Ok(conditions)
}

fn warn_at(certificate: &Certificate, directory: &str) -> UnixMillis {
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

    #[test]
    fn the_warning_comes_after_the_renewal_was_due() {
        let warning_day = |days: i64, directory: Option<&str>, suggested: Option<i64>| {
            let certificate = Certificate {
                id: "crt_1".parse().unwrap(),
                names: Vec::new(),
                chain_pem: String::new(),
                issuer: String::new(),
                acme_directory: directory.map(str::to_owned),
                not_before: UnixMillis(0),
                not_after: UnixMillis(days * DAY),
                created_at: UnixMillis(0),
                suggested_renewal: suggested.map(|it| UnixMillis(it * DAY)),
            };
            warn_at(&certificate, "ca").0 / DAY
        };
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
}
