//! Rewrites the links of HTML while it streams by. Everything else keeps its bytes.

use super::links::Links;

/// The elements and their attributes that are links, as in Kubernetes' proxy.
const LINKS: &[(&str, &[&str])] = &[
    ("a", &["href"]),
    ("applet", &["codebase"]),
    ("area", &["href"]),
    ("audio", &["src"]),
    ("base", &["href"]),
    ("blockquote", &["cite"]),
    ("body", &["background"]),
    ("button", &["formaction"]),
    ("command", &["icon"]),
    ("del", &["cite"]),
    ("embed", &["src"]),
    ("form", &["action"]),
    ("frame", &["longdesc", "src"]),
    ("head", &["profile"]),
    ("html", &["manifest"]),
    ("iframe", &["longdesc", "src"]),
    ("img", &["longdesc", "src", "usemap"]),
    ("input", &["src", "usemap", "formaction"]),
    ("ins", &["cite"]),
    ("link", &["href"]),
    ("object", &["classid", "codebase", "data", "usemap"]),
    ("q", &["cite"]),
    ("script", &["src"]),
    ("source", &["src"]),
    ("video", &["poster", "src"]),
];
/// The elements whose content is text. Only their own end tag ends them.
const RAW_TEXT: &[&str] = &["iframe", "noembed", "noframes", "script", "style", "textarea", "title", "xmp"];
/// The longest tag or comment start that is kept in memory until its end arrives. A longer one is passed on unchanged.
const TAG_LIMIT_BYTES: usize = 16 * 1024;

pub struct LinkRewriter {
    links: Links,
    /// The start of a tag whose end has not arrived.
    pending: Vec<u8>,
    tag_end: TagEnd,
    /// What ends the text that passes by now: a comment or the content of a script.
    until: Option<Vec<u8>>,
}

impl LinkRewriter {
    pub fn new(links: Links) -> Self {
        Self { links, pending: Vec::new(), tag_end: TagEnd::default(), until: None }
    }

    /// Appends the rewritten HTML to `output`, as far as its tags are complete.
    pub fn write(&mut self, html: &[u8], output: &mut Vec<u8>) {
        let mut text = std::mem::take(&mut self.pending);
        text.extend_from_slice(html);
        let mut used = 0;
        while let Some(length) = self.next(&text[used..], output) {
            used += length;
        }
        if text.len() - used > TAG_LIMIT_BYTES {
            output.extend_from_slice(&text[used..]);
            used = text.len();
            self.tag_end = TagEnd::default();
        }
        text.drain(..used);
        self.pending = text;
    }

    /// Appends what is left at the end of the document.
    pub fn finish(&mut self, output: &mut Vec<u8>) {
        output.append(&mut self.pending);
    }

    /// Handles the next chunk of text or markup. Returns its length, or `None` if more input is necessary.
    fn next(&mut self, text: &[u8], output: &mut Vec<u8>) -> Option<usize> {
        if let Some(end) = &self.until {
            let found = find(text, end);
            // The last bytes may be the beginning of the end.
            let used = found.unwrap_or_else(|| text.len().saturating_sub(end.len() - 1));
            output.extend_from_slice(&text[..used]);
            if found.is_some() {
                self.until = None;
            }
            return (used > 0 || found.is_some()).then_some(used);
        }
        let start = text.iter().position(|byte| *byte == b'<').unwrap_or(text.len());
        if start > 0 {
            output.extend_from_slice(&text[..start]);
            return Some(start);
        }
        match text.get(1)? {
            b'!' if text.len() < 4 => None,
            b'!' if text.starts_with(b"<!--") => {
                output.extend_from_slice(b"<!--");
                self.until = Some(b"-->".to_vec());
                Some(4)
            }
            letter if letter.is_ascii_alphabetic() => {
                let length = self.tag_end.find(text)?;
                self.start_tag(&text[..length], output);
                Some(length)
            }
            // An end tag, a declaration, or a lone `<`.
            _ => {
                output.push(b'<');
                Some(1)
            }
        }
    }

    fn start_tag(&mut self, tag: &[u8], output: &mut Vec<u8>) {
        let name_end = 1 + tag[1..].iter().position(|byte| is_space(*byte) || b"/>".contains(byte)).unwrap_or(tag.len() - 1);
        let name = String::from_utf8_lossy(&tag[1..name_end]).to_ascii_lowercase();
        if RAW_TEXT.contains(&name.as_str()) {
            self.until = Some(format!("</{name}").into_bytes());
        }
        let attributes = LINKS.iter().find(|(element, _)| *element == name).map_or(&[][..], |(_, attributes)| *attributes);
        let mut copied = 0;
        for attribute in (Attributes { tag, at: name_end }) {
            let name = String::from_utf8_lossy(&tag[attribute.name]).to_ascii_lowercase();
            if attributes.contains(&name.as_str())
                && let Ok(value) = std::str::from_utf8(&tag[attribute.value.clone()])
                && let Some(link) = self.links.rewrite(value)
            {
                output.extend_from_slice(&tag[copied..attribute.value.start]);
                output.extend_from_slice(link.as_bytes());
                copied = attribute.value.end;
            }
        }
        output.extend_from_slice(&tag[copied..]);
    }
}

/// Where an attribute is in its tag. The value is without quotes.
struct Attribute {
    name: std::ops::Range<usize>,
    value: std::ops::Range<usize>,
}

/// The attributes of a complete tag, from the end of its name.
struct Attributes<'a> {
    tag: &'a [u8],
    at: usize,
}

impl Attributes<'_> {
    /// Moves to the next byte that `stops` selects, or to the end of the tag. Returns the range in between.
    fn take_until(&mut self, stops: impl Fn(u8) -> bool) -> std::ops::Range<usize> {
        let start = self.at;
        self.at = self.tag[start..].iter().position(|byte| stops(*byte)).map_or(self.tag.len(), |length| start + length);
        start..self.at
    }
}

