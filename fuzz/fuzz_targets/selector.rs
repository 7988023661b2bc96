//! Selectors: any text parses to a selector or to an error with a position, and a selector round-trips through its text
//! form.

#![no_main]

use libfuzzer_sys::fuzz_target;
use model::selector::Selector;

fuzz_target!(|text: &str| {
    let Ok(selector) = Selector::parse(text) else { return };
    let written = selector.to_string();
    // Quoting can make the output exceed the parser's length limit.
    if written.len() <= model::selector::MAX_TEXT {
        assert_eq!(Selector::parse(&written).as_ref(), Ok(&selector), "{written}");
    }
});
