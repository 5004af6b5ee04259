//! Snippets that only change headers. The gateway cannot follow any other directive of nginx.

use crate::{
    annotations::template,
    error::ValueError,
    table::{Filter, HeaderChanges, changeable_header},
};

/// Names and templates. An empty value removes its header.
type Headers = Vec<(String, String)>;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Snippet {
    pub request: Headers,
    pub response: Headers,
    /// They join the backend's own, and have no variables.
    pub added: Headers,
}

impl Snippet {
    pub fn parse(text: &str) -> Result<Snippet, ValueError> {
        let mut snippet = Snippet::default();
        for directive in directives(text).ok_or(ValueError::MalformedSnippet)? {
            let words: Vec<&str> = directive.iter().map(String::as_str).collect();
            match words[..] {
                // WebSocket needs neither.
                ["proxy_set_header", name, _] if ["upgrade", "connection"].contains(&name.to_lowercase().as_str()) => {}
                ["proxy_set_header", name, value] => snippet.request.push(header(name, value)?),
                ["more_set_headers" | "more_clear_headers" | "proxy_hide_header", ref lines @ ..]
                    if lines.iter().all(|line| !line.starts_with('-') && !line.ends_with('*') || line.contains(':')) =>
                {
                    for line in lines {
                        let (name, value) = line.split_once(':').unwrap_or((line, ""));
                        snippet.response.push(header(name, if words[0] == "more_set_headers" { value } else { "" })?);
                    }
                }
                // Without `always`, nginx leaves it out of errors.
                ["add_header", name, value] | ["add_header", name, value, "always"] if !value.contains('$') => {
                    snippet.added.push(header(name, value)?);
                }
                _ => return Err(ValueError::UnsupportedDirective(words.join(" "))),
            }
        }
        Ok(snippet)
    }

    pub fn filters(self) -> Vec<Filter> {
        let mut filters = Vec::new();
        if !self.request.is_empty() {
            filters.push(Filter::SetRequestHeaders(self.request));
        }
        if !self.response.is_empty() {
            filters.push(Filter::SetResponseHeaders(self.response));
        }
        if !self.added.is_empty() {
            filters.push(Filter::ResponseHeaders(HeaderChanges { add: self.added, ..Default::default() }));
        }
        filters
    }
}

fn header(name: &str, value: &str) -> Result<(String, String), ValueError> {
    Ok((changeable_header(name.trim())?, template(value.trim())?))
}

/// The words of each directive. `None` if there is a block, or the last directive has no end.
fn directives(text: &str) -> Option<Vec<Vec<String>>> {
    let mut all = Vec::new();
    let mut words = Vec::new();
    let mut rest = text.chars().peekable();
    while let Some(first) = rest.next() {
        match first {
            ';' => all.push(std::mem::take(&mut words)),
            '#' => while rest.next_if(|next| *next != '\n').is_some() {},
            '{' | '}' => return None,
            '"' | '\'' => {
                let mut word = String::new();
                loop {
                    match rest.next()? {
                        '\\' => word.push(rest.next_if(|next| matches!(next, '"' | '\'' | '\\')).unwrap_or('\\')),
                        next if next == first => break,
                        next => word.push(next),
                    }
                }
                words.push(word);
            }
            _ if first.is_whitespace() => {}
            _ => {
                let others = std::iter::from_fn(|| rest.next_if(|next| !next.is_whitespace() && *next != ';'));
                words.push(std::iter::once(first).chain(others).collect());
            }
        }
    }
    words.is_empty().then_some(all)
}
