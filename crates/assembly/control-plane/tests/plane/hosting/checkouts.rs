//! No path in a checkout's Compose files can escape the checkout, or stand for files that Git has not fetched.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};

use bundle::{Options, Origin, Project};

use crate::git_sources::LFS_POINTER;

#[test]
fn paths_and_links_cannot_escape_checkout_and_modes_ignore_umask() {
    let dir = tempfile::tempdir().unwrap();
    let outer = dir.path().canonicalize().unwrap();
    let (root, app) = (outer.join("checkout"), outer.join("checkout/app"));
    for directory in ["checkout/app/ignoring", "checkout/shared", "outside"] {
        fs::create_dir_all(outer.join(directory)).unwrap();
    }
    for file in
        ["outside/file", "outside/Dockerfile", "checkout/shared/file", "checkout/app/ignoring/Dockerfile"]
    {
        fs::write(outer.join(file), "A=1").unwrap();
    }
    symlink(outer.join("outside"), app.join("absolute")).unwrap();
    symlink("../../outside", app.join("relative")).unwrap();
    symlink("../shared", app.join("inside")).unwrap();
    symlink("../relative/file", app.join("ignoring/.dockerignore")).unwrap();
    let (origin, options) = (Origin::checkout(root.clone()), Options::default());
    let pack = |service: &str, top: &str| {
        fs::write(app.join("compose.yaml"), format!("name: app\nservices: {{web: {{{service}}}}}\n{top}"))
            .unwrap();
        Project::open(&origin, &app, &options)?.read(BTreeMap::new())?.pack(&origin, &options, &[])
    };
    let assert_rejected = |service: &str, top: &str| {
        let error = pack(service, top).map(drop).expect_err(service).to_string();
        assert!(error.contains("leads out of the repository"), "{service} {top}: {error}");
    };
    let absolute = outer.join("outside").display().to_string();
    for out in ["../../outside", "./absolute", "./relative", "./inside/../../../outside", &absolute] {
        assert_rejected(&format!("image: a, env_file: [{out}/file]"), "");
        assert_rejected(&format!("image: a, env_file: [{{path: {out}/missing, required: false}}]"), "");
        assert_rejected(&format!("extends: {{file: {out}/file, service: a}}"), "");
        assert_rejected("image: a", &format!("include: [{out}/file]"));
        assert_rejected("image: a, secrets: [a]", &format!("secrets: {{a: {{file: {out}/file}}}}"));
        assert_rejected("image: a, configs: [a]", &format!("configs: {{a: {{file: {out}/file}}}}"));
        assert_rejected(&format!("build: {out}"), "");
        assert_rejected(&format!("build: {{context: ., dockerfile: {out}/Dockerfile}}"), "");
        assert_rejected(
            &format!("build: {{context: ., dockerfile_inline: x, additional_contexts: {{a: {out}}}}}"),
            "",
        );
    }
    for out in ["../../outside", "./absolute", "./relative/file"] {
        assert_rejected(&format!("image: a, volumes: ['{out}:/a']"), "");
    }
    assert_rejected("build: ignoring", "");

    let inside = || pack("image: a, env_file: [inside/file], volumes: ['./inside:/a']", "").unwrap();
    let (request, blobs) = inside();
    assert_eq!(request.uploads["./inside"].files, 1);
    fs::set_permissions(root.join("shared/file"), fs::Permissions::from_mode(0o600)).unwrap();
    assert_eq!(inside().1.hashes(), blobs.hashes());
    symlink("relative/file", app.join(".env")).unwrap();
    assert_rejected("image: a", "");
}

