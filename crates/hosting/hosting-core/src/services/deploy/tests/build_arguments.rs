//! Which project variables enter an image, and which of them a person must approve.

use hosting_api::builds::{BuildFiles, BuildInputs};
use hosting_api::services::Deploy;
use hosting_store::project_sources::StoredSource;

use super::{DraftInputs, Files, RequestInputs, Shop, draft, files, set_variable, validate_deployment};
use crate::services::deploy::{DeployError, ProjectIntent, ValidatedDeployment};

const TAKES_ALL: &str = "build: ., x-muster: {project_variables: true}";
const VARIABLES: [(&str, &str); 8] = [
    ("API_URL", "https://api.shop.test/v1"),
    ("DATABASE_URL", "postgres://app:open-sesame@db/app"),
    ("GIT_SHA", "9f8e7d6c5b4a39281706f5e4d3c2b1a098765432"),
    ("NEXT_PUBLIC_STRIPE_KEY", "pk_live_51Habc9Xyz"),
    ("NODE_VERSION", "24.1.0"),
    ("NPM_TOKEN", "npm_0123456789abcdef"),
    ("STRIPE_KEY", "sk_live_51Habc9Xyz"),
    ("VITE_MAPS_API_KEY", "AIza0123456789"),
];

fn validate(options: &str, arguments: &str, current: Option<ProjectIntent>) -> ValidatedDeployment {
    let web = BuildFiles { dockerfile: format!("FROM nginx\nARG {arguments}\n"), ..BuildFiles::default() };
    let build = Some(BuildInputs { services: [("web".to_owned(), web)].into(), ..BuildInputs::default() });
    let variables = VARIABLES.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let inputs = RequestInputs { current, variables, ..RequestInputs::default() };
    validate_deployment("shop", &Deploy { build, ..files(options) }, inputs).unwrap()
}

fn held(request: &ValidatedDeployment) -> Vec<&str> {
    request.risks.iter().map(|risk| risk.subject[1].as_str()).collect()
}

#[test]
fn public_values_enter_an_image_without_a_word() {
    let request =
        validate(TAKES_ALL, "API_URL GIT_SHA NEXT_PUBLIC_STRIPE_KEY NODE_VERSION VITE_MAPS_API_KEY", None);
    assert_eq!(request.compose.services[0].build.as_ref().unwrap().recipe.args.len(), 5);
    assert!(held(&request).is_empty() && request.warnings.is_empty(), "{:?}", request.risks);
}

#[test]
fn each_secret_that_enters_an_image_is_held_once() {
    let first = validate(TAKES_ALL, "STRIPE_KEY DATABASE_URL", None);
    assert_eq!(held(&first), ["DATABASE_URL", "STRIPE_KEY"]);
    assert!(first.risks[0].text.contains("--mount=type=secret"));
    assert_eq!(
        held(&validate(TAKES_ALL, "STRIPE_KEY DATABASE_URL NPM_TOKEN", Some(first.intent))),
        ["NPM_TOKEN"]
    );
}

#[test]
fn a_local_compose_file_passes_only_its_own_arguments() {
    assert!(held(&validate("build: .", "STRIPE_KEY", None)).is_empty());
    let renamed = validate("build: {context: ., args: {AUTH: 'Bearer ${NPM_TOKEN}'}}", "AUTH", None);
    assert_eq!(held(&renamed), ["NPM_TOKEN"]);
}

/// Sets a variable that only the build gets, and returns the image that `web` would run.
fn image_after_new_argument(mut shop: Shop) -> Result<String, DeployError> {
    let text = shop.intent.to_store().unwrap().text;
    let inputs = RequestInputs {
        snapshot: Some(&shop.snapshot),
        current: Some(shop.intent.clone()),
        redeployed: Some(StoredSource { deployment: None, complete: true, text }),
        ..RequestInputs::default()
    };
    let mut body = set_variable("0");
    body.redeploy.as_mut().unwrap().variables.insert("API_URL".to_owned(), Some("/v2".to_owned()));
    let mut request = validate_deployment("shop", &body, inputs)?;
    request.compose.services[0].spec.container.image = "web:rebuilt".parse().unwrap();
    let plan =
        draft(shop.snapshot.clone(), &request, &Files::new(), &DraftInputs::default(), &mut shop.ids)?.plan;
    Ok(plan.planned[0].release.as_ref().unwrap().spec.container.image.short())
}

#[test]
fn a_new_argument_reaches_a_scaled_service_and_is_an_error_for_one_that_was_rolled_back() {
    let built = |tag: u32| {
        let web = BuildFiles { dockerfile: "FROM nginx\nARG API_URL\n".to_owned(), ..BuildFiles::default() };
        let services = [("web".to_owned(), web)].into();
        let build = Some(BuildInputs { services, declared_arguments: true, ..BuildInputs::default() });
        Deploy { build, ..files(&format!("build: ., image: 'web:{tag}'")) }
    };
    let mut scaled = Shop::after(&[built(1)]);
    scaled.scale(2);
    assert_eq!(image_after_new_argument(scaled).unwrap(), "web:rebuilt");

    let mut rolled_back = Shop::after(&[built(1), built(2)]);
    rolled_back.roll_back(None);
    assert!(matches!(image_after_new_argument(rolled_back), Err(DeployError::Input(_))));
}
