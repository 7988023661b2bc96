//! Writes the stages that install an app's packages into a virtual environment, and copy that and the sources.
//! Every tool's lock file is exported for pip, so the tool itself stays out of the image.

use std::collections::BTreeSet;

use super::Project;
use super::facts::SYSTEM_PACKAGES;
use super::manifest::{Manifest, Tool};
use crate::Command;
use crate::command::quote;
use crate::dockerfile::{APP, Dockerfile};
use crate::hints::assets;
use crate::repo::split;

const VENV: &str = "/opt/venv";
const CACHE: &str = "/root/.cache";
const EXPORTED: &str = "/tmp/requirements.txt";
const COMPILER: &str = "build-essential";

/// `added` are packages that the app needs and does not list.
pub(super) fn write(
    project: &Project<'_>,
    version: &str,
    added: &BTreeSet<&str>,
    has_assets: bool,
    dockerfile: &mut Dockerfile,
) {
    let manifest = &project.manifest;
    let image = format!("python:{version}-slim");
    let (build_packages, run_packages) = system_packages(manifest);
    dockerfile.stage(&image, "packages").apt_install(&build_packages);
    if let Some(tool) = tool_packages(&manifest.tool) {
        dockerfile.run_cached(&[CACHE], &Command::new(["pip", "install"].iter().chain(tool).copied()));
    }
    dockerfile.run(&Command::new(["python", "-m", "venv", VENV])).workdir(APP);
    copy_manifests(manifest, dockerfile);
    if let Some(script) = install_script(manifest, build_packages.contains(&COMPILER)) {
        dockerfile.run_cached(&[CACHE], &Command::shell(&script));
    }
    if !added.is_empty() {
        let pip = format!("{VENV}/bin/pip");
        let words = [pip.as_str(), "install"].into_iter().chain(added.iter().copied());
        dockerfile.run_cached(&[CACHE], &Command::new(words));
    }

    dockerfile.stage(&image, "app").apt_install(&run_packages);
    // Celery takes a user without an account for root, and then refuses to start if it accepts pickles.
    let account = "echo app:x:1000:1000::/tmp:/bin/sh >> /etc/passwd && echo app:x:1000: >> /etc/group";
    dockerfile.run(&Command::new(["sh", "-c", account]));
    dockerfile.copy_from("packages", VENV, VENV).prepend_path(&format!("{VENV}/bin"));
    dockerfile.env("PYTHONUNBUFFERED", "1").env("HOME", "/tmp").env("USER", "app");
    dockerfile.comment("Trust the proxy's X-Forwarded-Proto.").env("FORWARDED_ALLOW_IPS", "*").workdir(APP);
    match &manifest.workspace {
        _ if has_assets => dockerfile.copy_from(assets::STAGE, APP, APP),
        Some(workspace) => dockerfile.copy(&[&workspace.member], "."),
        None => dockerfile.copy(&["."], "."),
    };
}

/// The Debian packages for the install, and those for the image.
fn system_packages(manifest: &Manifest) -> (Vec<&'static str>, Vec<&'static str>) {
    let mut build = BTreeSet::new();
    let mut run = BTreeSet::new();
    for needs in SYSTEM_PACKAGES.iter().filter(|needs| manifest.has(needs.package)) {
        // The binary package brings its own library.
        if needs.build.is_empty() && manifest.has(&format!("{}-binary", needs.package)) {
            continue;
        }
        build.extend(needs.build);
        run.extend(needs.run);
    }
    if !build.is_empty() {
        build.insert(COMPILER);
    }
    if manifest.has_git {
        build.insert("git");
    }
    (build.into_iter().collect(), run.into_iter().collect())
}

fn tool_packages(tool: &Tool) -> Option<&'static [&'static str]> {
    match tool {
        Tool::Uv => Some(&["uv"]),
        Tool::Poetry => Some(&["poetry<3", "poetry-plugin-export"]),
        Tool::Pipenv => Some(&["pipenv"]),
        Tool::Requirements | Tool::Listed(_) => None,
    }
}

fn copy_manifests(manifest: &Manifest, dockerfile: &mut Dockerfile) {
    if manifest.has_local {
        dockerfile.copy(&["."], ".");
    } else if let Some(workspace) = &manifest.workspace {
        dockerfile.copy(&["pyproject.toml", "uv.lock"], "./");
        let member = &workspace.member;
        dockerfile.copy(&[format!("{member}/pyproject.toml")], &format!("./{member}/"));
    } else {
        for file in &manifest.files {
            dockerfile.copy(&[file], &format!("./{}/", split(file).0).replace("//", "/"));
        }
    }
}

fn install_script(manifest: &Manifest, has_compiler: bool) -> Option<String> {
    let pip = format!("{VENV}/bin/pip install");
    let locked = format!("{pip} --no-deps -r {EXPORTED}");
    // pip checks the hashes of all requirements or of none, and a directory or a commit has none.
    let unhashed = |option| if manifest.has_git || manifest.has_local { option } else { "" };
    let (export, install) = match &manifest.tool {
        Tool::Uv => {
            let package = manifest.workspace.as_ref().map(|workspace| quote(&workspace.package));
            let package = package.map(|name| format!(" --package={name}")).unwrap_or_default();
            let options = format!("--frozen --no-dev --no-editable{package}");
            if manifest.has_indexes {
                let sync = format!("uv sync {options} --no-install-project --inexact --link-mode copy");
                (None, format!("UV_PROJECT_ENVIRONMENT={VENV} {sync}"))
            } else {
                let hashes = unhashed(" --no-hashes");
                (Some(format!("uv export -q {options} --no-emit-project{hashes} -o {EXPORTED}")), locked)
            }
        }
        Tool::Poetry => {
            (Some(format!("poetry export{} -o {EXPORTED}", unhashed(" --without-hashes"))), locked)
        }
        Tool::Pipenv => {
            let has_lock = manifest.files.iter().any(|file| file == "Pipfile.lock");
            let lock = if has_lock { "" } else { "pipenv lock && " };
            // The lock file lacks what only other systems than its author's need.
            (Some(format!("{lock}pipenv requirements > {EXPORTED}")), format!("{pip} -r {EXPORTED}"))
        }
        Tool::Requirements => (None, format!("{pip} -r {}", quote(manifest.files.first()?))),
        Tool::Listed(requirements) if requirements.is_empty() => return None,
        Tool::Listed(requirements) => {
            let words: Vec<String> = requirements.iter().map(|requirement| quote(requirement)).collect();
            (None, format!("{pip} -- {}", words.join(" ")))
        }
    };
    // Few apps need a compiler, and no table can know every package that does.
    let install = if has_compiler {
        install
    } else {
        let compiler = format!("apt-get update && apt-get install -y --no-install-recommends {COMPILER}");
        format!("{install} || {{ echo Trying again with a C compiler && {compiler} && {install}; }}")
    };
    Some(match export {
        Some(export) => format!("{export} || exit; {install}"),
        None => install,
    })
}
