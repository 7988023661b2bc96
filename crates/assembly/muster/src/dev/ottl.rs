//! As much OTTL as the console writes, evaluated on the demo's records. Anything else is an error that names it.

use regex_automata::meta::Regex;
use regex_automata::util::syntax;

use super::records::{Record, sha256_hex};

const SERVICE: &str = r#"resource.attributes["service.name"]"#;
const COMPARISONS: [&str; 6] = ["==", "!=", ">=", "<=", ">", "<"];
const MAX_DEPTH: usize = 32;

#[derive(Debug, Clone, PartialEq, PartialOrd)]
enum Value {
    Nil,
    Bool(bool),
    Int(i64),
    Text(String),
    List(Vec<Self>),
    /// A record's attributes or its resource's. Neither has anything that a pattern is meant for.
    Map,
}

impl Value {
    fn text(&self) -> Option<String> {
        match self {
            Self::Text(text) => Some(text.clone()),
            Self::Int(number) => Some(number.to_string()),
            _ => None,
        }
    }
}

enum Expression {
    Literal(Value),
    Pattern(Regex),
    Path(String),
    List(Vec<Self>),
    Call(String, Vec<Self>),
    Not(Box<Self>),
    All(Vec<Self>),
    Any(Vec<Self>),
    Compare(&'static str, Box<[Self; 2]>),
}

/// A filter's condition, or a transform's statement.
pub(super) struct Program {
    body: Expression,
    /// The `where` clause.
    guard: Option<Expression>,
}

impl Program {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let mut parser = Parser { rest: text, depth: 0 };
        let body = parser.any()?;
        let guard = if parser.eat_word("where") { Some(parser.any()?) } else { None };
        if !parser.rest.trim().is_empty() {
            return Err(parser.unexpected());
        }
        Ok(Self { body, guard })
    }

    pub(super) fn matches(&self, record: &Record) -> Result<bool, String> {
        self.body.holds(record)
    }

    pub(super) fn edit(&self, record: &mut Record) -> Result<(), String> {
        if let Some(guard) = &self.guard
            && !guard.holds(record)?
        {
            return Ok(());
        }
        let Expression::Call(name, arguments) = &self.body else {
            return Err("a statement that is no call".to_owned());
        };
        match (name.as_str(), arguments.as_slice()) {
            ("set", [Expression::Path(path), value]) => {
                let value = value.evaluate(record)?.text();
                write(record, path, value)
            }
            ("delete_key", [Expression::Path(map), Expression::Literal(Value::Text(key))]) => {
                if format!("{map}[{key:?}]") == SERVICE {
                    record.service = None;
                }
                Ok(())
            }
            ("replace_pattern", [Expression::Path(path), Expression::Pattern(pattern), with]) => {
                replace(record, path, pattern, with)
            }
            ("replace_all_patterns", [Expression::Path(map), _, Expression::Pattern(pattern), with]) => {
                if map == "resource.attributes" { replace(record, SERVICE, pattern, with) } else { Ok(()) }
            }
            _ => Err(format!("the function {name}")),
        }
    }
}

fn replace(record: &mut Record, path: &str, pattern: &Regex, with: &Expression) -> Result<(), String> {
    let Value::Text(text) = read(record, path)? else { return Ok(()) };
    let with = with.evaluate(record)?.text().filter(|with| !with.contains('$'));
    let with = with.ok_or("a replacement that is not plain text")?;
    let parts: Vec<_> = pattern.split(text.as_str()).filter_map(|span| text.get(span.range())).collect();
    if parts.len() < 2 {
        return Ok(());
    }
    write(record, path, Some(parts.join(with.as_str())))
}

fn read(record: &Record, path: &str) -> Result<Value, String> {
    Ok(match path {
        "body" | "name" => Value::Text(record.text.clone()),
        "severity_number" => Value::Int(record.level().0),
        "severity_text" => Value::Text(record.level().1.to_owned()),
        "time_unix_nano" => Value::Int(record.time_nanos.cast_signed()),
        "observed_time_unix_nano" | "status.code" => Value::Int(0),
        "status.message" => Value::Text(String::new()),
        "trace_id.string" => Value::Text(record.trace_id()),
        "attributes" | "resource.attributes" => Value::Map,
        SERVICE => record.service.clone().map_or(Value::Nil, Value::Text),
        _ if path.starts_with("attributes[") || path.starts_with("resource.attributes[") => Value::Nil,
        _ => return Err(format!("reading {path}")),
    })
}

