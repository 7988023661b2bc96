//! Resolves a selector to the agents that a bulk operation applies to.

use model::Selector;
use opamp_proto::InstanceUid;

use super::select::Selected;
use crate::error::StoreError;
use crate::store::Store;
use crate::value;

impl Store {
    /// The agents that match, with or without those that were replaced.
    pub async fn target_agents(
        &self,
        selector: Selector,
        replaced: bool,
    ) -> Result<Vec<InstanceUid>, StoreError> {
        self.read_snapshot(move |reader| {
            let selected = Selected::of(&reader.conn, &selector)?;
            let mut statement = reader
                .conn
                .prepare_cached("SELECT id, uid FROM agent WHERE ?1 OR replaced_by IS NULL ORDER BY id")?;
            let (mut rows, mut uids) = (statement.query([replaced])?, Vec::new());
            while let Some(row) = rows.next()? {
                if selected.contains(row.get(0)?) {
                    uids.push(value::uid(&row.get::<_, [u8; 16]>(1)?)?);
                }
            }
            Ok(uids)
        })
        .await
    }
}
