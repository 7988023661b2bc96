//! Static sites.

use crate::Stop;
use crate::plan::Plan;
use crate::repo::Repo;

pub(crate) fn detect(_repo: &Repo<'_>) -> Result<Option<Plan>, Stop> {
    Ok(None)
}