fn write(record: &mut Record, path: &str, value: Option<String>) -> Result<(), String> {
    match (path, value) {
        ("body" | "name", Some(text)) => record.text = text,
        (SERVICE, Some(name)) => record.service = Some(name),
        _ => return Err(format!("setting {path}")),
    }
    Ok(())
}

impl Expression {
    fn holds(&self, record: &Record) -> Result<bool, String> {
        Ok(self.evaluate(record)? == Value::Bool(true))
    }

    /// Whether one of the expressions has this truth value. It evaluates none after that one.
    fn has(all: &[Self], wanted: bool, record: &Record) -> Result<bool, String> {
        for one in all {
            if one.holds(record)? == wanted {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn evaluate(&self, record: &Record) -> Result<Value, String> {
        Ok(match self {
            Self::Literal(value) => value.clone(),
            Self::Pattern(_) => Value::Nil,
            Self::Path(path) => read(record, path)?,
            Self::List(items) => {
                Value::List(items.iter().map(|item| item.evaluate(record)).collect::<Result<_, _>>()?)
            }
            Self::Call(name, arguments) => call(name, arguments, record)?,
            Self::Not(inner) => Value::Bool(!inner.holds(record)?),
            Self::All(all) => Value::Bool(!Self::has(all, false, record)?),
            Self::Any(all) => Value::Bool(Self::has(all, true, record)?),
            Self::Compare(operator, sides) => {
                let [left, right] = &**sides;
                Value::Bool(compare(&left.evaluate(record)?, operator, &right.evaluate(record)?))
            }
        })
    }
}

fn compare(left: &Value, operator: &str, right: &Value) -> bool {
    match operator {
        "==" => left == right,
        "!=" => left != right,
        _ if std::mem::discriminant(left) != std::mem::discriminant(right) => false,
        ">=" => left >= right,
        "<=" => left <= right,
        ">" => left > right,
        _ => left < right,
    }
}

fn call(name: &str, arguments: &[Expression], record: &Record) -> Result<Value, String> {
    let first = arguments.first().map_or(Ok(Value::Nil), |first| first.evaluate(record))?;
    Ok(match (name, first, arguments.get(1)) {
        ("IsMatch", value, Some(Expression::Pattern(pattern))) => {
            Value::Bool(value.text().is_some_and(|text| pattern.is_match(text.as_str())))
        }
        ("IsString", value, None) => Value::Bool(matches!(value, Value::Text(_))),
        ("IsMap", value, None) => Value::Bool(value == Value::Map),
        ("IsList", value, None) => Value::Bool(matches!(value, Value::List(_))),
        ("SHA256", Value::Text(text), None) => Value::Text(sha256_hex(&text)),
        ("Concat", Value::List(items), Some(Expression::Literal(Value::Text(separator)))) => {
            Value::Text(items.iter().filter_map(Value::text).collect::<Vec<_>>().join(separator.as_str()))
        }
        _ => return Err(format!("the function {name}")),
    })
}

struct Parser<'a> {
    rest: &'a str,
    depth: usize,
}

const fn is_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '_' | '.')
}

