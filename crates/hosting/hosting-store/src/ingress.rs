//! Ingress settings, domains, certificates and ACME orders. The transaction that claims a domain checks that it is free.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use host_proto::desired::Domain;
use host_proto::id::{CertificateId, ProjectId, ServiceId};
use hosting_model::hosting::Exposure;
use hosting_model::hosting::Service;
use hosting_model::hosting::ingress::{Certificate, DnsProvider, Domains, Order, Rules, Settings, TxtRecord};
use model::RunningTime;
use store::audit;
use store::audit::AuditEntry;
use store::error::StoreError;
use store::secrets::SealedSecret;
use store::sql::{Connection, Row};
use store::value::millis;
use store::value::wall_time;
use store::writer::Durability;

use super::cache::lists::{Membership, ProjectList};
use super::cache::{Query, View};
use super::{json, projects};
use crate::Store;

/// The projects that have or had a domain.
static PROJECTS: ProjectList = ProjectList {
    name: "projects",
    snapshot: &projects::WITHOUT_SECRETS,
    ids: |view, _| query_all(view.conn, "SELECT project_id FROM ingress_project", |row| Ok(row.get(0)?)),
    membership: Membership::Logged,
};
static MANUAL: Query<Vec<(ServiceId, Domain)>> = Query {
    name: "manual domains",
    load: |conn, _, _| query_all(conn, "SELECT service_id, spec FROM manual_domain", manual).map(Some),
};

/// A snapshot of all ingress state.
#[derive(Debug, Clone)]
pub struct IngressRows {
    pub settings: Settings,
    pub domains: Domains,
    /// The certificates, oldest first.
    pub certificates: Arc<Vec<Certificate>>,
    /// Their sealed keys.
    pub keys: Arc<BTreeMap<CertificateId, SealedSecret>>,
    /// The orders, by name.
    pub orders: Vec<Order>,
    /// The access rules, by name and path.
    pub rules: Vec<Rules>,
    pub exposure: Exposure,
    /// The DNS provider's sealed secret.
    pub dns_secret: Option<SealedSecret>,
    /// The TXT records that may have been published, newest first.
    pub txt_records: Vec<TxtRecord>,
}

/// One change of ingress state.
#[derive(Debug, Clone)]
pub enum IngressWrite {
    /// Replaces the settings.
    Settings(Settings),
    Exposure(Exposure),
    /// Adds a manual domain, unless it is claimed.
    AddDomain(Service, Domain),
    /// Removes a manual domain.
    RemoveDomain(Domain),
    /// Adds a certificate with its sealed key.
    AddCertificate(Certificate, SealedSecret),
    /// Removes a certificate and its key.
    RemoveCertificate(CertificateId),
    /// Adds or replaces an order.
    PutOrder(Order),
    /// Removes the order for a name.
    RemoveOrder(String),
    /// Replaces the rules of a name and path. Empty ones are not stored.
    Rules(Rules),
    /// Replaces or removes the DNS provider's secret.
    DnsSecret(Option<SealedSecret>, RunningTime),
    /// Adds a TXT record, unless it is known.
    AddTxtRecord(TxtRecord),
    /// Removes a TXT record.
    RemoveTxtRecord(TxtRecord),
}

impl Store {
    /// Reads all ingress state.
    pub async fn ingress(&self) -> Result<IngressRows, StoreError> {
        self.read_cached(|view| {
            let conn = view.conn;
            let settings = query_all(conn, "SELECT value FROM setting WHERE name = 'ingress'", |row| json::read(row, 0, "setting"))?.pop();
            let exposure = query_all(conn, "SELECT value FROM setting WHERE name = 'exposure'", |row| json::read(row, 0, "setting"))?.pop();
            let sql = "SELECT id, names, chain_pem, issuer, acme_directory, not_before, not_after, c.created_at, key_id,
                       ciphertext FROM ingress_certificate c JOIN secret s ON s.name = c.sealed_as ORDER BY id";
            let sealed = query_all(conn, sql, certificate)?.into_iter();
            let (keys, certificates) = sealed.map(|(cert, key)| ((cert.id.clone(), key), cert)).unzip();
            let sql = "SELECT name, cert_id, host_id, due_at, limited_until, ca_failures, check_failures, error
                       FROM acme_order ORDER BY name";
            let secret = format!("SELECT key_id, ciphertext FROM secret WHERE name = '{}'", DnsProvider::SEALED_AS);
            let txt = |row: &Row<'_>| Ok(TxtRecord { name: row.get(0)?, value: row.get(1)?, created_at: millis(row, 2)? });
            Ok(IngressRows {
                settings: settings.unwrap_or_default(),
                exposure: exposure.unwrap_or_default(),
                domains: domains(view)?,
                certificates: Arc::new(certificates),
                keys: Arc::new(keys),
                orders: query_all(conn, sql, order)?,
                rules: query_all(conn, "SELECT spec FROM domain_rules ORDER BY name, path", |row| json::read(row, 0, "access rules"))?,
                dns_secret: query_all(conn, &secret, |row| Ok(SealedSecret { key_id: row.get(0)?, ciphertext: row.get(1)? }))?.pop(),
                txt_records: query_all(conn, "SELECT name, value, created_at FROM acme_txt_record ORDER BY created_at DESC", txt)?,
            })
        })
        .await
    }

