//! The outbox of channels: its limit, pauses and the state of failure.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use model::alert::Rule;
use model::alert::channel::{Channel, ChannelSettings, Namespace};
use model::alert::event::Event;
use model::alert::notify::Message;
use store::SealedSecret;
use store::channels::Destination;
use store::outbox::Delivery;

use super::fixture::{NOW, entry, open};

const KEY: &str = "channel/ops";

#[tokio::test]
async fn a_full_outbox_drops_no_alert_and_takes_more_once_it_drains() {
    let fixture = open().await;
    let store = &fixture.store;
    let channel = Channel {
        namespace: Namespace::Channel,
        name: "ops".to_owned(),
        destination: String::new(),
        settings: ChannelSettings::webhook([]),
        created_by: String::new(),
        created_at: NOW,
        failure: None,
    };
    let sealed = SealedSecret { key_id: "key".into(), ciphertext: vec![1] };
    assert!(store.create_channel(channel.clone(), sealed.clone(), entry()).await.unwrap());
    let message = Message { rule: Some(Rule::ServiceDown), alerts: vec![1], ..Message::default() };
    let queue =
        async || store.queue_message(KEY.to_owned(), (message.clone(), BTreeMap::new()), NOW).await.unwrap();
    for _ in 0..20 {
        assert!(!join_all((0..50).map(|_| queue())).await.contains(&false));
    }
    assert!(!queue().await);
    store.raise_event(Event::deployment_failed("1", "shop", "", "", true), NOW).await.unwrap();
    let due = store.due_deliveries(KEY.to_owned(), NOW).await.unwrap();
    assert_eq!((due.len(), due[0].number, &*due[1_000].event), (1_001, 1, "deployment.failed"));

    let later = NOW.after(Duration::from_secs(30));
    let failed = Delivery { attempted_at: Some(NOW), error: Some("HTTP 429".to_owned()), ..due[0].clone() };
    assert!(store.record_attempt(failed, Some(later)).await.unwrap());
    assert_eq!(store.due_channels(NOW).await.unwrap(), [""; 0]);
    assert_eq!(store.due_channels(later).await.unwrap(), [KEY]);
    let is_failing = async || store.channels().await.unwrap()[0].failure.is_some();
    let destination = Destination { sealed, has_new_recipients: true };
    assert!(store.change_channel(channel, Some(destination), entry()).await.unwrap());
    assert_eq!((is_failing().await, store.due_channels(NOW).await.unwrap().len()), (true, 1));

    store.record_attempt(Delivery { due_at: None, ..due[0].clone() }, None).await.unwrap();
    store.record_success(KEY.to_owned(), NOW).await.unwrap();
    assert!(!is_failing().await && queue().await);
    assert_eq!(store.backlog(KEY.to_owned()).await.unwrap().pending, 1_001);
}
