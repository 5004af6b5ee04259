//! `trireme-bench`: the benchmarks of local clusters from `trireme bench`, in a program of their own. Here, `api` is
//! `api --local`.

#![forbid(unsafe_code)]

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use trireme_bench::{LocalBenchmark, local_api};

/// Benchmarks of local clusters. `trireme bench` has them too.
#[derive(Debug, Parser)]
#[command(name = "trireme-bench")]
struct Cli {
    #[command(subcommand)]
    benchmark: Benchmark,
}

#[derive(Debug, Subcommand)]
enum Benchmark {
    /// Measure the Kubernetes API of three local masters.
    Api(local_api::LocalApiArgs),
    #[command(flatten)]
    Local(LocalBenchmark),
    /// Benchmarks start their own program with this word, which `trireme` needs.
    #[command(hide = true, subcommand)]
    Bench(LocalBenchmark),
}

fn main() -> ExitCode {
    let result = match Cli::parse().benchmark {
        Benchmark::Api(args) => local_api::run(&args),
        Benchmark::Local(benchmark) | Benchmark::Bench(benchmark) => benchmark.run(),
    };
    match result.and_then(|()| trireme_output::finish()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("trireme-bench: {error:#}");
            ExitCode::FAILURE
        }
    }
}
