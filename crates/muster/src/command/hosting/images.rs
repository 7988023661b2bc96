//! Commands.

use crate::cli::Global;
use crate::failure::Failure;

pub(crate) fn images(_args: crate::cli::images::ImagesArgs, _global: &Global) -> Result<(), Failure> {
    Ok(())
}