    /// Reads only the domains. A project that has not changed keeps its address while it is cached.
    pub async fn domains(&self) -> Result<Domains, StoreError> {
        self.read_cached(domains).await
    }

    /// The domains of one project that were added outside its Compose files.
    pub async fn manual_domains(&self, project: ProjectId) -> Result<Vec<(ServiceId, Domain)>, StoreError> {
        self.read(move |reader| manual_domains_of(&reader.conn, project.as_str())).await
    }

    /// Applies changes in one transaction. Durable.
    pub async fn write_ingress(
        &self,
        writes: Vec<IngressWrite>,
        entry: Option<AuditEntry>,
    ) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            writes.iter().try_for_each(|change| write(db.conn, change))?;
            entry.iter().try_for_each(|entry| audit::record(db, entry))
        })
        .await
    }
}

/// Fails if another project claims one of this project's domains. `adds` is set if the project may be claiming its
/// first domains.
pub(super) fn claim(conn: &Connection, project: &ProjectId, adds: bool) -> Result<(), StoreError> {
    if !adds
        && !conn
            .prepare_cached("SELECT 1 FROM ingress_project WHERE project_id = ?1")?
            .exists([project.as_str()])?
    {
        return Ok(());
    }
    conn.execute("INSERT INTO ingress_project VALUES (?1) ON CONFLICT DO NOTHING", [project.as_str()])?;
    let own = domains_of(conn, project.as_str())?;
    let mut insert =
        conn.prepare_cached("INSERT INTO project_domain VALUES (?1, ?2, ?3) ON CONFLICT DO NOTHING")?;
    let releases = own.projects.iter().flat_map(|snapshot| snapshot.releases.values());
    for (name, path) in
        releases.flat_map(|release| &release.spec.domains).map(Domain::key).collect::<BTreeSet<_>>()
    {
        insert.execute((name, path, project.as_str()))?;
    }
    let claimed: BTreeSet<_> = own.claims().into_iter().map(|claim| claim.domain.key()).collect();
    let mut select = conn.prepare_cached(
        "SELECT project_id FROM project_domain WHERE name = ?1 AND path = ?2 UNION
         SELECT s.project_id FROM manual_domain m JOIN service s ON s.id = m.service_id WHERE m.name = ?1 AND m.path = ?2",
    )?;
    let mut rivals = BTreeSet::new();
    for key in &claimed {
        rivals.extend(json::rows(&mut select, *key, |row| Ok(row.get::<_, String>(0)?))?);
    }
    rivals.remove(project.as_str());
    for rival in rivals {
        if domains_of(conn, &rival)?.claims().iter().any(|claim| claimed.contains(&claim.domain.key())) {
            return Err(StoreError::Exists("the domain"));
        }
    }
    Ok(())
}

/// The domains of one project, as this transaction sees them.
fn domains_of(conn: &Connection, project: &str) -> Result<Domains, StoreError> {
    Ok(Domains {
        projects: projects::load_without_secrets(conn, project)?.into_iter().map(Arc::new).collect(),
        manual: manual_domains_of(conn, project)?,
    })
}

fn manual_domains_of(conn: &Connection, project: &str) -> Result<Vec<(ServiceId, Domain)>, StoreError> {
    let sql = "SELECT m.service_id, m.spec FROM service s JOIN manual_domain m ON m.service_id = s.id
               WHERE s.project_id = ?1";
    json::rows(&mut conn.prepare_cached(sql)?, [project], manual)
}

