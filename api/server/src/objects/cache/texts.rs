//! A list of short texts in two allocations. Each cached pod and event has about ten.

#[derive(Clone, Debug, Default)]
pub struct Texts {
    joined: Box<str>,
    /// Where each text ends in `joined`.
    ends: Box<[usize]>,
}

impl Texts {
    pub fn get(&self, index: usize) -> Option<&str> {
        let start = self.ends.get(..index)?.last().copied().unwrap_or(0);
        self.joined.get(start..*self.ends.get(index)?)
    }
}

impl FromIterator<String> for Texts {
    fn from_iter<I: IntoIterator<Item = String>>(texts: I) -> Self {
        let mut joined = String::new();
        let append = |text: String| {
            joined.push_str(&text);
            joined.len()
        };
        let ends = texts.into_iter().map(append).collect();
        // A copy, because shrinking can leave the text in its larger block.
        Self { joined: joined.as_str().into(), ends }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_text_is_found_at_its_index() {
        let texts: Texts = ["", "nöde", "", "b"].into_iter().map(String::from).collect();
        assert_eq!([0, 1, 2, 3, 4, 5].map(|index| texts.get(index)), [Some(""), Some("nöde"), Some(""), Some("b"), None, None]);
    }
}