impl Iterator for Attributes<'_> {
    type Item = Attribute;

    fn next(&mut self) -> Option<Attribute> {
        self.take_until(|byte| !is_space(byte) && byte != b'/');
        if *self.tag.get(self.at)? == b'>' {
            return None;
        }
        let start = self.at;
        // A name may start with `=`.
        self.at += 1;
        let name = start..self.take_until(|byte| is_space(byte) || b"/>=".contains(&byte)).end;
        self.take_until(|byte| !is_space(byte));
        if self.tag.get(self.at) != Some(&b'=') {
            return Some(Attribute { name, value: start..start });
        }
        self.at += 1;
        self.take_until(|byte| !is_space(byte));
        let value = match self.tag.get(self.at) {
            Some(quote @ (b'"' | b'\'')) => {
                self.at += 1;
                let value = self.take_until(|byte| byte == *quote);
                self.at = (self.at + 1).min(self.tag.len());
                value
            }
            _ => self.take_until(|byte| is_space(byte) || byte == b'>'),
        };
        Some(Attribute { name, value })
    }
}

/// Looks for the end of a tag that arrives in chunks. It reads each byte once, however small the chunks are.
#[derive(Default)]
struct TagEnd {
    read_bytes: usize,
    /// The quote that is open.
    quote: Option<u8>,
    /// The last byte that is no space.
    last: u8,
}

impl TagEnd {
    /// The length of the tag at the start of `text`, if its end is there. A `>` in quotes does not end it. If the end is not
    /// there, the next `text` must start with this one.
    fn find(&mut self, text: &[u8]) -> Option<usize> {
        for byte in text.iter().skip(self.read_bytes).copied() {
            self.read_bytes += 1;
            match (self.quote, byte) {
                (Some(open), byte) if open == byte => self.quote = None,
                (Some(_), _) => {}
                (None, b'>') => return Some(std::mem::take(self).read_bytes),
                // Quotes only have a meaning at the start of a value.
                (None, b'"' | b'\'') if self.last == b'=' => self.quote = Some(byte),
                (None, _) => {}
            }
            if !is_space(byte) {
                self.last = byte;
            }
        }
        None
    }
}

fn is_space(byte: u8) -> bool {
    byte.is_ascii_whitespace()
}

/// The position of `wanted`, in lower or upper case.
fn find(text: &[u8], wanted: &[u8]) -> Option<usize> {
    text.windows(wanted.len()).position(|window| window.eq_ignore_ascii_case(wanted))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn rewriter() -> LinkRewriter {
        let links = Links { prefix: "/P".into(), client_host: "c".into(), server_host: "s".into() };
        LinkRewriter::new(links)
    }

    fn rewrite(html: &[u8], chunk: usize) -> Vec<u8> {
        let mut rewriter = rewriter();
        let mut output = Vec::new();
        for chunk in html.chunks(chunk.max(1)) {
            rewriter.write(chunk, &mut output);
        }
        rewriter.finish(&mut output);
        output
    }

    #[test]
    fn only_links_change() {
        let cases = [
            (r#"<a href="/rewriteme">test</a>"#, r#"<a href="/P/rewriteme">test</a>"#),
            ("<A class=x HREF = '/a>b' >", "<A class=x HREF = '/P/a>b' >"),
            ("<img src=/a/b.png alt=/c>", "<img src=/P/a/b.png alt=/c>"),
            ("<script src=/a></script><link href=/b>", "<script src=/P/a></script><link href=/P/b>"),
            ("<script>'<a href=/a>'</SCRIPT ><a href=/b>", "<script>'<a href=/a>'</SCRIPT ><a href=/P/b>"),
            ("<!-- <a href=/a> > --><a href=/b>", "<!-- <a href=/a> > --><a href=/P/b>"),
            ("<!doctype html><br/><a href='http://s/a'>", "<!doctype html><br/><a href='/P/a'>"),
            ("1 < 2 <a\nhref=\"b\"><p href=/c>", "1 < 2 <a\nhref=\"b\"><p href=/c>"),
            ("<a title=\"it's\" href=/a><a disabled href=/b/>", "<a title=\"it's\" href=/P/a><a disabled href=/P/b/>"),
            ("<a href=/unfinished", "<a href=/unfinished"),
        ];
        for (html, expected) in cases {
            for chunk in [1, 2, 5, 1000] {
                let output = rewrite(html.as_bytes(), chunk);
                assert_eq!(String::from_utf8_lossy(&output), expected, "in chunks of {chunk}");
            }
        }
    }

    #[test]
    fn a_tag_without_end_does_not_fill_the_memory() {
        let mut rewriter = rewriter();
        let mut output = Vec::new();
        for _ in 0..100 {
            rewriter.write(&[b'a'; 10_000], &mut output);
            rewriter.write(b"<a ", &mut output);
        }
        assert!(rewriter.pending.len() <= TAG_LIMIT_BYTES);
        rewriter.finish(&mut output);
        assert_eq!(output.len(), 100 * 10_003);
    }

    #[test]
    fn no_byte_of_a_tag_is_read_twice() {
        let mut end = TagEnd::default();
        assert_eq!(end.find(b"<a x"), None);
        assert_eq!(end.find(b">>>> >"), Some(6), "the first four bytes were read before");
    }

    proptest! {
        #[test]
        fn text_without_absolute_paths_never_changes(html in "([<>!a-c =\"'-]|<a href=|<!--|-->|<script>|</script>){0,40}", chunk in 1..9_usize) {
            prop_assert_eq!(rewrite(html.as_bytes(), chunk), html.as_bytes());
        }
    }
}
