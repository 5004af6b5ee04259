//! Python clients. The scripts beside this file have the assertions.

use crate::support::program::Program;

#[tokio::test]
async fn the_kubernetes_package_works() {
    Program::kubectl().await.python().run("clients/kubernetes_package.py").await;
}

#[tokio::test]
async fn clients_generated_from_the_openapi_documents_work() {
    let kubectl = Program::kubectl().await;
    kubectl.define("operator").await;
    kubectl.python().run("clients/generated_client.py").await;
}
