//! Connecting and reconnecting: outages, several hosts, passwords and TLS.

use std::process::Command;

use store::{AuditQuery, StoreError};
use testkit::postgres::psql;
use testkit::{Postgres, TestCa, with_deadline};

use super::{error_chain, try_open};
use crate::fixture::{entry, join};

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn calls_fail_while_the_database_is_down_and_nothing_acknowledged_is_lost() {
    let postgres = Postgres::start();
    let store = join(&postgres.url()).await.store;
    let count = async || store.audit_count(AuditQuery::default()).await;
    with_deadline("the listener connects", store.notified()).await;
    let before = count().await.unwrap();
    store.renew_lease("a:1").await.unwrap();

    postgres.restart();
    store.record_action(entry()).await.unwrap();
    store.renew_lease("a:1").await.unwrap();
    for _ in 0..6 {
        assert_eq!(count().await.unwrap(), before + 1);
    }
    with_deadline("the listener reconnects", store.notified()).await;

    postgres.stop();
    for error in [store.record_action(entry()).await.unwrap_err(), count().await.unwrap_err()] {
        assert!(matches!(error, StoreError::Unavailable(_)) && error.is_retryable(), "{error:?}");
    }
    postgres.resume();
    testkit::until_async("a write succeeds", async || store.record_action(entry()).await.is_ok()).await;
    testkit::until_async("a read succeeds", async || count().await.is_ok_and(|n| n == before + 2)).await;
}

#[test]
#[ignore = "needs PostgreSQL"]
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
    assert!(
        error_chain(&error).contains("password authentication failed")
            && !error_chain(&error).contains("hunter2")
    );
    assert!(store::inspect(&postgres.socket_url()).unwrap().local);
    let second = postgres.url().replace('@', "@%2Fno%2Fsuch%2Fdirectory,");
    assert_eq!(store::inspect(&second).unwrap().schema, 0);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn each_sslmode_checks_what_libpq_checks() {
    let postgres = Postgres::start();
    let tls = |parameters: &str| {
        store::inspect(&format!("{}?{parameters}", postgres.url()))
            .map(|it| it.tls)
            .map_err(|error| error_chain(&error))
    };
    assert_eq!(tls("sslmode=prefer"), Ok(false));
    assert!(tls("sslmode=require").unwrap_err().contains("does not support TLS"));

    let (ca, directory) = (TestCa::new("database"), tempfile::tempdir().unwrap());
    let (right, wrong) = (directory.path().join("right.pem"), directory.path().join("wrong.pem"));
    std::fs::write(&right, ca.pem()).unwrap();
    std::fs::write(&wrong, TestCa::new("other").pem()).unwrap();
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

#[test]
#[ignore = "needs PostgreSQL"]
fn pgsslmode_and_pgsslrootcert_apply_when_the_url_has_neither() {
    if let Ok(url) = std::env::var("INSPECT_URL") {
        return assert!(store::inspect(&url).map_err(|error| error_chain(&error)).unwrap().tls);
    }
    let (postgres, ca) = (Postgres::start(), TestCa::new("database"));
    postgres.enable_tls(&ca.issue_pem(&[postgres.host()]));
    let inspect = |root: &TestCa| {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, root.pem()).unwrap();
        let output = Command::new(std::env::current_exe().unwrap())
            .args(["--ignored", "pgsslmode_and_pgsslrootcert"])
            .envs([("INSPECT_URL", postgres.url().as_str()), ("PGSSLMODE", "verify-full")])
            .env("PGSSLROOTCERT", file.path())
            .output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    };
    assert!(inspect(&ca).contains("1 passed"));
    assert!(inspect(&TestCa::new("other")).contains("invalid peer certificate"));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn version_1_certificates_with_only_a_common_name_work_as_in_libpq() {
    let (postgres, directory) = (Postgres::start(), tempfile::tempdir().unwrap());
    let script = r#"set -e
        for ca in root other; do openssl req -x509 -newkey rsa:2048 -nodes -keyout $ca.key -out $ca.crt -subj /CN=root; done
        openssl req -newkey rsa:2048 -nodes -keyout server.key -out server.csr -subj "/CN=$0"
        openssl x509 -req -in server.csr -CA root.crt -CAkey root.key -set_serial 2 -out server.crt
        openssl x509 -in server.crt -noout -text | grep 'Version: 1'"#;
    let generated = Command::new("sh").args(["-c", script, postgres.host()]).current_dir(&directory).output();
    assert!(generated.as_ref().unwrap().status.success(), "{generated:?}");
    let path = |name: &str| directory.path().join(name).display().to_string();
    let read = |name| std::fs::read_to_string(path(name)).unwrap();
    let tls = |url: &str| store::inspect(url).map(|it| it.tls).map_err(|error| error_chain(&error));
    let (url, root) = (postgres.url(), format!("sslrootcert={}", path("root.crt")));
    let client = format!("sslcert={}&sslkey={}", path("server.crt"), path("server.key"));
    for version in ["TLSv1.2", "TLSv1.3"] {
        postgres.psql(&format!("ALTER SYSTEM SET ssl_max_protocol_version = '{version}'"));
        postgres.enable_tls(&(read("server.crt"), read("server.key")));
        for mode in
            ["prefer", "require", &format!("verify-ca&{root}"), &format!("verify-full&{root}&{client}")]
        {
            assert_eq!(tls(&format!("{url}?sslmode={mode}")), Ok(true), "{version} {mode}");
        }
        assert_eq!(tls(&format!("{url}?ssl_min_protocol_version=TLSv1.3")).is_ok(), version == "TLSv1.3");
    }
    let error = tls(&format!("{url}?sslmode=verify-ca&sslrootcert={}", path("other.crt"))).unwrap_err();
    assert!(error.contains("is not in sslrootcert"), "{error}");

    let elsewhere =
        Command::new("sh").args(["-c", script, "another.example"]).current_dir(&directory).output();
    assert!(elsewhere.unwrap().status.success());
    postgres.enable_tls(&(read("server.crt"), read("server.key")));
    assert!(tls(&format!("{url}?sslmode=verify-full&{root}")).unwrap_err().contains("NotValidForName"));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn pgbouncer_works_in_session_mode_and_is_refused_unharmed_in_the_others() {
    let mut postgres = Postgres::start();
    let pooler = postgres.pgbouncer();
    for mode in ["transaction", "statement"] {
        let url = format!("{pooler}/{mode}");
        let error = error_chain(&try_open(&url).unwrap_err());
        assert!(error.contains("pool_mode = session"), "{error}");
        assert_eq!(
            psql(
                &url,
                "SELECT count(*) FROM pg_settings WHERE source = 'session' AND name !~ 'application|client_enc|Style|Zone'"
            ),
            "0"
        );
    }
    assert_eq!(postgres.psql("SELECT count(*) FROM pg_tables WHERE schemaname = 'public'"), "0");
    assert!(try_open(&format!("{pooler}/session")).unwrap().is_shared());
}
