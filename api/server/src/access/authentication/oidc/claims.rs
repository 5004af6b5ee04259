//! The rules that check the claims of a verified token, and turn them into a user. No I/O.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use trireme_cel::{Field, ListKind, Output, Program, ResultType, Type};
use trireme_primitives::names;

use super::format::{ExtraMapping, JwtAuthenticator, MappingFields};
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
    /// An error starts with the path of the wrong field.
    pub fn compile(fields: &JwtAuthenticator) -> Result<Self, String> {
        let mappings = &fields.claim_mappings;
        let username = Mapping::compile("username", &mappings.username)?;
        let mut rules = Self {
            required: Vec::new(),
            claim_conditions: Vec::new(),
            username: username.ok_or("claimMappings.username: give `claim` or `expression`")?,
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
                _ => return Err(format!("{path}: give either `claim` and `requiredValue`, or `expression` and `message`")),
            }
        }
        for (index, rule) in fields.user_validation_rules.iter().enumerate() {
            let path = format!("userValidationRules[{index}]");
            rules.user_conditions.push(Condition::compile(&path, &rule.expression, &rule.message, user())?);
        }
        if rules.username.uses("email") && !rules.uses("email_verified") {
            return Err("claimMappings.username: with claims.email, a rule must also check claims.email_verified".to_owned());
        }
        Ok(rules)
    }

    fn uses(&self, claim: &str) -> bool {
        self.extra.values().chain([&self.username]).any(|mapping| mapping.uses(claim))
            || self.claim_conditions.iter().any(|condition| condition.program.uses_field(claim))
    }

    pub fn user(&self, claims: &Value) -> Result<UserInfo, String> {
        if let Some((claim, _)) = self.required.iter().find(|(claim, value)| claims[claim] != *value) {
            return Err(format!("required claim {claim} is missing or has a different value"));
        }
        self.claim_conditions.iter().try_for_each(|condition| condition.check(claims))?;
        let is_by_email = matches!(&self.username, Mapping::Claim { name, .. } if name == "email");
        if is_by_email && claims.get("email_verified").is_some_and(|verified| verified != true) {
            return Err("email not verified".to_owned());
        }
        let name = self.username.one(claims).map_err(|why| format!("username: {why}"))?;
        if name.is_empty() {
            return Err("the username is empty".to_owned());
        }
        let uid = self.uid.as_ref().map_or(Ok(String::new()), |uid| uid.one(claims)).map_err(|why| format!("uid: {why}"))?;
        let groups = self.groups.as_ref().map_or(Ok(Vec::new()), |groups| groups.many(claims));
        let groups = groups.map_err(|why| format!("groups: {why}"))?;
        let extra = self.extra(claims)?;
        let user = json!({ "username": name, "uid": uid, "groups": groups, "extra": extra });
        self.user_conditions.iter().try_for_each(|condition| condition.check(&user))?;
        Ok(UserInfo { name, uid, groups, extra }.authenticated())
    }

    fn extra(&self, claims: &Value) -> Result<BTreeMap<String, Vec<String>>, String> {
        let id = claims["jti"].as_str().filter(|id| !id.is_empty());
        let mut extra = BTreeMap::from_iter(id.map(|id| (CREDENTIAL_ID.to_owned(), vec![format!("JTI={id}")])));
        for (key, mapping) in &self.extra {
            extra.insert(key.clone(), mapping.many(claims).map_err(|why| format!("extra {key}: {why}"))?);
        }
        extra.retain(|_, values| !values.is_empty());
        Ok(extra)
    }
}

fn compile_extra(mappings: &[ExtraMapping]) -> Result<BTreeMap<String, Mapping>, String> {
    let mut extra = BTreeMap::new();
    for (index, ExtraMapping { key, value_expression }) in mappings.iter().enumerate() {
        let path = format!("claimMappings.extra[{index}]");
        let (domain, name) = key.split_once('/').unwrap_or_default();
        let is_reserved = [".k8s.io", ".kubernetes.io"].iter().any(|reserved| format!(".{domain}").ends_with(reserved));
        let is_valid = names::is_dns1123_subdomain(domain).is_empty() && !name.is_empty() && *key == key.to_lowercase();
        if is_reserved || !is_valid || extra.contains_key(key) {
            return Err(format!("{path}: `key` must be unique, in lower case and under your own domain, as in example.com/team"));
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
    fn compile(part: &str, fields: &MappingFields) -> Result<Option<Self>, String> {
        let path = format!("claimMappings.{part}");
        match (fields.claim.as_str(), fields.prefix.as_deref(), fields.expression.as_str()) {
            ("", _, "") => Ok(None),
            ("", None, source) => Ok(Some(Self::Expression(compile(&path, source, claims())?))),
            (_, None, "") if part != "uid" => Err(format!("{path}: `claim` needs a `prefix`, which can be \"\"")),
            (name, prefix, "") => Ok(Some(Self::Claim { name: name.to_owned(), prefix: prefix.unwrap_or_default().to_owned() })),
            _ => Err(format!("{path}: `expression` excludes `claim` and `prefix`")),
        }
    }

    fn uses(&self, claim: &str) -> bool {
        matches!(self, Self::Expression(program) if program.uses_field(claim))
    }

    fn evaluate(&self, claims: &Value) -> Result<Output, String> {
        let (claim, prefix) = match self {
            Self::Claim { name, prefix } => (&claims[name], prefix),
            Self::Expression(program) => return evaluate(program, claims),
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

    fn one(&self, claims: &Value) -> Result<String, String> {
        match self.evaluate(claims)? {
            Output::String(text) => Ok(text),
            _ => Err("expected a string".to_owned()),
        }
    }

    fn many(&self, claims: &Value) -> Result<Vec<String>, String> {
        let mut texts = match self.evaluate(claims)? {
            Output::Null => Vec::new(),
            Output::String(text) => vec![text],
            Output::Strings(texts) => texts,
            Output::Bool(_) | Output::Other => return Err("expected a string or a list of strings".to_owned()),
        };
        texts.retain(|text| !text.is_empty());
        Ok(texts)
    }
}

struct Condition {
    program: Program,
    failure: String,
}

impl Condition {
    fn compile(path: &str, source: &str, message: &str, variable: Variable) -> Result<Self, String> {
        let program = compile(path, source, variable)?;
        if program.result_type() != ResultType::Bool {
            return Err(format!("{path}: the expression must evaluate to bool"));
        }
        Ok(Self { program, failure: format!("validation expression '{source}' failed: {message}") })
    }

    fn check(&self, value: &Value) -> Result<(), String> {
        if evaluate(&self.program, value)? == Output::Bool(true) { Ok(()) } else { Err(self.failure.clone()) }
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

fn compile(path: &str, source: &str, variable: Variable) -> Result<Program, String> {
    trireme_cel::compile(source, &[variable])
        .map_err(|error| format!("{path}: {}", error.to_string().lines().next().unwrap_or_default()))
}

fn evaluate(program: &Program, value: &Value) -> Result<Output, String> {
    let mut budget = COST_LIMIT;
    program.evaluate(&[Some(value)], &mut budget).map_err(|error| error.to_string())
}
