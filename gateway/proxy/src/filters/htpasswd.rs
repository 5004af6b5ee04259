//! Checks a password against a hash of `htpasswd`.

use base64::{Engine, engine::general_purpose::STANDARD};
use md5::{Digest, Md5};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};
use sha_crypt::{PasswordVerifier, ShaCrypt};

/// `htpasswd` takes 5. Each step doubles the time, which is about a second here.
const MAX_BCRYPT_COST: u32 = 14;
/// `htpasswd` takes 5,000.
const MAX_SHA_ROUNDS: u32 = 1_000_000;
const CRYPT_ALPHABET: &[u8; 64] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

pub fn verify(password: &[u8], hash: &str) -> bool {
    if hash.starts_with("$2") {
        let is_affordable = hash.parse::<bcrypt::HashParts>().is_ok_and(|parts| parts.get_cost() <= MAX_BCRYPT_COST);
        return is_affordable && bcrypt::verify(password, hash).unwrap_or(false);
    }
    if hash.starts_with("$5$") || hash.starts_with("$6$") {
        let rounds = hash[3..].strip_prefix("rounds=").and_then(|rest| rest.split('$').next());
        let is_affordable = rounds.is_none_or(|rounds| rounds.parse().is_ok_and(|rounds: u32| rounds <= MAX_SHA_ROUNDS));
        return is_affordable && ShaCrypt::default().verify_password(password, hash).is_ok();
    }
    let computed = if let Some(magic) = ["$apr1$", "$1$"].into_iter().find(|magic| hash.starts_with(magic)) {
        md5_crypt(password, magic, hash[magic.len()..].split('$').next().unwrap_or_default()).into_bytes()
    } else if hash.starts_with("{SHA}") {
        format!("{{SHA}}{}", STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, password))).into_bytes()
    } else if let Some(encoded) = hash.strip_prefix("{SSHA}") {
        let decoded = STANDARD.decode(encoded).unwrap_or_default();
        let salt = decoded.get(SHA1_FOR_LEGACY_USE_ONLY.output_len()..).unwrap_or_default();
        let salted = digest(&SHA1_FOR_LEGACY_USE_ONLY, &[password, salt].concat());
        format!("{{SSHA}}{}", STANDARD.encode([salted.as_ref(), salt].concat())).into_bytes()
    } else {
        [b"{PLAIN}", password].concat()
    };
    // The time of this comparison tells nothing about the hash.
    digest(&SHA256, &computed).as_ref() == digest(&SHA256, hash.as_bytes()).as_ref()
}

/// The default of `htpasswd`. The crates that have it bring a second set of ciphers, or an abandoned one.
fn md5_crypt(password: &[u8], magic: &str, salt: &str) -> String {
    let alternate = Md5::digest([password, salt.as_bytes(), password].concat());
    let mut first = [password, magic.as_bytes(), salt.as_bytes()].concat();
    first.extend(alternate.iter().cycle().take(password.len()));
    let mut length = password.len();
    while length > 0 {
        first.push(if length % 2 == 1 { 0 } else { password[0] });
        length /= 2;
    }
    let mut state = Md5::digest(first);
    for round in 0..1000 {
        let (start, end) = if round % 2 == 1 { (password, &state[..]) } else { (&state[..], password) };
        let salt = if round % 3 == 0 { &[] } else { salt.as_bytes() };
        let middle = if round % 7 == 0 { &[] } else { password };
        state = Md5::digest([start, salt, middle, end].concat());
    }
    let mut text = format!("{magic}{salt}$");
    for positions in [&[0, 6, 12][..], &[1, 7, 13], &[2, 8, 14], &[3, 9, 15], &[4, 10, 5], &[11]] {
        let bits = positions.iter().fold(0, |bits, position: &usize| bits << 8 | usize::from(state[*position]));
        text.extend((0..=positions.len()).map(|step| char::from(CRYPT_ALPHABET[bits >> (6 * step) & 63])));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The hashes come from `openssl passwd`, `openssl sha1` and libxcrypt.
    #[test]
    fn each_kind_of_hash_takes_only_its_password() {
        for (password, hash) in [
            ("open sesame", "$apr1$x7Kq.z/1$t9rrxigM6GGAe1gVeWwSG1"),
            ("a password of more than sixteen bytes: ä", "$apr1$x7Kq.z/1$b0e0/hkT7MQSq1W59dBav1"),
            ("open sesame", "$1$x7Kq.z/1$7CtbypCN4gxHDLXXXDdW40"),
            ("open sesame", "$2y$05$abcdefghijklmnopqrstuupx2xBUC4954936wVIjyyPHmUBFu0wCW"),
            ("open sesame", "{SHA}W8r/fyL/UzygmbNAjq2HbA67qac="),
            ("open sesame", "$5$x7Kq.z/1$96e5ZbgllGVuE9YE3Mvz0NWHl6HE/43w4Y.wDIu3zxD"),
            ("open sesame", "$6$x7Kq.z/1$jqUMxr5HpJWRC3ifWjk46W0r5wLK8Gfxzdce6oN4QloKz4h18bEqU8EadY046iXR75FjgNA9.XC/0IRSePJw31"),
            ("open sesame", "{SSHA}hN5uxFJUEWCPg56kk42tnVCdJ61zYWx0"),
            ("open sesame", "{PLAIN}open sesame"),
        ] {
            assert!(verify(password.as_bytes(), hash), "{hash}");
            assert!(!verify(b"open sesamE", hash), "{hash}");
            assert!(!verify(hash.as_bytes(), hash), "{hash}");
        }
        assert!(!verify(b"", "") && !verify(b"", "$apr1$") && !verify(b"x", "$2y$31$"));
    }
}
