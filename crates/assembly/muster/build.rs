//! Links the binary statically on Linux with glibc, because the server distributes it to hosts with any libc.
//!
//! `+crt-static` cannot be set for one binary, and `cargo install --git` ignores `.cargo/config.toml`. Instead, linker
//! scripts named after the shared libraries that `std` asks for redirect the linker to the static archives.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

const SHARED_LIBRARIES: [&str; 7] = ["c", "m", "dl", "rt", "util", "pthread", "gcc_s"];
const ARCHIVES: &str = "GROUP(libm.a libdl.a librt.a libutil.a libpthread.a libc.a libgcc_eh.a libgcc.a)\n";
const PACKED_RELOCATIONS_MIN_GLIBC_MINOR: u32 = 36;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let target = |key: &str| env::var(format!("CARGO_CFG_TARGET_{key}")).unwrap_or_default();
    // Unoptimised code has more global offset table entries than ARM64's static glibc can address.
    let is_too_large = target("ARCH") == "aarch64" && env::var("OPT_LEVEL").is_ok_and(|level| level == "0");
    if target("OS") == "linux"
        && target("ENV") == "gnu"
        && !target("FEATURE").contains("crt-static")
        && !is_too_large
        && let Err(error) = link_statically()
    {
        println!("cargo::error=cannot link muster statically: {error}");
    }
}

fn link_statically() -> Result<(), Box<dyn Error>> {
    let linker = env::var("RUSTC_LINKER").unwrap_or_else(|_| "cc".to_owned());
    for file in ["libc.a", "rcrt1.o"] {
        let found = Command::new(&linker).arg(format!("-print-file-name={file}")).output();
        let found = found.map_err(|error| format!("cannot run {linker}: {error}"))?;
        if !Path::new(String::from_utf8_lossy(&found.stdout).trim()).is_file() {
            let fix = "install libc6-dev (Debian, Ubuntu) or glibc-static (Fedora, RHEL)";
            return Err(format!("{file} not found; {fix}").into());
        }
    }
    let out = PathBuf::from(env::var("OUT_DIR")?);
    for library in SHARED_LIBRARIES {
        fs::write(out.join(format!("lib{library}.so")), ARCHIVES)?;
    }
    println!("cargo::rustc-link-arg-bins=-L{}", out.display());
    println!("cargo::rustc-link-arg-bins=-static-pie");
    // Startup reads every relocation, so packing them takes 1.7 MiB off the resident memory of each process.
    if glibc_minor(&linker).is_some_and(|minor| minor >= PACKED_RELOCATIONS_MIN_GLIBC_MINOR) {
        println!("cargo::rustc-link-arg-bins=-Wl,-z,pack-relative-relocs");
    }
    Ok(())
}

/// The N of glibc 2.N, from the headers that the linker's driver uses.
fn glibc_minor(compiler: &str) -> Option<u32> {
    let output =
        Command::new(compiler).args(["-dM", "-E", "-include", "features.h", "-xc", "/dev/null"]).output();
    let macros = String::from_utf8(output.ok()?.stdout).ok()?;
    macros.lines().find_map(|line| line.strip_prefix("#define __GLIBC_MINOR__ ")?.trim().parse().ok())
}
