//! Commands.

use crate::cli::Global;
use crate::failure::Failure;

pub(crate) fn webhooks(_args: crate::cli::webhooks::WebhooksArgs, _global: &Global) -> Result<(), Failure> {
    Ok(())
}
