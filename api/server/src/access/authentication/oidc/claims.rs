//! The rules that check the claims of a verified token, and turn them into a user. No I/O.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use trireme_cel::{EvalError, Field, ListKind, Output, Program, ResultType, Type};
use trireme_primitives::names;

use super::{
    errors::{ClaimsError, IssuerConfigError, MappingError},
    format::{ExtraMapping, JwtAuthenticator, MappingFields},
};
use crate::caller::user::{CREDENTIAL_ID, UserInfo};

/// For one expression: Kubernetes' `PerCallLimit`.
const COST_LIMIT: u64 = 1_000_000;

pub struct ClaimRules {
    required: Vec<(String, String)>,
    claim_conditions: Vec<Condition>,
    username: Mapping,
    groups: Option<Mapping>,
    uid: Option<Mapping>,
    extra: BTreeMap<String, Mapping>,
    user_conditions: Vec<Condition>,
}

impl ClaimRules {
    pub fn compile(fields: &JwtAuthenticator) -> Result<Self, IssuerConfigError> {
        let mappings = &fields.claim_mappings;
        let username = Mapping::compile("username", &mappings.username)?;
        let mut rules = Self {
            required: Vec::new(),
            claim_conditions: Vec::new(),
            username: username.ok_or(IssuerConfigError::NoUsername)?,
            groups: Mapping::compile("groups", &mappings.groups)?,
            uid: Mapping::compile("uid", &mappings.uid)?,
            extra: compile_extra(&mappings.extra)?,
            user_conditions: Vec::new(),
        };
        for (index, rule) in fields.claim_validation_rules.iter().enumerate() {
            let path = format!("claimValidationRules[{index}]");
            match [&rule.claim, &rule.required_value, &rule.expression, &rule.message].map(String::as_str) {
                ["", "", source, message] => rules.claim_conditions.push(Condition::compile(&path, source, message, claims())?),
                [claim, value, "", ""] if !claim.is_empty() => rules.required.push((claim.to_owned(), value.to_owned())),
                _ => return Err(IssuerConfigError::MixedValidationRule { path }),
            }
        }
        for (index, rule) in fields.user_validation_rules.iter().enumerate() {
            let path = format!("userValidationRules[{index}]");
            rules.user_conditions.push(Condition::compile(&path, &rule.expression, &rule.message, user())?);
        }
        if rules.username.uses("email") && !rules.uses("email_verified") {
            return Err(IssuerConfigError::UnverifiedEmail);
        }
        Ok(rules)
    }

    fn uses(&self, claim: &str) -> bool {
        self.extra.values().chain([&self.username]).any(|mapping| mapping.uses(claim))
            || self.claim_conditions.iter().any(|condition| condition.program.uses_field(claim))
    }

    pub fn user(&self, claims: &Value) -> Result<UserInfo, ClaimsError> {
        if let Some((claim, _)) = self.required.iter().find(|(claim, value)| claims[claim] != *value) {
            return Err(ClaimsError::RequiredClaim { claim: claim.clone() });
        }
        for condition in &self.claim_conditions {
            condition.check(claims)?;
        }
        let is_by_email = matches!(&self.username, Mapping::Claim { name, .. } if name == "email");
        if is_by_email && claims.get("email_verified").is_some_and(|verified| verified != true) {
            return Err(ClaimsError::EmailNotVerified);
        }
        let name = self.username.one(claims).map_err(ClaimsError::Username)?;
        if name.is_empty() {
            return Err(ClaimsError::EmptyUsername);
        }
        let uid = match &self.uid {
            Some(mapping) => mapping.one(claims).map_err(ClaimsError::Uid)?,
            None => String::new(),
        };
        let groups = match &self.groups {
            Some(mapping) => mapping.many(claims).map_err(ClaimsError::Groups)?,
            None => Vec::new(),
        };
        let extra = self.extra(claims)?;
        let user = json!({ "username": name, "uid": uid, "groups": groups, "extra": extra });
        for condition in &self.user_conditions {
            condition.check(&user)?;
        }
        Ok(UserInfo { name, uid, groups, extra }.authenticated())
    }

    fn extra(&self, claims: &Value) -> Result<BTreeMap<String, Vec<String>>, ClaimsError> {
        let id = claims["jti"].as_str().filter(|id| !id.is_empty());
        let mut extra = BTreeMap::from_iter(id.map(|id| (CREDENTIAL_ID.to_owned(), vec![format!("JTI={id}")])));
        for (key, mapping) in &self.extra {
            extra.insert(key.clone(), mapping.many(claims).map_err(|error| ClaimsError::Extra { key: key.clone(), error })?);
        }
        extra.retain(|_, values| !values.is_empty());
        Ok(extra)
    }
}

