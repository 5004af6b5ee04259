# Services, their addresses and endpoints, and the group networking.k8s.io.
- create: { apiVersion: v1, kind: Service, metadata: { name: 1a }, spec: { ports: [{ port: 80 }], selector: { a: b } } }
- table: {}
- try: { spec: { ports: null, selector: { "a b": c }, sessionAffinity: Some, trafficDistribution: Near, internalTrafficPolicy: Far } }
- try: { spec: { ports: [{ port: 0, nodePort: 30001 }, { name: A, port: 1, protocol: X, targetPort: "a--b", appProtocol: "a b" }, { name: A, port: 2 }] } }
- try: { spec: { ports: [{ name: a, port: 1 }, { name: b, port: 1 }] } }
  wording: Kubernetes prints a Go struct
- try: { spec: { type: NodePort, ports: [{ name: a, port: 1, nodePort: 30001 }, { name: b, port: 2, nodePort: 30001 }] } }
- try: { spec: { type: NodePort, ports: [{ port: 1, nodePort: 70000 }] } }
  differs: a dry run of Kubernetes does not check the range
- try: { spec: { type: Magic } }
- try: { spec: { type: ExternalName, clusterIP: None, ipFamilies: [IPv4], ipFamilyPolicy: SingleStack } }
- try: { spec: { type: ExternalName, externalName: "A." } }
- try: { spec: { type: ExternalName, externalName: example.com. } }
- try: { spec: { clusterIP: None } }
- try: { spec: { clusterIP: None, selector: null, ports: null } }
- try: { spec: { clusterIP: None, type: LoadBalancer } }
- try: { spec: { clusterIP: None, clusterIPs: [None, x, 010.0.0.1], ports: null } }
- try: { spec: { clusterIP: 10.96.0.5, clusterIPs: [10.96.0.6, 10.96.0.7], ipFamilies: [IPv6, IPv6, X], ipFamilyPolicy: Any } }
- try: { spec: { clusterIPs: ["::ffff:10.96.0.5"] } }
- try: { spec: { clusterIP: "fd00::1" } }
- try: { spec: { ipFamilies: [IPv4, IPv6] } }
- try: { spec: { ipFamilies: [IPv6], ipFamilyPolicy: RequireDualStack } }
- try: { spec: { clusterIP: 10.96.0.5, ipFamilyPolicy: PreferDualStack, sessionAffinity: ClientIP, externalIPs: [192.0.2.1] } }
- try: { spec: { externalIPs: [x, 0.0.0.0, "::1", 169.254.0.1, 224.0.0.1, 225.0.0.1, "ff02::1"], externalTrafficPolicy: Far } }
- try: { spec: { sessionAffinity: ClientIP, sessionAffinityConfig: { clientIP: { timeoutSeconds: 0 } } } }
- try: { spec: { loadBalancerSourceRanges: [" 10.0.0.0/8", 10.0.0.1/8], loadBalancerClass: a, allocateLoadBalancerNodePorts: false, externalTrafficPolicy: Local, healthCheckNodePort: 1 } }
- try: { metadata: { annotations: { service.beta.kubernetes.io/load-balancer-source-ranges: "10.0.0.0/8, x", service.kubernetes.io/topology-mode: a, service.kubernetes.io/topology-aware-hints: b } } }
- put: { spec: { clusterIP: null, clusterIPs: null, ipFamilies: null, ipFamilyPolicy: null } }
- patch: { spec: { clusterIP: 10.96.0.5 } }
- patch: { spec: { clusterIP: None } }
- patch: { spec: { ipFamilies: [IPv6] } }
- { patch: { status: { loadBalancer: { ingress: [{ ip: 192.0.2.1 }] } } }, part: status }
- patch: { spec: { type: LoadBalancer, externalTrafficPolicy: Local, loadBalancerClass: a/b } }
- table: {}
- patch: { spec: { loadBalancerClass: a/c, healthCheckNodePort: 30002 } }
- { patch: { status: { loadBalancer: { ingress: [{ ip: x, ipMode: X }, { hostname: 192.0.2.1, ipMode: VIP }] } } }, part: status }
- { patch: { status: { loadBalancer: { ingress: [{ hostname: b.example }, { ip: 192.0.2.1 }] } } }, part: status }
- table: {}
- patch: { spec: { type: NodePort } }
- { list: {}, query: fieldSelector=spec.type=NodePort }
- patch: { spec: { type: ClusterIP } }
- patch: { spec: { type: ExternalName, externalName: example.com } }
- table: {}
- delete: {}
- create: { apiVersion: v1, kind: Service, metadata: { name: b }, spec: { type: NodePort, clusterIP: 10.96.0.20, ports: [{ name: t, port: 53, nodePort: 30053 }, { name: u, port: 53, protocol: UDP }] } }
- put: { spec: { ports: [{ name: t, port: 54 }] } }
- create: { apiVersion: v1, kind: Service, metadata: { name: c }, spec: { clusterIP: 10.96.0.20, ports: [{ port: 1 }] } }
- create: { apiVersion: v1, kind: Service, metadata: { name: c }, spec: { clusterIP: 192.0.2.1, ports: [{ port: 1 }] } }
- create: { apiVersion: v1, kind: Service, metadata: { name: c }, spec: { clusterIP: 10.96.0.0, ports: [{ port: 1 }] } }
- create: { apiVersion: v1, kind: Service, metadata: { name: c }, spec: { type: NodePort, ports: [{ port: 1, nodePort: 30053 }] } }
- create: { apiVersion: v1, kind: Service, metadata: { name: c }, spec: { type: LoadBalancer, allocateLoadBalancerNodePorts: false, ports: [{ port: 1 }] } }
- request: GET /apis/networking.k8s.io/v1/ipaddresses/10.96.0.20
  ignore: [metadata.managedFields]
  because: no request writes the object, so it has no manager
