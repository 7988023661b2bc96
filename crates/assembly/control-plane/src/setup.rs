//! Creates any missing server state: the data directory, database, master key, CA, admin user and enrolment token.
//! Credentials are persisted before they are shown.

mod postgres;

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use fleet_store::{NewCredential, Store};
use model::{EnrolmentToken, Role, WallTime};
use server_base::auth::{HashError, hash_password};
use server_base::blobs::backend::Backend;
use server_base::blobs::claim::{self, ClaimError};
use server_base::blobs::files::FileBlobs;
use server_base::ca::{CaError, CertificateAuthority, CertificateSource, FilesError, server_names};
use server_base::secrets::{KeyError, MasterKey, SealError, Sealer};
use server_base::simulation::Simulation;
use server_base::{clock, random};
use store::{
    AuditEntry, DatabaseCopy, FIRST_LOGIN, NewUser, OpenOptions, RESTORED_AT, RESTORED_FROM, StoreError,
};
use time::OffsetDateTime;
use zeroize::Zeroizing;

use crate::archive::STAGING;
use crate::config::{Config, DATABASE, TlsMode};
use crate::installation::{self, LocateError, POSTGRES_MARKER, write_atomically};

/// The user created on first start.
pub(crate) const ADMIN: &str = "admin";
pub(crate) const KEY_ID: &str = "master_key_id";
const CA_CERTIFICATE: &str = "ca_certificate";
const CA_KEY: &str = "ca_key";

