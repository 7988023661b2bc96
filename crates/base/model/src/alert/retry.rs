//! Decides what follows a failed attempt to send a message. A message about an alert that still fires is never given up.

use std::time::Duration;

/// Seconds to wait after each failed attempt: about a day in all.
const BACKOFF: [u64; 8] = [2, 10, 60, 300, 1_800, 7_200, 21_600, 57_600];
/// The delay of an alert stops growing at this step of `BACKOFF`.
const ALERT_BACKOFF_STEPS: usize = 4;
/// The longest `Retry-After` that is obeyed.
const MAX_RETRY_AFTER: Duration = Duration::from_hours(1);
const EVENT_LIFETIME: Duration = Duration::from_hours(24);
/// Long enough to correct a key, since an incident stays open without its resolution.
const REFUSED_RESOLUTION_LIFETIME: Duration = Duration::from_hours(7 * 24);

/// What a message is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Topic {
    Event,
    /// Alerts of which at least one still fires.
    Firing,
    /// Alerts that fired, and whose resolution is queued.
    Superseded,
    Resolution,
}

/// How an attempt failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The destination takes no messages now, and may have said for how long.
    Unavailable(Option<Duration>),
    /// The destination refused this message or a recipient. It may accept others.
    Refused,
    /// Some recipients have the message, and the others were refused permanently.
    Bounced,
}

impl Fault {
    /// Classifies an HTTP status that is not a success. `attempts` includes this one.
    pub const fn of_status(status: u16, retry_after: Option<Duration>, attempts: u32) -> Self {
        match (status, retry_after) {
            // These are about the address, the credentials or the load, whatever the message.
            (401 | 404 | 405 | 407 | 408 | 410 | 429, _) => Self::Unavailable(retry_after),
            (400..=499, None) => Self::Refused,
            // A receiver may crash on one message only.
            (500, None) if attempts as usize > ALERT_BACKOFF_STEPS => Self::Refused,
            _ => Self::Unavailable(retry_after),
        }
    }
}

/// A failed attempt.
#[derive(Debug, Clone, Copy)]
pub struct Attempt {
    pub topic: Topic,
    pub fault: Fault,
    /// Attempts so far, with this one.
    pub attempts: u32,
    /// Time since the message was queued.
    pub age: Duration,
}

/// What follows a failed attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retry {
    /// The wait before the next attempt; `None` gives the message up.
    pub delay: Option<Duration>,
    /// How long the channel sends nothing else either.
    pub pause: Option<Duration>,
}

/// `jitter` lengthens the backoff by so many thousandths.
pub fn after(Attempt { topic, fault, attempts, age }: Attempt, jitter: u64) -> Retry {
    let steps = if topic == Topic::Event { BACKOFF.len() } else { ALERT_BACKOFF_STEPS };
    let backoff = Duration::from_millis(BACKOFF[(attempts as usize).clamp(1, steps) - 1] * (1000 + jitter));
    let retry_after = match fault {
        Fault::Unavailable(wait) => wait.map(|wait| wait.min(MAX_RETRY_AFTER)),
        Fault::Refused | Fault::Bounced => None,
    };
    let delay = backoff.max(retry_after.unwrap_or_default());
    let is_given_up = match (topic, fault) {
        (Topic::Firing, _) => false,
        (_, Fault::Bounced) | (Topic::Superseded, Fault::Refused) => true,
        (Topic::Event, _) => attempts as usize > steps && age >= EVENT_LIFETIME,
        (Topic::Resolution, Fault::Refused) => age >= REFUSED_RESOLUTION_LIFETIME,
        (_, Fault::Unavailable(_)) => false,
    };
    // An outage keeps alerts in order. An event's backoff grows to hours, so nothing waits for it.
    let keeps_order = topic != Topic::Event && matches!(fault, Fault::Unavailable(_));
    Retry {
        delay: (!is_given_up).then_some(delay),
        pause: if keeps_order { Some(delay) } else { retry_after },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OUTAGE: Fault = Fault::Unavailable(None);

    /// The delays in seconds until the message is given up, or 10,000 of them.
    fn delays(topic: Topic, fault: Fault) -> Vec<u64> {
        let mut age = Duration::ZERO;
        let next = |attempts| {
            let delay = after(Attempt { topic, fault, attempts, age }, 0).delay?;
            age += delay;
            Some(delay.as_secs())
        };
        (1..=10_000).map_while(next).collect()
    }

    #[test]
    fn an_event_is_retried_for_about_a_day() {
        assert_eq!(delays(Topic::Event, OUTAGE), BACKOFF);
        assert_eq!(BACKOFF.iter().sum::<u64>() / 3600, 24);
        let second = Attempt { topic: Topic::Event, fault: OUTAGE, attempts: 2, age: Duration::ZERO };
        assert_eq!(after(second, 99), Retry { delay: Some(Duration::from_millis(10_990)), pause: None });
    }

    #[test]
    fn what_still_fires_is_never_given_up_and_an_outage_loses_no_alert() {
        let firing = [OUTAGE, Fault::Refused, Fault::Bounced].map(|fault| (Topic::Firing, fault));
        for (topic, fault) in
            firing.into_iter().chain([(Topic::Superseded, OUTAGE), (Topic::Resolution, OUTAGE)])
        {
            let delays = delays(topic, fault);
            assert_eq!((delays.len(), delays.iter().max()), (10_000, Some(&300)), "{topic:?} {fault:?}");
        }
        assert_eq!(delays(Topic::Superseded, Fault::Refused), [0; 0]);
        assert_eq!(delays(Topic::Resolution, Fault::Bounced), [0; 0]);
        assert_eq!(delays(Topic::Resolution, Fault::Refused).iter().sum::<u64>() / 86_400, 7);
    }

    #[test]
    fn a_refusal_holds_nothing_back_and_retry_after_holds_everything_up_to_a_limit() {
        let retry = |topic, status, seconds: Option<u64>, attempts| {
            let fault = Fault::of_status(status, seconds.map(Duration::from_secs), attempts);
            let Retry { delay, pause } = after(Attempt { topic, fault, attempts, age: Duration::ZERO }, 0);
            [delay, pause].map(|wait| wait.map(|wait| wait.as_secs()))
        };
        assert_eq!(retry(Topic::Firing, 400, None, 1), [Some(2), None]);
        assert_eq!(retry(Topic::Firing, 409, None, 1), [Some(2), None]);
        assert_eq!(retry(Topic::Firing, 401, None, 1), [Some(2), Some(2)]);
        assert_eq!(retry(Topic::Firing, 500, None, 1), [Some(2), Some(2)]);
        assert_eq!(retry(Topic::Firing, 500, None, 5), [Some(300), None]);
        assert_eq!(retry(Topic::Firing, 429, Some(0), 1), [Some(2), Some(2)]);
        for topic in [Topic::Firing, Topic::Event] {
            assert_eq!(retry(topic, 429, Some(30), 1), [Some(30); 2]);
            assert_eq!(retry(topic, 503, Some(u64::MAX), 1), [Some(3_600); 2]);
        }
    }
}
