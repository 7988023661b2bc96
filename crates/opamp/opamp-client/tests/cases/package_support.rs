//! A client with a package directory, between a scripted OpAMP server and a scripted file server.

use std::path::Path;
use std::time::Duration;

use opamp_client::proto::wire::{self, PackageStatus, PackageStatusEnum as State};
use opamp_client::{Client, PackageLimits, Packages};
use testkit::{FakeServer, Peer, Request};

use crate::support::*;

pub(crate) struct Installer {
    pub(crate) files: FakeServer,
    pub(crate) opamp: FakeServer,
    pub(crate) peer: Peer,
    pub(crate) initial: wire::PackageStatuses,
    client: Client,
}

pub(crate) fn limits() -> PackageLimits {
    let mut limits = PackageLimits::default();
    limits.download_bytes = 200_000;
    limits.extracted_bytes = 10_000;
    limits.entries = 10;
    limits.retry_pause = Duration::from_millis(1);
    limits
}

pub(crate) fn packages(directory: &Path) -> Packages {
    Packages::danger_accept_unsigned(directory).limits(limits())
}

pub(crate) async fn next_request(server: &FakeServer) -> (Peer, Request) {
    let mut peer = server.accept().await;
    let request = peer.request().await;
    (peer, request)
}

impl Installer {
    pub(crate) async fn start(packages: Packages) -> Self {
        let opamp = FakeServer::plain().await;
        let builder = builder(opamp.url("ws")).bearer_token("opamp").allowed_hosts(["127.0.0.1"]);
        let (client, _) = builder.accept_packages(packages).start().await.unwrap();
        let mut peer = opamp.accept().await;
        peer.upgrade().await;
        let initial = peer.message().await.package_statuses.unwrap();
        peer.push(&wire::ServerToAgent { capabilities: 0x7f, ..Default::default() }).await;
        Self { files: FakeServer::plain().await, opamp, peer, initial, client }
    }

    pub(crate) async fn stop(self) {
        drop(self.peer);
        self.client.stop().await;
    }

    /// Offers the package "app" with this content.
    pub(crate) async fn offer(&mut self, version: &str, content: &[u8]) {
        let file = wire::DownloadableFile {
            download_url: self.files.url("http"),
            content_hash: opamp_client::proto::hash::sha256(content).to_vec().into(),
            headers: Some(wire::Headers {
                headers: vec![wire::Header { key: "x-token".to_owned(), value: "file".to_owned() }],
            }),
            ..Default::default()
        };
        let package = wire::PackageAvailable {
            version: version.to_owned(),
            hash: version.to_owned().into(),
            file: Some(file),
            r#type: 0,
        };
        self.push(wire::PackagesAvailable {
            all_packages_hash: package.hash.clone(),
            packages: [("app".to_owned(), package)].into(),
        })
        .await;
    }

    pub(crate) async fn push(&mut self, offer: wire::PackagesAvailable) {
        self.peer.push(&wire::ServerToAgent { packages_available: Some(offer), ..Default::default() }).await;
    }

    pub(crate) async fn serve(&self, content: &[u8]) {
        next_request(&self.files).await.0.respond(200, &[], content).await;
    }

    pub(crate) async fn status(&mut self, predicate: impl Fn(&PackageStatus) -> bool) -> PackageStatus {
        loop {
            let status = self.peer.message().await.package_statuses.unwrap().packages.remove("app");
            if let Some(status) = status.filter(&predicate) {
                return status;
            }
        }
    }

    /// Waits for the end of the install. Returns its error, which is empty on success.
    pub(crate) async fn result(&mut self) -> String {
        self.status(|status| matches!(status.status(), State::Installed | State::InstallFailed))
            .await
            .error_message
    }

    pub(crate) async fn install(&mut self, version: &str, content: &[u8]) -> String {
        self.offer(version, content).await;
        self.serve(content).await;
        self.result().await
    }
}
