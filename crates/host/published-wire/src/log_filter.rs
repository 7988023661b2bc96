//! The format's log filter: words, `"phrases"` and `@attribute:value` terms, joined by `AND` (the default) and `OR`,
//! negated by `-` and grouped by parentheses. Case is ignored. Attributes are a record's fields, and those of a message
//! that is JSON.

use serde_json::Value;

use crate::format::Record;

const MAX_BYTES: usize = 4096;
const MAX_DEPTH: usize = 32;

/// A filter that passes every line with this text. It is one plain word, which means the same to an agent that takes
/// the filter as a substring.
pub(crate) fn for_text(text: &str) -> String {
    let is_operator = |word: &str| ["and", "or"].iter().any(|it| word.eq_ignore_ascii_case(it));
    let words = text.split(|it: char| !it.is_alphanumeric()).filter(|word| !is_operator(word));
    words.max_by_key(|it| it.len()).unwrap_or_default().to_owned()
}

#[derive(Debug, Clone)]
pub(crate) enum Filter {
    Text(String),
    Attribute { name: String, value: String },
    Not(Box<Self>),
    All(Vec<Self>),
    Any(Vec<Self>),
}

impl Filter {
    /// What is not an expression is searched for as it is, because some servers send plain text.
    pub(crate) fn parse(text: &str) -> Self {
        let text = text.to_lowercase();
        let mut parser = Parser { rest: text.trim() };
        let parsed = (text.len() <= MAX_BYTES).then(|| parser.expression(0)).flatten();
        parsed.filter(|_| parser.rest.is_empty()).unwrap_or_else(|| Self::Text(text.trim().to_owned()))
    }

    pub(crate) fn matches(&self, record: &Record) -> bool {
        match self {
            Self::Text(text) => record.msg.to_lowercase().contains(text),
            Self::Attribute { name, value } => {
                attribute(record, name).is_some_and(|it| satisfies(name, &it, value))
            }
            Self::Not(inner) => !inner.matches(record),
            Self::All(parts) => parts.iter().all(|it| it.matches(record)),
            Self::Any(parts) => parts.iter().any(|it| it.matches(record)),
        }
    }
}

struct Parser<'a> {
    rest: &'a str,
}

impl<'a> Parser<'a> {
    fn expression(&mut self, depth: usize) -> Option<Filter> {
        let mut alternatives = vec![vec![self.term(depth)?]];
        loop {
            self.rest = self.rest.trim_start();
            if self.rest.is_empty() || self.rest.starts_with(')') {
                return Some(Filter::Any(alternatives.into_iter().map(Filter::All).collect()));
            }
            let before = self.rest;
            match self.word() {
                "or" => alternatives.push(Vec::new()),
                "and" => {}
                _ => self.rest = before,
            }
            alternatives.last_mut()?.push(self.term(depth)?);
        }
    }

    fn term(&mut self, depth: usize) -> Option<Filter> {
        self.rest = self.rest.trim_start();
        if let Some(negated) = self.rest.strip_prefix('-')
            && negated.starts_with(|it: char| !it.is_whitespace() && !matches!(it, '-' | ')'))
        {
            self.rest = negated;
            return Some(Filter::Not(Box::new(self.term(depth)?)));
        }
        if depth < MAX_DEPTH && self.take('(') {
            return self.expression(depth + 1).filter(|_| self.take(')'));
        }
        if self.take('"') {
            return self.phrase().map(Filter::Text);
        }
        let word = self.word();
        match word.split_once(':') {
            Some((name, value)) if name.starts_with('@') || name == "replica" => {
                let value =
                    if value.is_empty() && self.take('"') { self.phrase()? } else { value.to_owned() };
                Some(Filter::Attribute { name: name.trim_start_matches('@').to_owned(), value })
            }
            _ => (!matches!(word, "" | "and" | "or")).then(|| Filter::Text(word.to_owned())),
        }
    }

    fn take(&mut self, symbol: char) -> bool {
        self.rest.strip_prefix(symbol).map(|rest| self.rest = rest).is_some()
    }

