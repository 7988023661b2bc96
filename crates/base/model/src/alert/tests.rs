//! Tests the alert state machine and notifications together, on a virtual clock with the default rules.

mod notify;

use super::machine::{Evaluation, step};
use super::notify::{AlertSnapshot, Message, Receiver, SentNotification, due_messages};
use super::*;

const ROUTE_ALL: Route = Route { min_severity: Severity::Warning, scope: None, events: None };

struct Sim {
    alerts: Vec<Alert>,
    rules: Rules,
    silences: Vec<Silence>,
    route: Route,
    tracks_incidents: bool,
    sent: BTreeMap<i64, SentNotification>,
    messages: Vec<Message>,
    watched_since: RunningTime,
    now: RunningTime,
}

impl Sim {
    fn new() -> Self {
        Self {
            alerts: Vec::new(),
            rules: Rules::default(),
            silences: Vec::new(),
            route: ROUTE_ALL,
            tracks_incidents: false,
            sent: BTreeMap::new(),
            messages: Vec::new(),
            watched_since: RunningTime(0),
            now: RunningTime(0),
        }
    }

    /// Evaluates every ten seconds, and returns the titles of the messages sent.
    fn run(&mut self, seconds: i64, conditions: &[Problem]) -> Vec<String> {
        let before = self.messages.len();
        for _ in 0..seconds / 10 {
            self.now.0 += 10_000;
            let (rules, watched_since, now) = (&self.rules, self.watched_since, self.now);
            let open: Vec<_> = self.alerts.iter().filter(|it| it.resolved_at.is_none()).cloned().collect();
            let changes = step(&open, Evaluation { conditions, rules, watched_since, now });
            self.alerts.retain(|it| !changes.dropped.contains(&it.id));
            for alert in changes.put {
                let id = self.alerts.last().map_or(1, |it| it.id + 1);
                match self.alerts.iter_mut().find(|it| it.id == alert.id) {
                    Some(stored) => *stored = alert,
                    None => self.alerts.push(Alert { id, ..alert }),
                }
            }
            let snapshot = AlertSnapshot { alerts: &self.alerts, silences: &self.silences, rules, now };
            let receiver = Receiver {
                subject: "channel/ops",
                route: &self.route,
                sent: &self.sent,
                tracks_incidents: self.tracks_incidents,
            };
            for (message, sent) in due_messages(snapshot, receiver) {
                self.sent.retain(|id, _| !message.alerts.contains(id));
                self.sent.extend(sent);
                self.messages.push(message);
            }
        }
        self.messages[before..].iter().map(|it| it.title.clone()).collect()
    }

    fn assert_quiet(&mut self, seconds: i64, conditions: &[Problem]) {
        assert_eq!(self.run(seconds, conditions), [""; 0]);
    }

    fn restart_after(&mut self, seconds: i64) {
        self.now.0 += seconds * 1000;
        self.watched_since = self.now;
    }
}

fn service(name: &str) -> Problem {
    Problem::new(
        Rule::ServiceDown,
        format!("shop/{name}"),
        Owner::Project("shop".to_owned()),
        format!("{name} is down"),
    )
}

fn host(name: &str) -> Problem {
    Problem::new(
        Rule::HostOffline,
        name,
        Owner::Host(name.to_owned(), Labels::new()),
        format!("{name} is offline"),
    )
}

fn on_host(name: &str) -> Problem {
    Problem { cause: Some((Rule::HostOffline, "h1".to_owned())), ..service(name) }
}

fn agents_gone(count: u64, since: RunningTime) -> Problem {
    Problem {
        count,
        since: Some(since),
        ..Problem::new(Rule::AgentsGone, "all", Owner::Agents(Labels::new()), "")
    }
}

fn shop_scope() -> Option<Scope> {
    Scope::parse(&["shop".to_owned()], &[], &[], &[]).ok()
}

