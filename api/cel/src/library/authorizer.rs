//! `authorizer.group('').resource('pods').check('get').allowed()`: asks what a user may do.

use std::rc::Rc;

use trireme_primitives::names;

use crate::{
    access::{AccessCheck, AccessStep},
    cost::Cost::Fixed,
    error::{Evaluated, failed, no_overload},
    overload::{Call, Function},
    types::{AUTHORIZER, DECISION, GROUP_CHECK, PATH_CHECK, RESOURCE_CHECK},
    value::Value,
};

/// So high that one expression can make only two checks.
const CHECK_COST: u64 = 350_000;

pub(super) const FUNCTIONS: &[Function] = &[
    ("Authorizer .serviceAccount string string -> Authorizer", Fixed(1), service_account),
    ("Authorizer .path string -> PathCheck", Fixed(1), |c| required(c, PATH_CHECK, |check| check.path.insert(String::new()))),
    ("Authorizer .group string -> GroupCheck", Fixed(1), |c| next(c, GROUP_CHECK, |check| &mut check.group)),
    ("GroupCheck .resource string -> ResourceCheck", Fixed(1), |c| required(c, RESOURCE_CHECK, |check| &mut check.resource)),
    ("ResourceCheck .subresource string -> ResourceCheck", Fixed(1), |c| narrow(c, |check| &mut check.subresource)),
    ("ResourceCheck .namespace string -> ResourceCheck", Fixed(1), |c| narrow(c, |check| &mut check.namespace)),
    ("ResourceCheck .name string -> ResourceCheck", Fixed(1), |c| narrow(c, |check| &mut check.name)),
    ("ResourceCheck .fieldSelector string -> ResourceCheck", Fixed(1), |c| narrow(c, |check| &mut check.field_selector)),
    ("ResourceCheck .labelSelector string -> ResourceCheck", Fixed(1), |c| narrow(c, |check| &mut check.label_selector)),
    ("{PathCheck,ResourceCheck} .check string -> Decision", Fixed(CHECK_COST), decide),
    ("Decision .allowed -> bool", Fixed(1), |c| Ok(Value::Bool(receiver(c)?.decision.is_allowed))),
    ("Decision .reason -> string", Fixed(1), |c| Ok(Value::string(receiver(c)?.decision.reason.as_str()))),
    ("Decision .errored -> bool", Fixed(1), |c| Ok(Value::Bool(!receiver(c)?.decision.error.is_empty()))),
    ("Decision .error -> string", Fixed(1), |c| Ok(Value::string(receiver(c)?.decision.error.as_str()))),
];

type Part = fn(&mut AccessCheck) -> &mut String;

fn receiver<'c, 'a>(call: &'c Call<'_, 'a>) -> Evaluated<&'c AccessStep<'a>> {
    if let Value::Access(step) = &call[0] { Ok(step) } else { Err(no_overload()) }
}

/// The receiver with the argument as one more part.
fn next<'a>(call: &Call<'_, 'a>, type_name: &'static str, part: Part) -> Evaluated<Value<'a>> {
    let step = receiver(call)?;
    let mut check = step.check.clone();
    call.text(1)?.clone_into(part(&mut check));
    Ok(Value::access(type_name, step.authorize, check))
}

fn required<'a>(call: &Call<'_, 'a>, type_name: &'static str, part: Part) -> Evaluated<Value<'a>> {
    if call.text(1)?.trim().is_empty() {
        return Err(failed(format!("{} must not be empty", call.name)));
    }
    next(call, type_name, part)
}

fn narrow<'a>(call: &Call<'_, 'a>, part: Part) -> Evaluated<Value<'a>> {
    next(call, RESOURCE_CHECK, part)
}

fn service_account<'a>(call: &Call<'_, 'a>) -> Evaluated<Value<'a>> {
    let namespace = call.text(1)?;
    let name = call.text(2)?;
    if !names::is_dns1123_subdomain(name).is_empty() {
        return Err(failed("Invalid service account name"));
    }
    if !names::is_dns1123_label(namespace).is_empty() {
        return Err(failed("Invalid service account namespace"));
    }
    let check = AccessCheck { account: Some((namespace.to_owned(), name.to_owned())), ..AccessCheck::default() };
    Ok(Value::access(AUTHORIZER, receiver(call)?.authorize, check))
}

fn decide<'a>(call: &Call<'_, 'a>) -> Evaluated<Value<'a>> {
    let AccessStep { authorize, check, .. } = receiver(call)?;
    let decision = authorize(&AccessCheck { verb: call.text(1)?.to_owned(), ..check.clone() });
    Ok(Value::Access(Rc::new(AccessStep { type_name: DECISION, authorize: *authorize, check: AccessCheck::default(), decision })))
}
