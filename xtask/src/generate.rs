//! Generates the Rust code for OpAMP messages from the .proto files, without protoc. The output is committed, so that
//! reviewers see protocol changes and builds need no generator.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// The workspace root, found from the current directory because this binary may have been built in another checkout.
pub(crate) fn root() -> PathBuf {
    let cwd = std::env::current_dir().unwrap_or_default();
    let is_root = |dir: &&Path| dir.join("xtask/Cargo.toml").is_file();
    cwd.ancestors().find(is_root).unwrap_or(&cwd).to_path_buf()
}

fn target() -> PathBuf {
    root().join("crates/opamp/opamp-proto/src/wire/generated.rs")
}

/// Generates the expected content of the file.
pub(crate) fn generate_code() -> Result<String> {
    let dir = root().join("crates/opamp/opamp-proto/proto");
    let files = protox::compile([dir.join("opamp.proto"), dir.join("anyvalue.proto")], [&dir])?;
    let out = std::env::temp_dir().join(format!("muster-generate-{}", std::process::id()));
    std::fs::create_dir_all(&out)?;
    prost_build::Config::new().bytes(["."]).btree_map(["."]).out_dir(&out).compile_fds(files)?;
    let code = std::fs::read_to_string(out.join("opamp.proto.rs")).context("read the generated code")?;
    std::fs::remove_dir_all(&out)?;
    Ok(format!("// Generated from proto/*.proto by `cargo xtask generate`; edit those instead.\n\n{code}"))
}

/// Writes the generated file.
pub(crate) fn write() -> Result<()> {
    let code = generate_code()?;
    std::fs::write(target(), code).with_context(|| format!("write {}", target().display()))
}

/// Whether the committed file matches the generator's output.
pub(crate) fn is_up_to_date() -> Result<bool> {
    Ok(std::fs::read_to_string(target()).unwrap_or_default() == generate_code()?)
}
