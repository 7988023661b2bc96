//! Commands.

use crate::cli::Global;
use crate::failure::Failure;

pub(crate) fn exec(_args: crate::cli::streams::ExecArgs, _global: &Global) -> Result<(), Failure> {
    Ok(())
}

pub(crate) fn port_forward(
    _args: crate::cli::streams::PortForwardArgs,
    _global: &Global,
) -> Result<(), Failure> {
    Ok(())
}
