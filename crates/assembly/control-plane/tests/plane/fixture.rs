//! Test fixtures: a server per test, logged-in clients, and agent message builders.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use api_base::users::NewAccount;
use api_base::{ClientError, Trust};
use control_plane::{Addresses, App, Config, FirstStart, Listeners, Port, RawConfig};
use fleet_api::Client;
use fleet_api::agents::AgentDetail;
use fleet_api::overview::Overview;
use opamp_proto::InstanceUid;
use opamp_proto::wire::any_value::Value;
use opamp_proto::wire::{
    AgentCapabilities as Bit, AgentConfigFile, AgentConfigMap, AgentDescription, AgentToServer, AnyValue,
    ComponentHealth, EffectiveConfig, KeyValue,
};
use server_base::simulation::Simulation;
use server_base::tasks::Supervisor;
use store::{DatabaseCopy, OpenOptions, Store};
use testkit::raw::Connection;
use testkit::{Operator, until_async, until_some, with_deadline};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

/// Password of users that tests create.
pub(crate) const PASSWORD: &str = "correct horse";

const VERSION: &str = "0.0.0-test";

/// A running test server.
pub(crate) struct TestServer {
    pub(crate) opamp: SocketAddr,
    pub(crate) console: SocketAddr,
    pub(crate) first_start: FirstStart,
    pub(crate) ca_fingerprint: Option<String>,
    pub(crate) supervisor: Supervisor,
    /// Its `work()` counts the statements of the whole server.
    pub(crate) store: hosting_store::Store,
    stop: Option<oneshot::Sender<()>>,
    task: JoinHandle<()>,
}

/// Returns test settings for a data directory: loopback ports and no TLS.
pub(crate) fn settings(dir: &Path) -> RawConfig {
    RawConfig { insecure_http: true, ..RawConfig::new(dir, "127.0.0.1:0", "127.0.0.1:0", VERSION) }
}

/// Validates settings and shortens the write-behind interval. `MUSTER_TEST_POSTGRES` switches the server to PostgreSQL.
pub(crate) fn validated_config(mut raw: RawConfig) -> Config {
    if raw.database_url.is_none()
        && let Some(url) = testkit::postgres::requested_url(&raw.data_dir)
    {
        std::fs::create_dir_all(&raw.data_dir).unwrap();
        let private = std::os::unix::fs::PermissionsExt::from_mode(0o700);
        std::fs::set_permissions(&raw.data_dir, private).unwrap();
        let key = raw.key_file.get_or_insert(raw.data_dir.join("master.key"));
        control_plane::admin::generate_key(key).unwrap();
        raw.database_url = Some(url.into());
        raw.cluster_listen = "127.0.0.1:0".to_owned();
        raw.drain_timeout = Some("0".to_owned());
    }
    raw.check().unwrap().with_write_behind(Duration::from_millis(20))
}

/// Pauses the test's clock, and makes its servers use that clock, seeded randomness and in-memory connections. Timers
/// then take no real time. Only `testkit` peers can reach such a server. Does nothing with `MUSTER_TEST_POSTGRES`.
pub(crate) fn simulate() {
    if !is_on_postgres() {
        tokio::time::pause();
        Simulation::install(server_base::clock::now_utc(), 1);
    }
}

pub(crate) fn is_on_postgres() -> bool {
    std::env::var_os(testkit::postgres::POSTGRES_URL_ENV).is_some()
}

/// A cluster listens before it has a leader. A server that expects a proxy's header gives no answer at all.
async fn until_leader(url: &str) {
    let client = reqwest::Client::builder().tls_danger_accept_invalid_certs(true).build().unwrap();
    let request = || client.get(format!("{url}/api/v1/holds")).send();
    until_async("a leader", async || !request().await.is_ok_and(|it| it.status() == 503)).await;
}

/// What a stopped server's database holds, as text in which to search for secrets.
pub(crate) fn stored_text(dir: &Path) -> String {
    let text = match testkit::postgres::requested_url(dir) {
        Some(url) => testkit::postgres::dump(&url),
        None => {
            let files =
                ["muster.db", "muster.db-wal"].map(|it| std::fs::read(dir.join(it)).unwrap_or_default());
            String::from_utf8_lossy(&files.concat()).into_owned()
        }
    };
    assert!(text.contains("admin"), "the database was not read");
    text
}

/// The OpAMP address, the console address and the server's task.
type ServerHandles = (SocketAddr, SocketAddr, JoinHandle<()>);