#[test]
fn a_problem_that_keeps_returning_is_one_alert_and_one_crash_is_none() {
    let mut sim = Sim::new();
    sim.assert_quiet(10, &[service("web")]);
    sim.assert_quiet(3_600, &[]);
    assert_eq!(sim.alerts, []);
    let titles: Vec<_> =
        (0..50).flat_map(|_| [sim.run(20, &[service("web")]), sim.run(40, &[])].concat()).collect();
    assert_eq!(titles, ["[CRITICAL] Service down: shop/web"]);
    assert_eq!(sim.run(3_600, &[]), ["[RESOLVED] Service down: shop/web"]);
    assert_eq!(sim.run(3_600, &[service("web")]), ["[CRITICAL] Service down: shop/web"]);
}

#[test]
fn separate_short_gaps_do_not_add_up_to_an_alert() {
    for (down, up) in [(20, 120), (10, 60), (50, 290)] {
        let mut sim = Sim::new();
        for _ in 0..50 {
            sim.assert_quiet(down, &[service("web")]);
            sim.assert_quiet(up, &[]);
        }
    }
}

#[test]
fn frequent_suppression_hides_neither_a_problem_nor_its_end() {
    let (mut sim, backup) = (Sim::new(), [Problem::unknown(Rule::ServiceDown, "shop/web")]);
    let mut between_backups = |problems: &[Problem]| -> Vec<String> {
        (0..20).flat_map(|_| [sim.run(30, problems), sim.run(30, &backup)].concat()).collect()
    };
    assert_eq!(between_backups(&[service("web")]), ["[CRITICAL] Service down: shop/web"]);
    assert_eq!(between_backups(&[]), ["[RESOLVED] Service down: shop/web"]);
    assert_eq!(between_backups(&[service("web")]), ["[CRITICAL] Service down: shop/web"]);
}

#[test]
fn a_cause_younger_than_its_delay_inhibits_its_effects() {
    let mut sim = Sim::new();
    let outage = [Problem { since: Some(sim.now), ..host("h1") }, on_host("web")];
    assert_eq!(sim.run(3_600, &outage), ["[CRITICAL] Host offline: h1"]);
}

#[test]
fn a_message_lists_the_effects_of_its_effects() {
    let (mut sim, cause) = (Sim::new(), Some((Rule::ServiceDown, "shop/db".to_owned())));
    let outage = [Problem { cause, ..service("web") }, on_host("db"), host("h1")];
    assert_eq!(sim.run(3_600, &outage), ["[CRITICAL] Host offline: h1"]);
    assert_eq!(sim.messages[0].lines, ["h1 is offline", "db is down", "web is down"]);
}

#[test]
fn downtime_and_unknown_subjects_neither_fire_nor_resolve() {
    let (mut sim, unknown) = (Sim::new(), [Problem::unknown(Rule::HostOffline, "h1")]);
    sim.assert_quiet(3_600, &unknown);
    sim.assert_quiet(20, &[host("h1")]);
    sim.restart_after(3_600);
    sim.assert_quiet(110, &[host("h1")]);
    assert_eq!(sim.run(60, &[host("h1")]).len(), 1);
    sim.assert_quiet(20, &[]);
    sim.restart_after(3_600);
    sim.assert_quiet(50, &[]);
    sim.assert_quiet(3_600, &unknown);
    sim.assert_quiet(3_600, &[host("h1")]);
    assert_eq!(sim.alerts.iter().map(Alert::state).collect::<Vec<_>>(), [State::Firing]);
}

#[test]
fn a_host_and_its_services_are_one_message() {
    let (mut sim, outage) = (Sim::new(), [host("h1"), on_host("web"), on_host("db")]);
    assert_eq!(sim.run(3_600, &outage), ["[CRITICAL] Host offline: h1"]);
    assert_eq!(sim.messages[0].lines, ["h1 is offline", "db is down", "web is down"]);
    sim.assert_quiet(30, &[service("web"), service("db")]);
    // Only the service that does not come back gets its own message.
    assert_eq!(
        sim.run(3_600, &[service("db")]),
        ["[CRITICAL] Service down: shop/db", "[RESOLVED] Host offline: h1"]
    );

    let mut sim = Sim { route: Route { scope: shop_scope(), ..ROUTE_ALL }, ..Sim::new() };
    assert_eq!(sim.run(3_600, &outage), ["[CRITICAL] Service down: shop/db and 1 more"]);
}