fn compile_extra(mappings: &[ExtraMapping]) -> Result<BTreeMap<String, Mapping>, IssuerConfigError> {
    let mut extra = BTreeMap::new();
    for (index, ExtraMapping { key, value_expression }) in mappings.iter().enumerate() {
        let path = format!("claimMappings.extra[{index}]");
        let (domain, name) = key.split_once('/').unwrap_or_default();
        let is_reserved = [".k8s.io", ".kubernetes.io"].iter().any(|reserved| format!(".{domain}").ends_with(reserved));
        let is_valid = names::is_dns1123_subdomain(domain).is_empty() && !name.is_empty() && *key == key.to_lowercase();
        if is_reserved || !is_valid || extra.contains_key(key) {
            return Err(IssuerConfigError::ExtraKey { path });
        }
        extra.insert(key.clone(), Mapping::Expression(compile(&path, value_expression, claims())?));
    }
    Ok(extra)
}

enum Mapping {
    Claim { name: String, prefix: String },
    Expression(Program),
}

impl Mapping {
    fn compile(part: &str, fields: &MappingFields) -> Result<Option<Self>, IssuerConfigError> {
        let path = format!("claimMappings.{part}");
        match (fields.claim.as_str(), fields.prefix.as_deref(), fields.expression.as_str()) {
            ("", _, "") => Ok(None),
            ("", None, source) => Ok(Some(Self::Expression(compile(&path, source, claims())?))),
            (_, None, "") if part != "uid" => Err(IssuerConfigError::NoPrefix { path }),
            (name, prefix, "") => Ok(Some(Self::Claim { name: name.to_owned(), prefix: prefix.unwrap_or_default().to_owned() })),
            _ => Err(IssuerConfigError::MixedMapping { path }),
        }
    }

    fn uses(&self, claim: &str) -> bool {
        matches!(self, Self::Expression(program) if program.uses_field(claim))
    }

    fn evaluate(&self, claims: &Value) -> Result<Output, MappingError> {
        let (claim, prefix) = match self {
            Self::Claim { name, prefix } => (&claims[name], prefix),
            Self::Expression(program) => return Ok(evaluate(program, claims)?),
        };
        // An empty claim stays empty. Otherwise all who have none would share the prefix as their name.
        let prefixed =
            |value: &Value| value.as_str().map(|text| if text.is_empty() { String::new() } else { format!("{prefix}{text}") });
        Ok(match claim {
            Value::Null => Output::Null,
            Value::Array(items) => items.iter().map(prefixed).collect::<Option<_>>().map_or(Output::Other, Output::Strings),
            one => prefixed(one).map_or(Output::Other, Output::String),
        })
    }

    fn one(&self, claims: &Value) -> Result<String, MappingError> {
        match self.evaluate(claims)? {
            Output::String(text) => Ok(text),
            _ => Err(MappingError::NotAString),
        }
    }

    fn many(&self, claims: &Value) -> Result<Vec<String>, MappingError> {
        let mut texts = match self.evaluate(claims)? {
            Output::Null => Vec::new(),
            Output::String(text) => vec![text],
            Output::Strings(texts) => texts,
            Output::Bool(_) | Output::Other => return Err(MappingError::NotStrings),
        };
        texts.retain(|text| !text.is_empty());
        Ok(texts)
    }
}

struct Condition {
    program: Program,
    expression: String,
    message: String,
}

impl Condition {
    fn compile(path: &str, source: &str, message: &str, variable: Variable) -> Result<Self, IssuerConfigError> {
        let program = compile(path, source, variable)?;
        if program.result_type() != ResultType::Bool {
            return Err(IssuerConfigError::NotBool { path: path.to_owned() });
        }
        Ok(Self { program, expression: source.to_owned(), message: message.to_owned() })
    }

    fn check(&self, value: &Value) -> Result<(), ClaimsError> {
        if evaluate(&self.program, value)? == Output::Bool(true) {
            return Ok(());
        }
        Err(ClaimsError::RuleViolated { expression: self.expression.clone(), message: self.message.clone() })
    }
}

type Variable = (&'static str, Type);

fn claims() -> Variable {
    ("claims", Type::map(Type::dynamic(), None))
}

fn user() -> Variable {
    let text = || Type::string("", None, &[]);
    let texts = || Type::list(text(), ListKind::Atomic, None);
    let fields = [("username", text()), ("uid", text()), ("groups", texts()), ("extra", Type::map(texts(), None))];
    ("user", Type::object(fields.map(|(name, of)| Field { name: name.to_owned(), of, required: true })))
}

fn compile(path: &str, source: &str, variable: Variable) -> Result<Program, IssuerConfigError> {
    trireme_cel::compile(source, &[variable]).map_err(|error| IssuerConfigError::Expression { path: path.to_owned(), error })
}

fn evaluate(program: &Program, value: &Value) -> Result<Output, EvalError> {
    let mut budget = COST_LIMIT;
    program.evaluate(&[Some(value)], &mut budget)
}
