//! Login rate limiting with token buckets.
//!
//! Each address has a bucket. Each account has one more, shared by all addresses that have not logged in to it yet.
//! When that is empty, each network gets a small bucket of its own for the account. This keeps guessing slow without
//! letting an attacker lock the owner out, from either a known or a new address. The caller supplies the time.

use std::collections::HashMap;
use std::hash::Hash;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use model::RunningTime;

/// Token bucket parameters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Budget {
    /// Bucket capacity.
    burst: u32,
    /// Time to refill one attempt.
    refill: Duration,
}

/// A burst of ten, then one every six seconds: enough for a person, and for an office behind one address.
const PER_ADDRESS: Budget = Budget { burst: 10, refill: Duration::from_secs(6) };
/// Shared by all unknown addresses. 7,200 guesses a day are negligible against 100 bits or twelve characters.
const PER_ACCOUNT: Budget = Budget { burst: 30, refill: Duration::from_secs(12) };
/// Per network, once `PER_ACCOUNT` is exhausted. Ten thousand networks get 1.4 million guesses a day.
const PER_NETWORK: Budget = Budget { burst: 2, refill: Duration::from_secs(600) };

/// Maximum number of tracked keys. The fullest buckets are evicted first.
const MAX_KEYS: usize = 10_000;
/// How long an address stays known after a login.
const KNOWN_ADDRESS_TTL: Duration = Duration::from_secs(90 * 86_400);

/// The login rate limiter.
#[derive(Debug, Default)]
pub struct LoginThrottle(Mutex<Budgets>);

/// An attempt that has been charged to its buckets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attempt {
    address: IpAddr,
    account: String,
    source: ChargedBucket,
}

/// The bucket that an attempt was charged to, besides the address's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ChargedBucket {
    KnownAddress,
    Account,
    Network,
}

#[derive(Debug)]
struct Budgets {
    addresses: Buckets<IpAddr>,
    accounts: Buckets<String>,
    networks: Buckets<(IpAddr, String)>,
    /// Expiry of each known (address, account) pair.
    known: HashMap<(IpAddr, String), RunningTime>,
}

impl Default for Budgets {
    fn default() -> Self {
        Self {
            addresses: Buckets::new(PER_ADDRESS),
            accounts: Buckets::new(PER_ACCOUNT),
            networks: Buckets::new(PER_NETWORK),
            known: HashMap::new(),
        }
    }
}

impl LoginThrottle {
    /// Charges one attempt, or returns how long to wait without charging anything.
    pub fn take(&self, address: IpAddr, account: &str, now: RunningTime) -> Result<Attempt, Duration> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).take(address, account, now)
    }

    /// Refunds a successful attempt and marks its address as known.
    pub fn succeeded(&self, attempt: Attempt, now: RunningTime) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).succeeded(attempt, now);
    }
}

impl Budgets {
    fn take(&mut self, address: IpAddr, account: &str, now: RunningTime) -> Result<Attempt, Duration> {
        let (host, account) = (host_prefix(address), account.to_owned());
        let wait = self.addresses.wait(&host, now);
        if !wait.is_zero() {
            return Err(wait);
        }
        let source = self.charge_account(address, &account, now)?;
        self.addresses.take(host, now);
        Ok(Attempt { address, account, source })
    }

    fn charge_account(
        &mut self,
        address: IpAddr,
        account: &str,
        now: RunningTime,
    ) -> Result<ChargedBucket, Duration> {
        let known = (host_prefix(address), account.to_owned());
        if self.known.get(&known).is_some_and(|until| *until > now) {
            return Ok(ChargedBucket::KnownAddress);
        }
        let account = account.to_owned();
        if self.accounts.wait(&account, now).is_zero() {
            self.accounts.take(account, now);
            return Ok(ChargedBucket::Account);
        }
        let key = (network(address), account);
        let wait = self.networks.wait(&key, now);
        if !wait.is_zero() {
            return Err(wait.min(self.accounts.wait(&key.1, now)));
        }
        self.networks.take(key, now);
        Ok(ChargedBucket::Network)
    }

