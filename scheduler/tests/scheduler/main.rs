//! The scheduler as a whole: cases as data, properties, and its driver against a fake API.

mod cases;
mod common;
mod core;
mod devices;
mod driver;
mod forecast;
mod properties;
mod ranking;
mod volumes;
