//! Images from a real builder, pulled by their short names over TLS.

use serde_json::json;
use trireme_tests::{
    cluster::{Cluster, Pods},
    image::packaged,
};

use crate::machine::{Machine, until_succeeds};

/// Listens on port 80 without being root.
const NGINX: &str = r#"USER root
RUN echo 'pid /var/cache/nginx/pid; events {} http { access_log off; server { listen 80; root /srv; } }' > /etc/nginx/nginx.conf \
 && mkdir -p /srv /var/cache/nginx && echo welcome > /srv/index.html && chown app /var/cache/nginx /var/lib/nginx
USER app
VOLUME /var/cache/nginx /var/lib/nginx
STOPSIGNAL SIGQUIT
ENTRYPOINT ["nginx", "-e", "stderr", "-g", "daemon off;"]"#;
const REDIS: &str = r#"USER root
RUN mkdir -p /var/lib/redis && chown app:app /var/lib/redis
USER 999:999
VOLUME /var/lib/redis
WORKDIR /var/lib/redis
ENTRYPOINT ["redis-server", "--appendonly", "yes"]"#;
/// PostgreSQL refuses a data directory with another owner or mode.
const POSTGRES: &str = r#"USER root
RUN mkdir -p /var/lib/postgresql/data && chown app:app /var/lib/postgresql/data && chmod 700 /var/lib/postgresql/data
USER app
ENV PGDATA=/var/lib/postgresql/data PGHOST=localhost
VOLUME /var/lib/postgresql/data
STOPSIGNAL SIGINT
ENTRYPOINT ["sh", "-c", "initdb --no-sync && exec postgres -k $PGDATA"]"#;

#[tokio::test]
async fn the_readmes_line_for_a_public_image_runs() {
    let machine = Machine::enter().await;
    machine.publish("library/nginx:alpine", &packaged("nginx"), NGINX);
    machine.publish("library/redis:latest", &packaged("redis"), REDIS);
    machine.publish("library/postgres:latest", &packaged("patroni"), POSTGRES);
    let cluster = Cluster::start(Pods::Real, 3);
    let kubectl = cluster.kubectl();

    // Only their images' volumes are writable.
    for name in ["redis", "postgres"] {
        let container = json!({ "name": "main", "image": name, "securityContext": { "readOnlyRootFilesystem": true } });
        let pod =
            json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": name }, "spec": { "containers": [container] } });
        kubectl.ok_with_input(&["apply", "-f", "-"], &pod.to_string());
    }
    assert_eq!(until_succeeds(&cluster, "redis", "redis-cli set oars 170 && redis-cli save && id -u").await, "OK\nOK\n999");
    let query = "psql -qAt postgres -c 'create table oars as select 170' -c 'table oars'";
    assert_eq!(until_succeeds(&cluster, "postgres", query).await, "170");

    kubectl.ok(&["create", "deployment", "web", "--image=nginx:alpine", "--replicas=6"]);
    kubectl.ok(&["expose", "deployment", "web", "--port=80"]);
    assert_eq!(until_succeeds(&cluster, "redis", "timeout 5 wget -qO- http://web").await, "welcome");
    kubectl.ok(&["rollout", "status", "deployment", "web", "--timeout=120s"]);
}
