//! Checks that the processor has the instructions that RocksDB is compiled for (`tools/xtask/src/rocksdb/mod.rs`).
//!
//! A process that uses an instruction that its processor lacks is killed. RocksDB uses some already to initialize its static
//! variables, before `main`. So this check runs even earlier.

#![allow(unsafe_code)]

use trireme_output::remark;

/// An instruction set, and whether this processor has it.
type Feature = (&'static str, bool);

/// The loader runs this before all initializers without a number or with a higher one.
// SAFETY: entries of this section must be functions of the C ABI that need no arguments. This one uses nothing that is
// initialized later: it reads the processor's features, and returns or ends the process.
#[used]
#[unsafe(link_section = ".init_array.00101")]
static CHECK: extern "C" fn() = check;

extern "C" fn check() {
    if let Some(missing) = missing(&features()) {
        remark!("trireme: this CPU is too old: it lacks {missing}, which x86-64 CPUs have had since 2010");
        std::process::exit(1);
    }
}

#[cfg(target_arch = "x86_64")]
fn features() -> [Feature; 3] {
    [
        ("SSE4.2", std::arch::is_x86_feature_detected!("sse4.2")),
        // C++ compilers use it whenever they may use SSE4.2.
        ("POPCNT", std::arch::is_x86_feature_detected!("popcnt")),
        ("PCLMULQDQ", std::arch::is_x86_feature_detected!("pclmulqdq")),
    ]
}

#[cfg(not(target_arch = "x86_64"))]
fn features() -> [Feature; 0] {
    []
}

/// The names of the missing instruction sets, if there are any.
fn missing(features: &[Feature]) -> Option<String> {
    let missing: Vec<&str> = features.iter().filter(|(_, is_present)| !is_present).map(|(name, _)| *name).collect();
    (!missing.is_empty()).then(|| missing.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_instruction_sets_are_named() {
        assert_eq!(missing(&[("SSE4.2", true), ("PCLMULQDQ", true)]), None);
        let some = missing(&[("SSE4.2", false), ("POPCNT", true), ("PCLMULQDQ", false)]);
        assert_eq!(some.as_deref(), Some("SSE4.2, PCLMULQDQ"));
        assert_eq!(missing(&features()), None, "the tests link RocksDB too");
    }
}
