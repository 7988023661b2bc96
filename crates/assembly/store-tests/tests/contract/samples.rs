//! Samples: expiry, saving and the limits per agent.

use fleet_store::samples::{MAX_SAMPLES, Sample};
use model::RunningTime;

use super::fixture::{NOW, entry, open, uid};

const EXPIRY: RunningTime = RunningTime(NOW.0 + 1000);

fn sample(number: i64) -> (Sample, Vec<u8>) {
    let row = Sample {
        id: number.to_string(),
        pipeline: "logs".into(),
        receivers: vec!["otlp".into(), "filelog".into()],
        records: 1,
        bytes: 2,
        duration_ms: 3,
        taken_by: "ada".into(),
        taken_at: RunningTime(NOW.0 + number),
        expires_at: Some(EXPIRY),
    };
    (row, vec![0, 255])
}

#[tokio::test]
async fn only_a_saved_sample_outlives_its_expiry_and_newer_samples() {
    let fixture = open().await;
    let store = &fixture.store;
    assert!(!store.add_samples(uid(1), vec![sample(0)]).await.unwrap());
    fixture.enrol(1, &[]).await;
    fixture.enrol(2, &[]).await;
    assert!(store.add_samples(uid(1), vec![sample(0), sample(1)]).await.unwrap());
    assert_eq!(store.sample(uid(1), "1".into(), NOW).await.unwrap(), Some(sample(1)));
    assert_eq!(store.sample(uid(2), "1".into(), NOW).await.unwrap(), None);
    assert!(store.set_sample_expiry(uid(1), "0".into(), None, entry()).await.unwrap());
    store.add_samples(uid(1), (2..2 + MAX_SAMPLES).map(sample).collect()).await.unwrap();
    store.add_samples(uid(2), vec![sample(100)]).await.unwrap();
    assert_eq!(store.sampled_agents().await.unwrap(), [uid(2), uid(1)]);

    let ids =
        async |now| Vec::from_iter(store.samples(uid(1), now).await.unwrap().into_iter().map(|it| it.id));
    let newest_and_saved = (2..2 + MAX_SAMPLES).rev().chain([0]);
    assert_eq!(ids(NOW).await, Vec::from_iter(newest_and_saved.map(|id| id.to_string())));
    assert_eq!(ids(EXPIRY).await, ["0"]);
    store.expire_samples(EXPIRY).await.unwrap();
    assert_eq!(ids(NOW).await, ["0"]);
    assert_eq!(store.sampled_agents().await.unwrap(), [uid(1)]);
}
