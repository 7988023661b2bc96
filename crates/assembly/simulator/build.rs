//! Links `hash_keys.c` into the simulator. Elsewhere than on Linux, a seed may not reproduce its run.

fn main() {
    println!("cargo::rerun-if-changed=src/hash_keys.c");
    if std::env::var("CARGO_CFG_TARGET_OS").is_ok_and(|os| os == "linux") {
        for object in
            cc::Build::new().file("src/hash_keys.c").warnings_into_errors(true).compile_intermediates()
        {
            println!("cargo::rustc-link-arg-bins={}", object.display());
        }
    }
}
