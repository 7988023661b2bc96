//! Confirms the effects of a change, as far as its request or its plan named them. The guard holds the others.

use std::collections::BTreeSet;

use host_proto::id::{ReplicaId, VolumeId};
use hosting_model::hosting::Effect;

use crate::ProjectWrite;

/// The effects that a person has asked for, or has seen in a plan. Build it from the request, the plan or the
/// operation's record. One that is built from the writes would confirm a stray write too.
#[derive(Debug, Clone, Default)]
#[must_use]
pub struct Consent {
    effects: BTreeSet<Effect>,
}

impl Consent {
    /// These volumes may be renamed or leave their project. They keep their data.
    pub fn detach<'a>(mut self, volumes: impl IntoIterator<Item = &'a VolumeId>) -> Self {
        self.effects.extend(volumes.into_iter().cloned().map(Effect::VolumeDetached));
        self
    }

    /// These volumes may go to the trash.
    pub fn delete<'a>(mut self, volumes: impl IntoIterator<Item = &'a VolumeId>) -> Self {
        self.effects.extend(volumes.into_iter().cloned().map(Effect::VolumeDeleted));
        self
    }

    /// These replicas may lose their records before their hosts have removed them.
    pub fn forget<'a>(mut self, replicas: impl IntoIterator<Item = &'a ReplicaId>) -> Self {
        self.effects.extend(replicas.into_iter().cloned().map(Effect::ContainerForgotten));
        self
    }

    /// Adds a confirmation for each effect of `writes` that has consent. Unused consent is not stored, so it cannot
    /// cover a later change.
    pub fn confirm(&self, mut writes: Vec<ProjectWrite>) -> Vec<ProjectWrite> {
        let mut effects: Vec<Effect> = writes.iter().filter_map(possible_effect).collect();
        effects.retain(|effect| self.effects.contains(effect));
        writes.extend(effects.into_iter().map(ProjectWrite::Confirm));
        writes
    }
}

fn possible_effect(write: &ProjectWrite) -> Option<Effect> {
    match write {
        ProjectWrite::DeleteReplica(id) => Some(Effect::ContainerForgotten(id.clone())),
        ProjectWrite::AbandonVolume(id) | ProjectWrite::ReleaseVolume { id, .. } => {
            Some(Effect::VolumeDetached(id.clone()))
        }
        ProjectWrite::PutVolume(volume) | ProjectWrite::RestoreVolume(volume) => {
            Some(Effect::VolumeDetached(volume.id.clone()))
        }
        ProjectWrite::MarkVolumeForDeletion(id) | ProjectWrite::TrashVolume(id, _) => {
            Some(Effect::VolumeDeleted(id.clone()))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn confirmed(consent: &Consent, writes: &[ProjectWrite]) -> Vec<Effect> {
        let effect = |write| if let ProjectWrite::Confirm(effect) = write { Some(effect) } else { None };
        consent.confirm(writes.to_vec()).into_iter().filter_map(effect).collect()
    }

    #[test]
    fn only_an_effect_that_is_both_named_and_written_is_confirmed() {
        let [named, stray]: [VolumeId; 2] = ["vol_1", "vol_2"].map(|id| id.parse().unwrap());
        let replica: ReplicaId = "rep_1".parse().unwrap();
        let writes = [
            ProjectWrite::MarkVolumeForDeletion(named.clone()),
            ProjectWrite::MarkVolumeForDeletion(stray.clone()),
            ProjectWrite::DeleteReplica(replica.clone()),
        ];
        assert_eq!(confirmed(&Consent::default(), &writes), []);
        let consent = Consent::default().delete([&named]).detach([&stray]);
        assert_eq!(confirmed(&consent, &writes), [Effect::VolumeDeleted(named)]);
        assert_eq!(confirmed(&consent, &[]), []);
        let consent = Consent::default().forget([&replica]);
        assert_eq!(confirmed(&consent, &writes), [Effect::ContainerForgotten(replica)]);
    }
}
