//! Lets Docker use the server's built-in registry: the host's own credential, and the server's CA in `certs.d`.

use std::path::{Path, PathBuf};
use std::{fs, io};

use host_drivers::docker::BuiltInRegistry;
use host_proto::desired::RegistryAuth;
use host_proto::join::TrustAnchor;

use crate::dial::Endpoint;
use crate::identity::{Identity, Joined, WireFormat};

/// Docker reads this on every pull and push, so it needs no restart.
const CERTIFICATES: &str = "/etc/docker/certs.d";

/// The server's built-in registry. Holds the path of the identity file, which is read on each use because tokens
/// rotate.
#[derive(Debug)]
pub(crate) struct ServerRegistry(pub(crate) PathBuf);

impl ServerRegistry {
    fn joined(&self) -> io::Result<(String, Joined)> {
        let (_, joined) = Identity::read_joined(&self.0).map_err(io::Error::other)?;
        let address = Endpoint::new(&joined.connect_url).map_err(io::Error::other)?.authority();
        // Docker would take a name without a dot or a port for a Docker Hub account.
        Ok((if address.contains(['.', ':']) { address } else { format!("{address}:443") }, joined))
    }
}

impl BuiltInRegistry for ServerRegistry {
    fn credential(&self) -> io::Result<RegistryAuth> {
        let (registry, joined) = self.joined()?;
        Ok(RegistryAuth { registry, username: joined.host_id.to_string(), password: joined.host_token })
    }

    fn is_fallback(&self) -> bool {
        self.joined().is_ok_and(|(_, joined)| joined.format == WireFormat::Published)
    }

    fn trust(&self) -> io::Result<()> {
        let (address, joined) = self.joined()?;
        let pems = joined.trust_anchors.iter().filter_map(|anchor| match anchor {
            TrustAnchor::Ca { pem } => Some(pem.as_str()),
            _ => None,
        });
        let pem = pems.collect::<Vec<_>>().join("\n");
        // Docker does not verify registries on loopback.
        let is_local = ["127.", "localhost:", "[::1]"].iter().any(|it| address.starts_with(it));
        let path = Path::new(CERTIFICATES).join(address).join("muster-ca.crt");
        if is_local || pem.is_empty() || fs::read_to_string(&path).is_ok_and(|it| it == pem) {
            return Ok(());
        }
        crate::atomic::replace(&path, &[pem.as_bytes()])
            .map_err(|error| io::Error::other(format!("cannot write {}: {error}", path.display())))
    }
}
