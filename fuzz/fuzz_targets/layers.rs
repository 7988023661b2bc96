//! Layers, variables and Bridge resources. The input is a base, a layer and a value, separated by NUL.

#![no_main]

use agent_config::secret::template::{Substitution, Template};
use agent_config::{ConfigFile, ConfigFiles, bridge, layers, yaml};
use libfuzzer_sys::fuzz_target;
use model::document::tree::{Node, Value};

/// A document's keys and nesting, without its scalars.
fn shape(node: &Node) -> String {
    let inner: Vec<_> = match &node.value {
        Value::Scalar(_) => return String::new(),
        Value::List(items) => items.iter().map(|item| shape(item)).collect(),
        Value::Map(entries) => {
            entries.iter().map(|it| format!("{:?}:{}", it.key, shape(&it.value))).collect()
        }
    };
    format!("[{}]", inner.join(","))
}

fuzz_target!(|text: &str| {
    let mut parts = text.splitn(3, '\0');
    let [base, layer, value] = [(); 3].map(|()| parts.next().unwrap_or_default());
    let files = |name, body| ConfigFiles::try_new([ConfigFile::new(name, None, body)]);
    let (Ok(base), Ok(values), Ok(layer)) =
        (files("a.yaml", base), files(layers::VARIABLES_FILE, layer), files("b.yaml", layer))
    else {
        return;
    };
    agent_config::diff(&base, &layer);
    bridge::Contents::of(&base);
    base.iter().cloned().map(bridge::resource::normalize).for_each(drop);
    layers::provides(&layer);
    let _ = layers::compose(&[&base, &values]);

    let Ok(layers::Composed { files: Some(merged), .. }) = layers::compose(&[&base, &layer]) else { return };
    let Ok(template) = Template::of(&merged) else { return };
    let placeholders = template.placeholders();
    let shapes = |value: &str| -> Vec<_> {
        let files = template
            .fill(|n| Substitution::Value(if placeholders[n].check(value).is_ok() { value } else { "1" }));
        files
            .iter()
            .map(|file| yaml::parse(file.body.as_bytes()).ok().map(|it| it.as_deref().map(shape)))
            .collect()
    };
    for (harmless, filled) in shapes("1").into_iter().zip(shapes(value)) {
        assert!(harmless.is_none() || harmless == filled, "the value {value:?} changes the document");
    }
});
