//! Reads OpenSSL's lists of ciphers (`man openssl-ciphers`). The gateway has only the suites of TLS 1.2 that have forward secrecy
//! and authenticated encryption, so a list selects among those.

/// The number of each suite, its name, and the other words that select it.
const SUITES: [(u16, &str, &str); 6] = [
    (0xc02c, "ECDHE-ECDSA-AES256-GCM-SHA384", "ECDSA aECDSA AES AES256 AESGCM"),
    (0xc030, "ECDHE-RSA-AES256-GCM-SHA384", "aRSA AES AES256 AESGCM"),
    (0xcca9, "ECDHE-ECDSA-CHACHA20-POLY1305", "ECDSA aECDSA CHACHA20"),
    (0xcca8, "ECDHE-RSA-CHACHA20-POLY1305", "aRSA CHACHA20"),
    (0xc02b, "ECDHE-ECDSA-AES128-GCM-SHA256", "ECDSA aECDSA AES AES128 AESGCM"),
    (0xc02f, "ECDHE-RSA-AES128-GCM-SHA256", "aRSA AES AES128 AESGCM"),
];
const WORDS_FOR_ALL: [&str; 9] = ["ALL", "DEFAULT", "HIGH", "TLSv1.2", "ECDH", "ECDHE", "EECDH", "kECDHE", "kEECDH"];

/// The best first.
pub fn select(list: &str) -> Vec<u16> {
    let mut selected: Vec<u16> = Vec::new();
    let mut banned = Vec::new();
    for item in list.split([':', ',', ' ']).filter_map(|item| item.split('@').next()) {
        let named = suites(item.trim_start_matches(['!', '-', '+']));
        let present: Vec<u16> = selected.iter().copied().filter(|suite| named.contains(suite)).collect();
        if item.starts_with(['!', '-', '+']) {
            selected.retain(|suite| !named.contains(suite));
        }
        match item.chars().next() {
            Some('!') => banned.extend(named),
            Some('-') => {}
            Some('+') => selected.extend(present),
            _ => selected.extend(named.into_iter().filter(|suite| !present.contains(suite) && !banned.contains(suite))),
        }
    }
    selected
}

/// Those that have all words of `A+B`.
fn suites(words: &str) -> Vec<u16> {
    let selected = SUITES.iter().filter(|(_, name, own)| {
        words.split('+').all(|word| word == *name || WORDS_FOR_ALL.contains(&word) || own.split(' ').any(|own| own == word))
    });
    selected.map(|(number, ..)| *number).collect()
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn a_list_selects_what_openssl_selects() {
        for list in [
            "ALL:!aNULL:!EXPORT56:RC4+RSA:+HIGH:+MEDIUM:+LOW:+SSLv2:+EXP",
            "HIGH:!aNULL:!MD5:!AES128",
            "ECDHE-RSA-AES128-GCM-SHA256:ECDHE-ECDSA-AES256-GCM-SHA384:DHE-RSA-AES128-GCM-SHA256",
            "EECDH+AESGCM:EDH+AESGCM:+AES256",
            "ECDHE+aRSA:-CHACHA20:ECDSA+CHACHA20:!SHA256:@SECLEVEL=1",
            "RSA:AES128-SHA",
        ] {
            let printed = String::from_utf8(Command::new("openssl").args(["ciphers", list]).output().unwrap().stdout).unwrap();
            let number = |name: &str| SUITES.iter().find(|suite| suite.1 == name).map(|suite| suite.0);
            assert_eq!(select(list), printed.trim().split(':').filter_map(number).collect::<Vec<_>>(), "{list}");
        }
    }
}
