# What the node "here" does with the traffic of a Service.
#
# The node is in the zone "east" and has the addresses 172.30.0.1 and fd00::1. An endpoint is ready unless the case says "not ready",
# or "draining": about to end, but still answering. "hint" is the node or zone for which the EndpointSlice recommends it.
#
# Each line of "then" is an address of the Service, and where a connection to it goes. "outside" is for connections from outside of
# the node, if they go elsewhere. "as node": the endpoint sees the node's address instead of the client's.

- case: all ready endpoints get connections
  spec: {clusterIP: 10.96.0.7, ports: [{port: 80, targetPort: 8080}]}
  endpoints: [10.1.0.2 on here, 10.1.1.2 on other, "10.1.1.3 on other, not ready"]
  then: ["tcp 10.96.0.7:80: 10.1.0.2:8080 10.1.1.2:8080"]

- case: ports have their own endpoints, also with the same number
  spec:
    clusterIP: 10.96.0.7
    ports:
      - {name: web, port: 80, targetPort: 8080}
      - {name: dns, port: 53, targetPort: 5353, protocol: UDP}
      - {name: dns-tcp, port: 53, targetPort: 5454, protocol: TCP}
      - {name: calls, port: 3868, targetPort: 3868, protocol: SCTP}
  endpoints: [10.1.0.2 on here]
  then:
    - "tcp 10.96.0.7:80: 10.1.0.2:8080"
    - "udp 10.96.0.7:53: 10.1.0.2:5353"
    - "tcp 10.96.0.7:53: 10.1.0.2:5454"
    - "sctp 10.96.0.7:3868: 10.1.0.2:3868"

- case: without endpoints every address refuses at once
  spec: {type: NodePort, clusterIP: 10.96.0.7, externalIPs: [203.0.113.9], ports: [{port: 80, nodePort: 30080}]}
  endpoints: ["10.1.0.2 on here, not ready"]
  then: ["tcp 10.96.0.7:80: refused", "tcp 203.0.113.9:80: refused, as node", "tcp 172.30.0.1:30080: refused, as node"]

- case: draining endpoints get connections if no other one is left
  spec: {clusterIP: 10.96.0.7, ports: [{port: 80}]}
  endpoints: ["10.1.0.2 on here, draining", "10.1.1.2 on other, draining", "10.1.1.3 on other, not ready"]
  then: ["tcp 10.96.0.7:80: 10.1.0.2:80 10.1.1.2:80"]

- case: draining endpoints get no connections while another one is ready
  spec: {clusterIP: 10.96.0.7, ports: [{port: 80}]}
  endpoints: ["10.1.0.2 on here, draining", 10.1.1.2 on other]
  then: ["tcp 10.96.0.7:80: 10.1.1.2:80"]

- case: while an address passes to another pod, the new pod counts
  spec: {clusterIP: 10.96.0.7, ports: [{port: 80}]}
  endpoints: [10.1.1.2 on other, "10.1.1.2 on other, draining"]
  then: ["tcp 10.96.0.7:80: 10.1.1.2:80"]

- case: servers outside of the cluster have no node
  spec: {clusterIP: 10.96.0.7, ports: [{port: 5432}]}
  endpoints: [192.0.2.7]
  then: ["tcp 10.96.0.7:5432: 192.0.2.7:5432"]

- case: no endpoint can lead to the node's own loopback or link-local addresses
  spec: {clusterIP: 10.96.0.7, ports: [{port: 80}]}
  endpoints: [127.0.0.1 on here, 169.254.169.254 on here, 0.0.0.0 on here, 224.0.0.1 on here]
  then: ["tcp 10.96.0.7:80: refused"]

# Traffic policies

- case: an internal policy Local keeps connections on the node
  spec: {clusterIP: 10.96.0.7, internalTrafficPolicy: Local, ports: [{port: 80}]}
  endpoints: [10.1.0.2 on here, 10.1.1.2 on other]
  then: ["tcp 10.96.0.7:80: 10.1.0.2:80"]

- case: an internal policy Local gives no answer where no endpoint is
  spec: {clusterIP: 10.96.0.7, internalTrafficPolicy: Local, ports: [{port: 80}]}
  endpoints: [10.1.1.2 on other]
  then: ["tcp 10.96.0.7:80: dropped"]

