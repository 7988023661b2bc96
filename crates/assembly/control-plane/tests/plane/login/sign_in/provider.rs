//! A mock identity provider whose responses a test can falsify.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::{Json, Router};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rcgen::{KeyPair, SigningKey};
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};

pub(super) struct Provider {
    pub(super) issuer: String,
    key: KeyPair,
    pub(super) script: Mutex<Script>,
}

/// Drops connections while the provider is down. The port stays bound, so that no other test receives its requests.
struct OutageListener(TcpListener, Arc<Provider>);

impl axum::serve::Listener for OutageListener {
    type Io = TcpStream;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (TcpStream, SocketAddr) {
        loop {
            let connection = self.0.accept().await.unwrap();
            if !self.1.script.lock().unwrap().is_down {
                return connection;
            }
        }
    }

    fn local_addr(&self) -> std::io::Result<SocketAddr> {
        self.0.local_addr()
    }
}

#[derive(Default)]
pub(super) struct Script {
    /// Overrides for the claims of a valid token.
    pub(super) claims: Value,
    /// If set, signs tokens instead of the published key.
    pub(super) forged_key: Option<KeyPair>,
    /// The token endpoint's error.
    pub(super) error: Option<&'static str>,
    /// The status of the UserInfo endpoint, which then is the only one to return groups.
    pub(super) user_info: Option<StatusCode>,
    pub(super) is_down: bool,
    /// Number of refresh tokens issued. Each is valid only once.
    refreshes: u32,
}

pub(super) fn key() -> KeyPair {
    KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap()
}

pub(super) fn now() -> i64 {
    server_base::clock::now().0 / 1000
}

impl Provider {
    pub(super) async fn start() -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let issuer = format!("http://{}", listener.local_addr().unwrap());
        let provider = Arc::new(Self { issuer, key: key(), script: Mutex::default() });
        let router = Router::new().fallback(handle).with_state(provider.clone());
        tokio::spawn(axum::serve(OutageListener(listener, provider.clone()), router).into_future());
        provider
    }

    pub(super) fn set(&self, claim: &str, value: Value) {
        self.script.lock().unwrap().claims[claim] = value;
    }

    /// A token for the audience `muster`, with these claims replaced.
    pub(super) fn token(&self, changes: &Value, forged_key: Option<&KeyPair>) -> String {
        let mut claims =
            json!({"iss": self.issuer, "aud": "muster", "sub": "1", "iat": now(), "exp": now() + 600});
        claims.as_object_mut().unwrap().extend(changes.as_object().cloned().unwrap_or_default());
        let parts = [json!({"alg": "EdDSA", "kid": "k"}), claims];
        let signed = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let signature = forged_key.unwrap_or(&self.key).sign(signed.as_bytes()).unwrap();
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
    }
}

async fn handle(State(provider): State<Arc<Provider>>, uri: Uri, form: String) -> (StatusCode, Json<Value>) {
    let (issuer, mut script) = (&provider.issuer, provider.script.lock().unwrap());
    let is_spent = form.contains("refresh_token=") && !form.ends_with(&format!("=r{}", script.refreshes));
    let body = match (uri.path(), script.error.or(is_spent.then_some("invalid_grant"))) {
        ("/keys", _) => {
            let x = URL_SAFE_NO_PAD.encode(provider.key.public_key_raw());
            json!({"keys": [{"kty": "future"}, {"kty": "OKP", "crv": "Ed25519", "kid": "k", "x": x}]})
        }
        ("/userinfo", _) => {
            let mut info = json!({"sub": "1"});
            if script.user_info.is_some() {
                info["groups"] = script.claims["groups"].clone();
            }
            return (script.user_info.unwrap_or(StatusCode::OK), Json(info));
        }
        ("/token", Some(error)) => return (StatusCode::BAD_REQUEST, Json(json!({ "error": error }))),
        ("/token", None) => {
            script.refreshes += 1;
            let mut claims = script.claims.clone();
            if script.user_info.is_some() {
                claims.as_object_mut().unwrap().remove("groups");
            }
            let id_token = provider.token(&claims, script.forged_key.as_ref());
            json!({"access_token": "a", "id_token": id_token, "refresh_token": format!("r{}", script.refreshes)})
        }
        _ => json!({
            "issuer": issuer, "jwks_uri": format!("{issuer}/keys"), "userinfo_endpoint": format!("{issuer}/userinfo"),
            "authorization_endpoint": format!("{issuer}/authorize"), "token_endpoint": format!("{issuer}/token"),
        }),
    };
    (StatusCode::OK, Json(body))
}
