//! Checks for field managers (`k8s.io/apimachinery/pkg/apis/meta/v1/validation`).

use super::Field;

pub const NAME_LIMIT_BYTES: usize = 128;
const SUBRESOURCE_LIMIT_BYTES: usize = 256;

/// Go's `unicode.IsPrint`.
pub fn is_printable(letter: char) -> bool {
    // Rust escapes the same characters, and also combining marks at the start of a text.
    if letter.is_ascii() { !letter.is_control() } else { format!("a{letter}").escape_debug().count() == 2 }
}

impl Field<'_> {
    pub fn manager_name(&self) {
        self.max_bytes(NAME_LIMIT_BYTES);
        for (position, letter) in self.text().char_indices().take(NAME_LIMIT_BYTES).filter(|(_, letter)| !is_printable(*letter)) {
            self.invalid(format!("invalid character U+{:04X} (at position {position})", u32::from(letter)));
        }
    }

    /// Only the names can be wrong here. The field manager has ignored a list with any other error.
    pub fn managed_fields(&self) {
        for entry in self.each() {
            entry.at("manager").manager_name();
            entry.at("subresource").max_bytes(SUBRESOURCE_LIMIT_BYTES);
        }
    }
}
