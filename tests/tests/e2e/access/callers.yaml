# The callers of matrix.yaml. Their roles are in objects.yaml, or are default roles of Kubernetes.

# The cluster's own certificates: process and file.
admin: { certificate: { user: kubernetes-admin, group: "system:masters" } }
raft-peer: { file: [master-2, peer] }
node-client: { file: [master-2, node-client] }
node-1: { file: [node-1, node] }
node-2: { file: [node-2, node] }

# Parts of Kubernetes.
scheduler: { certificate: { user: "system:kube-scheduler" } }
kube-proxy: { certificate: { user: "system:kube-proxy" } }
replicaset-controller: { account: { namespace: kube-system, name: replicaset-controller } }
garbage-collector: { account: { namespace: kube-system, name: generic-garbage-collector } }
joining-node: { token: abcdef.0123456789abcdef }

# People.
cluster-admin: { certificate: { user: root } }
shop-admin: { certificate: { user: alice } }
shop-editor: { certificate: { user: bob, group: developers } }
shop-viewer: { token: static-token-of-carol }
bank-admin: { certificate: { user: dave } }
cluster-viewer: { certificate: { user: erin } }
kubelet-admin: { certificate: { user: frank } }
monitoring: { certificate: { user: grace, group: "system:monitoring" } }
no-roles: { certificate: { user: mallory } }
as-viewer: { certificate: { user: helpdesk }, impersonate: carol }

# Programs.
web-pod: { account: { namespace: shop, name: web, pod: web } }
default-account: { account: { namespace: shop, name: default } }
scraper: { account: { namespace: shop, name: scraper } }
etcd-client: { certificate: { user: shop, group: "trireme:etcd:/shop/" } }
etcd-registry-prefix: { certificate: { user: greedy, group: "trireme:etcd:/reg" } }

# Certificates of the cluster that look like more than they are.
node-without-group: { certificate: { user: "system:node:node-1" } }
node-without-name: { certificate: { user: node-1, group: "system:nodes" } }
named-masters: { certificate: { user: "system:masters" } }
with-peer-name: { certificate: { user: mallory, dns: "*.peers.trireme.internal" } }
peer-of-other-cluster: { certificate: { user: "trireme:master:m", group: "trireme:masters", dns: other.peers.trireme.internal } }

# No valid credentials.
anonymous: {}
as-root: { certificate: { user: helpdesk }, impersonate: root }
foreign-authority: { certificate: { user: kubernetes-admin, group: "system:masters" }, flaw: foreign }
expired-certificate: { certificate: { user: kubernetes-admin, group: "system:masters" }, flaw: expired }
unknown-token: { token: letmein }
expired-bootstrap-token: { token: oldold.0123456789abcdef }
forged-token: { account: { namespace: shop, name: scraper }, flaw: forged }
other-audience: { account: { namespace: shop, name: scraper, audience: vault } }
deleted-account: { account: { namespace: shop, name: former }, flaw: deleted }
