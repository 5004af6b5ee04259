//! Custom resources: the kinds that CustomResourceDefinitions add. The CRDs themselves are a built-in kind, in
//! `builtin/extensions/`. Start with [`versions`].

mod behaviour;
mod columns;
mod conversion_review;
mod json_path;
mod object_type;
mod resources;
pub(crate) mod schema;

pub use self::{
    conversion_review::{ConversionReview, ReviewError},
    resources::{is_established, versions},
};
