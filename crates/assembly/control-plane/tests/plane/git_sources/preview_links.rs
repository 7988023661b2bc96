//! A preview shows the title of its pull request, and links to it.

use std::time::Duration;

use serde_json::{Value, json};
use testkit::forge::Forge;
use testkit::{poll_until_some, within};

use super::{TOKEN, call_hook, compose};
use crate::fixture::{TestServer, simulate};
use crate::hosting::hosts::Api;

async fn until_title(api: &Api<'_>, title: &str) -> Value {
    let shown = poll_until_some(async || {
        let preview = api.call("GET", "/previews", None).await.1["items"][0].clone();
        (preview["request_title"] == title).then_some(preview)
    });
    within(Duration::from_mins(5), title, shown).await
}

mod full {
    use super::*;

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn the_title_follows_an_edit_without_a_push_and_only_a_web_page_is_linked() {
        simulate();
        for (forge, field) in [(Forge::github().await, "html_url"), (Forge::gitlab().await, "web_url")] {
            let dir = tempfile::tempdir().unwrap();
            let server = TestServer::start(dir.path()).await;
            let api = Api::admin(&server).await;
            forge.commit(&[("compose.yaml", &compose("web:1", ""))]);
            forge.push_request(1, false, &[("compose.yaml", &compose("web:2", ""))]);
            let edit = |title: &str, url: &str| {
                forge.state().pulls[0]["title"] = title.into();
                forge.state().pulls[0][field] = url.into();
            };
            edit("Fix the cart", "https://git.test/a/b/pull/1");
            let (settings, previews) =
                (json!({ "url": forge.repository.url }), json!({ "domain": "pr-{number}.shop.test" }));
            let body = json!({ "settings": settings, "forge_token": TOKEN, "previews": previews });
            let (_, saved) = api.call("PUT", "/sources/shop", Some(body)).await;
            assert_eq!(until_title(&api, "Fix the cart").await["request_url"], "https://git.test/a/b/pull/1");

            edit(&"long ".repeat(100), "javascript:void(0)");
            call_hook(&server, "x-gitlab-token", saved["secret"].as_str().unwrap()).await;
            assert_eq!(until_title(&api, &"long ".repeat(40)).await["request_url"], Value::Null);
            server.stop().await;
        }
    }
}
