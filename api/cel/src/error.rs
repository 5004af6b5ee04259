//! Errors of compilation and evaluation, with the texts that Kubernetes' clients see.

/// Each reported issue repeats its line of the source, so their number limits the size of the message.
pub(crate) const MAX_ISSUES: usize = 10;
const MAX_SNIPPET_BYTES: usize = 16_384;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CompileError {
    /// The syntax or the types are wrong.
    #[error("{0}")]
    Invalid(String),
    /// A constant part can never be evaluated, as in `int('x')`.
    #[error("{0}")]
    Instantiation(String),
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EvalError {
    /// The caller's budget, which several evaluations share, is used up.
    #[error("validation failed due to running out of cost budget, no further validation rules will be run")]
    BudgetExhausted,
    /// This evaluation alone costs too much.
    #[error("operation cancelled: actual cost limit exceeded")]
    CallLimit,
    /// A dynamic value has a type that a function does not take.
    #[error("{0}")]
    NoSuchOverload(String),
    #[error("{0}")]
    Failed(String),
}

pub(crate) type Evaluated<T> = Result<T, EvalError>;

pub(crate) fn failed(message: impl ToString) -> EvalError {
    EvalError::Failed(message.to_string())
}

pub(crate) fn no_overload() -> EvalError {
    EvalError::NoSuchOverload("no such overload".into())
}

/// A mistake in the source.
#[derive(Debug)]
pub(crate) struct Issue {
    /// An offset in bytes; `None` if the source as a whole is meant.
    pub at: Option<usize>,
    pub message: String,
}

impl Issue {
    pub fn new(at: usize, message: impl Into<String>) -> Self {
        Issue { at: Some(at), message: message.into() }
    }

    fn render(&self, source: &str) -> String {
        let Some((before, after)) = self.at.and_then(|at| source.split_at_checked(at)) else {
            return format!("ERROR: <input>:-1:0: {}", self.message);
        };
        let left = before.rsplit('\n').next().unwrap_or_default();
        let right = after.split('\n').next().unwrap_or_default();
        let head = format!("ERROR: <input>:{}:{}: {}", before.split('\n').count(), left.chars().count() + 1, self.message);
        if source.is_empty() || left.len() + right.len() > MAX_SNIPPET_BYTES {
            return head;
        }
        let dots: String = left.chars().map(|c| if c.is_ascii() { '.' } else { '．' }).collect();
        let mark = if right.starts_with(|c: char| !c.is_ascii()) { '＾' } else { '^' };
        format!("{head}\n | {}\n | {dots}{mark}", [left, right].concat().replace('\t', " "))
    }
}

pub(crate) fn report(source: &str, mut issues: Vec<Issue>) -> CompileError {
    issues.sort_by_key(|issue| issue.at);
    CompileError::Invalid(issues.iter().take(MAX_ISSUES).map(|issue| issue.render(source)).collect::<Vec<_>>().join("\n"))
}
