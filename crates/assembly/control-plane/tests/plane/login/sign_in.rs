//! Single sign-on against a scripted provider: every check of a sign-in, loss of access, and disabling password login.

mod ci;
mod provider;
mod requirements;

use std::collections::HashMap;
use std::sync::Arc;

use api_base::api_tokens::NewApiToken;
use api_base::session::Login;
use api_base::session::sign_in::{SsoCode, SsoProvider};
use api_base::users::AccountChange;
use api_base::{Client, ClientError};
use reqwest::{Response, Url};
use serde_json::{Value, from_value, json};
use testkit::until_async;

use crate::fixture::TestServer;
use provider::{Provider, key, now};

struct Setup {
    dir: tempfile::TempDir,
    server: TestServer,
    admin: fleet_api::Client,
    provider: Arc<Provider>,
    browser: reqwest::Client,
}

impl Setup {
    /// The provider signs in `ada` of the group `shop`.
    async fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let (server, provider) = (TestServer::start(dir.path()).await, Provider::start().await);
        let browser = reqwest::Client::builder().redirect(reqwest::redirect::Policy::none()).build().unwrap();
        let setup = Self { admin: server.admin().await, dir, server, provider, browser };
        setup.configure("5m", "1h").await;
        for group in [
            json!({"name": "admins", "role": "admin"}),
            json!({"name": "staff", "role": "viewer"}),
            json!({"name": "shop", "role": "operator", "scope": {"projects": ["shop"]}}),
            json!({"name": "/teams/blog", "role": "operator", "scope": {"projects": ["blog"]}}),
        ] {
            setup.admin.set_sso_group(&from_value(group).unwrap()).await.unwrap();
        }
        setup.provider.script.lock().unwrap().claims =
            json!({"preferred_username": "Ada", "groups": ["shop"]});
        setup
    }

    async fn configure(&self, check_every: &str, outage_limit: &str) {
        let provider = json!({
            "issuer": self.provider.issuer, "client_id": "muster", "secret": "hunter2",
            "check_every": check_every, "outage_limit": outage_limit,
        });
        self.admin.set_sso_provider(&from_value(provider).unwrap()).await.unwrap();
    }

    async fn get(&self, path: &str, cookie: &str) -> Response {
        let url = format!("{}/api/v1{path}", self.server.url());
        self.browser.get(url).header("cookie", cookie).send().await.unwrap()
    }

    /// Starts a sign-in. Returns the path that the provider would send the browser to, and the browser's cookie.
    async fn begin(&self, query: &str) -> (String, String) {
        self.begin_with_cookie(query, "").await
    }

    async fn begin_with_cookie(&self, query: &str, sent: &str) -> (String, String) {
        let response = self.get(&format!("/sign-in/sso/start?{query}"), sent).await;
        let target = Url::parse(response.headers()["location"].to_str().unwrap()).unwrap();
        let request: HashMap<_, _> = target.query_pairs().collect();
        self.provider.set("nonce", json!(request["nonce"]));
        (
            format!("/sign-in/sso/callback?code=c&state={}", request["state"]),
            cookie(&response, "muster_sso").unwrap(),
        )
    }

    async fn sign_in(&self) -> Client {
        let (callback, sso_cookie) = self.begin("").await;
        let session = cookie(&self.get(&callback, &sso_cookie).await, "muster_session").unwrap();
        self.server.anonymous_client().with_token(session.split('=').nth(1).map(str::to_owned))
    }

    async fn api_token(&self, user: &Client) -> Client {
        let new = NewApiToken {
            label: "script".to_owned(),
            role: "viewer".to_owned(),
            expires_in: None,
            scope: None,
        };
        self.server.anonymous_client().with_token(Some(user.create_api_token(&new).await.unwrap().token))
    }
}

fn cookie(response: &Response, name: &str) -> Option<String> {
    let mut lines = response.headers().get_all("set-cookie").iter().map(|it| it.to_str().unwrap());
    lines.find(|it| it.starts_with(name)).map(|it| it.split(';').next().unwrap().to_owned())
}

