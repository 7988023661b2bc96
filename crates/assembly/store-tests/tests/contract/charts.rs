//! The stored history of charts.

use super::fixture::open;
use model::WallTime;

#[tokio::test]
async fn a_batch_deletes_its_own_charts_expired_and_future_batches() {
    let fixture = open().await;
    for (chart, at) in [("a", 10), ("b", 10), ("a", 20), ("a", 35), ("a", 30)] {
        fixture.store.add_chart_batch(chart, WallTime(at - 15)..WallTime(at), at.to_string()).await.unwrap();
    }
    assert_eq!(fixture.store.chart_batches("a").await.unwrap(), ["20", "30"]);
    assert_eq!(fixture.store.chart_batches("b").await.unwrap(), ["10"]);
}