- case: NodePorts lead to endpoints on every node
  spec: {type: NodePort, clusterIP: 10.96.0.7, ports: [{port: 80, nodePort: 30080}]}
  endpoints: [10.1.1.2 on other]
  then: ["tcp 10.96.0.7:80: 10.1.1.2:80", "tcp 172.30.0.1:30080: 10.1.1.2:80, as node"]

- case: an external policy Local keeps the client's address, and the connection on the node
  spec: {type: NodePort, clusterIP: 10.96.0.7, externalTrafficPolicy: Local, ports: [{port: 80, nodePort: 30080}]}
  endpoints: [10.1.0.2 on here, 10.1.1.2 on other]
  then:
    - "tcp 10.96.0.7:80: 10.1.0.2:80 10.1.1.2:80"
    - "tcp 172.30.0.1:30080: 10.1.0.2:80 10.1.1.2:80, outside: 10.1.0.2:80"

- case: an external policy Local gives no answer to the outside where no endpoint is
  spec: {type: NodePort, clusterIP: 10.96.0.7, externalTrafficPolicy: Local, ports: [{port: 80, nodePort: 30080}]}
  endpoints: [10.1.1.2 on other]
  then: ["tcp 10.96.0.7:80: 10.1.1.2:80", "tcp 172.30.0.1:30080: 10.1.1.2:80, outside: dropped"]

- case: with an external policy Local, the node's last endpoint gets connections while it drains
  spec: {type: NodePort, clusterIP: 10.96.0.7, externalTrafficPolicy: Local, ports: [{port: 80, nodePort: 30080}]}
  endpoints: ["10.1.0.2 on here, draining", 10.1.1.2 on other]
  then: ["tcp 10.96.0.7:80: 10.1.1.2:80", "tcp 172.30.0.1:30080: 10.1.1.2:80, outside: 10.1.0.2:80"]

# Load balancers

- case: a load balancer's address is served, and only for the allowed clients
  spec:
    type: LoadBalancer
    clusterIP: 10.96.0.7
    loadBalancerSourceRanges: [10.0.0.0/8, "10.9.0.0/16 ", 192.0.2.0/24, 2001:db8::/32]
    ports: [{port: 80}]
  balancer: [{ip: 100.64.0.200}, {hostname: balancer.example}, {ip: 100.64.0.201, ipMode: Proxy}, {ip: 100.64.0.202, ipMode: VIP}]
  endpoints: [10.1.1.2 on other]
  then:
    - "tcp 10.96.0.7:80: 10.1.1.2:80"
    - "tcp 100.64.0.200:80: 10.1.1.2:80, as node, only for 10.0.0.0/8 192.0.2.0/24"
    - "tcp 100.64.0.202:80: 10.1.1.2:80, as node, only for 10.0.0.0/8 192.0.2.0/24"

- case: the annotation names the allowed clients, and holds for the other IP version too
  annotations: {service.beta.kubernetes.io/load-balancer-source-ranges: "192.0.2.0/24, 10.0.0.0/8"}
  spec: {type: LoadBalancer, clusterIPs: [10.96.0.7, "fd00:96::7"], ports: [{port: 80}]}
  balancer: [{ip: 100.64.0.200}, {ip: "2001:db8::200"}]
  then:
    - "tcp 10.96.0.7:80: refused"
    - "tcp 100.64.0.200:80: refused, as node, only for 10.0.0.0/8 192.0.2.0/24"
    - "tcp [fd00:96::7]:80: refused"
    - "tcp [2001:db8::200]:80: refused, as node, only for ::/128"

- case: the field wins over the annotation
  annotations: {service.beta.kubernetes.io/load-balancer-source-ranges: 0.0.0.0/0}
  spec: {type: LoadBalancer, clusterIP: 10.96.0.7, loadBalancerSourceRanges: ["::/0"], ports: [{port: 80}]}
  balancer: [{ip: 100.64.0.200}]
  then: ["tcp 10.96.0.7:80: refused", "tcp 100.64.0.200:80: refused, as node, only for 0.0.0.0/32"]