async fn assert_refused(response: Response, status: u16, message: &str) {
    assert_eq!(cookie(&response, "muster_session"), None, "{message}");
    let (found, page) = (response.status().as_u16(), response.text().await.unwrap());
    assert!(found == status && page.contains(message), "expected {status} {message}, got {found} {page}");
}

fn assert_fails<T: std::fmt::Debug>(result: Result<T, ClientError>, status: u16, message: &str) {
    let error = result.unwrap_err();
    assert!(
        error.status() == Some(status) && error.to_string().contains(message),
        "expected {message}: {error:?}"
    );
}

async fn is_signed_out(client: &Client) -> bool {
    client.session().await.is_err_and(|error| error.status() == Some(401))
}

/// The caller's role and projects.
async fn permissions(client: &Client) -> Value {
    let role = client.session().await.unwrap().user.role;
    json!([role, client.session_scope().await.unwrap().scope.map(|it| it.projects)])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sign_in_ends_the_session_that_it_replaces_once_it_succeeds() {
    let setup = Setup::start().await;
    let elsewhere = setup.sign_in().await;
    let (callback, sso_cookie) = setup.begin("").await;
    let first = cookie(&setup.get(&callback, &sso_cookie).await, "muster_session").unwrap();

    let (callback, sso_cookie) = setup.begin_with_cookie("", &first).await;
    assert_eq!(setup.get("/session", &first).await.status(), 200);
    let second = cookie(&setup.get(&callback, &sso_cookie).await, "muster_session").unwrap();
    assert_eq!(setup.get("/session", &first).await.status(), 401);
    assert_eq!(setup.get("/session", &second).await.status(), 200);
    assert!(!is_signed_out(&elsewhere).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_that_fails_a_check_gets_a_clear_error_and_no_account() {
    let setup = Setup::start().await;
    let valid = setup.provider.script.lock().unwrap().claims.clone();
    for (claim, value, status, message) in [
        ("iss", json!("https://other.test"), 401, "issuer is \"https://other.test\""),
        ("aud", json!(["other"]), 401, "audience is \"other\", not \"muster\""),
        ("azp", json!("other"), 401, "another client"),
        ("nonce", json!("other"), 401, "nonce"),
        ("nonce", Value::Null, 401, "nonce"),
        ("sub", json!(""), 401, "subject"),
        ("exp", json!(now() - 600), 401, "check the clocks"),
        ("exp", json!("never"), 401, "expiry"),
        ("iat", json!(now() + 600), 401, "check the clocks"),
        ("nbf", json!(now() + 600), 401, "not valid before"),
        ("groups", json!(["<b>sales"]), 403, "none of your groups (\"&lt;b>sales\")"),
    ] {
        let (callback, sso_cookie) = setup.begin("").await;
        setup.provider.set(claim, value);
        assert_refused(setup.get(&callback, &sso_cookie).await, status, message).await;
        setup.provider.script.lock().unwrap().claims = valid.clone();
    }
    let (callback, sso_cookie) = setup.begin("").await;
    setup.provider.script.lock().unwrap().forged_key = Some(key());
    assert_refused(setup.get(&callback, &sso_cookie).await, 401, "signature matches none").await;

    let (callback, sso_cookie) = setup.begin("").await;
    assert_refused(setup.get(&format!("{callback}&iss=other"), &sso_cookie).await, 401, "response's issuer")
        .await;

    let (callback, sso_cookie) = setup.begin("").await;
    setup.provider.script.lock().unwrap().is_down = true;
    assert_refused(setup.get(&callback, &sso_cookie).await, 503, "cannot reach the identity provider").await;
    assert_refused(setup.get("/sign-in/sso/start", "").await, 503, "cannot reach the identity provider")
        .await;
    assert_eq!(setup.admin.users().await.unwrap().items.len(), 1);
    setup.server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sign_in_completes_once_in_its_own_browser_even_after_restart() {
    let mut setup = Setup::start().await;
    let (_, foreign) = setup.begin("").await;
    let (callback, sso_cookie) = setup.begin("next=/agents").await;
    setup.server.stop().await;
    setup.server = TestServer::start(setup.dir.path()).await;
    for other in ["", foreign.as_str()] {
        assert_refused(setup.get(&callback, other).await, 401, "did not start in this browser").await;
    }
    assert_eq!(
        setup.get(&callback, &format!("{foreign}; {sso_cookie}")).await.headers()["location"],
        "/agents"
    );
    assert_refused(setup.get(&callback, &sso_cookie).await, 401, "already used").await;
    for next in ["//other.test", "/%5Cother.test", "/%09/other.test", "https://other.test"] {
        let (callback, sso_cookie) = setup.begin(&format!("next={next}")).await;
        assert_eq!(setup.get(&callback, &sso_cookie).await.headers()["location"], "/", "{next}");
    }

    let challenge = hex::encode(opamp_proto::hash::sha256(b"verifier"));
    let (callback, sso_cookie) = setup.begin(&format!("challenge={challenge}&port=9")).await;
    let response = setup.get(&callback, &sso_cookie).await;
    assert_eq!(cookie(&response, "muster_session"), None);
    let code =
        response.headers()["location"].to_str().unwrap().strip_prefix("http://127.0.0.1:9/?code=").unwrap();
    let (cli, code) = (setup.server.anonymous_client(), |verifier: &str| SsoCode {
        code: code.into(),
        verifier: verifier.into(),
    });
    assert_fails(cli.login_with_sso(&code("other")).await, 401, "another login");
    assert_eq!(cli.login_with_sso(&code("verifier")).await.unwrap().user.name, "ada");
    assert_fails(cli.login_with_sso(&code("verifier")).await, 401, "the code is wrong");
    setup.server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn identity_is_keyed_by_subject_and_never_takes_existing_name() {
    let setup = Setup::start().await;
    let mut names = Vec::new();
    for (subject, name) in [("1", "admin"), ("2", "admin"), ("1", "renamed")] {
        setup.provider.set("sub", json!(subject));
        setup.provider.set("preferred_username", json!(name));
        setup.provider.set("email", json!("same@example.test"));
        let user = setup.sign_in().await;
        assert_eq!(permissions(&user).await, json!(["operator", ["shop"]]));
        names.push(user.session().await.unwrap().user.name);
    }
    assert!(names[0].starts_with("admin-") && names[0] != names[1] && names[0] == names[2], "{names:?}");
    assert_eq!(permissions(&setup.admin).await, json!(["admin", null]));

    for change in [json!({"password": true}), json!({"role": "viewer"})] {
        let change: AccountChange = from_value(change).unwrap();
        assert_fails(setup.admin.change_user(&names[0], &change).await, 409, "identity provider");
    }
    setup.admin.change_user(&names[0], &from_value(json!({"disabled": true})).unwrap()).await.unwrap();
    let (callback, sso_cookie) = setup.begin("").await;
    assert_refused(setup.get(&callback, &sso_cookie).await, 403, "is disabled").await;
    setup.server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_and_api_tokens_follow_the_groups_and_the_provider() {
    let setup = Setup::start().await;
    setup.provider.set("groups", json!(["staff", "shop", "/teams/blog"]));
    let ada = setup.sign_in().await;
    let script = setup.api_token(&ada).await;
    assert_eq!(permissions(&ada).await, json!(["operator", ["blog", "shop"]]));
    setup.admin.delete_sso_group("/teams/blog").await.unwrap();
    assert_eq!(permissions(&script).await, json!(["viewer", ["shop"]]));

    setup.configure("1s", "1h").await;
    setup.provider.set("groups", json!(["staff"]));
    until_async("the lesser role", async || permissions(&ada).await == json!(["viewer", null])).await;
    setup.provider.set("groups", json!([]));
    until_async("the end of the session", async || is_signed_out(&ada).await).await;
    assert!(is_signed_out(&script).await);

    setup.provider.set("groups", json!(["shop"]));
    let again = setup.sign_in().await;
    assert!(is_signed_out(&ada).await && !is_signed_out(&script).await);
    setup.provider.script.lock().unwrap().error = Some("invalid_grant");
    until_async("the end of the new session", async || is_signed_out(&again).await).await;
    assert!(is_signed_out(&script).await);
    setup.server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_outage_suspends_access_only_after_the_limit() {
    let setup = Setup::start().await;
    let ada = setup.sign_in().await;
    let script = setup.api_token(&ada).await;
    setup.provider.script.lock().unwrap().error = Some("temporarily_unavailable");
    setup.configure("1s", "1h").await;
    until_async("the failed check", async || {
        json!(setup.admin.sign_in_settings().await.unwrap()).to_string().contains("temporarily_unavailable")
    })
    .await;
    assert!(!is_signed_out(&ada).await);
    setup.configure("1s", "2s").await;
    until_async("the suspension", async || is_signed_out(&ada).await).await;
    assert!(is_signed_out(&script).await);
    setup.provider.script.lock().unwrap().error = None;
    until_async("the return of access", async || !is_signed_out(&ada).await && !is_signed_out(&script).await)
        .await;
    setup.admin.delete_sso_provider().await.unwrap();
    assert!(is_signed_out(&ada).await && is_signed_out(&script).await);
    setup.server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_provider_that_cannot_work_is_refused_and_its_secret_is_never_shown() {
    let setup = Setup::start().await;
    let settings = setup.admin.sign_in_settings().await.unwrap();
    assert!(!json!(settings).to_string().contains("hunter2"));
    let valid = settings.provider.unwrap();
    for (change, message) in [
        (SsoProvider { issuer: format!("{}/", valid.issuer), ..valid.clone() }, "the provider's issuer is"),
        (SsoProvider { issuer: "ftp://127.0.0.1".into(), ..valid.clone() }, "not an https:// URL"),
        (SsoProvider { outage_limit: Some("6m".into()), ..valid.clone() }, "at least twice"),
        (
            SsoProvider { parameters: [("nonce".into(), "1".into())].into(), ..valid.clone() },
            "set by the server",
        ),
    ] {
        assert_fails(setup.admin.set_sso_provider(&change).await, 422, message);
    }
    setup.server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disabling_password_login_needs_sso_admin_and_local_reset_restores_it() {
    let setup = Setup::start().await;
    assert_fails(setup.admin.set_password_login(false).await, 409, "sign in with single sign-on first");
    setup.provider.set("groups", json!(["admins"]));
    let ada = setup.sign_in().await;
    assert_fails(ada.delete_user("admin").await, 409, "last administrator");
    let provider = ada.set_password_login(false).await.unwrap().provider.unwrap();

    assert!(is_signed_out(&setup.admin).await);
    let password = setup.server.first_start.admin_password.clone().unwrap();
    let login = Login { username: "admin".to_owned(), password, want_token: true };
    assert_fails(setup.server.anonymous_client().login(&login).await, 403, "password login is off");
    assert_fails(ada.delete_sso_provider().await, 409, "lock every administrator out");
    assert_fails(ada.delete_sso_group("admins").await, 409, "lock every administrator out");
    assert_fails(ada.delete_user("ada").await, 409, "last administrator");
    let other = SsoProvider { client_id: "other".to_owned(), ..provider };
    assert_fails(ada.set_sso_provider(&other).await, 409, "lock every administrator out");
    assert_eq!(permissions(&ada).await, json!(["admin", null]));

    let database = testkit::postgres::requested_url(setup.dir.path()).map(Into::into);
    let storage = control_plane::config::Storage::new(setup.dir.path(), database, None).unwrap();
    control_plane::admin::reset_login(&storage, Some("ada"), "0.0.0-test").await.unwrap_err();
    let password = control_plane::admin::reset_login(&storage, None, "0.0.0-test").await.unwrap();
    assert_eq!(permissions(&*setup.server.log_in(&password).await).await, json!(["admin", null]));
    setup.server.stop().await;
}