    fn succeeded(&mut self, attempt: Attempt, now: RunningTime) {
        let Attempt { address, account, source } = attempt;
        self.addresses.refund(&host_prefix(address));
        match source {
            ChargedBucket::KnownAddress => {}
            ChargedBucket::Account => self.accounts.refund(&account),
            ChargedBucket::Network => self.networks.refund(&(network(address), account.clone())),
        }
        let key = (host_prefix(address), account);
        if self.known.len() >= MAX_KEYS && !self.known.contains_key(&key) {
            evict(&mut self.known, now);
        }
        self.known.insert(key, now.after(KNOWN_ADDRESS_TTL));
    }
}

/// The key for a single client: an IPv4 address or an IPv6 /64.
fn host_prefix(address: IpAddr) -> IpAddr {
    masked(address, 32, 64)
}

/// The largest block that one owner usually holds: an IPv4 /24 or an IPv6 /48.
fn network(address: IpAddr) -> IpAddr {
    masked(address, 24, 48)
}

fn masked(address: IpAddr, v4: u32, v6: u32) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V4(address) => {
            IpAddr::V4(Ipv4Addr::from_bits(address.to_bits() & u32::MAX.unbounded_shl(32 - v4)))
        }
        IpAddr::V6(address) => {
            IpAddr::V6(Ipv6Addr::from_bits(address.to_bits() & u128::MAX.unbounded_shl(128 - v6)))
        }
    }
}

#[derive(Debug)]
struct Buckets<K> {
    budget: Budget,
    /// When each bucket will be full again. A missing key has a full bucket.
    full_at: HashMap<K, RunningTime>,
}

impl<K: Hash + Eq + Clone> Buckets<K> {
    fn new(budget: Budget) -> Self {
        Self { budget, full_at: HashMap::new() }
    }

    /// When a bucket is full.
    fn full_at(&self, key: &K, now: RunningTime) -> RunningTime {
        self.full_at.get(key).map_or(now, |at| now.max(*at))
    }

    fn wait(&self, key: &K, now: RunningTime) -> Duration {
        let missing = self.full_at(key, now).since(now);
        missing.saturating_sub(self.budget.refill * self.budget.burst.saturating_sub(1))
    }

    fn take(&mut self, key: K, now: RunningTime) {
        if self.full_at.len() >= MAX_KEYS && !self.full_at.contains_key(&key) {
            evict(&mut self.full_at, now);
        }
        let full_at = self.full_at(&key, now).after(self.budget.refill);
        self.full_at.insert(key, full_at);
    }

    fn refund(&mut self, key: &K) {
        if let Some(full_at) = self.full_at.get_mut(key) {
            *full_at = full_at.before(self.budget.refill);
        }
    }
}

