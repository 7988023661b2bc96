//! Finds or builds the console that this crate embeds, and passes a compressed copy on as `CONSOLE_DIST`.
//!
//! It is `MUSTER_CONSOLE_DIR` if set, else `console/dist` if that has been built. Otherwise npm builds a copy of the
//! sources in `OUT_DIR`, as under `cargo install`. A binary is never built without a console, which
//! includes the manual.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

use flate2::Compression;
use flate2::read::GzEncoder;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// What the console's build reads in `docs/`.
const MANUAL: [&str; 3] = ["README.md", "guide", "reference"];

fn main() {
    println!("cargo::rerun-if-env-changed=MUSTER_CONSOLE_DIR");
    match locate().and_then(|dist| compress(&dist)) {
        Ok(dist) => println!("cargo::rustc-env=CONSOLE_DIST={}", dist.display()),
        Err(error) => {
            let fix = "Building it needs Node.js 20.19 or newer, npm and access to an npm registry. \
                       To use a prebuilt console, set MUSTER_CONSOLE_DIR to its absolute path.";
            for line in format!("cannot embed the web console: {error}\n{fix}").lines() {
                println!("cargo::error={line}");
            }
        }
    }
}

fn locate() -> Result<PathBuf> {
    let sources = Path::new(&env::var("CARGO_MANIFEST_DIR")?).join("../../../console");
    let prebuilt = env::var_os("MUSTER_CONSOLE_DIR").filter(|path| !path.is_empty());
    let dist = prebuilt.as_ref().map_or_else(|| sources.join("dist"), PathBuf::from);
    if dist.join("index.html").is_file() {
        println!("cargo::rerun-if-changed={}", dist.display());
        Ok(dist.canonicalize()?)
    } else if prebuilt.is_some() {
        Err(format!("{} has no index.html", dist.display()).into())
    } else {
        build(&sources)
    }
}

fn empty_directory(name: &str) -> Result<PathBuf> {
    let path = Path::new(&env::var("OUT_DIR")?).join(name);
    if path.exists() {
        fs::remove_dir_all(&path)?;
    }
    fs::create_dir(&path)?;
    Ok(path)
}

/// Copies a directory with each file in gzip format, under the same name.
fn compress(dist: &Path) -> Result<PathBuf> {
    let compressed = empty_directory("compressed")?;
    copy(dist, &compressed, |from, to| {
        io::copy(
            &mut GzEncoder::new(fs::File::open(from)?, Compression::default()),
            &mut fs::File::create(to)?,
        )
    })?;
    Ok(compressed)
}

fn build(sources: &Path) -> Result<PathBuf> {
    let work = empty_directory("console")?;
    for entry in fs::read_dir(sources)? {
        let entry = entry?;
        if entry.file_name() != "node_modules" && entry.file_name() != "dist" {
            println!("cargo::rerun-if-changed={}", entry.path().display());
            copy(&entry.path(), &work.join(entry.file_name()), |from, to| fs::copy(from, to))?;
        }
    }
    let docs = sources.join("../docs");
    for part in MANUAL {
        println!("cargo::rerun-if-changed={}", docs.join(part).display());
    }
    npm(&work, &docs, &["ci", "--include=dev", "--prefer-offline"])?;
    npm(&work, &docs, &["run", "build"])?;
    fs::remove_dir_all(work.join("node_modules"))?;
    Ok(work.join("dist"))
}

fn copy(from: &Path, to: &Path, copy_file: fn(&Path, &Path) -> io::Result<u64>) -> io::Result<()> {
    if !from.is_dir() {
        return copy_file(from, to).map(drop);
    }
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        copy(&entry.path(), &to.join(entry.file_name()), copy_file)?;
    }
    Ok(())
}

fn npm(directory: &Path, docs: &Path, arguments: &[&str]) -> Result<()> {
    let output =
        Command::new("npm").args(arguments).current_dir(directory).env("MUSTER_DOCS_DIR", docs).output();
    let output = output.map_err(|error| format!("cannot run npm: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    let log = String::from_utf8_lossy(&output.stderr);
    Err(format!("`npm {}` failed:\n{}", arguments.join(" "), log.trim()).into())
}
