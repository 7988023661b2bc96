//! `muster attestation`.

use std::path::Path;

use cli_base::args::Global;
use cli_base::failure::Failure;
use cli_base::output::{self, sanitize};
use cli_base::runtime::runtime;
use fleet_api::attestation::{AttestationStatus, NewSigningChain};

use super::agent_commands::{cell, read_limited};
use super::certificates::fields;
use crate::args::attestation::{AttestationArgs, AttestationVerb as Verb, ImportArgs, NameArgs};
use crate::args::certificates::CommonArgs;
use crate::client;

/// Three such files fit into one request.
const MAX_PEM_BYTES: usize = 20 * 1024;

/// Manages the signing of messages to agents.
pub fn attestation(args: AttestationArgs, global: &Global) -> Result<(), Failure> {
    runtime()?.block_on(run(args.verb, global))
}

async fn run(verb: Verb, global: &Global) -> Result<(), Failure> {
    let connect = |common: &CommonArgs| client(&common.connection, global);
    match verb {
        Verb::Status(common) => print_status(&common, &connect(&common)?.attestation().await?),
        Verb::Anchor(connection) => {
            let status = client(&connection, global)?.attestation().await?;
            status.trust_anchor.lines().try_for_each(output::line)
        }
        Verb::AddName(NameArgs { name, common }) => {
            print_status(&common, &connect(&common)?.add_signing_name(&name).await?)
        }
        Verb::RemoveName(NameArgs { name, common }) => {
            print_status(&common, &connect(&common)?.remove_signing_name(&name).await?)
        }
        Verb::Import(ImportArgs { root, chain, key, force, common }) => {
            let new = NewSigningChain {
                root: read_pem(&root)?,
                chain: read_pem(&chain)?,
                key: read_pem(&key)?,
                force,
            };
            print_status(&common, &connect(&common)?.import_signing_chain(&new).await?)
        }
        Verb::Reset { force, common } => {
            print_status(&common, &connect(&common)?.reset_signing_chain(force).await?)
        }
    }
}

fn read_pem(path: &Path) -> Result<String, Failure> {
    Ok(model::text::decode_pem(&read_limited(path, MAX_PEM_BYTES)?))
}

fn print_status(common: &CommonArgs, status: &AttestationStatus) -> Result<(), Failure> {
    let list = |names: &[String]| if names.is_empty() { "-".to_owned() } else { sanitize(&names.join(", ")) };
    let table = || {
        fields(&[
            ("Root", status.source.clone()),
            ("Names", list(&status.names)),
            ("Extra names", list(&status.extra_names)),
            ("Expires", cell(&status.expires_at)),
        ])
    };
    if let Some(problem) = &status.problem {
        output::warning(problem);
    }
    output::value(common.output.format, status, table, || status.names.clone())
}