/// An error that prevents a server from starting.
#[derive(Debug, thiserror::Error)]
pub enum SetupError {
    /// The data directory cannot be used.
    #[error("--data-dir: cannot {action} {}", path.display())]
    Directory {
        /// The operation that failed.
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    /// The data directory is used for other purposes and must not be taken over.
    #[error(
        "--data-dir: {} contains other files and is accessible to other users (mode {mode:03o}); use a \
         dedicated directory (created if missing), or run chmod 700 on this one",
        path.display()
    )]
    Shared {
        path: PathBuf,
        /// Its permissions.
        mode: u32,
    },
    /// Another server is using the data directory.
    #[error("--data-dir: another muster server is running on {}; stop it first, or use another directory", .0.display())]
    InUse(PathBuf),
    /// The database of an existing installation is gone.
    #[error(
        "the database {location} is missing or empty, but {} shows that it had data; put it back, or run `muster \
         restore FILE --data-dir NEW-DIRECTORY`. To start a new installation, use an empty --data-dir",
        trace.display()
    )]
    DatabaseLost {
        /// Its path, or its URL without the password.
        location: String,
        /// A file that the installation left.
        trace: PathBuf,
    },
    /// The database cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The cluster's certificates cannot be generated.
    #[error(transparent)]
    ClusterTls(#[from] server_base::cluster::TlsError),
    /// The flags do not point to this installation's database.
    #[error(transparent)]
    Locate(#[from] LocateError),
    /// The blob store belongs to another installation, or cannot be claimed.
    #[error(transparent)]
    Blobs(#[from] ClaimError),
    /// The key file cannot be used.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// A secret cannot be opened.
    #[error(transparent)]
    Seal(#[from] SealError),
    /// The certificate authority cannot be used.
    #[error(transparent)]
    Ca(#[from] CaError),
    /// The user-supplied certificate cannot be used.
    #[error(transparent)]
    Files(#[from] FilesError),
    /// A password cannot be hashed.
    #[error(transparent)]
    Hash(#[from] HashError),
    /// The system RNG failed.
    #[error("the system random number generator failed")]
    Random(#[source] io::Error),
}

/// Credentials that are shown once, on first start.
#[derive(Clone, Default)]
pub struct FirstStart {
    /// The password of the user `admin`, if it was just created.
    pub admin_password: Option<String>,
    /// The enrolment token, if it was just created.
    pub enrolment_token: Option<String>,
    /// Whether the initial password may be lost: nobody has ever logged in, and this start created no password. It is
    /// shown only once, and only after the server listens.
    pub is_login_lost: bool,
}

impl std::fmt::Debug for FirstStart {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FirstStart").finish_non_exhaustive()
    }
}

/// The result of setup.
#[derive(Debug)]
pub(crate) struct Prepared {
    pub(crate) store: Store,
    pub(crate) blobs: FileBlobs,
    pub(crate) sealer: Sealer,
    pub(crate) certificates: Option<CertificateSource>,
    pub(crate) first_start: FirstStart,
    /// When the data was restored from a backup, in RFC 3339.
    pub(crate) restored_at: Option<String>,
}

/// Runs setup. Several servers may do so concurrently on one database. On failure, the server leaves the cluster again.
pub(crate) async fn prepare(config: &Config) -> Result<Prepared, SetupError> {
    let storage = config.storage();
    storage.check_marker()?;
    let backend = storage.blobs()?;
    if config.database_url.is_none() {
        require_database(config)?;
    }
    create_data_dir(&config.data_dir)?;
    let key = match &config.database_url {
        Some(url) => Some(postgres::check(config, url).await?),
        None => None,
    };
    let store = open(config).await?;
    let prepared = initialize(config, store.clone(), key, backend).await;
    if prepared.is_err() && store.is_shared() {
        // If this fails too, the lease expires.
        let _ = store.leave().await;
    }
    prepared
}

async fn initialize(
    config: &Config,
    store: Store,
    key: Option<MasterKey>,
    backend: Backend,
) -> Result<Prepared, SetupError> {
    clock::start(&store).await?;
    server_base::retention::initialize(&store).await?;
    crate::status::setup_list::begin(&store).await?;
    let sealer = match key {
        Some(key) => Sealer::new(&key),
        None => sealer(config, &store).await?,
    };
    if store.is_shared()
        || config.blob_store.is_some()
        || store.setting(claim::MARKER_SETTING).await?.is_some()
    {
        claim::claim(&backend, &store).await?;
    }
    if let Some(url) = &config.database_url {
        let io_error =
            |source| SetupError::Directory { action: "write to", path: config.data_dir.clone(), source };
        installation::write_marker(&config.data_dir, url).map_err(io_error)?;
    }
    let blobs = FileBlobs::open(backend, store.is_shared());
    let certificates = certificates(config, &store, &sealer).await?;
    if config.acme.is_none() {
        crate::acme::record::disable(&store).await?;
    }
    let restored_at = restore_time(&store).await?;
    let first_start = first_start(&store).await?;
    Ok(Prepared { store, blobs, sealer, certificates, first_start, restored_at })
}

/// Runs blocking work off the runtime.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, SetupError> {
    server_base::tasks::blocking(work).await.map_err(|error| SetupError::Random(io::Error::other(error)))
}

/// Creates the data directory with mode 0700, as it holds keys and hashes. A shared directory, such as `/tmp` or a home
/// directory, is rejected, because restricting it would break the machine.
fn create_data_dir(path: &Path) -> Result<(), SetupError> {
    let io_error = |action| move |source| SetupError::Directory { action, path: path.to_owned(), source };
    DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(io_error("make"))?;
    let mode = fs::metadata(path).map_err(io_error("read"))?.permissions().mode();
    if mode & 0o077 != 0 {
        let entries: Vec<_> = fs::read_dir(path).and_then(|all| all.collect()).map_err(io_error("read"))?;
        // The root of a fresh ext4 volume contains `lost+found`.
        let is_used = entries.iter().any(|entry| entry.file_name() != "lost+found");
        if is_used && ![DATABASE, POSTGRES_MARKER].iter().any(|name| path.join(name).exists()) {
            return Err(SetupError::Shared { path: path.to_owned(), mode: mode & 0o7777 });
        }
        fs::set_permissions(path, fs::Permissions::from_mode(0o700)).map_err(io_error("protect"))?;
    }
    Ok(())
}

/// Refuses to start a new installation in place of one whose SQLite file is gone. A first start creates the schema
/// before any of these files. A key outside the data directory proves nothing, since it may be provisioned in advance.
fn require_database(config: &Config) -> Result<(), SetupError> {
    let traces = [
        Some(config.data_dir.join("master.key")),
        Some(config.data_dir.join(STAGING)),
        config.key_file.exists().then(|| config.ca_file()),
    ];
    let Some(trace) = traces.into_iter().flatten().find(|path| path.exists()) else { return Ok(()) };
    let database = config.database();
    // The size is checked first: SQLite deletes the WAL of an empty file when it opens it.
    let is_empty = match fs::metadata(&database) {
        Ok(file) => file.len() == 0 || DatabaseCopy::open(&database).is_ok_and(|copy| copy.schema() == 0),
        Err(error) => error.kind() == io::ErrorKind::NotFound,
    };
    if is_empty {
        Err(SetupError::DatabaseLost { location: database.display().to_string(), trace })
    } else {
        Ok(())
    }
}

async fn open(config: &Config) -> Result<Store, SetupError> {
    let options = OpenOptions {
        blocks_caller: Simulation::current().is_some(),
        ..config.storage().options(OpenOptions::serve(config.database(), config.version.clone()))
    };
    match blocking(move || Store::open(options, clock::wall())).await? {
        Err(StoreError::InUse { .. }) => Err(SetupError::InUse(config.data_dir.clone())),
        other => Ok(other?),
    }
}

async fn sealer(config: &Config, store: &Store) -> Result<Sealer, SetupError> {
    let sealed_with = store.setting(KEY_ID).await?;
    let key = MasterKey::load_or_create(&config.key_file, sealed_with.as_deref())?;
    if sealed_with.is_none() {
        store.put_setting(KEY_ID, key.id()).await?;
    }
    Ok(Sealer::new(&key))
}

async fn certificates(
    config: &Config,
    store: &Store,
    sealer: &Sealer,
) -> Result<Option<CertificateSource>, SetupError> {
    match &config.tls {
        TlsMode::Off => Ok(None),
        TlsMode::Files(files) => Ok(Some(CertificateSource::from_files(files.clone())?)),
        TlsMode::BuiltInCa => {
            let now = server_base::clock::now_utc();
            let ca = load_or_create_ca(store, sealer, now).await?;
            let path = config.ca_file();
            let io_error = |source| SetupError::Directory { action: "write", path: path.clone(), source };
            write_atomically(&path, ca.certificate_pem().as_bytes(), 0o644).map_err(io_error)?;
            let host = config.public_url.as_ref().map(|url| url.host.as_str());
            let names = server_names(host, &config.addresses());
            Ok(Some(CertificateSource::from_ca(ca, names, now)?))
        }
    }
}

async fn load_or_create_ca(
    store: &Store,
    sealer: &Sealer,
    now: OffsetDateTime,
) -> Result<CertificateAuthority, SetupError> {
    if store.setting(CA_CERTIFICATE).await?.is_none() {
        let (ca, key) = CertificateAuthority::generate(now)?;
        let key = (CA_KEY, sealer.seal(CA_KEY, Zeroizing::new(key).as_bytes())?, clock::now());
        // If servers start concurrently, the first CA wins.
        store.swap_setting(CA_CERTIFICATE, None, ca.certificate_pem().to_owned(), Some(key)).await?;
    }
    let certificate = store.setting(CA_CERTIFICATE).await?.ok_or(CaError::Corrupt)?;
    let key = sealer.open(CA_KEY, &store.secret(CA_KEY).await?.ok_or(CaError::Corrupt)?)?;
    Ok(CertificateAuthority::load(&certificate, std::str::from_utf8(&key).map_err(|_| CaError::Corrupt)?)?)
}

/// Creates the first user, if there is none.
async fn create_admin(store: &Store) -> Result<Option<String>, SetupError> {
    if !store.users().await?.is_empty() {
        return Ok(None);
    }
    let (password, password_hash) = new_password().await?;
    let user = NewUser {
        name: ADMIN.to_owned(),
        role: Role::Admin,
        scope: None,
        password_hash,
        created_at: clock::now(),
    };
    let entry = AuditEntry::system(user.created_at, "user.create", format!("user/{ADMIN}"));
    match store.create_user(user, entry).await {
        Ok(_) => Ok(Some(password)),
        // Another server created it first.
        Err(StoreError::Exists(_)) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Returns when the data was restored from a backup, if ever. Agents may then have newer state than the server.
async fn restore_time(store: &Store) -> Result<Option<String>, SetupError> {
    let read =
        |text: Option<String>| text.and_then(|text| text.parse().ok()).map(WallTime).map(clock::rfc3339);
    let at = read(store.setting(RESTORED_AT).await?);
    let from = read(store.setting(RESTORED_FROM).await?);
    if let (Some(at), Some(from)) = (&at, &from) {
        tracing::info!(restored_at = %at, made_at = %from, "data restored at {at} from a backup taken at \
             {from}");
    }
    Ok(at)
}

/// Creates the admin user and the enrolment token if they are missing.
async fn first_start(store: &Store) -> Result<FirstStart, SetupError> {
    let admin_password = create_admin(store).await?;
    let is_login_lost = admin_password.is_none() && store.setting(FIRST_LOGIN).await?.is_none();
    // In a cluster, the server that created the user also creates the token.
    let enrolment_token =
        if admin_password.is_some() || !store.is_shared() { create_token(store).await? } else { None };
    Ok(FirstStart { admin_password, enrolment_token, is_login_lost })
}

/// Generates a password and its hash.
pub(crate) async fn new_password() -> Result<(String, String), SetupError> {
    let password = random::password().map_err(SetupError::Random)?;
    let text = Zeroizing::new(password.clone());
    let hash = blocking(move || hash_password(&text)).await??;
    Ok((password, hash))
}

/// Creates the first enrolment token, if there never was one.
async fn create_token(store: &Store) -> Result<Option<String>, SetupError> {
    if !store.credentials().await?.is_empty() {
        return Ok(None);
    }
    let token = EnrolmentToken::from_random(random::bytes().map_err(SetupError::Random)?);
    let credential = NewCredential {
        label: "first start".to_owned(),
        hash: token.hash(),
        created_at: clock::now(),
        expires_at: None,
    };
    let details = serde_json::json!({ "label": credential.label, "expires_at": null });
    let entry = AuditEntry::system(credential.created_at, "token.create", "token").with(None, Some(details));
    store.create_credential(credential, entry).await?;
    Ok(Some(token.as_str().to_owned()))
}
