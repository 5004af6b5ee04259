//! Tests of whole groups in one process, with real sockets, real mutual TLS, and engines in memory or on disk.

mod busy_process;
mod certificates;
mod cluster;
mod divergence;
mod fail_points;
mod failures;
mod full_disk;
mod hanging_disk;
mod joining;
mod leases;
mod membership;
mod network;
mod normal;
mod overload;
mod power_cut;
mod released;
mod restart;
mod restore;
mod simulated;
mod size_limit;
mod stale_reads;
mod tie_breaker;
mod transfer;
mod upgrade;
