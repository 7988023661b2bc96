//! Hides the sentences of plans and holds from the server. The simulated people can still read them.

use std::collections::BTreeMap;
use std::sync::Mutex;

use serde_json::Value;
use server_base::lock;

/// Printable ASCII moves this far, to other letters in the same order.
const SHIFT: u32 = 0x400;

/// The server's form of each text that was read, because the answer to a hold quotes its effects.
static READ: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());

/// Scrambles for the rest of this process.
pub fn begin() {
    model::wording::rewrite_with(|text| {
        let shift =
            |it: char| char::from_u32(u32::from(it) + SHIFT).filter(|_| is_printable(it)).unwrap_or(it);
        text.chars().map(shift).collect()
    });
}

const fn is_printable(it: char) -> bool {
    matches!(it, ' '..='~')
}

pub(crate) fn readable(text: &str) -> String {
    let shift = |it: char| char::from_u32(u32::from(it).checked_sub(SHIFT)?).filter(|it| is_printable(*it));
    text.chars().map(|it| shift(it).unwrap_or(it)).collect()
}

/// The number of distinct scrambled texts that were read.
pub(crate) fn count() -> usize {
    lock(&READ).len()
}

pub(crate) fn read_response(value: &mut Value) {
    match value {
        Value::String(text) if !text.is_ascii() && readable(text) != *text => {
            let scrambled = std::mem::replace(text, readable(text));
            lock(&READ).insert(text.clone(), scrambled);
        }
        Value::Array(items) => items.iter_mut().for_each(read_response),
        Value::Object(fields) => fields.values_mut().for_each(read_response),
        _ => {}
    }
}

pub(crate) fn quote_effects(request: &mut Value) {
    for effect in request.get_mut("effects").and_then(Value::as_array_mut).into_iter().flatten() {
        if let Some(scrambled) = lock(&READ).get(crate::api::text(effect)) {
            *effect = scrambled.as_str().into();
        }
    }
}
