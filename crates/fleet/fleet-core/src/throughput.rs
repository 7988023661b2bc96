//! The fleet's throughput over time. The leader samples the sum over all servers' agents.

use opamp_server::Server;
use server_base::charts::{INTERVAL, TOTAL};
use server_base::tasks::every;

use crate::opamp::Endpoint;
use crate::peers::route;
use crate::telemetry::{Rates, total};

/// The sum over this server's agents.
pub(crate) async fn local(server: Server<Endpoint>) -> Option<Rates> {
    server_base::tasks::blocking(move || server.handler().configs.telemetry.rates()).await.ok()?
}

pub(crate) async fn sample(server: Server<Endpoint>) {
    let Endpoint { store, peers, configs, .. } = server.handler();
    let telemetry = &configs.telemetry;
    telemetry.chart.load(store).await;
    let mut ticks = every(INTERVAL);
    // A new fleet's chart starts with the first report. After a restart, the first report would be only part of the
    // sum.
    let is_new = telemetry.chart.points(TOTAL, |_, _| ()).is_empty();
    ticks.reset();
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            () = telemetry.first_report.notified(), if is_new => {}
        }
        // A partial sum would look like a drop in traffic, so a server that does not respond leaves a gap.
        let Ok(mut all) = peers.call_all(route::THROUGHPUT, &()).await else { continue };
        all.push(local(server.clone()).await);
        let sum = total(all.into_iter().flatten());
        telemetry.chart.sample(store, sum.map(|sum| (TOTAL.to_owned(), sum))).await;
    }
}