- request: DELETE /api/v1/namespaces/parity/services/b
- request: GET /apis/networking.k8s.io/v1/ipaddresses/10.96.0.20

- create: { apiVersion: networking.k8s.io/v1, kind: IPAddress, metadata: { name: "fe80::42", labels: { a: b } }, spec: { parentRef: { group: g, resource: Things, namespace: ns, name: a } } }
- table: {}
  ignore: [rows]
  because: Kubernetes sends a cell for which it has no column
- try: { spec: { parentRef: null } }
- try: { metadata: { name: "FE80::0042" }, spec: { parentRef: { group: G, resource: null, name: "..", namespace: a/b } } }
- try: { metadata: { name: 255.255.255.255 } }
- patch: { metadata: { annotations: { a: b } } }
- put: { spec: { parentRef: { name: b } } }
  wording: Kubernetes prints a Go struct
- { delete-all: {}, query: labelSelector=a=b }
- get: {}

- use: { apiVersion: networking.k8s.io/v1, kind: ServiceCIDR, metadata: { name: kubernetes } }
- table: {}
- try: {}
- try: { spec: { cidrs: [192.0.2.0/24, "fd00::/64"] }, status: { conditions: [{ type: A }] } }
- try: { spec: { cidrs: [192.0.2.0/24, 192.0.3.0/24] } }
- try: { spec: { cidrs: [192.0.2.1/24, "FD00::/64"] } }
- try: { spec: { cidrs: [a, b, c] } }
- patch: { spec: { cidrs: [192.0.2.0/24] } }
- patch: { spec: { cidrs: [10.96.0.0/12, x] } }

- create: { apiVersion: v1, kind: Endpoints, metadata: { name: a }, subsets: [{ addresses: [{ ip: 10.0.0.2 }, { ip: "fd00::1" }], ports: [{ name: b, port: 2 }, { name: a, port: 1 }] }] }
- table: {}
- try: { subsets: [{ ports: [{ port: 0, protocol: X }, { name: A, port: 1, appProtocol: "" }] }] }
- try: { subsets: [{ addresses: [{ ip: x, hostname: A, nodeName: "" }], notReadyAddresses: [{ ip: 127.0.0.01 }] }] }
- patch: { subsets: [{ addresses: [{ ip: 10.0.0.1 }] }] }
- table: {}

