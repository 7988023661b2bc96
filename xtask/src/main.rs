//! Development tasks: `cargo xtask generate` writes the generated protobuf code, `cargo xtask tidy` runs the repository
//! lints, `cargo xtask map` prints the crate map for ARCHITECTURE.md, and `cargo xtask public-api DIR` lists the
//! library API.

use std::io::Write as _;
use std::process::ExitCode;

use anyhow::{Result, bail};

mod generate;
mod public_api;
mod tidy;

fn main() -> Result<ExitCode> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match arguments.as_slice() {
        ["generate"] => generate::write().map(|()| ExitCode::SUCCESS),
        ["tidy"] => tidy::run(&generate::root(), tidy::Depth::Full),
        ["tidy", "--quick"] => tidy::run(&generate::root(), tidy::Depth::Quick),
        ["map"] => tidy::print_map().map(|()| ExitCode::SUCCESS),
        ["public-api", root] => {
            for line in public_api::list(root.as_ref())? {
                writeln!(std::io::stdout(), "{line}")?;
            }
            Ok(ExitCode::SUCCESS)
        }
        other => bail!("unknown task {other:?}; there are: generate, tidy [--quick], map, public-api DIR"),
    }
}
