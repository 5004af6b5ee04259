//! The tokens of service accounts. `parity/cases/service_accounts.yaml` has the admission of pods and invalid requests.

mod keys;
mod secrets;
mod steps;
mod tokens;
