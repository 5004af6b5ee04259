//! Numbers with their nouns, for messages.

/// `1 master` or `3 masters`.
pub fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
