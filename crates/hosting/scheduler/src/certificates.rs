//! Certificate decisions: which one serves a name, when it is ordered or renewed, by which host, and the backoff.

use std::collections::BTreeSet;
use std::time::Duration;

use host_proto::desired::Domain;
use host_proto::id::{CertificateId, HostId};
use host_proto::message::CertFailure;
use hosting_model::hosting::ingress::{Certificate, DnsProvider, LETS_ENCRYPT, Order};
use model::{Calendar, RunningTime, WallTime};

/// Maximum number of concurrent attempts.
const MAX_CONCURRENT_ATTEMPTS: usize = 8;
/// An attempt without a result after this time has failed.
const ATTEMPT_TIMEOUT: Duration = Duration::from_mins(10);
/// Minutes to wait after each failure at the CA. Let's Encrypt allows five failed validations per name and hour.
const CA_BACKOFF: [u64; 4] = [5, 60, 6 * 60, 24 * 60];
/// An operator can shorten the backoff to this, which allows at most three attempts in an hour.
const MANUAL_BACKOFF: Duration = Duration::from_mins(30);
const MAX_RETRY_AFTER: Duration = Duration::from_hours(7 * 24);
const WILDCARD_ERROR: &str = "a wildcard domain needs an uploaded certificate or a DNS provider for its zone; \
     see `muster ingress certificates upload` and `muster ingress set --dns-provider`";
/// Top-level domains for which no public CA issues.
const PRIVATE_TLDS: [&str; 8] =
    ["arpa", "example", "internal", "invalid", "lan", "local", "localhost", "test"];

/// Inputs for certificate decisions.
#[derive(Debug, Clone, Copy)]
pub struct CertificateInputs<'a> {
    /// Names that are served over HTTPS.
    pub names: &'a BTreeSet<&'a str>,
    /// Stored certificates.
    pub certificates: &'a [Certificate],
    /// Stored orders.
    pub orders: &'a [Order],
    /// The ACME directory in use.
    pub directory: &'a str,
    /// The DNS provider.
    pub dns: Option<&'a DnsProvider>,
    /// Reachable ingress hosts, in order of preference.
    pub hosts: &'a [HostId],
    pub calendar: &'a Calendar,
}

/// A change to store. After storing any, decide again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// Store the order with a new attempt on this host.
    Attempt(Order, HostId),
    /// Store the order.
    Update(Order),
    /// Delete the order for this name.
    Forget(String),
    /// Delete an ACME certificate that has expired and is not served.
    Discard(CertificateId),
}

/// The certificate to serve: valid before expired, then uploaded before ACME, then the newest.
pub fn best<'a>(certificates: &'a [Certificate], name: &str, now: WallTime) -> Option<&'a Certificate> {
    certificates
        .iter()
        .filter(|it| it.covers(name))
        .max_by_key(|it| (now < it.not_after, it.acme_directory.is_none(), it.created_at))
}

/// When a replacement is ordered: when the CA suggests, or with a third of the lifetime left, up to 2% earlier to spread renewals.
pub fn renew_at(certificate: &Certificate, directory: &str) -> WallTime {
    let Certificate { not_before, not_after, created_at, .. } = *certificate;
    match &certificate.acme_directory {
        None => not_after,
        // Trying a staging CA must not replace trusted certificates that are not due.
        Some(issuer) if issuer != directory && !directory.contains("staging") => created_at,
        Some(_) => {
            let lifetime = not_after.since(not_before);
            if let Some(at) = certificate.suggested_renewal {
                // A CA that suggests immediate renewal of each new certificate must not cause a loop. CAs backdate
                // certificates by up to an hour.
                let earliest = not_before.after(Duration::from_hours(2));
                return at.max(earliest).min(not_after.before(lifetime / 10));
            }
            let jitter = certificate.id.as_str().bytes().map(u32::from).sum::<u32>() % 100;
            // A backdated certificate must not be due for renewal as soon as it is issued.
            not_after.before((lifetime / 3 + lifetime / 5_000 * jitter).min(not_after.since(created_at) / 2))
        }
    }
}

/// Explains why a name cannot be ordered from a directory, if it cannot.
pub fn unobtainable(name: &str, directory: &str, dns: Option<&DnsProvider>) -> Option<&'static str> {
    if is_foreign_wildcard(name, dns) {
        return Some(WILDCARD_ERROR);
    }
    let private = name.rsplit_once('.').is_none_or(|(_, tld)| PRIVATE_TLDS.contains(&tld));
    (private && directory == LETS_ENCRYPT).then_some(
        "Let's Encrypt issues only for public names; upload a certificate, or turn HTTPS off for it",
    )
}

fn is_foreign_wildcard(name: &str, dns: Option<&DnsProvider>) -> bool {
    name.starts_with('*') && dns.and_then(|it| it.zone_of(name)).is_none()
}

