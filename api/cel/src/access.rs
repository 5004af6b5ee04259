//! The questions that expressions ask the authorizer, and its responses.

/// A question to the authorizer. Parts that the expression has not set are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct AccessCheck {
    /// The namespace and the name of a service account; `None` for the caller of the request.
    pub account: Option<(String, String)>,
    pub verb: String,
    /// For a path that is no resource.
    pub path: Option<String>,
    pub group: String,
    pub resource: String,
    pub subresource: String,
    pub namespace: String,
    pub name: String,
    pub field_selector: String,
    pub label_selector: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AccessDecision {
    pub is_allowed: bool,
    pub reason: String,
    /// Empty unless the authorizer has failed.
    pub error: String,
}

pub type Authorize<'a> = &'a dyn Fn(&AccessCheck) -> AccessDecision;

/// A value of one of this library's types.
pub(crate) struct AccessStep<'a> {
    pub type_name: &'static str,
    pub authorize: Authorize<'a>,
    pub check: AccessCheck,
    pub decision: AccessDecision,
}

impl AccessStep<'_> {
    /// Each step copies them.
    pub fn text_bytes(&self) -> usize {
        let AccessCheck { path, group, resource, subresource, namespace, name, field_selector, label_selector, .. } = &self.check;
        let texts = [group, resource, subresource, namespace, name, field_selector, label_selector];
        texts.into_iter().chain(path).map(String::len).sum()
    }
}
