//! The application accepts or rejects installs and removals.

use std::fs;
use std::sync::{Arc, Mutex};

use opamp_client::proto::wire::PackageStatusEnum as State;
use opamp_client::{HookFuture, Package, PackageHook, Packages};
use testkit::until;

use crate::package_support::*;

/// A hook whose behaviour depends on the installed file's content. Records its calls.
#[derive(Clone, Default)]
struct Hook(Arc<Mutex<Vec<String>>>);

impl Hook {
    fn run(&self, call: &str, package: &Package) -> HookFuture {
        let content = fs::read_to_string(package.path.join("app")).unwrap();
        let call = format!("{call} {content}");
        self.0.lock().unwrap().push(call.clone());
        Box::pin(async move {
            match call.as_str() {
                "activate bad" | "remove busy" => Err(content),
                "activate panic" => panic!("on purpose"),
                "activate hang" => std::future::pending().await,
                _ => Ok(()),
            }
        })
    }
}

impl PackageHook for Hook {
    fn activate(&self, package: Package) -> HookFuture {
        self.run("activate", &package)
    }

    fn rolled_back(&self, _: Package, restored: Option<Package>) -> HookFuture {
        self.run("restored", &restored.unwrap())
    }

    fn remove(&self, package: Package) -> HookFuture {
        self.run("remove", &package)
    }
}

#[tokio::test]
async fn dl_19_the_hook_rejects_installs_and_removals() {
    let (directory, hook) = (tempfile::tempdir().unwrap(), Hook::default());
    let mut agent = Installer::start(packages(directory.path()).hook(hook.clone())).await;
    assert_eq!(agent.install("1", b"busy").await, "");
    assert_eq!(agent.install("2", b"bad").await, "bad");
    assert!(agent.install("3", b"panic").await.contains("panicked"));
    agent.push(Default::default()).await;
    let failed = agent.status(|status| status.status() == State::UninstallFailed).await;
    assert_eq!((failed.agent_has_version.as_str(), failed.error_message.as_str()), ("1", "busy"));
    assert!(directory.path().join("app/current/app").exists());
    assert_eq!(
        *hook.0.lock().unwrap(),
        ["activate busy", "activate bad", "restored busy", "activate panic", "restored busy", "remove busy"]
    );
}

#[tokio::test]
async fn an_install_that_was_never_accepted_is_undone_at_the_next_start() {
    let (directory, hook) = (tempfile::tempdir().unwrap(), Hook::default());
    let mut agent = Installer::start(packages(directory.path()).hook(hook.clone())).await;
    assert_eq!(agent.install("1", b"good").await, "");
    agent.offer("2", b"hang").await;
    agent.serve(b"hang").await;
    until("the hook runs", || hook.0.lock().unwrap().len() == 2).await;
    agent.stop().await;

    let mut agent = Installer::start(packages(directory.path())).await;
    assert_eq!(fs::read(directory.path().join("app/current/app")).unwrap(), b"good");
    assert_eq!(agent.initial.packages["app"].agent_has_version, "1");
    assert_eq!(agent.initial.server_provided_all_packages_hash, "", "so that the server offers again");
    agent.push(Default::default()).await;
    while let Some(status) = agent.peer.message().await.package_statuses.unwrap().packages.remove("app") {
        assert_eq!(status.status(), State::Uninstalling);
    }
}

#[test]
fn a_missing_or_malformed_key_does_not_turn_signatures_off() {
    for keys in [&[][..], &[""], &["not a key"]] {
        assert!(Packages::signed_by("unused", keys).is_err());
    }
}