- case: an external IP takes no address of a pod or a master
  spec:
    clusterIPs: [10.96.0.7, "fd00:96::7"]
    externalIPs: [10.1.0.0, 10.1.1.255, 172.30.0.100, 172.30.0.101, "fd00:1::5"]
    ports: [{port: 80}]
  then: ["tcp 10.96.0.7:80: refused", "tcp 172.30.0.101:80: refused, as node", "tcp [fd00:96::7]:80: refused"]

- case: a range of all addresses allows everybody
  spec: {type: LoadBalancer, clusterIP: 10.96.0.7, loadBalancerSourceRanges: [0.0.0.0/0, 10.0.0.0/8], ports: [{port: 80}]}
  balancer: [{ip: 100.64.0.200}]
  endpoints: [10.1.1.2 on other]
  then: ["tcp 10.96.0.7:80: 10.1.1.2:80", "tcp 100.64.0.200:80: 10.1.1.2:80, as node"]

- case: load balancers ask how many pods of the node are ready
  spec:
    type: LoadBalancer
    clusterIP: 10.96.0.7
    externalTrafficPolicy: Local
    healthCheckNodePort: 32000
    ports: [{name: web, port: 80}, {name: metrics, port: 9090}]
  endpoints: [10.1.0.2 on here, 10.1.0.3 on here, "10.1.0.4 on here, draining", 10.1.1.2 on other]
  then:
    - "tcp 10.96.0.7:80: 10.1.0.2:80 10.1.0.3:80 10.1.1.2:80"
    - "tcp 10.96.0.7:9090: 10.1.0.2:9090 10.1.0.3:9090 10.1.1.2:9090"
    - "health check 32000: 2 pods"

- case: external IPs lead to the endpoints
  spec: {clusterIP: 10.96.0.7, externalIPs: [203.0.113.9, 2001:db8::9], ports: [{port: 80}]}
  endpoints: [10.1.1.2 on other]
  then: ["tcp 10.96.0.7:80: 10.1.1.2:80", "tcp 203.0.113.9:80: 10.1.1.2:80, as node"]

# Affinity

- case: clients keep their endpoint for three hours
  spec: {clusterIP: 10.96.0.7, sessionAffinity: ClientIP, ports: [{port: 80}]}
  endpoints: [10.1.1.2 on other]
  then: ["tcp 10.96.0.7:80: 10.1.1.2:80, kept for 10800 s"]

- case: clients keep their endpoint as long as the Service says
  spec: {clusterIP: 10.96.0.7, sessionAffinity: ClientIP, sessionAffinityConfig: {clientIP: {timeoutSeconds: 7}}, ports: [{port: 80}]}
  endpoints: [10.1.1.2 on other]
  then: ["tcp 10.96.0.7:80: 10.1.1.2:80, kept for 7 s"]

# Hints (trafficDistribution)

- case: endpoints for this zone are preferred
  spec: {clusterIP: 10.96.0.7, trafficDistribution: PreferClose, ports: [{port: 80}]}
  endpoints: ["10.1.1.2 on other, hint zone east", "10.1.2.2 on third, hint zone west"]
  then: ["tcp 10.96.0.7:80: 10.1.1.2:80"]

- case: endpoints for this node are preferred to those for its zone
  spec: {clusterIP: 10.96.0.7, trafficDistribution: PreferSameNode, ports: [{port: 80}]}
  endpoints: ["10.1.0.2 on here, hint node here, hint zone east", "10.1.1.2 on other, hint node other, hint zone east"]
  then: ["tcp 10.96.0.7:80: 10.1.0.2:80"]

- case: without an endpoint on the node, those for its zone are preferred
  spec: {clusterIP: 10.96.0.7, trafficDistribution: PreferSameNode, ports: [{port: 80}]}
  endpoints: ["10.1.1.2 on other, hint node other, hint zone east", "10.1.2.2 on third, hint node third, hint zone west"]
  then: ["tcp 10.96.0.7:80: 10.1.1.2:80"]

