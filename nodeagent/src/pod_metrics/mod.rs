//! The metrics that pods export for Prometheus. A pod is scraped when a master asks for one of its metrics, and only that metric
//! is kept.
//!
//! Invariant: annotations choose a port and a path, but never the address. Redirects are not followed.

mod exposition;
mod scraper;
mod target;
#[cfg(test)]
mod tests;

pub use self::{
    exposition::Metric,
    scraper::{Sample, Scraper},
    target::ScrapeTarget,
};