- create: { apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: { name: a }, addressType: IPv4, endpoints: [{ addresses: [10.0.0.1], deprecatedTopology: { a: b } }], ports: [{ port: 1 }, { name: b }] }
- table: {}
- try: { addressType: null, ports: [{ name: A, protocol: X }, { name: A }] }
- try: { endpoints: [{ addresses: [x, "a::b", 127.0.0.1], hostname: A, nodeName: A }, { hints: { forZones: [{ name: "a b" }], forNodes: [{ name: a }, { name: a }] } }] }
- try: { addressType: IPv6, endpoints: [{ addresses: [10.0.0.1, "FD00::1", "fe80::1"] }] }
- try: { addressType: FQDN, endpoints: [{ addresses: [a, A.b, a.b., ""] }] }
- try: { endpoints: null, ports: null }
- try: { endpoints: [], ports: [] }
  ignore: [metadata.managedFields]
  because: Trireme reads an empty list as a missing one, so nobody owns it
- patch: { addressType: IPv6 }
- patch: { metadata: { labels: { a: b } } }
- patch: { metadata: { annotations: { a: b } } }

- create: { apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: { name: a }, spec: { ingressClassName: c, defaultBackend: { service: { name: 1a, port: { number: 80 } } } } }
- table: {}
- try: { spec: { defaultBackend: null, ingressClassName: C }, metadata: { annotations: { kubernetes.io/ingress.class: d } } }
- try: { spec: { defaultBackend: { resource: { kind: A, name: a } }, tls: [{ hosts: ["*", A], secretName: A }], rules: [{ host: 10.0.0.1, http: {} }, { host: "a.*" }] } }
- try:
    spec:
      rules:
        - http:
            paths:
              - {}
              - { pathType: X, backend: { resource: { apiGroup: "", name: a/b } } }
              - { pathType: Exact, backend: { service: {} } }
              - { pathType: Prefix, path: "//a/./%2f/..", backend: { service: { name: A, port: { name: a, number: 1 } } } }
              - { pathType: ImplementationSpecific, path: a, backend: { service: { name: a, port: { number: 70000 } } } }
              - { pathType: ImplementationSpecific }
- patch: { spec: { tls: [{}], rules: [{ host: a }, {}, { host: "*.b" }, { host: c }, { host: d }] } }
- { patch: { status: { loadBalancer: { ingress: [{ ip: x, hostname: A }] } } }, part: status }
- { patch: { status: { loadBalancer: { ingress: [{ hostname: balancer.example }, { ip: 192.0.2.1 }] } } }, part: status }
- table: {}

- create: { apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: { name: a, annotations: { ingressclass.kubernetes.io/is-default-class: "true" } }, spec: { controller: a.b/c, parameters: { apiGroup: g, kind: K, name: p } } }
- table: {}
- try: { spec: { controller: c, parameters: { namespace: a, kind: null } } }
- try: { spec: { controller: null, parameters: { scope: Namespace } } }
- patch: { spec: { controller: a.b/d, parameters: { scope: World } } }
- patch: { spec: { parameters: null } }

- create: { apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: { name: a }, spec: { egress: [{ ports: [{ port: 1, endPort: 2 }] }] } }
- table: {}
- try: { spec: null }
- try: { spec: { policyTypes: [X], egress: [{ ports: [{ endPort: 1, protocol: X }, { port: a, endPort: 1 }, { port: 2, endPort: 0 }, { port: 0 }] }] } }
- try: { spec: { policyTypes: [a, b, c], ingress: [{ from: [{}, { ipBlock: {}, podSelector: { matchLabels: { "a b": c } } }] }] } }
- try: { spec: { egress: [{ to: [{ ipBlock: { cidr: 10.0.0.1/8, except: [10.0.0.0/8, 11.0.0.0/9, 10.1.0.0/16, x] } }] }] } }
- patch: { spec: { podSelector: { matchLabels: { a: b } } } }
- table: {}
