//! Normalises text that people paste or save: encodings, byte order marks, line ends and stray spaces.

use std::borrow::Cow;

use encoding_rs::UTF_8;

const BYTE_ORDER_MARK: char = '\u{feff}';
/// The dashes on each side of a PEM block's BEGIN and END lines.
const PEM_DASHES: &str = "-----";

/// Why bytes are not text. It reads as the end of "FILE is …".
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidText {
    #[error("not valid UTF-8 (line {line}); save it as UTF-8")]
    Utf8 { line: usize },
    #[error("not valid UTF-16; save it as UTF-8")]
    Utf16,
    #[error("not text: it has zero bytes, like UTF-32 or UTF-16 without a byte order mark; save it as UTF-8")]
    ZeroBytes,
}

/// Decodes a file: UTF-8, or UTF-16 with a byte order mark, as Windows PowerShell writes it. Drops the mark and keeps
/// the line ends.
pub fn decode(bytes: &[u8]) -> Result<String, InvalidText> {
    let (text, encoding, is_malformed) = UTF_8.decode(bytes);
    if text.contains('\0') {
        return Err(InvalidText::ZeroBytes);
    }
    if !is_malformed {
        return Ok(text.into_owned());
    }
    if encoding != UTF_8 {
        return Err(InvalidText::Utf16);
    }
    let valid = bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid());
    Err(InvalidText::Utf8 { line: valid.split('\n').count() })
}

/// Whether a character looks like a space, or like nothing, but is not ASCII white space.
pub fn is_unicode_space(c: char) -> bool {
    (c.is_whitespace() && !c.is_ascii()) || matches!(c, '\u{200b}' | '\u{2060}' | BYTE_ORDER_MARK)
}

/// Removes surrounding white space, byte order marks and zero-width spaces.
pub fn trim(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || is_unicode_space(c))
}

/// Converts CRLF and CR line ends to LF, and drops a byte order mark.
pub fn unix_lines(text: &str) -> Cow<'_, str> {
    let text = text.trim_start_matches(BYTE_ORDER_MARK);
    if text.contains('\r') { text.replace("\r\n", "\n").replace('\r', "\n").into() } else { text.into() }
}

/// Rewrites PEM as strict parsers need it: trimmed lines that end in LF, and no blank ones. It restores line breaks
/// that became spaces or a literal `\n`, and separates files that were concatenated. It validates nothing.
pub fn pem(text: &str) -> String {
    let text = text.replace("\\r", "\n").replace("\\n", "\n");
    let (mut out, mut is_in_block) = (String::new(), false);
    for part in text.split(PEM_DASHES) {
        if part.starts_with("BEGIN ") || part.starts_with("END ") {
            is_in_block = part.starts_with("BEGIN ");
            out.extend([PEM_DASHES, trim(part), PEM_DASHES, "\n"]);
            continue;
        }
        // Only headers, such as `Proc-Type: 4,ENCRYPTED`, have spaces of their own.
        let is_base64 = is_in_block && !part.contains(':');
        let lines = part.split(|c: char| matches!(c, '\r' | '\n') || (is_base64 && c.is_whitespace()));
        out.extend(lines.map(trim).filter(|line| !line.is_empty()).flat_map(|line| [line, "\n"]));
    }
    out
}

/// Like [`pem`], for the content of a file. Any bytes may stand between the blocks, which are ASCII.
pub fn decode_pem(bytes: &[u8]) -> String {
    pem(&UTF_8.decode(bytes).0)
}

/// Converts an international domain name to ASCII (UTS #46), keeping a `:PORT` suffix. ASCII text and invalid names
/// are returned unchanged, for the caller to validate.
pub fn ascii_domain(text: &str) -> String {
    let text = trim(text);
    let (name, port) = text.split_at(text.find(':').unwrap_or(text.len()));
    match (!name.is_ascii()).then(|| idna::domain_to_ascii(name)) {
        Some(Ok(name)) => name + port,
        Some(Err(_)) | None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEM: &str = "-----BEGIN CERTIFICATE-----\nQUJD\nREVG\n-----END CERTIFICATE-----\n";

    fn utf16(text: &str) -> [Vec<u8>; 2] {
        [u16::to_le_bytes, u16::to_be_bytes].map(|unit| text.encode_utf16().flat_map(unit).collect())
    }

    #[test]
    fn utf8_and_utf16_with_a_byte_order_mark_give_the_same_text() {
        let (plain, marked) = ("a: é\r\n", "\u{feff}a: é\r\n");
        let [little, big] = utf16(marked);
        for bytes in [plain.as_bytes(), marked.as_bytes(), &little, &big] {
            assert_eq!(decode(bytes).as_deref(), Ok(plain), "{bytes:?}");
        }
        assert_eq!(utf16(&format!("\u{feff}{PEM}")).map(|bytes| decode_pem(&bytes)), [PEM, PEM]);
    }

    #[test]
    fn other_encodings_are_refused_with_the_cause() {
        assert_eq!(decode(b"a: 1\nb: caf\xe9\n"), Err(InvalidText::Utf8 { line: 2 }));
        assert_eq!(decode(b"\xef\xbb\xbf\xef\xbf\xbd\n\n# \xe9"), Err(InvalidText::Utf8 { line: 3 }));
        assert_eq!(decode(b"\xff\xfea\0b"), Err(InvalidText::Utf16));
        assert_eq!(decode(b"\xff\xfe\0\0a\0\0\0"), Err(InvalidText::ZeroBytes));
        for bytes in ["a: 1\r\n", "é: 1\r\n"].into_iter().flat_map(utf16) {
            assert_eq!(decode(&bytes), Err(InvalidText::ZeroBytes), "{bytes:?}");
        }
    }

    #[test]
    fn pasted_pem_is_restored() {
        for line_end in ["\n", "\r\n", "\r", " ", "\\n", "\\r\\n", " \n\t", "\n\n", "\u{a0}\n"] {
            let pasted = format!("\u{feff} {}", PEM.replace('\n', line_end));
            assert_eq!(pem(&pasted), PEM, "{line_end:?}");
        }
        assert_eq!(pem(&format!("{}\u{feff}{PEM}", PEM.trim_end())), PEM.repeat(2));
        assert_eq!(decode_pem(&[b"\xe9\n", PEM.as_bytes()].concat()), format!("\u{fffd}\n{PEM}"));
    }

    #[test]
    fn pem_headers_and_other_text_are_kept() {
        let encrypted = PEM.replace("QUJD", "Proc-Type: 4,ENCRYPTED");
        assert_eq!(pem(&encrypted), encrypted);
        assert_eq!(pem("ssh-ed25519 AAAA me"), "ssh-ed25519 AAAA me\n");
        assert_eq!(pem(" \n"), "");
    }

    #[test]
    fn international_domains_are_converted() {
        for (text, ascii) in [
            ("Bücher.example", "xn--bcher-kva.example"),
            ("bu\u{308}cher.example:53", "xn--bcher-kva.example:53"),
            ("*.faß.example", "*.xn--fa-hia.example"),
            ("例え。テスト", "xn--r8jz45g.xn--zckzah"),
            (" [::1]:53\n", "[::1]:53"),
        ] {
            assert_eq!(ascii_domain(text), ascii);
        }
    }
}
