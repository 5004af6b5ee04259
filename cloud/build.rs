//! Compiles the messages of plug-ins. Executables get the same ones as JSON.

const AS_JSON: &str = r#"#[derive(serde::Serialize, serde::Deserialize)] #[serde(default, rename_all = "camelCase")]"#;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=proto");
    let descriptors = protox::compile(["provider.proto"], ["proto"])?;
    let messages = tonic_prost_build::configure().build_client(false).build_server(false);
    messages.btree_map(".").message_attribute(".", AS_JSON).compile_fds(descriptors)?;
    Ok(())
}
