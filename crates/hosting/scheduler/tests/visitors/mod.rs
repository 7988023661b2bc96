//! Deployments that are judged by what visitors and probes get.

use std::time::Duration;

use host_proto::desired::Domain;
use host_proto::probe::ProbeOutcome;
use hosting_model::hosting::DeploymentState::{Done, Failed, RolledBack, Running};
use hosting_model::hosting::Phase;
use hosting_model::service::{Condition, Order};
use scheduler::traffic::probes::ProjectDomains;
use scheduler::verdict::{Evidence, Probing, Verdict};

use crate::world::site::{DOMAIN, Site};
use crate::world::{SpecBuilder, spec};

/// Seconds in which a deployment and its watch end.
const WHOLE_WATCH: u32 = 480;

fn web(image: &str) -> SpecBuilder {
    let domain = Domain { name: DOMAIN.to_owned(), ..Domain::default() };
    spec(image).with_health_check().with(|spec| spec.domains.push(domain))
}

/// A site that has served for ten minutes.
fn established(services: &[(&str, SpecBuilder)], requests_per_second: f64) -> Site {
    let mut site = Site::new(1);
    site.requests_per_second = requests_per_second;
    site.sim.deploy(services);
    site.run_for(600);
    site
}

#[test]
fn a_release_that_answers_500_to_everything_never_serves_whatever_the_traffic() {
    for order in [Order::StartFirst, Order::StopFirst] {
        for requests_per_second in [0.0, 0.01, 20.0] {
            let mut site = established(&[("web", web("web:1").order(order))], requests_per_second);
            site.broken_image = Some("web:2");
            site.sim.deploy(&[("web", web("web:2").order(order))]);
            site.run_for(WHOLE_WATCH);
            assert_eq!(site.sim.state(), RolledBack);
            assert_eq!(
                site.sim.reason(),
                "web: the probe of shop.test fails: port 80 answers with 500, against 200 before"
            );
            assert_eq!(site.sim.images("web"), ["web:1"]);
            assert_eq!(site.failed_requests, 0);
        }
    }
}

