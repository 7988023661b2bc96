//! Wire-level tests of approvals, per-agent credentials, commands and components. This file has the TLS server and
//! polling agent that the tests share.

mod approval;
mod commands;
mod credentials;
mod csr;
mod lifecycle;

use std::sync::Arc;

use api_base::{Client, Trust};
use control_plane::RawConfig;
use fleet_api::trust::AgentTrust;
use opamp_proto::wire::{AgentCapabilities as Bit, AgentToServer, OpAmpConnectionSettings, ServerToAgent};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use serde_json::{Value, from_value, json};
use testkit::raw::{Connection, Response};
use testkit::until_some;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::fixture::{TestServer, full_report, settings, uid};

struct Server {
    test_server: TestServer,
    admin: fleet_api::Client,
    session: String,
    bearer: String,
    dir: tempfile::TempDir,
}

async fn serve(dir: &tempfile::TempDir) -> (TestServer, Client) {
    let test_server =
        TestServer::start_with(RawConfig { insecure_http: false, ..settings(dir.path()) }).await;
    let pin = hex::decode(test_server.ca_fingerprint.as_ref().unwrap()).unwrap().try_into().unwrap();
    let client = Client::new(&format!("https://{}", test_server.console), &Trust::Pinned(pin), None).unwrap();
    (test_server, client)
}

impl Server {
    /// A server with this policy and a configuration that is assigned to every agent.
    async fn start(policy: Value) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let (test_server, client) = serve(&dir).await;
        let login = json!({ "username": "admin", "password": test_server.first_start.admin_password, "want_token": true });
        let session = client.login(&from_value(login).unwrap()).await.unwrap().token.unwrap();
        let admin = fleet_api::Client::from(client.with_token(Some(session.clone())));
        let body = "receivers: {otlp/a: {}, kafka/b: {}}\n";
        let config = json!({ "name": "all", "files": [{ "name": "a.yaml", "body": body }] });
        admin.create_config(&from_value(config).unwrap()).await.unwrap();
        // Without a rollback it is settled at once, so an agent's first reply offers it.
        let assignment = json!({ "config": "all", "selector": "", "batch_percent": 100, "strategy": { "on_failure": "pause" } });
        let _: Value = admin.post("/assignments", &assignment).await.unwrap();
        let server = Self { bearer: test_server.bearer(), test_server, admin, session, dir };
        server.set_policy(policy).await;
        server
    }

    async fn restart(self) -> Self {
        drop(self.admin);
        self.test_server.stop().await;
        let (test_server, client) = serve(&self.dir).await;
        Self { test_server, admin: client.with_token(Some(self.session.clone())).into(), ..self }
    }

    async fn set_policy(&self, change: Value) {
        self.admin.change_trust_policy(&from_value(change).unwrap()).await.unwrap();
    }

    async fn decide(&self, action: &str, number: u8) {
        let decision = from_value(json!({ "action": action, "agents": [uid(number).to_string()] })).unwrap();
        assert_eq!(self.admin.decide_trust(&decision).await.unwrap().changed, 1, "{action}");
    }

    async fn wait_for_trust(&self, number: u8, predicate: impl Fn(&AgentTrust) -> bool) -> AgentTrust {
        let uid = uid(number).to_string();
        until_some("the agent's record", async || self.admin.agent_trust(&uid).await.ok().filter(&predicate))
            .await
    }

    /// An agent with the enrolment token.
    fn agent(&self, number: u8) -> Agent {
        Agent { authorization: Some(self.bearer.clone()), ..Agent::anonymous(number) }
    }

    /// Switches an agent to its offered credential and waits until the server has recorded that.
    async fn register(&self, number: u8, mut agent: Agent) -> Agent {
        let offer = agent.offer(self).await;
        let mut agent = agent.with_credential(&offer);
        assert_eq!(agent.poll(self).await.status, 200);
        self.wait_for_trust(number, |one| one.credential.is_some() && one.offered.is_none()).await;
        agent
    }
}

#[derive(Clone)]
struct Agent {
    /// Sent with every poll. Requests and custom messages in it are sent once.
    report: AgentToServer,
    authorization: Option<String>,
    certificate: Option<Vec<u8>>,
    key: Vec<u8>,
}

impl Agent {
    fn anonymous(number: u8) -> Self {
        let mut report = full_report(number);
        report.capabilities |= Bit::AcceptsRemoteConfig as u64 | Bit::AcceptsOpAmpConnectionSettings as u64;
        Self { report, authorization: None, certificate: None, key: Vec::new() }
    }

    /// The same agent with only the offered certificate, or else the offered token.
    fn with_credential(&self, offer: &OpAmpConnectionSettings) -> Self {
        let Some(offered) = offer.certificate.as_ref().filter(|offered| !offered.cert.is_empty()) else {
            let headers = &offer.headers.as_ref().unwrap().headers;
            return Self { authorization: Some(headers[0].value.clone()), ..self.clone() };
        };
        let key =
            if offered.private_key.is_empty() { self.key.clone() } else { offered.private_key.to_vec() };
        Self { authorization: None, certificate: Some(offered.cert.to_vec()), key, ..self.clone() }
    }

    async fn connect(&self, server: &Server) -> Connection<TlsStream<TcpStream>> {
        let mut roots = rustls::RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(server.dir.path().join("ca.pem")).unwrap()).unwrap();
        let mut config = rustls::ClientConfig::builder().with_root_certificates(roots).with_no_client_auth();
        if let Some(pem) = &self.certificate {
            let key = PrivateKeyDer::from_pem_slice(&self.key).unwrap();
            let key = rustls::crypto::aws_lc_rs::sign::any_supported_type(&key).unwrap();
            let pair = CertifiedKey::new(vec![CertificateDer::from_pem_slice(pem).unwrap()], key);
            config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(pair));
        }
        let stream = TcpStream::connect(server.test_server.opamp).await.unwrap();
        stream.set_nodelay(true).unwrap();
        let name = "127.0.0.1".try_into().unwrap();
        Connection::over(TlsConnector::from(Arc::new(config)).connect(name, stream).await.unwrap())
    }

    fn headers(&self) -> Vec<(&str, &str)> {
        self.authorization.iter().map(|value| ("authorization", value.as_str())).collect()
    }

    async fn websocket(&self, server: &Server) -> Connection<TlsStream<TcpStream>> {
        let mut socket = self.connect(server).await;
        assert_eq!(socket.upgrade("/v1/opamp", &self.headers()).await.status, 101);
        socket
    }

    async fn poll(&mut self, server: &Server) -> Response {
        let response = self.connect(server).await.exchange(&self.headers(), &self.report).await;
        self.report.sequence_num += 1;
        self.report.connection_settings_request = None;
        self.report.custom_message = None;
        response
    }

    async fn exchange(&mut self, server: &Server) -> ServerToAgent {
        let response = self.poll(server).await;
        assert_eq!(response.status, 200, "{}", response.text());
        response.message()
    }

    async fn offer(&mut self, server: &Server) -> OpAmpConnectionSettings {
        until_some("an offer", async || self.exchange(server).await.connection_settings?.opamp).await
    }

    async fn assert_no_offers(&mut self, server: &Server) {
        let reply = self.exchange(server).await;
        assert_eq!(
            (reply.remote_config, reply.connection_settings, reply.packages_available),
            (None, None, None)
        );
    }
}
