//! User-space WireGuard as a separate program, for this crate's tests.

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let interface = std::env::args().nth(1).ok_or("the name of the interface is missing")?;
    Ok(trireme_network::encryption::user_space::encrypt(&interface).await?)
}
