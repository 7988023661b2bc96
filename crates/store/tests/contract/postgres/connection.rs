//! Connecting and reconnecting: outages, several hosts, passwords and TLS.

use store::{AuditQuery, StoreError};
use testkit::{Authority, Postgres, soon};

use super::{chain, try_open};
use crate::world::{entry, join};

#[tokio::test]
async fn calls_fail_while_the_database_is_down_and_nothing_acknowledged_is_lost() {
    let postgres = Postgres::start();
    let store = join(&postgres.url()).await.store;
    let count = async || store.audit_count(AuditQuery::default()).await;
    soon("the listener connects", store.notified()).await;
    let before = count().await.unwrap();
    store.renew_lease("a:1").await.unwrap();

    postgres.restart();
    store.record_action(entry()).await.unwrap();
    store.renew_lease("a:1").await.unwrap();
    for _ in 0..6 {
        assert_eq!(count().await.unwrap(), before + 1);
    }
    soon("the listener reconnects", store.notified()).await;

    postgres.stop();
    for error in [store.record_action(entry()).await.unwrap_err(), count().await.unwrap_err()] {
        assert!(matches!(error, StoreError::Unavailable(_)) && error.is_retryable(), "{error:?}");
    }
    postgres.resume();
    testkit::until_async("a write succeeds", async || store.record_action(entry()).await.is_ok()).await;
    testkit::until_async("a read succeeds", async || count().await.is_ok_and(|n| n == before + 2)).await;
}

#[test]
fn sockets_host_lists_and_passwords_work() {
    let postgres = Postgres::start();
    postgres.psql("CREATE USER app PASSWORD 'p@ss/word'; CREATE DATABASE app OWNER app");
    let as_app = |password: &str| {
        postgres.url().replace("muster@", &format!("app:{password}@")).replace("/postgres", "/app")
    };
    let store = try_open(&as_app("p%40ss%2Fword")).unwrap();
    assert!(store.is_shared() && !format!("{store:?} {}", store.location()).contains("word"));
    let error = store::inspect(&as_app("hunter2")).unwrap_err();
    assert!(matches!(error, StoreError::Refused(_)), "{error:?}");
    assert!(chain(&error).contains("password authentication failed") && !chain(&error).contains("hunter2"));
    assert!(store::inspect(&postgres.socket_url()).unwrap().local);
    let second = postgres.url().replace('@', "@%2Fno%2Fsuch%2Fdirectory,");
    assert_eq!(store::inspect(&second).unwrap().schema, 0);
}

#[test]
fn each_sslmode_checks_what_libpq_checks() {
    let postgres = Postgres::start();
    let tls = |parameters: &str| {
        store::inspect(&format!("{}?{parameters}", postgres.url()))
            .map(|it| it.tls)
            .map_err(|error| chain(&error))
    };
    assert_eq!(tls("sslmode=prefer"), Ok(false));
    assert!(tls("sslmode=require").unwrap_err().contains("does not support TLS"));

    let (ca, directory) = (Authority::new("database"), tempfile::tempdir().unwrap());
    let (right, wrong) = (directory.path().join("right.pem"), directory.path().join("wrong.pem"));
    std::fs::write(&right, ca.pem()).unwrap();
    std::fs::write(&wrong, Authority::new("other").pem()).unwrap();
    let (right, wrong) =
        (format!("sslrootcert={}", right.display()), format!("sslrootcert={}", wrong.display()));
    postgres.enable_tls(&ca.issue_pem(&["another.example"]));
    assert_eq!(tls("sslmode=disable"), Ok(false));
    for accepted in ["", "sslmode=require", &format!("sslmode=verify-ca&{right}")] {
        assert_eq!(tls(accepted), Ok(true), "{accepted}");
    }
    for (mode, roots) in [("require", &wrong), ("verify-ca", &wrong), ("verify-full", &right)] {
        let error = tls(&format!("sslmode={mode}&{roots}")).unwrap_err();
        assert!(error.contains("invalid peer certificate"), "{mode}: {error}");
    }
    postgres.enable_tls(&ca.issue_pem(&[postgres.host()]));
    assert_eq!(tls(&format!("sslmode=verify-full&{right}")), Ok(true));
}
