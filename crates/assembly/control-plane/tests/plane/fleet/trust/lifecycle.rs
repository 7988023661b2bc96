//! Renewal and expiry on a virtual clock.

use fleet_model::trust::{Action, Approval, Denied, Issued, Origin, Policy, Presented, TrustRecord};
use model::{RunningTime, TokenHash, WallTime};

use crate::fixture::uid;

const ANONYMOUS: Presented = Presented::Shared(Origin::Anonymous);

fn day(number: i64) -> RunningTime {
    RunningTime(number * 86_400_000)
}

fn date(number: i64) -> WallTime {
    WallTime(day(number).0)
}

/// Issues a credential if one is due.
fn issue(record: &mut TrustRecord, now: WallTime) -> Option<Presented> {
    let request = record.due_credential(&Policy::default(), true, now)?;
    record.add(Issued {
        serial: 0,
        fingerprint: TokenHash([0; 32]),
        certificate: Some((1, String::new())),
        csr_key: request.csr_key,
        sealed: None,
        issued_at: now,
        expires_at: now.after(request.lifetime),
        in_use: false,
        old: false,
    });
    Some(Presented::Own { owner: record.uid, serial: record.serial })
}

#[test]
fn a_credential_is_renewed_at_two_thirds_and_an_expired_one_needs_approval_again() {
    let mut record = TrustRecord::new(uid(1), Origin::Anonymous, Approval::Pending, day(0));
    record.record_csr(b"key", ANONYMOUS, &Policy::default());
    assert_eq!(issue(&mut record, date(0)), None);
    record.decide(Action::Approve, "admin", day(0));
    let first = issue(&mut record, date(0)).unwrap();
    record.confirm(first);
    assert_eq!((record.next_deadline(date(0)), issue(&mut record, date(59))), (Some(date(60)), None));

    let second = issue(&mut record, date(60)).unwrap();
    assert_eq!(record.presented(second).unwrap().csr_key.as_deref(), Some(&b"key"[..]));
    assert_eq!(
        (record.check(first, date(89)), record.check(first, date(90))),
        (Ok(()), Err(Denied::Expired))
    );
    record.confirm(second);
    assert_eq!(record.check(first, date(61)), Err(Denied::Expired));
    assert_eq!(record.admit(ANONYMOUS, day(149), date(149)), Err(Denied::Registered));
    assert_eq!((record.admit(ANONYMOUS, day(150), date(150)), record.approval), (Ok(()), Approval::Pending));
}

#[test]
fn approving_an_anonymous_csr_approves_no_other_key() {
    let mut record = TrustRecord::new(uid(1), Origin::Anonymous, Approval::Pending, day(0));
    record.record_csr(b"key", ANONYMOUS, &Policy::default());
    record.decide(Action::Approve, "admin", day(0));
    record.record_csr(b"other", ANONYMOUS, &Policy::default());
    assert_eq!(issue(&mut record, date(0)), None);
    record.decide(Action::Reject, "admin", day(0));
    assert_eq!(issue(&mut record, date(0)), None, "nor a generated one");
}
