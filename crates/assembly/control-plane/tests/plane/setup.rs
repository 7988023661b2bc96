//! First start, later starts, and conditions that must prevent a start.

use std::os::unix::fs::MetadataExt;

use api_base::{Client, ClientError, Trust};
use control_plane::{App, BuildError, RawConfig};

use crate::fixture::{TestServer, overview, settings, validated_config};

fn mode(path: std::path::PathBuf) -> u32 {
    std::fs::metadata(path).unwrap().mode() & 0o777
}

fn with_tls(dir: &std::path::Path) -> RawConfig {
    RawConfig { insecure_http: false, ..settings(dir) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn first_start_creates_files_with_restricted_permissions() {
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("a/b");
    let server = TestServer::start_with(with_tls(&dir)).await;
    assert_eq!(
        (mode(dir.clone()), mode(dir.join("master.key")), mode(dir.join("ca.pem"))),
        (0o700, 0o600, 0o644)
    );
    assert!(server.first_start.admin_password.is_some() && server.first_start.enrolment_token.is_some());
    let database = std::fs::read(dir.join("muster.db")).unwrap();
    let wal = std::fs::read(dir.join("muster.db-wal")).unwrap_or_default();
    for secret in
        [server.token(), server.first_start.admin_password.clone().unwrap(), "PRIVATE KEY".to_owned()]
    {
        for file in [&database, &wal] {
            assert!(
                !file.windows(secret.len()).any(|window| window == secret.as_bytes()),
                "a secret in clear"
            );
        }
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tls_is_on_and_the_pinned_ca_survives_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start_with(with_tls(dir.path())).await;
    let fingerprint = server.ca_fingerprint.clone().unwrap();
    let url = format!("https://localhost:{}", server.console.port());
    let mut pin = [0; 32];
    hex::decode_to_slice(&fingerprint, &mut pin).unwrap();
    let error = |trust| {
        let client = Client::new(&url, &trust, None).unwrap();
        async move { client.session().await.unwrap_err() }
    };
    assert_eq!(error(Trust::Pinned(pin)).await.status(), Some(401));
    assert!(matches!(error(Trust::Pinned([7; 32])).await, ClientError::Untrusted { .. }));
    let plain = reqwest::get(format!("http://127.0.0.1:{}/", server.console.port())).await.unwrap();
    assert_eq!(plain.status(), 400);
    assert!(plain.text().await.unwrap().contains("https://"));
    let keys = api_base::client::presented_keys("127.0.0.1", server.console.port()).await.unwrap();
    assert_eq!(keys.last(), Some(&pin));
    server.stop().await;
    let server = TestServer::start_with(with_tls(dir.path())).await;
    assert_eq!(server.ca_fingerprint, Some(fingerprint));
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_server_on_the_same_directory_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let error = App::build(validated_config(settings(dir.path()))).await.unwrap_err();
    assert!(matches!(error, BuildError::InUse(_)), "{error}");
    assert!(error.to_string().starts_with("--data-dir: another muster server is running on "), "{error}");
    server.stop().await;
    TestServer::start(dir.path()).await.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_key_file_prevents_start_and_is_not_regenerated() {
    let dir = tempfile::tempdir().unwrap();
    TestServer::start_with(with_tls(dir.path())).await.stop().await;
    let key = dir.path().join("master.key");
    let elsewhere = dir.path().join("elsewhere.key");
    std::fs::rename(&key, &elsewhere).unwrap();
    let error = App::build(validated_config(with_tls(dir.path()))).await.unwrap_err().to_string();
    assert!(error.contains("master.key is missing") && error.contains("--key-file"), "{error}");
    assert!(!key.exists());
    let raw = RawConfig { key_file: Some(elsewhere), ..with_tls(dir.path()) };
    TestServer::start_with(raw).await.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn login_reset_revokes_sessions_and_the_old_password_on_a_running_server() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let admin = server.admin().await;
    overview(&admin).await.unwrap();
    let password =
        control_plane::admin::reset_login(&control_plane::config::Storage::local(dir.path()), None, "0")
            .await
            .unwrap();
    assert_eq!(overview(&admin).await.unwrap_err().status(), Some(401));
    overview(&*server.log_in(&password).await).await.unwrap();
    let old = api_base::session::Login {
        username: "admin".to_owned(),
        password: server.first_start.admin_password.clone().unwrap(),
        want_token: false,
    };
    assert_eq!(server.anonymous_client().login(&old).await.unwrap_err().status(), Some(401));
    let unknown_user = control_plane::admin::reset_login(
        &control_plane::config::Storage::local(dir.path()),
        Some("nobody"),
        "0",
    )
    .await
    .unwrap_err();
    assert_eq!(unknown_user.to_string(), "user nobody not found");
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shared_data_directory_is_rejected() {
    use std::os::unix::fs::PermissionsExt;
    let dir = tempfile::tempdir().unwrap();
    let set = |bits| std::fs::set_permissions(dir.path(), std::fs::Permissions::from_mode(bits)).unwrap();
    std::fs::write(dir.path().join("of-another-program"), "x").unwrap();
    set(0o1777);
    let error = App::build(validated_config(settings(dir.path()))).await.unwrap_err().to_string();
    assert!(error.starts_with("--data-dir: ") && error.contains("chmod 700"), "{error}");
    assert_eq!(std::fs::metadata(dir.path()).unwrap().mode() & 0o7777, 0o1777);
    // An empty directory is accepted, even if it is the root of a volume, and so is an existing data directory.
    std::fs::remove_file(dir.path().join("of-another-program")).unwrap();
    std::fs::create_dir(dir.path().join("lost+found")).unwrap();
    TestServer::start(dir.path()).await.stop().await;
    assert_eq!(mode(dir.path().to_owned()), 0o700);
    set(0o755);
    TestServer::start(dir.path()).await.stop().await;
    assert_eq!(mode(dir.path().to_owned()), 0o700);
}
