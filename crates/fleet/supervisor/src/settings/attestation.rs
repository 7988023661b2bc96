//! The `attestation` section: whether the server's messages must be signed, and by whom.

use opamp_client::attestation::TrustAnchor;

use super::reader::Field;

pub(crate) enum Attestation {
    Off,
    Anchor(TrustAnchor),
    TrustOnFirstUse,
}

/// A mistake must not switch attestation off, so unknown keys and empty values are errors.
pub(super) fn parse(field: &Field<'_>) -> Result<Attestation, String> {
    field.deny_unknown(&["trust_anchor_file", "trust_anchor_pem", "trust_on_first_use"])?;
    let file = field.get("trust_anchor_file");
    let inline = field.get("trust_anchor_pem");
    let first_use = field.get("trust_on_first_use");
    let trusts_first = first_use.is_present() && first_use.required().and_then(|_| first_use.flag(false))?;
    match (file.is_present(), inline.is_present(), trusts_first) {
        (true, false, false) => anchor(&file, &file.read(&file.required()?)?),
        (false, true, false) => anchor(&inline, inline.required()?.as_bytes()),
        (false, false, true) => Ok(Attestation::TrustOnFirstUse),
        (false, false, false) => Ok(Attestation::Off),
        _ => Err(field.error("set only one of trust_anchor_file, trust_anchor_pem and trust_on_first_use")),
    }
}

fn anchor(field: &Field<'_>, bytes: &[u8]) -> Result<Attestation, String> {
    let anchor = TrustAnchor::from_pem(model::text::decode_pem(bytes).as_bytes());
    anchor.map(Attestation::Anchor).map_err(|error| field.error(error))
}
