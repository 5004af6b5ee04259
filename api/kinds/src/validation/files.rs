//! The paths and modes of files in volumes.

use trireme_schema::json::Json;

use super::Field;

pub fn has_backstep(path: &str) -> bool {
    path.split('/').any(|part| part == "..")
}

impl Field<'_> {
    pub fn no_backsteps(&self) {
        if has_backstep(self.text()) {
            self.invalid("must not contain '..'");
        }
    }

    /// A path that stays below the directory it starts in.
    pub fn descending_path(&self) {
        if self.text().starts_with('/') {
            self.invalid("must be a relative path");
        }
        self.no_backsteps();
    }

    /// The path of a file that the node agent writes. It uses names such as `..data` itself.
    pub fn projected_path(&self) {
        self.require();
        self.descending_path();
        if self.text().starts_with("..") && !self.text().starts_with("../") {
            self.invalid("must not start with '..'");
        }
    }

    pub fn file_mode(&self) {
        if !(0..=0o777).contains(&self.int()) {
            self.invalid("must be a number between 0 and 0777 (octal), both inclusive");
        }
    }
}
