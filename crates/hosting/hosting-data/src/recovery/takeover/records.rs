//! Opens the records that hosts have handed over. An imported recovery file opens a host's copy of the lost server's
//! backup, whose index has that server's master key. The key is used here alone, and is not stored.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use age::x25519::Identity;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use host_proto::id::{HostId, ProjectId};
use host_proto::records::KeptRecord;
use hosting_model::hosting::FileKind;
use hosting_store::project_records::takeover::Resealer;
use hosting_store::project_records::{Content, ProjectRecord};
use model::Labels;
use server_base::http::problem::ApiError;
use server_base::secrets::{MasterKey, Sealer};

use super::Arrival;
use crate::Context;
use crate::recovery::bucket::Index;
use crate::volumes::{identities, transfer};

/// A project's record, sealed with this server's key.
#[derive(Clone)]
pub(super) struct Record {
    pub(super) project: ProjectId,
    pub(super) content: Content,
}

#[derive(Default)]
pub(super) struct Opened {
    pub(super) has_key: bool,
    /// Each project's versions by its name, the newest first.
    pub(super) records: BTreeMap<String, Vec<Record>>,
    pub(super) labels: BTreeMap<HostId, Labels>,
}

pub(super) async fn open(context: &Context, arrivals: &[Arrival]) -> Result<Opened, ApiError> {
    let identities = identities(context).await?;
    let heads = arrivals.iter().flat_map(|arrival| &arrival.handover.backup_heads);
    let mut indexes: Vec<Index> = heads.filter_map(|head| read_index(head, &identities)).collect();
    indexes.sort_by_key(|index| index.taken_at);
    let keys: BTreeSet<&String> = indexes.iter().map(|index| &index.master_key).collect();
    let sealers: Vec<Sealer> = keys.into_iter().filter_map(|key| sealer(key)).collect();
    let mut opened = Opened { has_key: !sealers.is_empty(), ..Opened::default() };
    for host in indexes.iter().flat_map(|index| &index.hosts) {
        opened.labels.insert(host.id.clone(), host.labels.clone());
    }
    let mut seen: BTreeSet<&str> = BTreeSet::new();
    let mut found = Vec::new();
    for kept in arrivals.iter().flat_map(|arrival| &arrival.handover.records) {
        if !seen.contains(kept.name.as_str())
            && let Some(record) = sealers.iter().find_map(|old| reseal(context, old, kept))
        {
            seen.insert(&kept.name);
            found.push(record);
        }
    }
    found.sort_by_key(|(_, record)| Reverse(record.written_at.0));
    for (project, ProjectRecord { content, .. }) in found {
        if let Some(name) = content.project_name() {
            opened.records.entry(name).or_default().push(Record { project, content });
        }
    }
    Ok(opened)
}

fn read_index(head: &str, identities: &[Identity]) -> Option<Index> {
    let bytes = STANDARD.decode(head).ok()?;
    Index::read(&mut transfer::decrypt(bytes.as_slice(), identities).ok()?).ok()
}

fn sealer(key_file: &str) -> Option<Sealer> {
    Some(Sealer::new(&MasterKey::from_file_content(&hex::decode(key_file).ok()?)?))
}

fn reseal(context: &Context, old: &Sealer, kept: &KeptRecord) -> Option<(ProjectId, ProjectRecord)> {
    let project: ProjectId = kept.name.split_once('-')?.0.parse().ok()?;
    let mut record = hosting::open_record(old, &project, &kept.content)?;
    let fingerprint =
        |kind: FileKind, name: &str, bytes: &[u8]| context.services.fingerprint(kind, name, bytes);
    let resealer = Resealer { old, new: &context.services.sealer, fingerprint: &fingerprint };
    record.content = record.content.resealed(&resealer)?;
    Some((project, record))
}
