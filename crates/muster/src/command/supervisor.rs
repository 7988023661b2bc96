//! Commands.

use crate::cli::Global;
use crate::failure::Failure;

pub(crate) fn supervisor(
    _args: crate::cli::supervisor::SupervisorArgs,
    _global: &Global,
) -> Result<(), Failure> {
    Ok(())
}
