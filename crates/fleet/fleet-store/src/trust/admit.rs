//! Admission of a session: the trust check and the enrolment, in one transaction.

use fleet_model::trust::{Approval, Denied, Origin, Presented, TrustRecord};
use model::{CredentialId, WallTime};
use store::error::StoreError;

use super::{load, save};
use crate::Store;
use crate::agents::{EnrolOutcome, Enrolment, apply};
use crate::writer::Db;

/// The placeholder credential of agents that enrolled without a token. It is never listed and matches no token.
pub const NO_TOKEN: CredentialId = CredentialId(0);
/// Maximum number of anonymous agents awaiting approval.
const MAX_ANONYMOUS: i64 = 1000;

/// An agent that opens a session.
#[derive(Debug, Clone)]
pub struct Applicant {
    /// Its first report and enrolment token, or [`NO_TOKEN`].
    pub enrolment: Enrolment,
    /// What it authenticated with.
    pub presented: Presented,
    /// Whether the server assigned this `instance_uid` to the credential's owner.
    pub renamed: bool,
    /// Whether a new authenticated agent waits for approval.
    pub require_approval: bool,
}

/// The result of the enrolment, and the agent's record if it has one.
pub type Admitted = Result<(EnrolOutcome, Option<TrustRecord>), Denied>;

impl Store {
    /// Admits a session. Durable; concurrent calls share one fsync.
    pub async fn admit(&self, applicant: Applicant) -> Result<Admitted, StoreError> {
        let uid = applicant.enrolment.first.uid;
        self.write_enrolment(1, Some(uid), move |db| admit(db, &applicant)).await
    }
}

fn admit(db: &mut Db<'_>, applicant: &Applicant) -> Result<Admitted, StoreError> {
    let Applicant { enrolment, presented, require_approval, .. } = applicant;
    let stored = load(db.conn, enrolment.first.uid)?;
    let has_token = *presented == Presented::Shared(Origin::Token);
    if has_token && stored.is_none() && !require_approval {
        return Ok(Ok((apply::enrol(db, enrolment)?, None)));
    }
    let binding = db.statements.binding_of(enrolment.first.uid)?;
    let is_new = binding.as_ref().is_none_or(|binding| has_token && binding.revoked);
    let owner = match presented {
        Presented::Own { owner, .. } if *owner != enrolment.first.uid => load(db.conn, *owner)?,
        _ => None,
    };
    let wall = store::clock::calendar(db.conn)?.to_wall(enrolment.now);
    let record = match decide(applicant, stored.clone(), owner, is_new, wall) {
        Ok(record) => record,
        Err(denied) => return Ok(Err(denied)),
    };
    if stored.is_none() && record.origin == Origin::Anonymous && anonymous_waiting(db)? >= MAX_ANONYMOUS {
        return Ok(Err(Denied::QueueFull));
    }
    let outcome = match binding {
        _ if has_token => apply::enrol(db, enrolment)?,
        Some(_) => EnrolOutcome::Known,
        None => enrol_without_token(db, enrolment)?,
    };
    if outcome.is_admitted() && stored.as_ref() != Some(&record) {
        save(db.conn, &record)?;
    }
    Ok(Ok((outcome, Some(record))))
}

/// `owner` is the record of another agent whose credential was presented.
fn decide(
    applicant: &Applicant,
    stored: Option<TrustRecord>,
    owner: Option<TrustRecord>,
    is_new: bool,
    wall: WallTime,
) -> Result<TrustRecord, Denied> {
    let (uid, now, presented) = (applicant.enrolment.first.uid, applicant.enrolment.now, applicant.presented);
    owner.iter().try_for_each(|owner| owner.check(presented, wall))?;
    let mut record = match (stored, presented, owner) {
        (Some(record), ..) => record,
        (None, ..) if !is_new => TrustRecord::new(uid, Origin::Token, Approval::Approved, now),
        (None, Presented::Shared(origin), _) => TrustRecord::new(uid, origin, Approval::Approved, now),
        (None, _, Some(owner)) if applicant.renamed => TrustRecord {
            predecessor: Some(owner.uid),
            ..TrustRecord::new(uid, owner.origin, Approval::Pending, now)
        },
        (None, ..) => return Err(Denied::WrongAgent),
    };
    record.admit(presented, now, wall)?;
    if let Presented::Shared(origin) = presented
        && is_new
    {
        // Whatever was offered under a previous enrolment is void.
        let needs_approval = applicant.require_approval || origin == Origin::Anonymous;
        record.reset_to(if needs_approval { Approval::Pending } else { record.approval }, now);
    }
    Ok(record)
}

fn anonymous_waiting(db: &Db<'_>) -> Result<i64, StoreError> {
    let sql = "SELECT count(*) FROM agent_trust t JOIN agent a ON a.uid = t.uid
        WHERE t.approval = 'pending' AND t.origin = 'anonymous'";
    Ok(db.conn.prepare_cached(sql)?.query_row([], |row| row.get(0))?)
}

/// The placeholder is stored as revoked, so that the agent can later be bound to a token.
fn enrol_without_token(db: &mut Db<'_>, enrolment: &Enrolment) -> Result<EnrolOutcome, StoreError> {
    let sql = "INSERT INTO credential (id, label, sha256, created_at, revoked_at)
        VALUES (?1, 'no enrolment token', ?2, ?3, ?3) ON CONFLICT DO NOTHING";
    db.conn.prepare_cached(sql)?.execute((NO_TOKEN.0, [0_u8; 32], enrolment.now.0))?;
    apply::insert(db, NO_TOKEN, enrolment.now, &enrolment.first).map(|()| EnrolOutcome::Enrolled)
}
