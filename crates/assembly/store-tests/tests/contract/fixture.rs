//! Test fixture: a private database, and helpers that create agents.

use fleet_model::Transport;
use fleet_store::{AgentWrite, EnrolOutcome, Enrolment, NewCredential, SessionStart, Store};
use model::{
    Attribute, AttributeValue, Attributes, CredentialId, RunningTime, SessionEpoch, TokenHash, WallTime,
};
use opamp_proto::wire::{AgentDescription, ComponentHealth, Message as _};
use opamp_proto::{AgentCapabilities, InstanceUid, Part};
use store::{AuditEntry, OpenOptions};

pub(crate) const NOW: RunningTime = RunningTime(1_700_000_000_000);

/// An audit entry for test writes.
pub(crate) fn entry() -> AuditEntry {
    entry_at(NOW.0)
}

pub(crate) fn entry_at(now: i64) -> AuditEntry {
    AuditEntry::system(RunningTime(now), "test.write", "test")
}

pub(crate) struct Fixture {
    pub(crate) store: Store,
    pub(crate) hosting: hosting_store::Store,
    pub(crate) credential: CredentialId,
    directory: tempfile::TempDir,
}

/// A fresh database with one credential.
pub(crate) async fn open() -> Fixture {
    let directory = tempfile::tempdir().unwrap();
    let store = open_in(&directory, NOW);
    let credential = credential(&store, "first").await;
    Fixture { hosting: store.base().into(), store, credential, directory }
}

fn open_in(directory: &tempfile::TempDir, now: RunningTime) -> Store {
    let database_url = testkit::postgres::requested_url(directory.path());
    let options =
        OpenOptions { database_url, ..OpenOptions::serve(directory.path().join("muster.db"), "test") };
    Store::open(options, WallTime(now.0)).unwrap()
}

/// Starts another server on a PostgreSQL database.
pub(crate) async fn join(url: &str) -> Fixture {
    let directory = tempfile::tempdir().unwrap();
    let options = OpenOptions::serve(directory.path().join("muster.db"), "test");
    let store =
        Store::open(OpenOptions { database_url: Some(url.to_owned()), ..options }, WallTime(NOW.0)).unwrap();
    let credential = match store.server_epoch().0 {
        1 => credential(&store, "first").await,
        _ => CredentialId(1),
    };
    Fixture { hosting: store.base().into(), store, credential, directory }
}

pub(crate) async fn credential(store: &Store, label: &str) -> CredentialId {
    let new =
        NewCredential { label: label.into(), hash: TokenHash::of(label), created_at: NOW, expires_at: None };
    store.create_credential(new, entry()).await.unwrap().id
}

impl Fixture {
    /// Stops the server and starts it again.
    pub(crate) fn restart(self, now: RunningTime) -> Self {
        let epoch = self.store.server_epoch().0;
        self.store.close();
        if let Some(url) = testkit::postgres::requested_url(self.directory.path()) {
            // Like eviction, but without updating the server's last heartbeat to the real time.
            testkit::postgres::psql(&url, &format!("DELETE FROM server_lease WHERE epoch = {epoch}"));
        }
        let Self { store, hosting, credential, directory } = self;
        drop((store, hosting));
        let store = open_in(&directory, now);
        Self { hosting: store.base().into(), store, credential, directory }
    }

    pub(crate) fn epoch(&self, session: u64) -> SessionEpoch {
        SessionEpoch { server: self.store.server_epoch(), session }
    }

    /// An empty write for an agent's first session.
    pub(crate) fn write(&self, n: u8) -> AgentWrite {
        AgentWrite::new(uid(n), self.epoch(1), NOW)
    }

    /// A new session of an agent.
    pub(crate) fn session(&self, n: u8, session: u64, since: RunningTime) -> AgentWrite {
        let start =
            SessionStart { transport: Transport::WebSocket, peer_address: "10.0.0.1:99".into(), since };
        AgentWrite { session: Some(start), ..AgentWrite::new(uid(n), self.epoch(session), since) }
    }

    pub(crate) async fn enrol_write(&self, now: RunningTime, first: AgentWrite) -> EnrolOutcome {
        let enrolment = Enrolment { credential: self.credential, now, first };
        self.store.enrol(vec![enrolment]).await.unwrap()[0]
    }

    /// Enrols an agent with these attributes.
    pub(crate) async fn enrol(&self, n: u8, attributes: &[(&str, &str)]) {
        let attributes =
            attributes.iter().map(|(key, value)| Attribute::new(*key, (*value).into())).collect();
        let first = with_part(self.session(n, 1, NOW), Part::Description, &description(attributes));
        let first = AgentWrite { capabilities: Some(AgentCapabilities::from_bits(1)), ..first };
        assert_eq!(self.enrol_write(NOW, first).await, EnrolOutcome::Enrolled);
    }
}

pub(crate) fn uid(n: u8) -> InstanceUid {
    let mut bytes = [0xa0; 16];
    bytes[15] = n;
    InstanceUid::try_from_slice(&bytes).unwrap()
}

pub(crate) fn description(identifying: Vec<Attribute>) -> Vec<u8> {
    let identifying_attributes = identifying.into_iter().map(fleet_model::attribute::to_wire).collect();
    AgentDescription { identifying_attributes, non_identifying_attributes: Vec::new() }.encode_to_vec()
}

pub(crate) fn description_of(attributes: Attributes) -> Vec<u8> {
    let wire = |list: Vec<Attribute>| list.into_iter().map(fleet_model::attribute::to_wire).collect();
    AgentDescription {
        identifying_attributes: wire(attributes.identifying),
        non_identifying_attributes: wire(attributes.non_identifying),
    }
    .encode_to_vec()
}

pub(crate) fn health(healthy: bool, status: &str) -> Vec<u8> {
    ComponentHealth { healthy, status: status.into(), ..Default::default() }.encode_to_vec()
}

pub(crate) fn with_part(mut write: AgentWrite, part: Part, bytes: &[u8]) -> AgentWrite {
    write.parts.set(part, Some(bytes.to_vec().into()));
    write
}

pub(crate) fn text(value: &str) -> AttributeValue {
    value.into()
}