#[test]
fn lfs_pointers_and_submodules_are_refused_where_they_are_used_and_nowhere_else() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().canonicalize().unwrap();
    for directory in ["site", "media", "vendor/theme"] {
        fs::create_dir_all(root.join(directory)).unwrap();
    }
    let guide = format!("A pointer looks like this:\n{LFS_POINTER}");
    let modules = "[submodule \"theme\"]\n\tpath = vendor/theme\n";
    for (name, text) in [
        ("Dockerfile", "FROM a"),
        ("site/lfs.md", &guide),
        ("media/big", LFS_POINTER),
        (".gitmodules", modules),
    ] {
        fs::write(root.join(name), text).unwrap();
    }
    symlink("vendor/theme", root.join("link")).unwrap();
    let options = Options::default();
    for origin in [Origin::checkout(root.clone()), Origin::Local(|_| {})] {
        let error = |service: &str, top: &str, ignored: &str| {
            fs::write(
                root.join("compose.yaml"),
                format!("name: app\nservices: {{web: {{{service}}}}}\n{top}"),
            )
            .unwrap();
            fs::write(root.join(".dockerignore"), ignored).unwrap();
            let pack = || {
                Project::open(&origin, &root, &options)?.read(BTreeMap::new())?.pack(&origin, &options, &[])
            };
            pack().err().map(|it| it.to_string()).unwrap_or_default()
        };
        for (service, top, ignored, cause) in [
            ("image: a, volumes: ['./site:/a']", "", "", ""),
            ("build: .", "", "media\nvendor", ""),
            ("build: .", "", "media/*\nvendor/theme/**", ""),
            ("build: .", "", "*\n!site", ""),
            ("image: a, volumes: ['./media:/a']", "", "", "Git LFS"),
            ("image: a, volumes: ['./media/big:/a']", "", "", "Git LFS"),
            ("image: a, env_file: [media/big]", "", "", "Git LFS"),
            ("image: a, secrets: [a]", "secrets: {a: {file: media/big}}", "", "Git LFS"),
            ("image: a, configs: [a]", "configs: {a: {file: media/big}}", "", "Git LFS"),
            ("image: a", "include: [media/big]", "", "Git LFS"),
            ("build: {context: site, dockerfile: ../media/big}", "", "", "Git LFS"),
            ("build: .", "", "vendor", "Git LFS"),
            ("image: a, volumes: ['./vendor:/a']", "", "", "Git submodule"),
            ("image: a, volumes: ['./vendor/theme/public:/a']", "", "", "Git submodule"),
            ("image: a, volumes: ['./link:/a']", "", "", "Git submodule"),
            ("image: a, env_file: [vendor/theme/a.env]", "", "", "Git submodule"),
            ("build: vendor/theme", "", "", "Git submodule"),
            ("build: .", "", "media", "Git submodule"),
            ("build: .", "", "*\n!vendor/theme/dist", "Git submodule"),
        ] {
            let error = error(service, top, ignored);
            assert!(
                error.contains(cause) && error.is_empty() == cause.is_empty(),
                "{origin:?} {service} {ignored:?}: {error}"
            );
        }
    }
}

#[test]
fn a_project_variable_enables_the_profiles_of_a_checkout() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().canonicalize().unwrap();
    fs::write(root.join("compose.yaml"), "name: app\nservices: {web: {image: web, profiles: [web]}}")
        .unwrap();
    let (origin, options) = (Origin::checkout(root.clone()), Options::default());
    let stored = [("COMPOSE_PROFILES".to_owned(), "web".to_owned())].into();
    let sources = Project::open(&origin, &root, &options).unwrap().read(stored).unwrap();
    assert_eq!(sources.pack(&origin, &options, &[]).unwrap().0.profiles, ["web"]);
}

#[test]
fn a_directory_from_git_belongs_to_the_user_who_writes_to_it() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().canonicalize().unwrap();
    fs::create_dir(root.join("storage")).unwrap();
    fs::write(root.join("storage/.gitkeep"), "").unwrap();
    fs::write(root.join("Dockerfile"), "FROM node\nUSER node").unwrap();
    let (origin, options) = (Origin::checkout(root.clone()), Options::default());
    for (service, expected) in [
        ("image: a, user: '33:44', volumes: ['./storage:/a']", (33, 44, 0o755)),
        ("build: ., volumes: ['./storage:/a']", (1000, 1000, 0o777)),
        ("build: ., volumes: ['./storage:/a:ro']", (0, 0, 0o755)),
        ("image: a, volumes: ['./storage:/a']", (0, 0, 0o755)),
    ] {
        fs::write(root.join("compose.yaml"), format!("name: app\nservices: {{web: {{{service}}}}}")).unwrap();
        let sources = Project::open(&origin, &root, &options).unwrap().read(BTreeMap::new()).unwrap();
        let (request, mut blobs) = sources.pack(&origin, &options, &[]).unwrap();
        let content = blobs.take(&request.uploads["./storage"].chunks[0]).unwrap();
        let mut archive = tar::Archive::new(content.as_slice());
        let header = archive.entries().unwrap().next().unwrap().unwrap().header().clone();
        assert_eq!(
            (header.uid().unwrap(), header.gid().unwrap(), header.mode().unwrap()),
            expected,
            "{service}"
        );
    }
}

#[test]
fn an_added_volume_needs_no_chown_because_its_host_gives_it_to_the_apps_user() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().canonicalize().unwrap();
    let app = bundle::AppSettings { volumes: vec!["/app/uploads".to_owned()], ..Default::default() };
    let options = Options { app, project: Some("app".to_owned()), ..Options::default() };
    for lines in ["USER node", "COPY --chown=node . .\nUSER node", ""] {
        fs::write(root.join("Dockerfile"), format!("FROM node\nEXPOSE 3000\n{lines}")).unwrap();
        let origin = Origin::checkout(root.clone());
        let sources = Project::open(&origin, &root, &options).unwrap().read(BTreeMap::new()).unwrap();
        assert!(!sources.warnings.concat().contains("chown"), "{lines}");
    }
}
