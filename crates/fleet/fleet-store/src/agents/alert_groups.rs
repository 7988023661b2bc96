//! Counts the agents that meet alert conditions, per set of operator labels, in one pass.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use model::alert::Rule;
use model::scope::LabelSet;
use model::{Labels, UnixMillis};
use opamp_proto::InstanceUid;
use store::cluster::LiveEpochs;
use store::error::StoreError;
use store::sql::Row;
use store::value;

use crate::Store;

/// Maximum number of label sets per rule and team. Those with an open alert take precedence.
const MAX_GROUPS: usize = 200;
/// Number of example agents per group.
const MAX_EXAMPLES: usize = 3;

/// The agents of one label set that one rule applies to.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AlertGroup {
    /// Number of agents known to be affected.
    pub count: u64,
    /// Names of a few of them.
    pub examples: Vec<String>,
    /// For missing agents, when the first one disconnected.
    pub since: Option<UnixMillis>,
}

/// Groups by rule and labels. A count of 0 means that all of the group's agents were affected when last seen but are no
/// longer connected.
pub type AlertGroups = BTreeMap<(Rule, Labels), AlertGroup>;

impl Store {
    /// Groups the unhealthy and missing agents, or only those among `stalled`. Agents that disconnected gracefully,
    /// were replaced or lost access are excluded, and those of an ephemeral token never count as missing. Groups in
    /// `open` are always retained.
    pub async fn agent_alert_groups(
        &self,
        stalled: Option<Vec<InstanceUid>>,
        open: HashSet<(Rule, Labels)>,
    ) -> Result<AlertGroups, StoreError> {
        let routes = self.channels().await?.into_iter().filter_map(|it| it.settings.route.scope);
        let teams: BTreeSet<_> =
            self.scopes().await?.into_iter().chain(routes).flat_map(|it| it.agents).collect();
        self.read_snapshot(move |reader| {
            let (conn, live) = (&reader.conn, LiveEpochs::load(&reader.conn)?);
            let connected = format!("(a.disconnected_at IS NULL AND a.owner_epoch IN {live})");
            let filter = match stalled {
                Some(_) => "a.uid = ?1".to_owned(),
                None => format!("(a.healthy = 0 OR a.silent_since IS NOT NULL OR NOT {connected})"),
            };
            let labels = conn.dialect("json_group_object(l.key, l.value)", "CAST(json_object_agg(l.key, l.value) AS TEXT)");
            let mut select = conn.prepare_cached(&format!(
                "SELECT (SELECT {labels} FROM agent_label l WHERE l.uid = a.uid), a.name, a.host,
                     CASE WHEN {connected} THEN a.silent_since ELSE coalesce(a.disconnected_at,
                         (SELECT s.alive_at FROM server_start s WHERE s.epoch = a.owner_epoch), a.last_seen) END,
                     coalesce(a.healthy = 0 AND a.health_status <> 'no configuration', FALSE),
                     a.credential_id IN (SELECT id FROM credential WHERE agent_expiry IS NOT NULL)
                 FROM agent a WHERE {filter} AND a.replaced_by IS NULL AND (a.departed = 0 OR {connected})
                     AND a.credential_id NOT IN (SELECT id FROM credential WHERE revoked_at IS NOT NULL)
                     AND NOT EXISTS (SELECT 1 FROM agent_trust t WHERE t.uid = a.uid AND t.approval <> 'approved')"
            ))?;
            let mut groups = Groups::new(&open, &teams);
            if stalled.is_none() {
                let mut rows = select.query([])?;
                while let Some(row) = rows.next_row()? {
                    groups.add(&row, false)?;
                }
            }
            for uid in stalled.iter().flatten() {
                let mut rows = select.query([uid.as_bytes()])?;
                if let Some(row) = rows.next_row()? {
                    groups.add(&row, true)?;
                }
            }
            Ok(groups.found)
        })
        .await
    }
}

struct Groups<'a> {
    found: AlertGroups,
    open: &'a HashSet<(Rule, Labels)>,
    /// The label sets of all scopes and channels. Agents that match the same ones are a team.
    teams: &'a BTreeSet<LabelSet>,
    /// Number of open and added groups per rule and team.
    added: BTreeMap<(Rule, Vec<&'a LabelSet>), usize>,
}

impl<'a> Groups<'a> {
    fn new(open: &'a HashSet<(Rule, Labels)>, teams: &'a BTreeSet<LabelSet>) -> Self {
        let mut groups = Self { found: BTreeMap::new(), open, teams, added: BTreeMap::new() };
        for key in open {
            *groups.added_to_team(key) += 1;
        }
        groups
    }

    fn added_to_team(&mut self, (rule, labels): &(Rule, Labels)) -> &mut usize {
        let team = self.teams.iter().filter(|set| set.matches(labels)).collect();
        self.added.entry((*rule, team)).or_default()
    }

    fn add(&mut self, row: &Row<'_>, is_stalled: bool) -> Result<(), StoreError> {
        let missing_since = value::optional_millis(row, 3)?;
        let (is_unhealthy, is_ephemeral): (bool, bool) = (row.get(4)?, row.get(5)?);
        let is_present = missing_since.is_none();
        if !is_present && is_ephemeral {
            return Ok(());
        }
        let rules = [
            (Rule::AgentsNotDelivering, is_stalled, is_present),
            (Rule::AgentsUnhealthy, !is_stalled && is_unhealthy, is_present),
            (Rule::AgentsGone, !is_stalled && !is_present, true),
        ];
        for (rule, _, is_known) in rules.into_iter().filter(|(_, applies, _)| *applies) {
            let labels = row.get::<_, Option<String>>(0)?.map(|text| serde_json::from_str(&text)).transpose();
            let key = (rule, labels.map_err(|_| StoreError::Corrupt("label"))?.unwrap_or_default());
            let Some(group) = self.group(key).filter(|_| is_known) else { continue };
            group.count += 1;
            group.since = group.since.into_iter().chain(missing_since).min();
            if group.examples.len() < MAX_EXAMPLES {
                let (name, host): (String, String) = (row.get(1)?, row.get(2)?);
                group.examples.push(if host.is_empty() { name } else { format!("{name} on {host}") });
            }
        }
        Ok(())
    }

    fn group(&mut self, key: (Rule, Labels)) -> Option<&mut AlertGroup> {
        if !self.found.contains_key(&key) && !self.open.contains(&key) {
            let added = self.added_to_team(&key);
            if *added >= MAX_GROUPS {
                return None;
            }
            *added += 1;
        }
        Some(self.found.entry(key).or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_team_has_its_own_limit() {
        let key = |team: &str, number: usize| {
            (Rule::AgentsGone, Labels::from([("team".into(), team.into()), ("n".into(), number.to_string())]))
        };
        let open = (0..MAX_GROUPS).map(|number| key("a", number)).collect();
        let teams = [LabelSet::try_from("team=a".to_owned()).unwrap()].into();
        let mut groups = Groups::new(&open, &teams);
        let admitted = [key("a", MAX_GROUPS), key("a", 0), key("b", 0)].map(|it| groups.group(it).is_some());
        assert_eq!(admitted, [false, true, true]);
    }
}
