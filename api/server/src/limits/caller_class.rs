//! The classes of callers, of which each has its own threads for heavy work.

use trireme_transport::identity::MASTERS;

use crate::caller::context::{CONTROLLER_MANAGER, Origin, RequestContext, SCHEDULER};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CallerClass {
    Masters,
    /// The scheduler and the controllers.
    ControlLoops,
    Nodes,
    Others,
}

impl CallerClass {
    pub const ALL: [Self; 4] = [Self::Masters, Self::ControlLoops, Self::Nodes, Self::Others];

    pub fn for_caller(context: &RequestContext) -> Self {
        match context.user.name.as_str() {
            _ if context.origin != Origin::Client => Self::ControlLoops,
            SCHEDULER | CONTROLLER_MANAGER => Self::ControlLoops,
            _ if context.is_in(MASTERS) => Self::Masters,
            _ if context.node_name().is_some() => Self::Nodes,
            _ => Self::Others,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_of_a_controllers_account_does_not_lift_the_limits() {
        let controller = RequestContext::controller("node-controller");
        assert_eq!(CallerClass::for_caller(&controller), CallerClass::ControlLoops);
        assert_eq!(CallerClass::for_caller(&RequestContext::of(controller.user)), CallerClass::Others);
    }

    #[test]
    fn the_leaders_control_loops_are_a_class_of_their_own() {
        for (user, class) in [(SCHEDULER, CallerClass::ControlLoops), ("admin", CallerClass::Masters)] {
            assert_eq!(CallerClass::for_caller(&RequestContext::master(user)), class, "{user}");
        }
    }
}
