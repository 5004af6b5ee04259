//! Compiles the messages that the agent exchanges with drivers. protox does not need protoc.

const FILES: [&str; 6] =
    ["csi.proto", "device_plugin.proto", "dra.proto", "dra_health.proto", "pod_resources.proto", "registration.proto"];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=proto");
    let descriptors = protox::compile(FILES, ["proto"])?;
    tonic_prost_build::configure().btree_map(".").compile_fds(descriptors)?;
    Ok(())
}
