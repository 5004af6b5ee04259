//! Reads `WWW-Authenticate`. Registries are tested with containerd and Docker, which use the parameters before the first fault in
//! a challenge. A parser of RFC 9110 would discard the whole challenge.

#[derive(Debug)]
pub(super) struct Challenge {
    pub scheme: String,
    parameters: Vec<(String, String)>,
}

impl Challenge {
    pub fn parameter(&self, name: &str) -> Option<&str> {
        self.parameters.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value.as_str())
    }
}

/// The challenges in the value of one header.
pub(super) fn parse(mut text: &str) -> Vec<Challenge> {
    let mut challenges: Vec<Challenge> = Vec::new();
    loop {
        text = text.trim_start_matches([' ', '\t', ',', ';']);
        let (word, rest) = text.split_at(text.find([' ', '\t', ',', ';', '=']).unwrap_or(text.len()));
        if word.is_empty() {
            return challenges;
        }
        let Some(value) = rest.trim_start().strip_prefix('=') else {
            challenges.push(Challenge { scheme: word.to_owned(), parameters: Vec::new() });
            text = rest;
            continue;
        };
        let (Some(challenge), Some((value, rest))) = (challenges.last_mut(), split_value(value.trim_start())) else {
            return challenges;
        };
        challenge.parameters.push((word.to_owned(), value));
        text = rest;
    }
}

/// A value, and the text after it. `None` if its quotation does not end.
fn split_value(text: &str) -> Option<(String, &str)> {
    let Some(quoted) = text.strip_prefix('"') else {
        let (value, rest) = text.split_at(text.find([' ', '\t', ',', ';']).unwrap_or(text.len()));
        return Some((value.to_owned(), rest));
    };
    let mut value = String::new();
    let mut characters = quoted.chars();
    loop {
        match characters.next()? {
            '"' => return Some((value, characters.as_str())),
            '\\' => value.push(characters.next()?),
            character => value.push(character),
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_realm_is_found_in_spite_of_faults() {
        for header in [
            r#"Bearer realm="https://a.test/t",service="a""#,
            r#"Bearer  realm="https://a.test/t" service=a.test:5000; scope=repository:a:pull"#,
            r#"Basic realm="x", bearer service=,Realm = "https://a.test/\t",error="ü" "no end"#,
        ] {
            let challenges = super::parse(header);
            let bearer = challenges.iter().find(|challenge| challenge.scheme.eq_ignore_ascii_case("bearer")).unwrap();
            assert_eq!(bearer.parameter("realm"), Some("https://a.test/t"), "{header}");
        }
    }
}