- case: hints do not count if none is for this node or zone
  spec: {clusterIP: 10.96.0.7, trafficDistribution: PreferClose, ports: [{port: 80}]}
  endpoints: ["10.1.1.2 on other, hint zone west", "10.1.2.2 on third, hint zone north"]
  then: ["tcp 10.96.0.7:80: 10.1.1.2:80 10.1.2.2:80"]

- case: hints do not count if an endpoint has none
  spec: {clusterIP: 10.96.0.7, trafficDistribution: PreferClose, ports: [{port: 80}]}
  endpoints: ["10.1.1.2 on other, hint zone east", 10.1.2.2 on third]
  then: ["tcp 10.96.0.7:80: 10.1.1.2:80 10.1.2.2:80"]

- case: hints do not restrict traffic with the policy Local
  spec: {clusterIP: 10.96.0.7, internalTrafficPolicy: Local, ports: [{port: 80}]}
  endpoints: ["10.1.0.2 on here, hint zone west", "10.1.1.2 on other, hint zone east"]
  then: ["tcp 10.96.0.7:80: 10.1.0.2:80"]

# IP versions

- case: each IP version has its own addresses and endpoints
  spec:
    type: NodePort
    clusterIPs: [10.96.0.7, "fd00:96::7"]
    externalIPs: ["2001:db8::9"]
    ports: [{port: 80, nodePort: 30080}]
  endpoints: [10.1.0.2 on here, "fd00:1::2 on here"]
  then:
    - "tcp 10.96.0.7:80: 10.1.0.2:80"
    - "tcp 172.30.0.1:30080: 10.1.0.2:80, as node"
    - "tcp [fd00:96::7]:80: [fd00:1::2]:80"
    - "tcp [2001:db8::9]:80: [fd00:1::2]:80, as node"
    - "tcp [fd00::1]:30080: [fd00:1::2]:80, as node"

# The machine "silent" does not answer, and "returning" did not a moment ago. Their pods are in 10.1.8.0/24 and 10.1.9.0/24.

- case: machines that are away get no connections
  spec: {clusterIP: 10.96.0.7, ports: [{port: 80}]}
  endpoints: [10.1.1.2 on other, 10.7.0.1 on silent, 10.1.9.2 on returning, 10.1.8.3]
  then: ["tcp 10.96.0.7:80: 10.1.1.2:80"]

- case: a returning machine is better than a silent one
  spec: {clusterIP: 10.96.0.7, ports: [{port: 80}]}
  endpoints: [10.1.8.2 on silent, 10.1.9.2 on returning, "10.1.1.2 on other, not ready"]
  then: ["tcp 10.96.0.7:80: 10.1.9.2:80"]

- case: a Service keeps its endpoints if all would go
  spec: {clusterIP: 10.96.0.7, ports: [{port: 80}]}
  endpoints: [10.1.8.2 on silent]
  then: ["tcp 10.96.0.7:80: 10.1.8.2:80"]

- case: traffic leaves its zone if the endpoints there are silent
  spec: {clusterIP: 10.96.0.7, ports: [{port: 80}]}
  endpoints: ["10.1.8.2 on silent, hint zone east", "10.1.1.2 on other, hint zone west"]
  then: ["tcp 10.96.0.7:80: 10.1.1.2:80"]

# Services without rules

- case: nothing is forwarded for a headless Service
  spec: {clusterIP: None, clusterIPs: [None], ports: [{port: 80}]}
  endpoints: [10.1.1.2 on other]
  then: []

- case: nothing is forwarded for an alias
  spec: {type: ExternalName, externalName: example.com, ports: [{port: 80}]}
  then: []

- case: another proxy is responsible
  labels: {service.kubernetes.io/service-proxy-name: other}
  spec: {clusterIP: 10.96.0.7, ports: [{port: 80}]}
  endpoints: [10.1.1.2 on other]
  then: []

- case: the node answers for the cluster's DNS itself
  name: kube-dns
  spec: {clusterIP: 10.96.0.10, ports: [{name: dns, port: 53, protocol: UDP}, {name: dns-tcp, port: 53}]}
  endpoints: [10.1.1.2 on other]
  then: ["udp 10.96.0.10:53: this node", "tcp 10.96.0.10:53: this node"]
