//! Compiles the CEL rules of a schema, and checks their estimated costs (KEP-2876).

use std::cmp::Reverse;

use trireme_primitives::field::{FieldError, FieldErrorKind};

use crate::{
    custom::schema::{Rule, Schema},
    validation::Field,
};

const RULE_COST_LIMIT: u64 = 10_000_000;
const SCHEMA_COST_LIMIT: u64 = 100_000_000;
/// How many of the most expensive rules an error names.
const BLAMED_LIMIT: usize = 4;

/// Checks what can be checked without compiling.
pub fn validate_texts(rule: &Field, schema: Option<&Schema>) {
    const BREAKS: [char; 2] = ['\n', '\r'];
    let [source, message, expression, path] = ["rule", "message", "messageExpression", "fieldPath"].map(|name| rule.at(name));
    if is_blank(&source) {
        source.missing("rule is not specified");
    } else if is_blank(&message) {
        message.invalid("must be non-empty if specified");
    } else if message.text().trim().contains(BREAKS) {
        message.invalid("must not contain line breaks");
    } else if message.is_null() && source.text().trim().contains(BREAKS) {
        message.missing("message must be specified if rule contains line breaks");
    }
    if is_blank(&expression) {
        expression.missing("messageExpression must be non-empty if specified");
    }
    rule.at("reason").optional_one_of(&Rule::REASONS.map(FieldErrorKind::reason));
    if is_blank(&path) {
        path.invalid("must be non-empty if specified");
    }
    if path.text().contains(BREAKS) {
        path.invalid("must not contain line breaks");
    }
    if schema.is_some_and(|schema| schema.resolve(path.text()).is_err()) {
        path.invalid("must be a valid path");
    }
}

fn is_blank(field: &Field) -> bool {
    field.as_str().is_some_and(|text| text.trim().is_empty())
}

/// Of all rules in one version's schema.
#[derive(Default)]
pub struct Costs {
    total: u64,
    /// With their paths.
    highest: Vec<(u64, String)>,
}

impl Costs {
    /// `cardinality` is how often the rules can run on one object. `uncorrelated` is a list around them that has no keys.
    pub fn compile(&mut self, sources: &Field, schema: &Schema, cardinality: Option<u64>, uncorrelated: Option<&Field>) {
        let Some(self_type) = schema.cel_type() else {
            let detail = "internal error: failed to construct type information for x-kubernetes-validations rules: unable to \
                          convert structural schema to CEL declarations";
            return sources.report(|path| FieldError {
                kind: FieldErrorKind::Internal,
                path,
                value: None,
                detail: detail.into(),
            });
        };
        let runs = cardinality.unwrap_or_else(|| self_type.max_cardinality());
        for (source, rule) in sources.each().zip(&schema.rules) {
            let condition = source.at("rule");
            let message = source.at("messageExpression");
            let programs = rule.programs(self_type).as_ref().inspect_err(|why| condition.invalid(why.to_string()));
            if let Ok(programs) = programs {
                self.add(&condition, "estimated rule cost", programs.condition.max_cost().saturating_mul(runs));
                match &programs.message {
                    Some(Ok(program)) => self.add(&message, "estimated messageExpression cost", program.max_cost()),
                    Some(Err(why)) => message.invalid(why.to_string()),
                    None => {}
                }
            }
            match (programs.is_ok_and(|programs| programs.is_transition), uncorrelated, source.given("optionalOldSelf")) {
                (true, Some(list), _) => condition.report(|path| {
                    let why =
                        format!("oldSelf cannot be used on the uncorrelatable portion of the schema within {}", list.path());
                    FieldError::invalid(path, condition.text(), why)
                }),
                (false, _, Some(optional)) => optional.invalid("may not be set if oldSelf is not used in rule"),
                _ => {}
            }
        }
    }

    fn add(&mut self, expression: &Field, name: &str, cost: u64) {
        validate_cost(expression, name, cost, RULE_COST_LIMIT);
        self.total = self.total.saturating_add(cost);
        if cost >= SCHEMA_COST_LIMIT / 100 {
            self.highest.push((cost, expression.path()));
            self.highest.sort_by_key(|(cost, _)| Reverse(*cost));
            self.highest.truncate(BLAMED_LIMIT);
        }
    }

    pub fn validate_total(self, root: &Field) {
        if self.total > SCHEMA_COST_LIMIT {
            for (_, path) in self.highest {
                let why = "contributed to estimated rule cost total exceeding cost limit for entire OpenAPIv3 schema";
                root.report(|_| FieldError::forbidden(path, why));
            }
        }
        let name = "x-kubernetes-validations estimated rule cost total for entire OpenAPIv3 schema";
        validate_cost(root, name, self.total, SCHEMA_COST_LIMIT);
    }
}

fn validate_cost(field: &Field, name: &str, cost: u64, limit: u64) {
    let factor = match cost as f64 / limit as f64 {
        _ if cost <= limit => return,
        factor @ ..1.5 => format!("{factor:.6}"),
        factor @ ..=100.0 => format!("{factor:.1}"),
        _ => "more than 100".to_owned(),
    };
    field.forbidden(format!(
        "{name} exceeds budget by factor of {factor}x (try simplifying the rule, or adding maxItems, maxProperties, and maxLength \
         where arrays, maps, and strings are declared)"
    ));
}
