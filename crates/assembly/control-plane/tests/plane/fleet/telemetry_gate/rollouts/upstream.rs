//! Collectors under the upstream supervisor, with no profile for their own metrics and with default timers.

use std::net::SocketAddr;

use super::*;

/// Keeps the last own-metrics offer, and reports no status for it.
pub(super) struct Supervisor {
    credential: Option<String>,
    /// Seconds between exports.
    interval: u64,
}

impl Supervisor {
    pub(super) fn receive(&mut self, offer: wire::ConnectionSettingsOffers) {
        self.credential = offer.own_metrics.unwrap().headers.map(|mut set| set.headers.remove(0).value);
    }

    pub(super) async fn upload(&self, address: SocketAddr, export: &[u8], uptime: u64) {
        let Some(credential) = self.credential.as_deref().filter(|_| uptime.is_multiple_of(self.interval))
        else {
            return;
        };
        let headers = [("authorization", credential), ("content-type", "application/x-protobuf")];
        let response =
            Connection::to(address).await.request("POST /v1/opamp/metrics", &headers, export).await;
        assert_eq!(response.status, 200);
    }
}

impl Fleet {
    /// Starts the first rollout, of a revision with this comment.
    async fn upstream(comment: &str, bits: &[Bit], interval: u64) -> Self {
        simulate();
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(dir.path()).await;
        let operator = first_admin(&server).await;
        let mut collectors = Vec::new();
        for number in 1..=2 {
            let upstream = Some(Supervisor { credential: None, interval });
            collectors
                .push(Collector { upstream, ..Collector::new(poller(&server, number, bits).await, "") });
        }
        let clock = tokio::time::interval(Duration::from_secs(1));
        let fleet = Self { _server: (server, dir), operator, collectors, clock, second: 0 };
        config(&fleet.operator, &format!("{COLLECTOR}# {comment}\n")).await;
        fleet.operator.call_ok("POST", "/assignments", json!({ "config": "web", "selector": "" })).await;
        fleet
    }

    fn asked(&self) -> usize {
        self.collectors.iter().flat_map(|it| &it.upstream).filter(|it| it.credential.is_some()).count()
    }
}

async fn assert_first_rollout_stops(interval: u64) {
    let mut fleet = Fleet::upstream("closed port", &[Bit::ReportsOwnMetrics], interval).await;
    assert_rolled_back(&fleet.until_ended().await, "an exporter queues data and sends none");
    assert_eq!(fleet.asked(), 1, "only the Collector that was restarted anyway");
}

#[tokio::test]
async fn a_closed_port_stops_the_first_rollout() {
    assert_first_rollout_stops(10).await;
}

#[tokio::test]
async fn a_good_revision_is_checked_and_a_closed_port_in_the_next_is_rolled_back() {
    let mut fleet = Fleet::upstream("good", &[Bit::ReportsOwnMetrics], 10).await;
    let done = fleet.until_ended().await;
    assert!(done["gates"]["telemetry"] == 2 && done["conditions"][0]["health"] == "healthy", "{done}");
    revise(&fleet.operator, &format!("{}# closed port\n", COLLECTOR.replace("endpoint: a", "endpoint: b")))
        .await;
    fleet.operator.call_ok("POST", "/assignments/1/revision", json!({ "revision": 2 })).await;
    assert_rolled_back(&fleet.until_ended().await, "an exporter queues data and sends none");
    assert!(fleet.collectors.iter().all(|collector| collector.runs.contains("good")));
}

async fn assert_not_checked(bits: &[Bit]) {
    let done = Fleet::upstream("closed port", bits, u64::MAX).await.until_ended().await;
    let worst = &done["conditions"][0];
    assert!(done["settled_revision"] == 1 && done["gates"]["telemetry"] == 0, "{done}");
    assert!(worst["reason"] == "not_checked" && worst["health"] == "unknown", "{done}");
}

#[tokio::test]
async fn collectors_that_cannot_report_metrics_finish_a_rollout_that_was_not_checked() {
    assert_not_checked(&[]).await;
}

#[tokio::test]
async fn a_collector_that_already_runs_its_revision_is_not_restarted_for_its_metrics() {
    let mut fleet = Fleet::upstream("good", &[], 10).await;
    fleet.until_ended().await;
    for collector in &mut fleet.collectors {
        collector.agent.state.capabilities |= Bit::ReportsOwnMetrics as u64;
    }
    fleet.run_for(5).await;
    assert_eq!(fleet.asked(), 0);
}

mod full {
    use super::*;

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn a_closed_port_stops_it_also_with_one_report_a_minute() {
        assert_first_rollout_stops(60).await;
    }

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn collectors_whose_metrics_never_arrive_finish_a_rollout_that_was_not_checked() {
        assert_not_checked(&[Bit::ReportsOwnMetrics]).await;
    }
}