    fn word(&mut self) -> &'a str {
        let end = self.rest.find(|it: char| it.is_whitespace() || matches!(it, '(' | ')' | '"'));
        let (word, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        self.rest = rest;
        word
    }

    /// Reads up to the closing quote.
    fn phrase(&mut self) -> Option<String> {
        let mut chars = self.rest.chars();
        let mut text = String::new();
        loop {
            match chars.next()? {
                '"' => break,
                '\\' => text.push(chars.next()?),
                other => text.push(other),
            }
        }
        self.rest = chars.as_str();
        Some(text)
    }
}

/// Looks up a field, or a path such as `a.b[2]`, in lower case.
fn attribute(record: &Record, name: &str) -> Option<Value> {
    let field = match name {
        "level" => &record.level,
        "stream" => &record.stream,
        "service" | "svc" => &record.svc,
        "replica" | "rep" => &record.rep,
        "deployment" | "dep" => &record.dep,
        "message" | "msg" => &record.msg,
        _ => {
            let fields: Value = serde_json::from_str(&record.msg.to_lowercase()).ok()?;
            let pointer = format!("/{}", name.replace(['.', '['], "/").replace(']', ""));
            return fields.get(name).or_else(|| fields.pointer(&pointer)).cloned();
        }
    };
    Some(field.to_lowercase().into())
}

fn satisfies(name: &str, found: &Value, wanted: &str) -> bool {
    let found = match found {
        Value::Array(items) => return items.iter().any(|it| satisfies(name, it, wanted)),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    if wanted.contains(['*', '?']) {
        let pattern = globset::GlobBuilder::new(wanted).literal_separator(true).build();
        return pattern.is_ok_and(|it| it.compile_matcher().is_match(&found));
    }
    let is_below =
        name == "path" && wanted.starts_with('/') && std::path::Path::new(&found).starts_with(wanted);
    found == wanted || is_below || compare_numbers(&found, wanted) == Some(true)
}

fn compare_numbers(found: &str, wanted: &str) -> Option<bool> {
    let order = |bound: &str| found.parse::<f64>().ok()?.partial_cmp(&bound.parse().ok()?);
    if let Some((low, high)) = wanted.split_once("..") {
        return Some(order(low)?.is_ge() && order(high)?.is_le());
    }
    let bound = wanted.trim_start_matches(['<', '>', '=']);
    let order = order(bound)?;
    Some(match wanted.strip_suffix(bound)? {
        "<" => order.is_lt(),
        "<=" => order.is_le(),
        ">" => order.is_gt(),
        ">=" => order.is_ge(),
        _ => order.is_eq(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matches(filter: &str, msg: &str) -> bool {
        let record = Record {
            msg: msg.to_owned(),
            level: "error".to_owned(),
            rep: "R-1".to_owned(),
            ..Record::default()
        };
        Filter::parse(filter).matches(&record)
    }

    #[test]
    fn a_filter_is_an_expression() {
        let line =
            r#"{"text":"Disk full (sda)","path":"/api/orders","http":{"Status":503},"tags":["a b","c"]}"#;
        for (passing, failing) in [
            ("", "cpu"),
            ("FULL disk", "disk AND cpu"),
            ("\"disk full\"", "\"full disk\""),
            ("cpu hot OR disk", "cpu (hot OR disk)"),
            ("-cpu", "-(cpu or disk)"),
            ("@level:ERROR replica:r-1", "@level:info"),
            ("@http.status:>=503", "@http.status:>503"),
            ("@http.status:500..599", "@http.status:200"),
            ("@tags:\"a b\" @tags[1]:c", "@tags[0]:c"),
            ("@path:/api @path:/*/orders", "@path:/ap"),
            ("full (sd", &"(".repeat(4000)),
        ] {
            assert!(matches(passing, line) && !matches(failing, line), "{passing} | {failing}");
        }
    }

    #[test]
    fn a_search_for_text_passes_as_an_expression_and_as_a_substring() {
        for text in ["-v", "a OR b", "or", "say \"hello", "@level:info", "(", "größer als"] {
            assert!(matches(&for_text(text), text) && text.contains(&for_text(text)), "{text}");
        }
    }
}