#[test]
fn agents_are_one_message_until_ten_times_as_many_are_affected() {
    let mut sim = Sim::new();
    for _ in 0..100 {
        sim.assert_quiet(60, &[agents_gone(3, sim.now)]);
    }
    let since = sim.now;
    sim.assert_quiet(590, &[agents_gone(500, since)]);
    assert_eq!(sim.run(60, &[agents_gone(500, since)]).len(), 1);
    sim.assert_quiet(3_600, &[agents_gone(4_999, since)]);
    assert_eq!(sim.run(3_600, &[agents_gone(5_000, since)]).len(), 1);
}

#[test]
fn an_incident_resolves_with_the_last_of_its_alerts() {
    let hosts: Vec<_> = (10..40).map(|it| host(&format!("h{it}"))).collect();
    let mut sim = Sim { tracks_incidents: true, ..Sim::new() };
    assert_eq!(sim.run(600, &hosts), ["[CRITICAL] Host offline: h10 and 29 more"]);
    assert_eq!(sim.messages[0].lines[19..], ["h29 is offline", "And 10 more."]);
    sim.assert_quiet(600, &hosts[29..]);
    assert_eq!(sim.run(600, &[]).len(), 1);
    assert!(
        sim.messages[1].resolved && sim.messages[1].thread == sim.messages[0].thread && sim.sent.is_empty()
    );
}

#[test]
fn a_silence_delays_what_still_fires_and_stays_in_its_scope() {
    let silence = Silence { scope: shop_scope(), until: RunningTime(3_600_000), ..Silence::default() };
    let mut sim = Sim { silences: vec![silence], ..Sim::new() };
    assert_eq!(sim.run(600, &[service("web"), service("db"), host("h1")]), ["[CRITICAL] Host offline: h1"]);
    sim.assert_quiet(2_990, &[service("web"), host("h1")]);
    assert_eq!(sim.run(600, &[service("web"), host("h1")]), ["[CRITICAL] Service down: shop/web"]);
}

#[test]
fn a_final_star_in_a_silence_matches_any_ending() {
    let silences = |project: Option<&str>, subject: Option<&str>| {
        let (project, subject) = (project.map(str::to_owned), subject.map(str::to_owned));
        let silence = Silence { project, subject, until: RunningTime(1), ..Silence::default() };
        [service("web"), host("h1")].map(|condition| silence.matches(&condition, RunningTime(0)))
    };
    assert_eq!(silences(Some("sh*"), None), [true, false]);
    assert_eq!(silences(Some("sh"), None), [false, false]);
    assert_eq!(silences(Some("pay*"), None), [false, false]);
    assert_eq!(silences(None, Some("h*")), [false, true]);
}

#[test]
fn a_teams_silence_of_a_shared_host_hides_nothing_from_another_team() {
    let team = |project: &str| Scope::parse(&[project.to_owned()], &["*".to_owned()], &[], &[]).ok();
    let titles = |silenced_in, receiver| {
        let silence = Silence { scope: silenced_in, until: RunningTime(3_600_000), ..Silence::default() };
        let route = Route { scope: receiver, ..ROUTE_ALL };
        Sim { silences: vec![silence], route, ..Sim::new() }.run(600, &[host("h1"), on_host("web")])
    };
    assert_eq!(titles(team("blog"), None), ["[CRITICAL] Service down: shop/web"]);
    assert_eq!(titles(team("blog"), team("shop")), ["[CRITICAL] Host offline: h1"]);
    assert_eq!(titles(team("shop"), team("shop")), [""; 0]);
    assert_eq!(titles(None, team("shop")), [""; 0]);
}

#[test]
fn a_route_has_a_lowest_severity_and_a_disabled_rule_ends_its_alerts() {
    let mut sim = Sim { route: Route { min_severity: Severity::Critical, ..ROUTE_ALL }, ..Sim::new() };
    let conditions = [agents_gone(1, sim.now), service("web")];
    assert_eq!(sim.run(3_600, &conditions), ["[CRITICAL] Service down: shop/web"]);
    sim.rules.0.insert(Rule::ServiceDown, RuleSettings { disabled: true, ..RuleSettings::default() });
    assert_eq!(sim.run(3_600, &conditions), ["[RESOLVED] Service down: shop/web"]);
    assert_eq!(sim.messages[1].lines, ["Was: web is down The rule was disabled."]);
}
