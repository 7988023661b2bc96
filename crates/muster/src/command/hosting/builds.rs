//! Commands.

use crate::cli::Global;
use crate::failure::Failure;

pub(crate) fn builds(_args: crate::cli::builds::BuildsArgs, _global: &Global) -> Result<(), Failure> {
    Ok(())
}
