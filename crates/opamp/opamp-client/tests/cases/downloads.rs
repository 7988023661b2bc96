//! Package downloads: resuming, progress, cancellation, redirects and limits.

use std::fs;

use testkit::{Peer, until};

use crate::package_support::*;

/// Sends the first four of ten bytes and waits for the progress report.
async fn start_partial_download(agent: &mut Installer, head: &str) -> Peer {
    agent.offer("1", b"0123456789").await;
    let (mut peer, _) = next_request(&agent.files).await;
    peer.write(format!("HTTP/1.1 200 OK\r\ncontent-length: 10\r\n\r\n{head}").as_bytes()).await;
    agent
        .status(|status| {
            status
                .download_details
                .is_some_and(|it| it.download_percent == 40.0 && it.download_bytes_per_second > 0.0)
        })
        .await;
    peer
}

async fn resume(agent: &Installer) {
    let (mut peer, request) = next_request(&agent.files).await;
    assert_eq!(request.header("range"), Some("bytes=4-"));
    peer.respond(206, &[("content-range", "bytes 4-9/10")], b"456789").await;
}

#[tokio::test]
async fn dl_20_a_download_reports_progress_and_resumes_with_or_without_range_support() {
    for ranges in [true, false] {
        let directory = tempfile::tempdir().unwrap();
        let mut agent = Installer::start(packages(directory.path())).await;
        drop(start_partial_download(&mut agent, "0123").await);
        next_request(&agent.files).await.0.respond(503, &[], b"").await;
        if ranges {
            resume(&agent).await
        } else {
            agent.serve(b"0123456789").await
        }
        assert_eq!(agent.result().await, "");
        assert_eq!(fs::read(directory.path().join("app/current/app")).unwrap(), b"0123456789");
    }
}

#[tokio::test]
async fn a_download_resumes_after_a_restart_and_starts_over_if_the_partial_file_is_damaged() {
    let directory = tempfile::tempdir().unwrap();
    let mut agent = Installer::start(packages(directory.path())).await;
    let _stalled = start_partial_download(&mut agent, "XXXX").await;
    let partial = fs::read_dir(directory.path().join("_downloads")).unwrap().next().unwrap().unwrap();
    until("the bytes are written", || partial.metadata().unwrap().len() == 4).await;
    agent.stop().await;
    let mut agent = Installer::start(packages(directory.path())).await;
    agent.offer("1", b"0123456789").await;
    resume(&agent).await;
    agent.serve(b"0123456789").await;
    assert_eq!(agent.result().await, "");
}

#[tokio::test]
async fn c8_a_newer_offer_cancels_a_stalled_download() {
    let directory = tempfile::tempdir().unwrap();
    let mut agent = Installer::start(packages(directory.path())).await;
    let mut stalled = start_partial_download(&mut agent, "0123").await;
    assert_eq!(agent.install("2", b"two").await, "");
    assert!(stalled.wait_for_close().await);
    assert_eq!(fs::read_dir(directory.path().join("_downloads")).unwrap().count(), 0);
}

#[tokio::test]
async fn c9_download_and_opamp_headers_each_stay_with_their_origin() {
    let directory = tempfile::tempdir().unwrap();
    let mut agent = Installer::start(packages(directory.path())).await;
    agent.offer("1", b"one").await;
    let (mut peer, request) = next_request(&agent.files).await;
    assert!(request.line.starts_with("GET "));
    assert_eq!((request.header("x-token"), request.header("authorization")), (Some("file"), None));
    peer.respond(302, &[("location", &agent.opamp.url("http"))], b"").await;
    let (mut peer, request) = next_request(&agent.opamp).await;
    assert_eq!((request.header("x-token"), request.header("authorization")), (None, Some("Bearer opamp")));
    peer.respond(302, &[("location", &agent.files.url_for("http", "localhost"))], b"").await;
    assert!(agent.result().await.contains("allow list"));
}

#[tokio::test]
async fn a_download_fails_when_it_is_too_large_or_never_answered() {
    let directory = tempfile::tempdir().unwrap();
    let mut agent = Installer::start(packages(directory.path())).await;
    for (version, rest) in
        [("1", "content-length: 200001\r\n\r\n".to_owned()), ("2", format!("\r\n{}", "x".repeat(200_001)))]
    {
        agent.offer(version, version.as_bytes()).await;
        let (mut peer, _) = next_request(&agent.files).await;
        peer.write(format!("HTTP/1.1 200 OK\r\n{rest}").as_bytes()).await;
        assert!(agent.result().await.contains("limit of 200000 bytes"));
    }
    agent.stop().await;
    let mut limits = limits();
    limits.stall_timeout = std::time::Duration::from_millis(10);
    let mut agent = Installer::start(packages(directory.path()).limits(limits)).await;
    agent.offer("3", b"").await;
    assert!(agent.result().await.contains("timed out"));
}
