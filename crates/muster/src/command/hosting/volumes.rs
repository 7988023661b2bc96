//! Commands.

use crate::cli::Global;
use crate::failure::Failure;

pub(crate) fn volumes(_args: crate::cli::volumes::VolumesArgs, _global: &Global) -> Result<(), Failure> {
    Ok(())
}
