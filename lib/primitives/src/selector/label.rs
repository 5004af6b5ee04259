//! Label selectors, and their form in objects (`matchLabels`, `matchExpressions`).

use std::fmt;

use serde_json::Value;

use super::{
    SelectorError, check_count, parse,
    requirement::{Labels, Operator, Requirement},
};

/// Conditions that must all be true, or a selector that matches nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LabelSelector {
    /// `None` matches nothing, and an empty list everything.
    requirements: Option<Vec<Requirement>>,
}

impl LabelSelector {
    pub fn everything() -> Self {
        Self { requirements: Some(Vec::new()) }
    }

    pub fn nothing() -> Self {
        Self { requirements: None }
    }

    pub fn new(mut requirements: Vec<Requirement>) -> Self {
        requirements.sort_by(|left, right| left.key.cmp(&right.key));
        Self { requirements: Some(requirements) }
    }

    /// Matches objects with all of these labels. Does not validate them.
    pub fn from_labels<'a>(labels: impl IntoIterator<Item = (&'a str, &'a str)>) -> Self {
        let equal = |(key, value): (&str, &str)| Requirement {
            key: key.to_owned(),
            operator: Operator::Equals,
            values: vec![value.to_owned()],
        };
        Self::new(labels.into_iter().map(equal).collect())
    }

    /// Parses the `labelSelector` parameter: `a=b,c in (d,e),!f`.
    pub fn parse(selector: &str) -> Result<Self, SelectorError> {
        let requirements = parse::requirements(selector)?;
        check_count(requirements.len())?;
        Ok(Self::new(requirements))
    }

    /// Parses a `metav1.LabelSelector`. Null matches nothing, and an empty object everything.
    pub fn from_json(selector: &Value) -> Result<Self, SelectorError> {
        if selector.is_null() {
            return Ok(Self::nothing());
        }
        let mut requirements = Vec::new();
        for (key, value) in selector.get("matchLabels").and_then(Value::as_object).into_iter().flatten() {
            let value = value.as_str().unwrap_or_default().to_owned();
            requirements.push(Requirement::new(key, Operator::Equals, vec![value])?);
        }
        for expression in selector.get("matchExpressions").and_then(Value::as_array).into_iter().flatten() {
            let text = |field: &str| expression.get(field).and_then(Value::as_str).unwrap_or_default();
            let operator = match text("operator") {
                "In" => Operator::In,
                "NotIn" => Operator::NotIn,
                "Exists" => Operator::Exists,
                "DoesNotExist" => Operator::DoesNotExist,
                other => return Err(SelectorError(format!("\"{other}\" is not a valid label selector operator"))),
            };
            let values = expression.get("values").and_then(Value::as_array).into_iter().flatten();
            let values = values.filter_map(Value::as_str).map(str::to_owned).collect();
            requirements.push(Requirement::new(text("key"), operator, values)?);
        }
        Ok(Self::new(requirements))
    }

    pub fn is_everything(&self) -> bool {
        self.requirements.as_ref().is_some_and(Vec::is_empty)
    }

    pub fn is_nothing(&self) -> bool {
        self.requirements.is_none()
    }

    /// The conditions. Empty both for a selector that matches everything and for one that matches nothing.
    pub fn requirements(&self) -> &[Requirement] {
        self.requirements.as_deref().unwrap_or_default()
    }

    pub fn matches(&self, labels: &(impl Labels + ?Sized)) -> bool {
        self.requirements.as_ref().is_some_and(|all| all.iter().all(|requirement| requirement.matches(labels)))
    }
}

