//! The environment variables of this machine's services, such as those for an HTTP proxy. systemd reads their file itself.

use std::{collections::BTreeMap, path::Path};

use anyhow::{Context, Result, ensure};
use trireme_transport::{
    certificates::write_private,
    proxies::{self, Proxies},
};

pub const FILE: &str = "/etc/trireme/environment";
pub const PROXY_VARIABLES: [&str; 3] = ["HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY"];
/// Between double quotes, systemd needs a backslash before these (`systemd.exec(5)`, `EnvironmentFile=`).
const ESCAPED: [char; 4] = ['"', '\\', '`', '$'];

/// Values by name. In a change, an empty value removes the variable.
pub type Variables = BTreeMap<String, String>;

/// The proxy variables of this process. Empty if it has no proxy.
pub fn proxies_of_shell() -> Variables {
    let Proxies { http, https, exceptions } = Proxies::from_environment();
    if http.is_empty() && https.is_empty() {
        return Variables::new();
    }
    PROXY_VARIABLES.into_iter().map(str::to_owned).zip([http, https, exceptions]).collect()
}

/// Parses the value of `--env`.
pub fn parse_assignment(text: &str) -> Result<(String, String)> {
    let (name, value) = text.split_once('=').context("expected NAME=VALUE")?;
    let is_name = name.starts_with(|letter: char| !letter.is_ascii_digit())
        && name.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_');
    ensure!(is_name, "the name of a variable has only letters, digits and underscores");
    ensure!(!name.starts_with("TRIREME_"), "use --set for settings");
    // The upper case name takes precedence, so a variable in lower case might have no effect.
    let proxy_variable = PROXY_VARIABLES.into_iter().find(|known| known.eq_ignore_ascii_case(name));
    let name = proxy_variable.unwrap_or(name);
    check_proxy(name, value)?;
    Ok((name.to_owned(), value.to_owned()))
}

/// Fails if the variable names a proxy that the services would ignore. The error does not quote it, because it may have a
/// password.
pub fn check_proxy(name: &str, value: &str) -> Result<()> {
    if !["HTTP_PROXY", "HTTPS_PROXY"].contains(&name) || value.is_empty() {
        return Ok(());
    }
    ensure!(
        proxies::parse(value).is_some_and(|proxy| proxy.uri().scheme_str().is_some_and(|scheme| scheme.starts_with("http"))),
        "{name} must be http://[USER:PASSWORD@]HOST:PORT, without quotes, and with special characters percent-encoded"
    );
    Ok(())
}

/// `None` if the machine has no such file.
pub fn read() -> Result<Option<Variables>> {
    match trireme_text::read_file(Path::new(FILE)) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        read => Ok(Some(parse(&read.with_context(|| format!("cannot read {FILE}"))?))),
    }
}

pub fn change(changes: &Variables) -> Result<()> {
    if changes.is_empty() {
        return Ok(());
    }
    let mut variables = read()?.unwrap_or_default();
    variables.extend(changes.clone());
    variables.retain(|_, value| !value.is_empty());
    write_private(Path::new(FILE), to_text(&variables)?.as_bytes())
}

fn to_text(variables: &Variables) -> Result<String> {
    let mut text = String::new();
    for (name, value) in variables {
        ensure!(!value.contains(char::is_control), "the variable {name} contains a control character, such as a line break");
        text.push_str(&format!("{name}=\""));
        for letter in value.chars() {
            if ESCAPED.contains(&letter) {
                text.push('\\');
            }
            text.push(letter);
        }
        text.push_str("\"\n");
    }
    Ok(text)
}

fn parse(text: &str) -> Variables {
    let lines = text.lines().map(str::trim).filter(|line| !line.starts_with(['#', ';']));
    lines.filter_map(|line| line.split_once('=')).map(|(name, value)| (name.trim().to_owned(), unquote(value.trim()))).collect()
}

fn unquote(value: &str) -> String {
    let Some(quoted) = between_quotes(value, '"') else { return between_quotes(value, '\'').unwrap_or(value).to_owned() };
    let mut plain = String::new();
    let mut letters = quoted.chars().peekable();
    while let Some(letter) = letters.next() {
        let escaped = letters.next_if(|next| letter == '\\' && ESCAPED.contains(next));
        plain.push(escaped.unwrap_or(letter));
    }
    plain
}

fn between_quotes(value: &str, quote: char) -> Option<&str> {
    value.strip_prefix(quote)?.strip_suffix(quote)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_stays_text_and_a_line_break_is_refused() {
        let variables = Variables::from([parse_assignment(r#"A_URL=http://a:$b"\`c' %d@proxy:3128"#).unwrap()]);
        let text = to_text(&variables).unwrap();
        assert_eq!(text, "A_URL=\"http://a:\\$b\\\"\\\\\\`c' %d@proxy:3128\"\n");
        assert_eq!(parse(&text), variables);
        assert!(
            to_text(&[("A".to_owned(), "b\nLD_PRELOAD=c".to_owned())].into()).unwrap_err().to_string().contains("line break")
        );
    }

    #[test]
    fn a_proxy_that_would_be_ignored_is_refused() {
        for value in ["\"http://proxy:3128\"", "socks5://proxy:1080", "http://ann:a b@proxy:3128"] {
            let error = parse_assignment(&format!("https_proxy={value}")).unwrap_err().to_string();
            assert!(error.starts_with("HTTPS_PROXY must be http://"), "{value}: {error}");
        }
        for value in ["", "proxy:3128", "http://ann:p@ss@proxy:3128/"] {
            assert_eq!(parse_assignment(&format!("https_proxy={value}")).unwrap(), ("HTTPS_PROXY".to_owned(), value.to_owned()));
        }
    }

    #[test]
    fn a_file_that_was_edited_by_hand_is_read() {
        let variables = parse("# A=comment\r\nB = plain \r\nC='single $x'\n\n");
        assert_eq!(
            variables,
            [("B", "plain"), ("C", "single $x")].map(|(name, value)| (name.to_owned(), value.to_owned())).into()
        );
    }
}
