//! Splits JavaScript into words, strings and symbols, and drops its comments.

use std::iter::Peekable;
use std::str::Chars;

/// The rest of a longer file is not read.
const MAX_TOKENS: usize = 10_000;
/// A run of these is one symbol.
const OPERATORS: &str = "=!|&?";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Token {
    /// A name or a number, with its dots: `process.env.CI`.
    Word(String),
    Text(String),
    Symbol(String),
    /// A regular expression, or a template with substitutions.
    Opaque,
}

impl Token {
    pub(super) fn is(&self, symbol: &str) -> bool {
        matches!(self, Self::Symbol(own) if own == symbol)
    }

    /// 1 for an opening bracket, and -1 for a closing one.
    pub(super) fn nesting(&self) -> i32 {
        let Self::Symbol(symbol) = self else { return 0 };
        match symbol.as_str() {
            "{" | "[" | "(" => 1,
            "}" | "]" | ")" => -1,
            _ => 0,
        }
    }
}

type Input<'a> = Peekable<Chars<'a>>;

pub(super) fn tokenize(source: &str) -> Vec<Token> {
    let mut tokens: Vec<Token> = Vec::new();
    let mut input = source.chars().peekable();
    while let Some(first) = input.next().filter(|_| tokens.len() < MAX_TOKENS) {
        // After an operand, a slash divides.
        let expects_operand =
            tokens.last().is_none_or(|last| matches!(last, Token::Symbol(_)) && last.nesting() >= 0);
        match (first, input.peek()) {
            ('/', Some('/')) => while input.next_if(|next| *next != '\n').is_some() {},
            ('/', Some('*')) => skip_comment(&mut input),
            ('/', _) if expects_operand => {
                literal(&mut input, '/');
                tokens.push(Token::Opaque);
            }
            ('\'' | '"' | '`', _) => {
                let text = literal(&mut input, first);
                tokens.push(if first == '`' && text.contains("${") {
                    Token::Opaque
                } else {
                    Token::Text(text)
                });
            }
            _ if first.is_whitespace() => {}
            _ if is_in_word(first) => tokens.push(Token::Word(run(first, &mut input, is_in_word))),
            _ if OPERATORS.contains(first) => {
                tokens.push(Token::Symbol(run(first, &mut input, |next| OPERATORS.contains(next))));
            }
            _ => tokens.push(Token::Symbol(first.into())),
        }
    }
    tokens
}

fn is_in_word(character: char) -> bool {
    character.is_alphanumeric() || "_$.".contains(character)
}

fn run(first: char, input: &mut Input<'_>, belongs: impl Fn(char) -> bool) -> String {
    let mut text = String::from(first);
    while let Some(next) = input.next_if(|next| belongs(*next)) {
        text.push(next);
    }
    text
}

fn skip_comment(input: &mut Input<'_>) {
    input.next();
    while let Some(character) = input.next() {
        if character == '*' && input.next_if_eq(&'/').is_some() {
            return;
        }
    }
}

/// Reads up to the closing character. Only a template spans lines, so a misread literal costs one line at most.
fn literal(input: &mut Input<'_>, close: char) -> String {
    let mut text = String::new();
    let mut is_in_class = false;
    while let Some(character) = input.next() {
        match character {
            '\\' => text.extend(input.next()),
            '[' | ']' if close == '/' => is_in_class = character == '[',
            '\n' if close != '`' => break,
            _ if character == close && !is_in_class => break,
            _ => text.push(character),
        }
    }
    text
}
