# Names, DNS and ports: pkg/kubelet/network/dns/dns.go, and the hosts file in pkg/kubelet/kubelet_pods.go. The node's own
# resolv.conf has the server 192.0.2.53 and the domain corp.test.

hostname-default:
  run: &names hostname; cat /etc/hostname /etc/hosts; echo $HOSTNAME
hostname-given:
  run: *names
  pod: { hostname: web }
hostname-with-subdomain:
  run: hostname; hostname -f; tail -n 1 /etc/hosts
  pod: { hostname: web, subdomain: shop }
hostname-as-fqdn:
  run: &short-names hostname; cat /etc/hostname; tail -n 1 /etc/hosts; echo $HOSTNAME
  pod: { subdomain: shop, setHostnameAsFQDN: true }
hostname-as-fqdn-without-subdomain:
  run: *short-names
  pod: { setHostnameAsFQDN: true }
hostname-as-fqdn-too-long:
  pod: { hostname: a-rather-long-name-for-a-host, subdomain: shop, setHostnameAsFQDN: true }
  mentions: [FQDN, too long]
hostname-override:
  run: *short-names
  pod: { hostname: web, subdomain: shop, hostnameOverride: www.example.test }
hostname-in-host-network:
  run: *names
  pod: { hostNetwork: true, hostname: web }
host-aliases:
  run: cat /etc/hosts
  pod: { hostAliases: &aliases [{ ip: 192.0.2.9, hostnames: [db, db.test] }, { ip: "2001:db8::1", hostnames: [six] }, { ip: 192.0.2.10 }] }
host-aliases-in-host-network:
  run: cat /etc/hosts
  pod: { hostNetwork: true, hostAliases: *aliases }
dns-cluster-first:
  run: &resolver sort /etc/resolv.conf
dns-default:
  run: *resolver
  pod: { dnsPolicy: Default }
dns-in-host-network:
  run: *resolver
  pod: { hostNetwork: true }
dns-cluster-first-in-host-network:
  run: *resolver
  pod: { hostNetwork: true, dnsPolicy: ClusterFirstWithHostNet }
dns-none:
  run: *resolver
  pod: { dnsPolicy: None, dnsConfig: { nameservers: [192.0.2.7] } }
dns-config-is-merged:
  # The order of the options is not defined.
  run: grep -v options /etc/resolv.conf; grep options /etc/resolv.conf | xargs -n 1 | sort
  pod:
    dnsConfig:
      nameservers: [192.0.2.7, 10.96.0.10]
      searches: [shop.test, cluster.local, dotted.test., "."]
      options: [{ name: ndots, value: "2" }, { name: edns0 }, { name: attempts, value: "" }]
dns-too-many-servers:
  run: grep nameserver /etc/resolv.conf
  pod: { dnsConfig: { nameservers: [192.0.2.7, 192.0.2.8, 192.0.2.9] } }
dns-too-many-domains:
  run: grep search /etc/resolv.conf
  pod: { dnsConfig: { searches: [a1, a2, a3, a4, a5, a6, a7, a8, a9, b1, b2, b3, b4, b5, b6, b7, b8, b9, c1, c2, c3, c4, c5, c6, c7, c8, c9, d1, d2, d3] } }
network-interfaces:
  run: ip -o -4 addr | awk '{ print $2, $4 }' | cut -d / -f 1; ip route | grep -c default; can ping -c 1 127.0.0.1
network-is-shared-in-the-pod:
  run: until wget -qO- 127.0.0.1:8080 2> /dev/null; do sleep 0.2; done; echo
  pod: { initContainers: [{ name: server, restartPolicy: Always, run: exec serve }] }
  show: [logs]
network-of-the-node:
  run: ip -o -4 addr show lan | awk 'NR == 1 { print $4 }'
  pod: { hostNetwork: true }
  show: [logs, status.podIP, status.podIPs]
host-port:
  needs: [nftables]
  run: exec serve
  container: { ports: [{ containerPort: 8080, hostPort: 8201, protocol: TCP }] }
  steps: [{ until: running }, { node: "until curl -s --noproxy '*' -m 2 $ADDRESS:8201; do sleep 0.3; done" }]
host-port-on-one-address:
  needs: [nftables]
  prepare: ip addr add 192.0.2.3/32 dev lan
  run: exec serve
  container: { ports: [{ containerPort: 8080, hostPort: 8202, hostIP: 192.0.2.3 }] }
  steps:
    - until: running
    - node: until curl -s --noproxy '*' -m 2 192.0.2.3:8202; do sleep 0.3; done
    - node: curl -s --noproxy '*' -m 2 $ADDRESS:8202
host-port-udp-is-not-tcp:
  needs: [nftables]
  run: exec serve
  container: { ports: [{ containerPort: 8080, hostPort: 8203, protocol: UDP }] }
  steps: [{ until: running }, { sleep: 1 }, { node: "curl -s --noproxy '*' -m 2 $ADDRESS:8203" }]
host-port-taken:
  needs: [nftables]
  run: exec pause
  container: { ports: [{ containerPort: 8080, hostPort: 8204 }] }
  steps:
    - until: running
    - apply: { kind: Pod, metadata: { name: second }, spec: { nodeName: $NODE, containers: [{ name: main, image: $BASE, ports: [{ containerPort: 80, hostPort: 8204 }] }] } }
    - node: until kubectl get pod second -o 'jsonpath={.status.reason} {.status.message}' | grep '[a-z]'; do sleep 0.5; done
  show: []
bandwidth:
  needs: [traffic-shaping]
  metadata: { annotations: { kubernetes.io/ingress-bandwidth: 8M } }
  run: exec pause
  steps:
    - until: running
    # The interfaces of other pods can interrupt the kernel's answer.
    - node: until tc qdisc show dev $(ip -o route get $POD_IP | sed 's/.* dev \([^ ]*\).*/\1/') 2> /dev/null | grep -o 'rate [^ ]*'; do sleep 0.3; done
bandwidth-unreasonable:
  metadata: { annotations: { kubernetes.io/egress-bandwidth: "10" } }
  mentions: [bandwidth]
port-forward:
  run: mkdir /www; echo page > /www/index.html; exec httpd -f -p 127.0.0.1:8080 -h /www
  steps:
    - until: running
    - node: |
        command kubectl --namespace $CASE port-forward app 8205:8080 > /dev/null 2>&1 &
        until curl -s --noproxy '*' 127.0.0.1:8205; do sleep 0.3; kill -0 $! || break; done
        kill $!
