//! The parameters of `GET /logs/?query=…`, which name a file or services of the node (KEP-2258). No I/O.

use std::str::FromStr;

use http::StatusCode;
use jiff::Timestamp;

use super::query::decode_query;

/// The kubelet's limits.
const MAX_SERVICES: usize = 4;
const MAX_SERVICE_NAME_BYTES: usize = 256;
const MAX_TAIL_LINES: i64 = 100_000;

#[derive(Debug, PartialEq, Eq)]
pub enum LogQuery {
    /// A path below `/var/log`.
    File(String),
    /// `filters` are arguments for journalctl.
    Services { names: Vec<String>, filters: Vec<String> },
}

pub type Refusal = (StatusCode, String);

/// `None` for a request without such parameters.
pub fn parse(query: &str) -> Result<Option<LogQuery>, Refusal> {
    let parameters = decode_query(query);
    let filters = filters(&parameters)?;
    let mut names: Vec<String> = parameters.into_iter().filter(|(name, _)| name == "query").map(|(_, value)| value).collect();
    if names.is_empty() {
        return if filters.is_empty() { Ok(None) } else { Err(unacceptable("query: cannot be empty with options")) };
    }
    names.retain(|name| !name.trim().is_empty());
    let has_file = names.iter().any(|name| name.contains(['/', '\\']));
    match names.as_slice() {
        [] => Err((StatusCode::BAD_REQUEST, "query: cannot be empty".to_owned())),
        [_, _, ..] if has_file => Err(unacceptable("query: cannot specify a file together with another file or a service")),
        [_] if has_file && !filters.is_empty() => Err(unacceptable("query: cannot specify file with options")),
        [file] if has_file => Ok(Some(LogQuery::File(file.replace('\\', "/").trim_start_matches('/').to_owned()))),
        _ if names.len() > MAX_SERVICES => Err(unacceptable(&format!("query: must have at most {MAX_SERVICES} services"))),
        _ => match names.iter().find(|name| !is_service_name(name)) {
            Some(name) => Err(unacceptable(&format!("query: {name:?} is not the name of a service"))),
            None => Ok(Some(LogQuery::Services { names, filters })),
        },
    }
}

fn is_service_name(name: &str) -> bool {
    name.len() <= MAX_SERVICE_NAME_BYTES
        && name.chars().all(|character| character.is_ascii_alphanumeric() || "-_.:@".contains(character))
}

fn filters(parameters: &[(String, String)]) -> Result<Vec<String>, Refusal> {
    let since: Option<Timestamp> = value(parameters, "sinceTime")?;
    let until: Option<Timestamp> = value(parameters, "untilTime")?;
    let boot: Option<i64> = value(parameters, "boot")?;
    let tail_lines: Option<i64> = value(parameters, "tailLines")?;
    let pattern: Option<String> = value(parameters, "pattern")?;
    if until.is_some() && since > until {
        return Err(unacceptable("untilTime: must be after `sinceTime`"));
    }
    if boot > Some(0) {
        return Err(unacceptable("boot: must be less than 1"));
    }
    if tail_lines.is_some_and(|lines| !(0..=MAX_TAIL_LINES).contains(&lines)) {
        return Err(unacceptable(&format!("tailLines: must be between 0 and {MAX_TAIL_LINES}, inclusive")));
    }
    let arguments = [
        since.map(|time| format!("--since=@{}", time.as_second())),
        until.map(|time| format!("--until=@{}", time.as_second())),
        boot.map(|boot| format!("--boot={boot}")),
        tail_lines.map(|lines| format!("--lines={lines}")),
        pattern.map(|pattern| format!("--grep={pattern}")),
    ];
    Ok(arguments.into_iter().flatten().collect())
}

/// An empty value counts as none.
fn value<T: FromStr>(parameters: &[(String, String)], name: &str) -> Result<Option<T>, Refusal> {
    match parameters.iter().find(|(other, _)| other == name) {
        Some((_, text)) if !text.is_empty() => {
            text.parse().map(Some).map_err(|_| (StatusCode::BAD_REQUEST, format!("{name}: Invalid value: {text:?}")))
        }
        _ => Ok(None),
    }
}

fn unacceptable(reason: &str) -> Refusal {
    (StatusCode::NOT_ACCEPTABLE, reason.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_names_one_file_or_some_services() {
        assert_eq!(parse("timeout=5s"), Ok(None));
        assert_eq!(parse("query=/pods/a.log"), Ok(Some(LogQuery::File("pods/a.log".to_owned()))));
        let query = "query=ssh&query=getty@1&sinceTime=1970-01-01T02:00:00%2B01:00&boot=-1&tailLines=3&pattern=--a+b&untilTime=";
        let names = ["ssh", "getty@1"].map(str::to_owned).to_vec();
        let filters = ["--since=@3600", "--boot=-1", "--lines=3", "--grep=--a b"].map(str::to_owned).to_vec();
        assert_eq!(parse(query), Ok(Some(LogQuery::Services { names, filters })));
    }

    #[test]
    fn a_refusal_has_the_code_of_the_kubelet() {
        for (query, code) in [
            ("query=+", 400),
            ("query=a&sinceTime=today", 400),
            ("query=a&tailLines=many", 400),
            ("tailLines=1", 406),
            ("query=a&query=/b", 406),
            ("query=/a&tailLines=1", 406),
            ("query=a*", 406),
            ("query=a&query=b&query=c&query=d&query=e", 406),
            ("query=a&boot=1", 406),
            ("query=a&tailLines=-1", 406),
            ("query=a&sinceTime=2027-01-02T00:00:00Z&untilTime=2027-01-01T00:00:00Z", 406),
        ] {
            assert_eq!(parse(query).unwrap_err().0, code, "{query}");
        }
    }
}