/// The reason to refuse a wildcard domain for which no valid certificate is stored or can be ordered.
pub fn lacks_wildcard(
    domain: &Domain,
    certificates: &[Certificate],
    dns: Option<&DnsProvider>,
    now: WallTime,
) -> Option<&'static str> {
    let covered = || best(certificates, &domain.name, now).is_some_and(|it| now < it.not_after);
    (domain.https && is_foreign_wildcard(&domain.name, dns) && !covered()).then_some(WILDCARD_ERROR)
}

/// The host that obtains certificates. It keeps the role while it has open attempts and is reachable.
pub fn primary<'a>(hosts: &'a [HostId], orders: &[Order]) -> Option<&'a HostId> {
    let busy = |host: &&HostId| orders.iter().flat_map(|it| &it.attempt).any(|(_, by)| by == *host);
    hosts.iter().find(busy).or(hosts.first())
}

/// Returns an order updated for a failed attempt.
pub fn failed(
    order: &Order,
    code: CertFailure,
    error: &str,
    retry_after: Duration,
    now: RunningTime,
) -> Order {
    let mut order = Order { attempt: None, error: Some(error.to_owned()), ..order.clone() };
    if matches!(code, CertFailure::DnsMismatch | CertFailure::Unreachable) {
        order.due_at = now.after(backoff::Exponential::seconds(15, 480).delay(order.check_failures));
        order.check_failures = order.check_failures.saturating_add(1);
        return order;
    }
    let ca_delay = match code == CertFailure::RateLimited && retry_after.is_zero() {
        true => Duration::from_hours(1),
        false => retry_after.min(MAX_RETRY_AFTER),
    };
    let backoff = Duration::from_mins(CA_BACKOFF[(order.ca_failures as usize).min(CA_BACKOFF.len() - 1)]);
    order.due_at = now.after(backoff.max(ca_delay));
    order.limited_until = now.after(backoff.min(MANUAL_BACKOFF).max(ca_delay));
    order.ca_failures = order.ca_failures.saturating_add(1);
    order
}

impl CertificateInputs<'_> {
    /// Returns the changes to store.
    pub fn decide(&self, now: RunningTime) -> Vec<Decision> {
        let mut decisions: Vec<_> = self.orders.iter().filter_map(|order| self.review(order, now)).collect();
        let served = |it: &Certificate| self.names.iter().any(|name| it.covers(name));
        let expired = self.certificates.iter().filter(|it| {
            it.acme_directory.is_some() && it.not_after <= self.calendar.to_wall(now) && !served(it)
        });
        decisions.extend(expired.map(|it| Decision::Discard(it.id.clone())));
        let Some(primary) = primary(self.hosts, self.orders) else { return decisions };
        let order_of = |name: &&str| {
            let stored = self.orders.iter().find(|it| it.name == *name).cloned();
            stored.unwrap_or_else(|| Order { name: (*name).to_owned(), ..Order::default() })
        };
        let needed = self.names.iter().filter(|name| self.needs_order(name, now)).map(order_of);
        let mut due: Vec<_> = needed.filter(|it| it.attempt.is_none() && it.due_at <= now).collect();
        due.sort_by_key(|it| it.due_at);
        due.truncate(
            MAX_CONCURRENT_ATTEMPTS.saturating_sub(self.orders.iter().flat_map(|it| &it.attempt).count()),
        );
        let due_at = now.after(ATTEMPT_TIMEOUT);
        decisions
            .extend(due.into_iter().map(|it| Decision::Attempt(Order { due_at, ..it }, primary.clone())));
        decisions
    }

    /// The next moment at which time alone changes a decision.
    pub fn next_deadline(&self, now: RunningTime) -> Option<RunningTime> {
        let renewals = self.certificates.iter().flat_map(|it| [renew_at(it, self.directory), it.not_after]);
        let renewals = renewals.map(|at| now.after(at.since(self.calendar.to_wall(now))));
        renewals.chain(self.orders.iter().map(|it| it.due_at)).filter(|at| *at > now).min()
    }

    fn needs_order(&self, name: &str, now: RunningTime) -> bool {
        let now = self.calendar.to_wall(now);
        self.names.contains(name)
            && unobtainable(name, self.directory, self.dns).is_none()
            && best(self.certificates, name, now).is_none_or(|it| renew_at(it, self.directory) <= now)
    }

    fn review(&self, order: &Order, now: RunningTime) -> Option<Decision> {
        match &order.attempt {
            Some((_, host)) if !self.hosts.contains(host) => {
                Some(Decision::Update(Order { attempt: None, due_at: now, ..order.clone() }))
            }
            // The backoff outlives the domain, so removing and adding it does not get around the CA's limits.
            _ if now < order.due_at => None,
            Some(_) => {
                let error = "the primary ingress host reported no result";
                Some(Decision::Update(failed(order, CertFailure::CaError, error, Duration::ZERO, now)))
            }
            None => (!self.needs_order(&order.name, now)).then(|| Decision::Forget(order.name.clone())),
        }
    }
}