/// Evicts expired entries and, if that is not enough, the half that expires first.
fn evict<K: Hash + Eq>(deadlines: &mut HashMap<K, RunningTime>, now: RunningTime) {
    deadlines.retain(|_, deadline| *deadline > now);
    if deadlines.len() >= MAX_KEYS {
        let mut all: Vec<_> = deadlines.values().copied().collect();
        let middle = all.len() / 2;
        let (_, median, _) = all.select_nth_unstable(middle);
        let median = *median;
        deadlines.retain(|_, deadline| *deadline > median);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: RunningTime = RunningTime(1_000_000);
    const HOME: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

    fn after(seconds: u64) -> RunningTime {
        START.after(Duration::from_secs(seconds))
    }

    /// An address in a network of its own.
    fn attacker(number: u16) -> IpAddr {
        let [a, b] = number.to_be_bytes();
        [10, a, b, 9].into()
    }

    /// Exhausts the account's shared bucket and keeps guessing for an hour.
    fn attack(throttle: &LoginThrottle, account: &str) {
        for number in 0..300 {
            let _ = throttle.take(attacker(number), account, after(u64::from(number) * 12));
        }
        for number in 0..40 {
            let _ = throttle.take(attacker(number), account, after(3600));
        }
    }

    #[test]
    fn address_bucket_empties_and_refills_one_at_a_time() {
        let throttle = LoginThrottle::default();
        for _ in 0..10 {
            assert!(throttle.take(HOME, "a", START).is_ok());
        }
        assert_eq!(throttle.take(HOME, "a", START), Err(Duration::from_secs(6)));
        assert!(throttle.take(HOME, "b", after(6)).is_ok());
        assert_eq!(throttle.take(HOME, "b", after(6)), Err(Duration::from_secs(6)));
    }

    #[test]
    fn unknown_addresses_share_one_limit_per_account() {
        let throttle = LoginThrottle::default();
        // One attacking network uses the account's bucket, then the network's.
        let guesses = (0..100).filter(|host| throttle.take([10, 0, 0, *host].into(), "a", START).is_ok());
        assert_eq!(guesses.count(), 30 + 2);
        assert!(throttle.take([10, 0, 0, 200].into(), "a", START).is_err());
        assert!(throttle.take([10, 0, 0, 200].into(), "b", START).is_ok());
        // The next day: what both budgets refilled, and no more.
        let day = (1..=86_400).filter(|second| {
            let host = u8::try_from(second % 250).unwrap();
            throttle.take([10, 0, 0, host].into(), "a", after(*second)).is_ok()
        });
        let max = 86_400 / 12 + 86_400 / 600;
        assert!((max - 2..=max).contains(&day.count()));
    }

    #[test]
    fn owner_is_not_locked_out_at_known_address() {
        let throttle = LoginThrottle::default();
        let first = throttle.take(HOME, "admin", START).unwrap();
        throttle.succeeded(first, START);
        attack(&throttle, "admin");
        for _ in 0..10 {
            assert!(throttle.take(HOME, "admin", after(3600)).is_ok());
        }
        assert!(throttle.take(HOME, "admin", after(3600)).is_err());
        // An address is known per account, and only for a limited time.
        attack(&throttle, "other");
        assert_eq!(throttle.take(HOME, "other", after(3606)).unwrap().source, ChargedBucket::Network);
        let next_year = START.after(Duration::from_secs(365 * 86_400));
        assert_eq!(throttle.take(HOME, "admin", next_year).unwrap().source, ChargedBucket::Account);
    }

    #[test]
    fn owner_is_not_locked_out_at_new_address() {
        let throttle = LoginThrottle::default();
        attack(&throttle, "admin");
        let attempt = throttle.take(HOME, "admin", after(3600)).unwrap();
        assert_eq!(attempt.source, ChargedBucket::Network);
        throttle.succeeded(attempt, after(3600));
        let again = throttle.take(HOME, "admin", after(3601)).unwrap();
        assert_eq!(again.source, ChargedBucket::KnownAddress);
    }

    #[test]
    fn success_is_refunded_and_ipv6_prefix_is_one_address() {
        let throttle = LoginThrottle::default();
        for _ in 0..50 {
            let attempt = throttle.take(HOME, "a", START).unwrap();
            throttle.succeeded(attempt, START);
        }
        for last in 0..10 {
            assert!(throttle.take(format!("2001:db8::{last}").parse().unwrap(), "b", START).is_ok());
        }
        assert!(throttle.take("2001:db8::ffff".parse().unwrap(), "c", START).is_err());
        assert!(throttle.take("2001:db8:0:1::1".parse().unwrap(), "c", START).is_ok());
        assert_eq!(network("2001:db8:0:1::1".parse().unwrap()), "2001:db8::".parse::<IpAddr>().unwrap());
        assert_eq!(network("::ffff:192.0.2.77".parse().unwrap()), "192.0.2.0".parse::<IpAddr>().unwrap());
    }

    #[test]
    fn memory_is_bounded_and_emptiest_buckets_are_retained() {
        let throttle = LoginThrottle::default();
        for _ in 0..10 {
            throttle.take(HOME, "a", START).unwrap();
        }
        for number in 0..3 * MAX_KEYS {
            let [_, a, b, c] = u32::try_from(number).unwrap().to_be_bytes();
            if let Ok(attempt) = throttle.take([11, a, b, c].into(), &number.to_string(), START) {
                throttle.succeeded(attempt.clone(), START);
                let _ = throttle.take(attempt.address, &attempt.account, START);
            }
        }
        let budgets = throttle.0.lock().unwrap();
        assert!(budgets.addresses.full_at.len() <= MAX_KEYS && budgets.known.len() <= MAX_KEYS);
        assert!(budgets.accounts.full_at.len() <= MAX_KEYS && budgets.networks.full_at.len() <= MAX_KEYS);
        drop(budgets);
        assert!(throttle.take(HOME, "fresh", START).is_err());
    }
}