fn write(conn: &Connection, change: &IngressWrite) -> Result<(), StoreError> {
    match change {
        IngressWrite::Settings(settings) => conn.execute(
            "INSERT INTO setting (name, value) VALUES ('ingress', ?1) ON CONFLICT (name) DO UPDATE SET value = ?1",
            [json::encode(settings, "setting")?],
        )?,
        IngressWrite::Exposure(exposure) => conn.execute(
            "UPDATE setting SET value = ?1 WHERE name = 'exposure'",
            [json::encode(exposure, "setting")?],
        )?,
        IngressWrite::AddDomain(service, domain) => {
            let row = (&domain.name, &domain.path, service.id.as_str(), json::encode(domain, "domain")?);
            conn.execute("INSERT INTO manual_domain VALUES (?1, ?2, ?3, ?4)", row)?;
            return claim(conn, &service.project_id, true);
        }
        IngressWrite::RemoveDomain(domain) => conn.execute("DELETE FROM manual_domain WHERE name = ?1 AND path = ?2", domain.key())?,
        IngressWrite::AddCertificate(cert, key) => {
            conn.execute(
                "INSERT INTO secret (name, key_id, ciphertext, updated_at) VALUES (?1, ?2, ?3, ?4)",
                (cert.sealed_as(), &key.key_id, &key.ciphertext, cert.created_at.0),
            )?;
            conn.execute(
                "INSERT INTO ingress_certificate VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9)",
                (cert.id.as_str(), json::encode(&cert.names, "certificate")?, &cert.chain_pem, &cert.issuer, &cert.acme_directory, cert.not_before.0, cert.not_after.0, cert.created_at.0, cert.sealed_as()),
            )?
        }
        IngressWrite::RemoveCertificate(id) => conn.execute(
            "DELETE FROM secret WHERE name IN (SELECT sealed_as FROM ingress_certificate WHERE id = ?1)",
            [id.as_str()],
        )?,
        IngressWrite::PutOrder(order) => {
            let (id, host) = order.attempt.as_ref().map(|(id, host)| (id.as_str(), host.as_str())).unzip();
            conn.execute(
                "INSERT INTO acme_order VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8) ON CONFLICT (name) DO UPDATE SET cert_id = ?2,
                 host_id = ?3, due_at = ?4, limited_until = ?5, ca_failures = ?6, check_failures = ?7, error = ?8",
                (&order.name, id, host, order.due_at.0, order.limited_until.0, order.ca_failures, order.check_failures, &order.error),
            )?
        }
        IngressWrite::RemoveOrder(name) => conn.execute("DELETE FROM acme_order WHERE name = ?1", [name])?,
        IngressWrite::Rules(rules) if rules.is_empty() => {
            conn.execute("DELETE FROM domain_rules WHERE name = ?1 AND path = ?2", (&rules.name, &rules.access.path))?
        }
        IngressWrite::Rules(rules) => conn.execute(
            "INSERT INTO domain_rules VALUES (?1, ?2, ?3) ON CONFLICT (name, path) DO UPDATE SET spec = ?3",
            (&rules.name, &rules.access.path, json::encode(rules, "access rules")?),
        )?,
        IngressWrite::DnsSecret(None, _) => conn.execute("DELETE FROM secret WHERE name = ?1", [DnsProvider::SEALED_AS])?,
        IngressWrite::DnsSecret(Some(secret), now) => conn.execute(
            "INSERT INTO secret (name, key_id, ciphertext, updated_at) VALUES (?1, ?2, ?3, ?4)
             ON CONFLICT (name) DO UPDATE SET key_id = ?2, ciphertext = ?3, updated_at = ?4",
            (DnsProvider::SEALED_AS, &secret.key_id, &secret.ciphertext, now.0),
        )?,
        IngressWrite::AddTxtRecord(record) => conn.execute(
            "INSERT INTO acme_txt_record VALUES (?1, ?2, ?3) ON CONFLICT DO NOTHING",
            (&record.name, &record.value, record.created_at.0),
        )?,
        IngressWrite::RemoveTxtRecord(record) => {
            conn.execute("DELETE FROM acme_txt_record WHERE name = ?1 AND value = ?2", (&record.name, &record.value))?
        }
    };
    Ok(())
}

fn query_all<T>(
    conn: &Connection,
    sql: &str,
    read: impl FnMut(&Row<'_>) -> Result<T, StoreError>,
) -> Result<Vec<T>, StoreError> {
    json::rows(&mut conn.prepare_cached(sql)?, [], read)
}

fn domains(view: &View<'_>) -> Result<Domains, StoreError> {
    Ok(Domains {
        projects: view.list(&PROJECTS, "domains")?.to_vec(),
        manual: view.get(&MANUAL, "domains")?.map(Arc::unwrap_or_clone).unwrap_or_default(),
    })
}

fn manual(row: &Row<'_>) -> Result<(ServiceId, Domain), StoreError> {
    Ok((json::parsed(row, 0, "service id")?, json::read(row, 1, "domain")?))
}

fn certificate(row: &Row<'_>) -> Result<(Certificate, SealedSecret), StoreError> {
    let certificate = Certificate {
        id: json::parsed(row, 0, "certificate id")?,
        names: json::read(row, 1, "certificate")?,
        chain_pem: row.get(2)?,
        issuer: row.get(3)?,
        acme_directory: row.get(4)?,
        not_before: wall_time(row, 5)?,
        not_after: wall_time(row, 6)?,
        created_at: wall_time(row, 7)?,
        suggested_renewal: None,
    };
    Ok((certificate, SealedSecret { key_id: row.get(8)?, ciphertext: row.get(9)? }))
}

fn order(row: &Row<'_>) -> Result<Order, StoreError> {
    Ok(Order {
        name: row.get(0)?,
        attempt: json::parsed_optional(row, 1, "certificate id")?
            .zip(json::parsed_optional(row, 2, "host id")?),
        due_at: millis(row, 3)?,
        limited_until: millis(row, 4)?,
        ca_failures: row.get(5)?,
        check_failures: row.get(6)?,
        error: row.get(7)?,
    })
}