impl Parser<'_> {
    fn unexpected(&self) -> String {
        format!("the OTTL at {:?}", self.rest.chars().take(30).collect::<String>())
    }

    fn eat(&mut self, token: &str) -> bool {
        let Some(rest) = self.rest.trim_start().strip_prefix(token) else { return false };
        self.rest = rest;
        true
    }

    fn eat_word(&mut self, word: &str) -> bool {
        let after = self.rest.trim_start().strip_prefix(word);
        after.is_some_and(|after| !after.starts_with(is_word)) && self.eat(word)
    }

    fn require(&mut self, token: &str) -> Result<(), String> {
        if self.eat(token) { Ok(()) } else { Err(self.unexpected()) }
    }

    fn any(&mut self) -> Result<Expression, String> {
        let mut alternatives = vec![self.all()?];
        while self.eat_word("or") {
            alternatives.push(self.all()?);
        }
        Ok(if alternatives.len() == 1 { alternatives.remove(0) } else { Expression::Any(alternatives) })
    }

    fn all(&mut self) -> Result<Expression, String> {
        let mut terms = vec![self.comparison()?];
        while self.eat_word("and") {
            terms.push(self.comparison()?);
        }
        Ok(if terms.len() == 1 { terms.remove(0) } else { Expression::All(terms) })
    }

    fn comparison(&mut self) -> Result<Expression, String> {
        let is_negated = self.eat_word("not");
        let mut expression = self.operand()?;
        if let Some(operator) = COMPARISONS.into_iter().find(|operator| self.eat(operator)) {
            expression = Expression::Compare(operator, Box::new([expression, self.operand()?]));
        }
        Ok(if is_negated { Expression::Not(Box::new(expression)) } else { expression })
    }

    /// The expressions up to a closing bracket.
    fn list(&mut self, end: &str) -> Result<Vec<Expression>, String> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err(self.unexpected());
        }
        let mut items = vec![self.any()?];
        while self.eat(",") {
            items.push(self.any()?);
        }
        self.depth -= 1;
        self.require(end)?;
        Ok(items)
    }

    fn string(&mut self) -> Result<String, String> {
        let mut strings = serde_json::Deserializer::from_str(self.rest).into_iter::<String>();
        let text = strings.next().and_then(Result::ok).ok_or_else(|| self.unexpected())?;
        self.rest = self.rest.get(strings.byte_offset()..).unwrap_or_default();
        Ok(text)
    }

    fn operand(&mut self) -> Result<Expression, String> {
        if self.eat("(") {
            return self.list(")").map(Expression::All);
        }
        if self.eat("[") {
            return self.list("]").map(Expression::List);
        }
        self.rest = self.rest.trim_start();
        if self.rest.starts_with('"') {
            return Ok(Expression::Literal(Value::Text(self.string()?)));
        }
        let word: String = self.rest.chars().take_while(|character| is_word(*character)).collect();
        if word.is_empty() {
            return Err(self.unexpected());
        }
        self.require(&word)?;
        if self.eat("(") {
            let arguments = with_pattern(&word, self.list(")")?)?;
            return Ok(Expression::Call(word, arguments));
        }
        if let Some(value) = constant(&word) {
            return Ok(Expression::Literal(value));
        }
        let mut contexts = ["log.", "span.", "metric.", "datapoint."].into_iter();
        let mut path = contexts.find_map(|context| word.strip_prefix(context)).unwrap_or(&word).to_owned();
        if self.eat("[") {
            path += &format!("[{:?}]", self.string()?);
            self.require("]")?;
        }
        Ok(Expression::Path(path))
    }
}

fn constant(word: &str) -> Option<Value> {
    Some(match word {
        "nil" => Value::Nil,
        "true" | "false" => Value::Bool(word == "true"),
        "STATUS_CODE_ERROR" => Value::Int(2),
        "SEVERITY_NUMBER_DEBUG" => Value::Int(5),
        "SEVERITY_NUMBER_INFO" => Value::Int(9),
        "SEVERITY_NUMBER_WARN" => Value::Int(13),
        "SEVERITY_NUMBER_ERROR" => Value::Int(17),
        _ => Value::Int(word.parse().ok()?),
    })
}

/// Compiles the argument of a function that is a regular expression. As in Go, `\w` and `\d` are ASCII.
fn with_pattern(function: &str, mut arguments: Vec<Expression>) -> Result<Vec<Expression>, String> {
    let position = match function {
        "IsMatch" | "replace_pattern" => 1,
        "replace_all_patterns" => 2,
        _ => return Ok(arguments),
    };
    if let Some(argument) = arguments.get_mut(position)
        && let Expression::Literal(Value::Text(text)) = &*argument
    {
        let pattern = Regex::builder().syntax(syntax::Config::new().unicode(false).utf8(false)).build(text);
        let pattern = pattern.map_err(|_| format!("the pattern {text:?}"))?;
        *argument = Expression::Pattern(pattern);
    }
    Ok(arguments)
}