impl fmt::Display for LabelSelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let texts: Vec<String> = self.requirements().iter().map(ToString::to_string).collect();
        f.write_str(&texts.join(","))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    #[test]
    fn selectors_in_objects() {
        let selector = LabelSelector::from_json(&json!({
            "matchLabels": { "app": "web" },
            "matchExpressions": [
                { "key": "tier", "operator": "NotIn", "values": ["db", "cache"] },
                { "key": "old", "operator": "DoesNotExist" },
            ],
        }))
        .unwrap();
        assert_eq!(selector.to_string(), "app=web,!old,tier notin (cache,db)");
        assert!(selector.matches(&json!({ "app": "web" })));
        assert!(!selector.matches(&json!({ "app": "web", "tier": "db" })));
        assert!(!selector.matches(&json!({ "app": "web", "old": "" })));
        assert!(!selector.matches(&Value::Null));
        assert!(LabelSelector::from_json(&json!({})).unwrap().matches(&Value::Null));
        assert!(!LabelSelector::from_json(&Value::Null).unwrap().matches(&json!({ "app": "web" })));
        let error = LabelSelector::from_json(&json!({ "matchExpressions": [{ "key": "a", "operator": "Like" }] })).unwrap_err();
        assert_eq!(error.to_string(), "\"Like\" is not a valid label selector operator");
        let error = LabelSelector::from_json(&json!({ "matchExpressions": [{ "key": "a", "operator": "In" }] })).unwrap_err();
        assert_eq!(error.to_string(), "values: Invalid value: []: for 'in', 'notin' operators, values set can't be empty");
    }

    /// A second, simple implementation of the operators.
    fn matches_simple(requirement: &Requirement, labels: &BTreeMap<String, String>) -> bool {
        let values = &requirement.values;
        match (requirement.operator, labels.get(&requirement.key)) {
            (Operator::Equals | Operator::DoubleEquals, Some(label)) => *label == values[0],
            (Operator::In, Some(label)) => values.contains(label),
            (Operator::Equals | Operator::DoubleEquals | Operator::In, None) => false,
            (Operator::NotEquals, Some(label)) => *label != values[0],
            (Operator::NotIn, Some(label)) => !values.contains(label),
            (Operator::NotEquals | Operator::NotIn, None) => true,
            (Operator::Exists, label) => label.is_some(),
            (Operator::DoesNotExist, label) => label.is_none(),
            (Operator::GreaterThan, Some(label)) => label.parse::<i64>().is_ok_and(|number| number > values[0].parse().unwrap()),
            (Operator::LessThan, Some(label)) => label.parse::<i64>().is_ok_and(|number| number < values[0].parse().unwrap()),
            (Operator::GreaterThan | Operator::LessThan, None) => false,
        }
    }

    fn requirement() -> impl Strategy<Value = Requirement> {
        let values = proptest::collection::vec("[ab1-3]", 1..3);
        (prop_oneof!["[xyz]", Just("in".to_owned()), Just("notin".to_owned())], 0..9_u8, values).prop_map(
            |(key, operator, values)| {
                let one = vec![values[0].clone()];
                let number = vec!["2".to_owned()];
                let (operator, values) = match operator {
                    0 => (Operator::Equals, one),
                    1 => (Operator::DoubleEquals, one),
                    2 => (Operator::NotEquals, one),
                    3 => (Operator::In, values),
                    4 => (Operator::NotIn, values),
                    5 => (Operator::Exists, Vec::new()),
                    6 => (Operator::DoesNotExist, Vec::new()),
                    7 => (Operator::GreaterThan, number),
                    _ => (Operator::LessThan, number),
                };
                Requirement::new(&key, operator, values).unwrap()
            },
        )
    }

    proptest! {
        #[test]
        fn selectors_match_like_the_simple_implementation(
            requirements in proptest::collection::vec(requirement(), 0..4),
            labels in proptest::collection::btree_map("[xyz]|in", "[ab1-3]", 0..4),
        ) {
            let selector = LabelSelector::new(requirements);
            let expected = selector.requirements().iter().all(|requirement| matches_simple(requirement, &labels));
            prop_assert_eq!(selector.matches(&labels), expected);
            prop_assert_eq!(LabelSelector::parse(&selector.to_string()).unwrap(), selector);
        }

        #[test]
        fn no_text_panics(text in "[a!=(),<> in\u{e9}]{0,20}") {
            if let Ok(selector) = LabelSelector::parse(&text) {
                prop_assert_eq!(LabelSelector::parse(&selector.to_string()).unwrap(), selector);
            }
        }
    }
}
