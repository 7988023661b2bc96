//! Kills the host and the server before each step of a backup and of a prune.

use serde_json::Value;
use testkit::until_async;

use super::site::{BUCKET, Site, id_of};

/// Lets the armed work run. If it trips, kills both sides, and checks that `listed` restore then and after a restart.
/// Returns whether it tripped.
async fn survives(site: &mut Site, listed: &[Value]) -> bool {
    until_async("the tripwire or the end", async || site.tripwire.has_tripped() || site.is_idle().await)
        .await;
    if !site.tripwire.has_tripped() && !site.tripwire.disarm() {
        return false;
    }
    site.kill().await;
    site.tripwire.disarm();
    for backup in listed {
        site.assert_restores(backup).await;
    }
    site.restart().await;
    site.until_idle().await;
    for backup in listed {
        site.until_state(id_of(backup), "succeeded").await;
        site.assert_restores(backup).await;
    }
    true
}

mod full {
    use super::*;

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn a_kill_at_each_step_of_a_prune_harms_no_listed_backup() {
        const TEMPORARY: usize = 200_000;
        let mut site = Site::start(BUCKET).await;
        site.write("first", 1_000);
        let first = site.back_up().await;
        let mut listed = vec![first.clone()];
        let mut steps = 0;
        loop {
            // One pack gets both files, so the prune must copy the one that stays.
            let temporary = format!("temporary-{steps}");
            site.write(&temporary, TEMPORARY);
            site.write(&format!("kept-{steps}"), 1_000);
            let expired = site.back_up().await;
            site.remove(&temporary);
            listed.truncate(2);
            listed.push(site.back_up().await);
            site.tripwire.arm(steps);
            site.purge(&expired).await;
            let was_killed = survives(&mut site, &listed).await;
            let stored: usize = site.objects(&first).values().map(bytes::Bytes::len).sum();
            assert!(stored < TEMPORARY, "the prune is finished after a restart: {stored} bytes");
            if !was_killed {
                break;
            }
            steps += 1;
        }
        // The backup's file and its snapshot go, a pack and an index come, and an index and two packs go.
        assert!(steps >= 7, "{steps}");
        assert_eq!(site.back_up().await["repository"], first["repository"], "a kill is no damage");
        for backup in site.list().await {
            site.assert_restores(&backup).await;
        }
    }

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn a_kill_at_each_step_of_a_backup_harms_no_listed_backup() {
        let mut site = Site::start(BUCKET).await;
        site.write("first", 20_000);
        let mut listed = vec![site.back_up().await];
        let mut steps = 0;
        loop {
            site.write(&format!("upload-{steps}"), 20_000);
            let started = site.begin().await;
            site.tripwire.arm(steps);
            match site.send(&started).await {
                Ok(outcome) if site.tripwire.allows_step() => site.agent.report(&started.task, outcome),
                sent => assert!(site.tripwire.has_tripped(), "{sent:?}"),
            }
            let was_killed = survives(&mut site, &listed).await;
            let backup = site.operator.call_ok("GET", &format!("/backups/{}", started.id), Value::Null).await;
            if backup["state"] == "succeeded" {
                site.assert_restores(&backup).await;
                assert_eq!(backup["repository"], listed[0]["repository"], "a kill is no damage");
                listed.push(backup);
            }
            if !was_killed {
                break;
            }
            steps += 1;
        }
        // The host sends two packs, an index and a snapshot, and reports. The server sends those and the backup's file.
        assert!(steps >= 10, "{steps}");
        assert!(listed.len() >= 6, "an upload goes on after a restart");
        let snapshots =
            site.objects(&listed[0]).into_keys().filter(|path| path.starts_with("snapshots/")).count();
        assert_eq!(snapshots, listed.len(), "those of failed backups are gone");
    }
}
