//! Random actions on a project with a Git source, judged by what its host runs.

use std::collections::{BTreeMap, BTreeSet};

use host_proto::desired::ReplicaSpec;
use serde_json::{Value, json};

use super::{DEPLOY, Shop, edit, image, with_shop};
use crate::hosting::service_conditions::host::digest;

const STEPS: u32 = 30;
const SERVICES: [&str; 2] = ["a", "b"];
const ACTIONS: [&str; 10] =
    ["push", "push docs", "variable", "edit", "rollback", "stop", "start", "scale", "image", "remove"];

/// The image tag of each service.
type Tags = BTreeMap<&'static str, u32>;
type Containers = BTreeMap<String, Vec<ReplicaSpec>>;

fn compose(tags: &Tags) -> String {
    let rest = "environment: {V: '${V:-0}'}, x-muster: {image_updates: notify}";
    let services = tags.iter().map(|(name, tag)| format!("  {name}: {{image: '{name}:{tag}', {rest}}}\n"));
    format!("services:\n  fixed: {{image: 'fixed:1'}}\n{}", services.collect::<String>())
}

struct Game<'a> {
    shop: &'a Shop<'a>,
    commits: BTreeMap<String, Tags>,
    head: String,
    /// The stored files.
    files: Tags,
}

impl Game<'_> {
    /// Returns the services that the action said it changes, or `None` if it was refused.
    async fn act(&mut self, action: &str, service: &'static str, step: u32) -> Option<BTreeSet<String>> {
        let (shop, path) = (self.shop, format!("/services/shop/{service}"));
        let plan = match action {
            "push" | "push docs" => {
                return Some(self.push((action == "push").then_some((service, step))).await);
            }
            "variable" => shop.set_variable(&step.to_string()).await,
            "edit" => {
                self.files.insert(service, step);
                shop.change(DEPLOY, edit(&compose(&self.files))).await
            }
            "image" => {
                let newest = char::from_digit(2 + step % 14, 16).map(digest);
                let update = json!({ "digests": { service: newest } });
                shop.host.edit(move |script| script.tag_digest = newest);
                shop.ok("POST", "/projects/shop/image-updates/check", json!({})).await;
                shop.try_change("POST", "/projects/shop/image-updates", update).await?
            }
            "remove" => shop.try_change("DELETE", &path, Value::Null).await?,
            "scale" => {
                shop.try_change("POST", &format!("{path}/scale"), json!({ "replicas": 1 + step % 2 })).await?
            }
            verb => shop.try_change("POST", &format!("{path}/{verb}"), json!({})).await?,
        };
        let changed = plan["services"].as_array()?.iter().filter(|it| it["change"] != "unchanged");
        Some(changed.map(|it| it["name"].as_str().unwrap().to_owned()).collect())
    }

    async fn push(&mut self, change: Option<(&'static str, u32)>) -> BTreeSet<String> {
        self.files = self.commits[&self.head].clone();
        self.files.extend(change);
        self.head = self.shop.commit(&compose(&self.files));
        self.commits.insert(self.head.clone(), self.files.clone());
        self.shop.ok("POST", "/sources/shop/sync", Value::Null).await;
        testkit::until_async("the sync", async || {
            let source = self.shop.get("/sources/shop").await;
            source["commit"] == self.head && (source["state"] == "synced" || source["state"] == "superseded")
        })
        .await;
        change.iter().map(|(service, _)| (*service).to_owned()).collect()
    }

    async fn assert_page_shows(&self, containers: &Containers) {
        let origin = self.shop.get("/projects/shop").await["origin"].take();
        let is_synced = self.shop.get("/sources/shop").await["state"] == "synced";
        assert_eq!(origin["commit"]["id"], self.head);
        for service in SERVICES {
            let find = |kind: &str| {
                origin["overrides"]
                    .as_array()
                    .unwrap()
                    .iter()
                    .find(|it| it["service"] == service && it["kind"] == kind)
            };
            let Some(replicas) = containers.get(service) else {
                assert!(find("stopped").or(find("removed")).is_some(), "{service}: {origin}");
                continue;
            };
            assert!(find("stopped").or(find("removed")).is_none(), "{service}: {origin}");
            assert!(
                replicas.len() == 1 || find("scaled").or(find("rolled back")).is_some(),
                "{service}: {origin}"
            );
            let runs =
                |commit: &str| image(&replicas[0]) == format!("{service}:{}", self.commits[commit][service]);
            let shown = find("rolled back").or(find("edited")).unwrap_or(&origin)["commit"]["id"].as_str();
            assert!(shown.is_none_or(runs) && (!is_synced || runs(&self.head)), "{service}: {origin}");
        }
    }
}

#[expect(clippy::print_stdout, reason = "a failure shows the steps that led to it")]
async fn play(shop: &Shop<'_>, seed: u64) {
    let files: Tags = SERVICES.map(|it| (it, 0)).into();
    let head = shop.follow(&compose(&files)).await;
    let mut game = Game { shop, commits: [(head.clone(), files.clone())].into(), head, files };
    let mut random = fastrand::Rng::with_seed(seed);
    let mut effective = BTreeSet::from(["push docs"]);
    for step in 1..=6 * STEPS {
        let action = random.choice(ACTIONS).unwrap();
        let target = random.choice(SERVICES).unwrap();
        println!("{step}: {action} {target}");
        let before = shop.containers().await;
        let named = game.act(action, target, step).await.unwrap_or_default();
        let after = shop.containers().await;
        effective.extend((before != after).then_some(action));
        for service in SERVICES {
            let ids = |all: &Containers| {
                Some(Vec::from_iter(all.get(service)?.iter().map(|it| it.replica_id.clone())))
            };
            let code = |all: &Containers| all.get(service).map(|it| (image(&it[0]).to_owned(), it.len()));
            assert!(
                named.contains(service) || ids(&before) == ids(&after),
                "{service} changed without a word"
            );
            match action {
                "push" | "edit" if service == target => {
                    assert_eq!(code(&after), Some((format!("{service}:{step}"), 1)))
                }
                "variable" | "image" => assert_eq!(code(&before), code(&after)),
                _ => assert!(service == target || ids(&before) == ids(&after), "{service} changed too"),
            }
            let mut values = after.get(service).into_iter().flatten().map(|it| it.env["V"].expose());
            assert!(
                action != "variable" || values.all(|it| it == step.to_string()),
                "{service} lacks the value"
            );
        }
        game.assert_page_shows(&after).await;
        if step >= STEPS && effective.len() == ACTIONS.len() {
            return;
        }
    }
    panic!("only these actions ever changed anything: {effective:?}");
}

mod full {
    use super::*;

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn no_action_changes_what_its_plan_did_not_name_and_the_page_shows_what_runs() {
        let seed = std::env::var("PROPTEST_RNG_SEED").map_or(1, |it| it.parse().unwrap());
        with_shop(async |shop| play(shop, seed).await).await;
    }
}
