# What happens to the quick start's web servers when a zone loses its power for half a minute?
duration: 100s
zones:
  - {name: zone-a, masters: 1, nodes: 3, capacity: {cpu: 4, memory: 16Gi}}
  - {name: zone-b, masters: 1, nodes: 3, capacity: {cpu: 4, memory: 16Gi}}
  - {name: zone-c, masters: 1, nodes: 3, capacity: {cpu: 4, memory: 16Gi}}
manifests: [../../docs/getting-started/demo.yaml]
containerStartTime: 2s
faults:
  - {at: 10s, for: 30s, fault: power-off, zone: zone-b}
