//! The query of a request.

use trireme_kinds::status::Status;

/// Names and values in the order of the request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Query {
    pairs: Vec<(String, String)>,
}

impl Query {
    /// Parses `a=b&c=d`. A name or value that cannot be decoded stays as it is.
    pub fn parse(query: Option<&str>) -> Self {
        let pairs = query
            .unwrap_or_default()
            .split('&')
            .filter(|pair| !pair.is_empty())
            .map(|pair| {
                let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
                (decode_component(name), decode_component(value))
            })
            .collect();
        Self { pairs }
    }

    /// The first value of `name`.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.pairs.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// The first value of `name`, unless it is empty.
    pub fn non_empty(&self, name: &str) -> Option<&str> {
        self.get(name).filter(|value| !value.is_empty())
    }

    pub fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.pairs.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    pub fn pairs(&self) -> impl ExactSizeIterator<Item = (&str, &str)> {
        self.pairs.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// A flag. As in Kubernetes (`Convert_Slice_string_To_bool`), every value but `0` and `false` sets it, even an empty one.
    pub fn flag(&self, name: &str) -> bool {
        self.get(name).is_some_and(|value| value != "0" && !value.eq_ignore_ascii_case("false"))
    }

    /// A flag; `None` when the query does not have it.
    pub fn optional_flag(&self, name: &str) -> Option<bool> {
        self.get(name).map(|_| self.flag(name))
    }

    /// An integer.
    ///
    /// # Errors
    /// 400 for any other value.
    pub fn integer(&self, name: &str) -> Result<Option<i64>, Status> {
        self.non_empty(name)
            .map(|value| {
                value
                    .parse::<i64>()
                    .map_err(|_| Status::bad_request(format!("strconv.ParseInt: parsing \"{value}\": invalid syntax")))
            })
            .transpose()
    }

    /// An encoded query with only these parameters.
    pub fn select(&self, names: &[&str]) -> String {
        let chosen = self.pairs.iter().filter(|(name, value)| names.contains(&name.as_str()) && !value.is_empty());
        chosen.map(|(name, value)| format!("{name}={}", percent_encode(value))).collect::<Vec<_>>().join("&")
    }
}

/// Encodes all characters except unreserved ones.
pub fn percent_encode(text: &str) -> String {
    let mut encoded = String::with_capacity(text.len());
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            encoded.push(char::from(byte));
        } else {
            encoded.push_str(&format!("%{byte:02X}"));
        }
    }
    encoded
}

/// `None` for an invalid escape, or for bytes that are not UTF-8.
pub fn percent_decode(text: &str) -> Option<String> {
    if !text.contains('%') {
        return Some(text.to_owned());
    }
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.bytes();
    while let Some(byte) = rest.next() {
        if byte != b'%' {
            bytes.push(byte);
            continue;
        }
        let high = char::from(rest.next()?).to_digit(16)?;
        let low = char::from(rest.next()?).to_digit(16)?;
        bytes.push(u8::try_from(high * 16 + low).ok()?);
    }
    String::from_utf8(bytes).ok()
}

/// Decodes a name or a value. One with an invalid escape is kept as it is.
fn decode_component(text: &str) -> String {
    let spaced = text.replace('+', " ");
    percent_decode(&spaced).unwrap_or(spaced)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_zero_and_false_switch_a_flag_off() {
        for (values, is_set) in [(["0", "false", "fAlSe", "0&watch=1"], false), (["", "f", "no", "1&watch=0"], true)] {
            for value in values {
                assert_eq!(Query::parse(Some(&format!("watch={value}"))).flag("watch"), is_set, "{value}");
            }
        }
    }

    #[test]
    fn queries_are_parsed() {
        let query = Query::parse(Some("labelSelector=app%3Dweb%2Ctier+in+%28a%29&watch=true&limit=5&follow&bad=%zz"));
        assert_eq!(query.get("labelSelector"), Some("app=web,tier in (a)"));
        assert!(query.flag("watch"));
        assert!(query.flag("follow"));
        assert!(!query.flag("absent"));
        assert_eq!(query.integer("limit"), Ok(Some(5)));
        assert_eq!(query.get("bad"), Some("%zz"));
        assert!(query.integer("watch").unwrap_err().message.starts_with("strconv.ParseInt"));
        assert_eq!(query.select(&["labelSelector"]), "labelSelector=app%3Dweb%2Ctier%20in%20%28a%29");
    }
}
