//! With real programs from Debian's packages. `make test-apps` builds their archives and runs these tests.

mod firewalls;
mod public_images;
