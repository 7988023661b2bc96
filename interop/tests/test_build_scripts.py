"""A build that cannot be complete fails and names what is missing. These run the build scripts as Cargo does."""

import os
import subprocess

from world import ROOT, check


def build_script(world, crate, *dependencies):
    """Compiles the script; the result runs it in a checkout without a built console and returns its errors."""
    script, manifest, out = world.folder / "script", world.folder / "crates" / crate, world.folder / "out"
    for directory in (manifest, out, world.folder / "console"):
        directory.mkdir(parents=True)
    built = ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "debug" / "deps"
    command = ["rustc", "--edition", "2024", ROOT / "crates" / crate / "build.rs", "-o", script, f"-Ldependency={built}"]
    for name in dependencies:
        command += ["--extern", f"{name}={max(built.glob(f'lib{name}-*.rlib'), key=os.path.getmtime)}"]
    subprocess.run(command, check=True)

    def errors(**env):
        env |= {"PATH": world.folder, "CARGO_MANIFEST_DIR": manifest, "OUT_DIR": out}
        lines = subprocess.run([script], env=env, capture_output=True, text=True, check=True).stdout.splitlines()
        return "\n".join(line for line in lines if line.startswith("cargo::error="))

    return errors


def install_tool(world, name, body):
    (world.folder / name).write_text(f"#!/bin/sh\n{body}\n")
    (world.folder / name).chmod(0o755)


def test_build_without_a_console_fails_with_the_cause(world):
    install_tool(world, "old-npm", "echo 'Unsupported engine' >&2; exit 1")
    errors = build_script(world, "assembly/control-plane", "flate2")
    check("cannot run npm" in errors() and "Node.js 20.19" in errors(), errors())
    (world.folder / "old-npm").rename(world.folder / "npm")
    check("Unsupported engine" in errors(), errors())
    prebuilt = world.folder / "console"
    check("no index.html" in errors(MUSTER_CONSOLE_DIR=prebuilt), "an empty MUSTER_CONSOLE_DIR is rejected")
    (prebuilt / "index.html").touch()
    check(not errors(MUSTER_CONSOLE_DIR=prebuilt), "a prebuilt console needs no npm")


def test_build_without_a_static_libc_names_the_package(world):
    # GCC prints the bare name of a file that it cannot find.
    install_tool(world, "cc", 'echo "${1#*=}"')
    errors = build_script(world, "assembly/muster")
    check("glibc-static" in errors(CARGO_CFG_TARGET_OS="linux", CARGO_CFG_TARGET_ENV="gnu"), "the error names the package")
    check(not errors(CARGO_CFG_TARGET_OS="macos"), "only Linux needs a static libc")