async fn serve(
    app: App,
    listeners: Listeners,
    stopped: impl Future<Output = ()> + Send + 'static,
) -> ServerHandles {
    let (opamp, console) = (listeners.opamp_address().unwrap(), listeners.console.local_addr().unwrap());
    let (ready, is_ready) = oneshot::channel();
    let task = tokio::spawn(async move {
        app.serve(listeners, || assert_eq!(ready.send(()), Ok(())), stopped).await.unwrap();
    });
    with_deadline("the server", is_ready).await.unwrap();
    (opamp, console, task)
}

fn serve_in_memory(app: App, stopped: impl Future<Output = ()> + Send + 'static) -> ServerHandles {
    let (accepted, connections) = mpsc::unbounded_channel();
    let [opamp, console] = [Port::Opamp, Port::Console].map(|port| {
        let accepted = accepted.clone();
        testkit::net::listen(move |stream| accepted.send((port, stream)).is_ok())
    });
    let addresses =
        Addresses { opamp: format!("http://{opamp}/v1/opamp"), console: format!("http://{console}") };
    (
        opamp,
        console,
        tokio::spawn(async move { app.serve_in_memory(addresses, connections, stopped).await.unwrap() }),
    )
}

/// Without it, a server hashes the test binary for its first join command, which can take longer than the test.
fn offer_empty_agent_binary(data_dir: &Path) {
    let directory = data_dir.join("agents");
    std::fs::create_dir_all(&directory).unwrap();
    std::fs::write(directory.join(format!("muster-{}", std::env::consts::ARCH)), "").unwrap();
}

/// Gives an empty directory a database that has its schema and has never had a server. Each build migrates it once,
/// because the migrations take a large part of a short test's time.
fn copy_migrated_database(data_dir: &Path) {
    if !std::fs::read_dir(data_dir).is_ok_and(|mut entries| entries.next().is_none()) {
        return;
    }
    let shared = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let template = shared.join("plane-migrated.db");
    let modified = |path: &Path| std::fs::metadata(path).and_then(|it| it.modified()).ok();
    if modified(&template) <= modified(&std::env::current_exe().unwrap()) {
        std::fs::create_dir_all(shared).unwrap();
        let scratch = tempfile::tempdir_in(shared).unwrap();
        let [migrated, copy] = ["migrated.db", "copy.db"].map(|name| scratch.path().join(name));
        Store::open(OpenOptions::administer(&migrated, VERSION), server_base::clock::wall()).unwrap().close();
        DatabaseCopy::create(&migrated, &copy).unwrap();
        std::fs::rename(copy, &template).unwrap();
    }
    std::fs::copy(template, data_dir.join("muster.db")).unwrap();
}

impl TestServer {
    /// Starts a server in a directory.
    pub(crate) async fn start(dir: &Path) -> Self {
        Self::start_with(settings(dir)).await
    }

    /// Starts a server with these settings.
    pub(crate) async fn start_with(raw: RawConfig) -> Self {
        // reqwest needs a default crypto provider.
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        let scheme = if raw.insecure_http { "http" } else { "https" };
        let data_dir = raw.data_dir.clone();
        if raw.database_url.is_none() && !is_on_postgres() {
            copy_migrated_database(&data_dir);
        }
        let config = validated_config(raw);
        let listeners = Simulation::current().is_none().then(|| Listeners::open(&config, 2).unwrap());
        let app = App::build(config).await.unwrap();
        offer_empty_agent_binary(&data_dir);
        let (first_start, ca_fingerprint, supervisor) =
            (app.first_start().clone(), app.ca_fingerprint(), app.supervisor().clone());
        let store = app.store();
        let (stop, stopped) = oneshot::channel();
        let stopped = async { drop(stopped.await) };
        let (opamp, console, task) = match listeners {
            Some(listeners) => serve(app, listeners, stopped).await,
            None => serve_in_memory(app, stopped),
        };
        if is_on_postgres() {
            until_leader(&format!("{scheme}://{console}")).await;
        }
        Self { opamp, console, first_start, ca_fingerprint, supervisor, store, stop: Some(stop), task }
    }

    /// Shuts the server down gracefully.
    pub(crate) async fn stop(mut self) {
        drop(self.stop.take());
        with_deadline("the end of the server", &mut self.task).await.unwrap();
    }

