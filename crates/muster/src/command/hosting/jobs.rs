//! Commands.

use crate::cli::Global;
use crate::failure::Failure;

pub(crate) fn jobs(_args: crate::cli::jobs::JobsArgs, _global: &Global) -> Result<(), Failure> {
    Ok(())
}
