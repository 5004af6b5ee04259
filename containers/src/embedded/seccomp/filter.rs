//! Compiles one filter of system calls with seccompiler.

use std::collections::BTreeMap;

use oci_spec::runtime::{LinuxSeccompArg, LinuxSeccompOperator, LinuxSyscall};
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter, SeccompRule, TargetArch,
};

use super::error::SeccompError;

/// Builds one filter: `action` for the calls, `otherwise` for all others. Ignores names that `number` does not know, as
/// libseccomp does.
pub fn filter(
    calls: &[&LinuxSyscall],
    number: impl Fn(&str) -> Option<i64>,
    action: &SeccompAction,
    otherwise: &SeccompAction,
) -> Result<BpfProgram, SeccompError> {
    // A call without rules matches whatever its arguments are.
    let mut rules: BTreeMap<i64, Vec<SeccompRule>> = BTreeMap::new();
    for call in calls {
        let alternatives = alternatives(call.args().as_deref().unwrap_or_default())?;
        for number in call.names().iter().filter_map(|name| number(name).or_else(|| number(other_name(name)?))) {
            match rules.get_mut(&number) {
                Some(known) if known.is_empty() => {}
                Some(known) if !alternatives.is_empty() => known.extend(alternatives.iter().cloned()),
                _ => drop(rules.insert(number, alternatives.clone())),
            }
        }
    }
    let target = TargetArch::try_from(std::env::consts::ARCH)?;
    let filter = SeccompFilter::new(rules, otherwise.clone(), action.clone(), target)?;
    Ok(BpfProgram::try_from(filter)?)
}

/// The crate `syscalls` has one call of arm64 under another name than profiles do.
fn other_name(name: &str) -> Option<&'static str> {
    (name == "newfstatat").then_some("fstatat")
}

/// All conditions on the arguments must hold. If several conditions are about the same argument, one of them is enough, as in
/// runc.
fn alternatives(arguments: &[LinuxSeccompArg]) -> Result<Vec<SeccompRule>, SeccompError> {
    let conditions = arguments.iter().map(condition).collect::<Result<Vec<_>, _>>()?;
    let has_repetition =
        arguments.iter().enumerate().any(|(at, one)| arguments[..at].iter().any(|other| other.index() == one.index()));
    let rules: Vec<Vec<SeccompCondition>> = match (conditions.is_empty(), has_repetition) {
        (true, _) => Vec::new(),
        (false, true) => conditions.into_iter().map(|condition| vec![condition]).collect(),
        (false, false) => vec![conditions],
    };
    rules.into_iter().map(|rule| SeccompRule::new(rule).map_err(SeccompError::Compile)).collect()
}

fn condition(argument: &LinuxSeccompArg) -> Result<SeccompCondition, SeccompError> {
    let (operator, value) = match argument.op() {
        LinuxSeccompOperator::ScmpCmpNe => (SeccompCmpOp::Ne, argument.value()),
        LinuxSeccompOperator::ScmpCmpLt => (SeccompCmpOp::Lt, argument.value()),
        LinuxSeccompOperator::ScmpCmpLe => (SeccompCmpOp::Le, argument.value()),
        LinuxSeccompOperator::ScmpCmpEq => (SeccompCmpOp::Eq, argument.value()),
        LinuxSeccompOperator::ScmpCmpGe => (SeccompCmpOp::Ge, argument.value()),
        LinuxSeccompOperator::ScmpCmpGt => (SeccompCmpOp::Gt, argument.value()),
        LinuxSeccompOperator::ScmpCmpMaskedEq => {
            (SeccompCmpOp::MaskedEq(argument.value()), argument.value_two().unwrap_or_default())
        }
    };
    let index = u8::try_from(argument.index()).map_err(SeccompError::ArgumentIndex)?;
    SeccompCondition::new(index, SeccompCmpArgLen::Qword, operator, value).map_err(SeccompError::Compile)
}