    /// Base URL of the console and API.
    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.console)
    }

    /// The enrolment token created at first start.
    pub(crate) fn token(&self) -> String {
        self.first_start.enrolment_token.clone().unwrap()
    }

    /// `Authorization` header value for the initial enrolment token.
    pub(crate) fn bearer(&self) -> String {
        bearer(&self.token())
    }

    pub(crate) fn anonymous_client(&self) -> api_base::Client {
        api_base::Client::new(&self.url(), &Trust::System, None).unwrap()
    }

    /// Returns a client for the shared and fleet routes that sends a session or API token.
    pub(crate) fn client(&self, token: String) -> Client {
        self.anonymous_client().with_token(Some(token)).into()
    }

    /// Returns a client logged in as the initial administrator.
    pub(crate) async fn admin(&self) -> Client {
        self.log_in(&self.first_start.admin_password.clone().unwrap()).await
    }

    /// Like `admin`, for the hosting routes.
    pub(crate) async fn hosting_admin(&self) -> hosting_api::Client {
        api_base::Client::clone(&*self.admin().await).into()
    }

    /// Returns a client logged in as `admin` with `password`.
    pub(crate) async fn log_in(&self, password: &str) -> Client {
        self.client(self.session("admin", password).await)
    }

    /// Logs in and returns the session's bearer token.
    pub(crate) async fn session(&self, username: &str, password: &str) -> String {
        Operator::log_in(self.console, username, password).await.token().to_owned()
    }

    /// Creates a user with the password `PASSWORD` and returns a session token.
    pub(crate) async fn user(&self, admin: &Client, name: &str, role: &str) -> String {
        let (name, role) = (name.to_owned(), role.to_owned());
        let password = Some(PASSWORD.to_owned());
        admin.create_user(&NewAccount { name: name.clone(), role, password, scope: None }).await.unwrap();
        self.session(&name, PASSWORD).await
    }

    /// Opens an OpAMP WebSocket with the initial enrolment token.
    pub(crate) async fn websocket(&self) -> Connection {
        Connection::websocket(self.opamp, &[("authorization", &self.bearer())]).await
    }
}

pub(crate) fn bearer(token: &str) -> String {
    format!("Bearer {token}")
}

/// The `instance_uid` of test agent `number`.
pub(crate) fn uid(number: u8) -> InstanceUid {
    InstanceUid::try_from_slice(&[number; 16]).unwrap()
}

pub(crate) fn attribute(key: &str, value: &str) -> KeyValue {
    typed_attribute(key, Value::StringValue(value.to_owned()))
}

pub(crate) fn typed_attribute(key: &str, value: Value) -> KeyValue {
    KeyValue { key: key.to_owned(), value: Some(AnyValue { value: Some(value) }) }
}

/// A full status report of a minimal agent.
pub(crate) fn full_report(number: u8) -> AgentToServer {
    let bits = [Bit::ReportsStatus, Bit::ReportsHealth, Bit::ReportsEffectiveConfig];
    AgentToServer {
        instance_uid: uid(number).to_bytes(),
        capabilities: bits.iter().fold(0, |bits, bit| bits | *bit as u64),
        agent_description: Some(AgentDescription {
            identifying_attributes: vec![
                attribute("service.name", &format!("agent-{number}")),
                attribute("service.instance.id", &format!("instance-{number}")),
            ],
            non_identifying_attributes: vec![attribute("host.name", &format!("host-{number}"))],
        }),
        health: Some(ComponentHealth { healthy: true, status: "fine".to_owned(), ..Default::default() }),
        effective_config: Some(config("", "receivers:\n  otlp: {}\n")),
        ..Default::default()
    }
}

/// A message that reports no changes.
pub(crate) fn heartbeat(number: u8, sequence_num: u64) -> AgentToServer {
    AgentToServer {
        sequence_num,
        ..AgentToServer { capabilities: full_report(number).capabilities, ..uid_only_message(number) }
    }
}

/// A message in which only instance_uid is set.
pub(crate) fn uid_only_message(number: u8) -> AgentToServer {
    AgentToServer { instance_uid: uid(number).to_bytes(), ..Default::default() }
}

/// An effective configuration of one file.
pub(crate) fn config(name: &str, body: &str) -> EffectiveConfig {
    let file = AgentConfigFile {
        body: body.to_owned().into(),
        content_type: "text/yaml".to_owned(),
        ..Default::default()
    };
    EffectiveConfig { config_map: Some(AgentConfigMap { config_map: [(name.to_owned(), file)].into() }) }
}

pub(crate) async fn overview(client: &api_base::Client) -> Result<Overview, ClientError> {
    client.get("/overview").await
}

pub(crate) async fn forget_agent(client: &api_base::Client, number: u8) -> Result<(), ClientError> {
    client.delete(&format!("/agents/{}", uid(number))).await
}

/// Polls an agent until `predicate` holds, because reports are persisted asynchronously.
pub(crate) async fn wait_for_agent(
    client: &Client,
    number: u8,
    description: &str,
    predicate: impl Fn(&AgentDetail) -> bool,
) -> AgentDetail {
    until_some(description, async || client.agent(&uid(number).to_string()).await.ok().filter(&predicate))
        .await
}