#[test]
fn a_first_deployment_that_answers_500_keeps_running_and_has_failed_until_a_good_one() {
    let published = |image| spec(image).port(8080, 80);
    for service in [web as fn(&'static str) -> SpecBuilder, published] {
        let mut site = Site::new(1);
        for image in ["web:1", "web:2"] {
            site.error_rate = 1.0;
            site.sim.deploy(&[("web", service(image))]);
            site.run_for(90);
            assert_eq!((site.sim.state(), site.sim.images("web")), (Failed, vec![image.to_owned()]));
            assert!(site.sim.reason().contains("port 80 answers with 500"), "{}", site.sim.reason());
            site.run_for(WHOLE_WATCH);
            assert_eq!(site.sim.state(), Failed);
        }
        site.error_rate = 0.0;
        site.sim.deploy(&[("web", service("web:3"))]);
        site.run_for(30);
        assert_eq!((site.sim.state(), site.sim.images("web")), (Done, vec!["web:3".to_owned()]));
    }
}

#[test]
fn a_first_deployment_may_start_slowly_or_have_no_public_page() {
    for (status, seconds, state) in [(503, 240, Running), (500, 40, Running), (404, 4, Done), (401, 4, Done)]
    {
        let mut site = Site::new(1);
        site.error_status = status;
        site.broken_image = Some("web:1");
        site.sim.deploy(&[("web", web("web:1"))]);
        site.run_for(seconds);
        assert_eq!(
            site.sim.snapshot.deployment.as_ref().map_or_else(|| site.sim.state(), |it| it.state),
            state
        );
        site.broken_image = None;
        site.run_for(30);
        assert_eq!(site.sim.state(), Done, "{status}");
    }
}

#[test]
fn a_first_deployment_that_only_needed_setting_up_is_done_once_it_answers() {
    let mut site = Site::new(1);
    site.broken_image = Some("web:1");
    site.sim.deploy(&[("web", web("web:1"))]);
    site.run_for(WHOLE_WATCH);
    assert_eq!(site.sim.state(), Failed);
    site.broken_image = None;
    site.run_for(60);
    assert_eq!(site.sim.state(), Done);
}

#[test]
fn a_fifth_of_errors_is_rolled_back_although_the_release_before_served_only_seconds() {
    let mut site = established(&[("web", web("web:1"))], 5.0);
    site.has_static_home_page = true;
    for image in ["web:2", "web:3"] {
        site.sim.deploy(&[("web", web(image))]);
        while site.sim.is_deploying() {
            site.run_for(1);
        }
    }
    site.error_rate = 0.2;
    site.run_for(240);
    assert_eq!((site.sim.state(), site.sim.images("web")), (RolledBack, vec!["web:2".to_owned()]));
}

#[test]
fn a_release_that_warms_up_gets_traffic_once_it_answers() {
    let mut site = established(&[("web", web("web:1"))], 5.0);
    site.broken_image = Some("web:2");
    site.sim.deploy(&[("web", web("web:2"))]);
    site.run_for(40);
    site.broken_image = None;
    site.run_for(WHOLE_WATCH);
    assert_eq!((site.sim.state(), site.failed_requests), (Done, 0));
}

#[test]
fn a_release_that_fails_its_visitors_but_not_the_probe_is_rolled_back() {
    for (requests_per_second, error_rate) in [(0.1, 1.0), (5.0, 0.2)] {
        let mut site = established(&[("web", web("web:1"))], requests_per_second);
        site.has_static_home_page = true;
        site.sim.deploy(&[("web", web("web:2"))]);
        site.run_for(10);
        site.error_rate = error_rate;
        site.run_for(240);
        assert_eq!(site.sim.state(), RolledBack, "{requests_per_second}");
        assert!(
            site.sim.reason().contains("requests for shop.test failed, against 0 of"),
            "{}",
            site.sim.reason()
        );
    }
}

#[test]
fn an_app_behind_an_unchanged_proxy_is_blamed_for_the_proxys_errors() {
    let services = |image| {
        [
            ("app", spec(image).with_health_check()),
            ("web", web("proxy:1").depends_on("app", Condition::Started)),
        ]
    };
    for (good_seconds, reason) in
        [(2, "app: behind web, the probe of shop.test fails"), (60, "after it was deployed, the probe")]
    {
        let mut site = established(&services("app:1"), 0.0);
        site.sim.deploy(&services("app:2"));
        site.run_for(good_seconds);
        site.error_rate = 1.0;
        site.run_for(180);
        assert!(site.sim.reason().contains(reason), "{}", site.sim.reason());
        assert_eq!(site.sim.images("app"), ["app:1"]);
    }
}

#[test]
fn behind_a_proxy_the_errors_of_an_older_release_excuse_no_later_one() {
    let services = |image| {
        let proxy = web("proxy:1").depends_on("app", Condition::Started);
        [("app", spec(image).with_health_check()), ("web", proxy)]
    };
    let mut site = established(&services("app:1"), 5.0);
    site.has_static_home_page = true;
    site.error_rate = 1.0;
    site.run_for(240);
    site.sim.deploy(&services("app:2"));
    site.error_rate = 0.0;
    site.run_for(180);
    site.sim.deploy(&services("app:3"));
    site.run_for(10);
    site.error_rate = 0.4;
    site.run_for(240);
    assert_eq!((site.sim.state(), site.sim.images("app")), (RolledBack, vec!["app:2".to_owned()]));
}

#[test]
fn a_proxy_that_reaches_only_the_old_replica_fails_the_deployment_before_it_is_done() {
    let services = |image| {
        [
            ("app", spec(image).with_health_check()),
            ("web", web("proxy:1").depends_on("app", Condition::Started)),
        ]
    };
    let mut site = established(&services("app:1"), 0.0);
    let old = site.sim.ids("app");
    site.sim.deploy(&services("app:2"));
    while site.sim.phase(&old[0]) == Phase::Serving {
        site.run_for(1);
    }
    site.error_rate = 1.0;
    site.run_for(180);
    assert!(
        site.sim.reason().starts_with("app: behind web, the probe of shop.test fails"),
        "{}",
        site.sim.reason()
    );
}

#[test]
fn an_app_with_data_is_not_done_while_its_proxy_fails() {
    let services = |image| {
        let app = spec(image).with_health_check().volume("data");
        [("app", app), ("web", web("proxy:1").depends_on("app", Condition::Started))]
    };
    for (image, outcome) in [("app:1", RolledBack), ("app:2", Failed)] {
        let mut site = established(&services("app:1"), 0.0);
        site.sim.deploy(&services("app:2"));
        site.sim.read_schema("app", Some("1"), Some(if outcome == Failed { "2" } else { "1" }));
        site.run_for(1);
        site.error_rate = 1.0;
        site.run_for(180);
        assert_eq!(site.sim.state(), outcome);
        assert!(
            site.sim.reason().starts_with("app: behind web, the probe of shop.test fails"),
            "{}",
            site.sim.reason()
        );
        assert_eq!(site.sim.images("app"), [image]);
    }
}

#[test]
fn a_release_that_is_kept_stays_failed_until_it_answers_again() {
    let mut site = established(&[("web", web("web:1"))], 0.0);
    site.sim.deploy(&[("web", web("web:2").with(|spec| spec.update.keeps_failed = true))]);
    site.run_for(60);
    site.broken_image = Some("web:2");
    site.run_for(1800);
    assert_eq!(site.sim.state(), Failed);
    site.broken_image = None;
    site.run_for(60);
    assert_eq!(site.sim.state(), Done);
}

#[test]
fn an_outage_of_the_database_blames_no_release() {
    let services = |image| {
        [("db", spec("db:1").with_health_check()), ("web", web(image).depends_on("db", Condition::Healthy))]
    };
    for seconds_into_deployment in [1, 5, 60] {
        let mut site = established(&services("web:1"), 5.0);
        site.sim.deploy(&services("web:2"));
        site.run_for(seconds_into_deployment);
        site.error_rate = 1.0;
        site.run_for(20);
        site.unhealthy_image = Some("db:1");
        site.run_for(150);
        site.unhealthy_image = None;
        site.run_for(10);
        site.error_rate = 0.0;
        site.run_for(WHOLE_WATCH);
        assert_eq!(site.sim.state(), Done, "{}", site.sim.reason());
    }
}

#[test]
fn with_a_database_outside_the_project_only_a_release_that_never_worked_is_blamed() {
    let services = |image| {
        let variable = ("DATABASE_URL".to_owned(), "postgres://app@pg.example.com/shop".to_owned());
        [("web", web(image).with(|spec| spec.container.env.extend([variable])))]
    };
    for (has_static_home_page, good_seconds, state) in
        [(false, 5, Done), (true, 90, Done), (true, 1, RolledBack)]
    {
        let mut site = established(&services("web:1"), 5.0);
        site.has_static_home_page = has_static_home_page;
        site.sim.deploy(&services("web:2"));
        site.run_for(good_seconds);
        site.error_rate = 1.0;
        site.run_for(WHOLE_WATCH);
        assert_eq!(site.sim.state(), state, "{good_seconds}: {}", site.sim.reason());
    }
}

#[test]
fn errors_from_before_roll_no_release_back_but_leave_it_failed() {
    for seconds_before in [0, 20, 120] {
        let mut site = established(&[("web", web("web:1"))], 5.0);
        site.error_rate = 1.0;
        site.run_for(seconds_before);
        site.sim.deploy(&[("web", web("web:2"))]);
        site.run_for(WHOLE_WATCH);
        assert_eq!(site.sim.images("web"), ["web:2"], "{seconds_before}: {}", site.sim.reason());
        assert_eq!(site.sim.state(), Failed, "{seconds_before}");
    }
}

/// Traffic that does not depend on the release.
#[derive(Debug, Clone, Copy)]
enum Load {
    /// At most one request a minute, of which up to a fifth fail.
    Idle,
    /// A 10 s burst every three minutes on average. One burst in three overloads the app.
    Bursty,
    /// Between 2 % and all of the requests fail, and that rate wanders by a third.
    Failing,
}

impl Load {
    /// Runs ten seconds. `level` is from 0 to 1, and the same for a site's whole life.
    fn run_period(self, site: &mut Site, level: f64) {
        match self {
            Self::Idle => {
                site.requests_per_second = level / 60.0;
                site.error_rate = (1.0 - level) / 5.0;
            }
            Self::Bursty => {
                let is_burst = site.random.u8(..18) == 0;
                site.requests_per_second = if is_burst { 30.0 } else { level };
                site.error_rate = if is_burst && site.random.u8(..3) == 0 { 0.4 } else { 0.002 };
            }
            Self::Failing => {
                site.requests_per_second = 2.0;
                site.error_rate = (0.02 + level) * (2.0 + 2.0 * site.random.f64()) / 3.0;
            }
        }
        site.run_for(10);
    }
}

#[test]
fn at_most_one_percent_of_good_deployments_roll_back() {
    let mut blamed = Vec::new();
    for (seed, load) in (0..1000).zip([Load::Idle, Load::Bursty, Load::Failing].into_iter().cycle()) {
        let mut site = Site::new(seed);
        let level = site.random.f64();
        site.sim.deploy(&[("web", web("web:1"))]);
        // Shifts the periods against the hosts' reports.
        let offset = site.random.u32(..10);
        site.run_for(offset);
        for _ in 0..site.random.u32(6..60) {
            load.run_period(&mut site, level);
        }
        site.sim.deploy(&[("web", web("web:2"))]);
        for _ in 0..WHOLE_WATCH / 10 {
            load.run_period(&mut site, level);
        }
        // A site that hardly answers at all is not done, but keeps its release.
        let may_fail = matches!(load, Load::Failing) && level > 0.9;
        let has_ended_well = site.sim.state() == Done || (may_fail && site.sim.state() == Failed);
        if !has_ended_well || site.sim.images("web") != ["web:2"] {
            blamed.push((seed, load, site.sim.reason()));
        }
    }
    assert!(blamed.len() <= 10, "{blamed:#?}");
}

#[test]
fn a_closed_port_is_awaited_until_the_replicas_deadline() {
    let snapshot = established(&[("web", web("web:1"))], 0.0).sim.snapshot;
    let mut replica = snapshot.replicas[0].clone();
    let domains = ProjectDomains { project: &snapshot, manual: &[], rules: &[] };
    let probing = Probing { domains, hosts: [&snapshot.replicas[0].host_id].into() };
    let [soon, late] = [5, 3600].map(|seconds| Evidence {
        probing: Some(&probing),
        ..Evidence::of(&snapshot, replica.state_since().after(Duration::from_secs(seconds)))
    });
    assert_eq!(soon.replica(&snapshot.replicas[0]), Verdict::Works);
    let result = &mut replica.report.as_mut().unwrap().probes[0];
    (result.outcome, result.status) = (ProbeOutcome::Refused, None);
    assert!(matches!(soon.replica(&replica), Verdict::Unknown(_)));
    assert!(matches!(late.replica(&replica), Verdict::Broken(_)));
}

#[test]
fn the_errors_of_a_later_release_are_not_charged_to_the_deployment_before() {
    let mut site = established(&[("web", web("web:1"))], 5.0);
    site.has_static_home_page = true;
    site.sim.deploy(&[("web", web("web:2"))]);
    site.run_for(40);
    let good = site.sim.last_deployment.clone().unwrap();
    site.broken_image = Some("web:3");
    site.sim.deploy(&[("web", web("web:3"))]);
    let rolls_back = (0..WHOLE_WATCH).any(|_| {
        site.run_for(1);
        site.sim.state() == RolledBack
    });
    assert!(rolls_back, "a quiet baseline must not excuse a release");
    site.sim.last_deployment = Some(good);
    site.run_for(WHOLE_WATCH);
    assert_eq!(site.sim.state(), Done, "{}", site.sim.reason());
}

#[test]
fn a_release_that_hangs_from_its_first_minutes_on_is_rolled_back_but_a_later_hang_only_alerts() {
    for (good_seconds, state) in [(20, RolledBack), (180, Done)] {
        let mut site = established(&[("web", web("web:1"))], 0.0);
        site.sim.deploy(&[("web", web("web:2"))]);
        site.run_for(good_seconds);
        site.hanging_image = Some("web:2");
        site.run_for(WHOLE_WATCH);
        assert_eq!(site.sim.state(), state, "{good_seconds}");
    }
}
