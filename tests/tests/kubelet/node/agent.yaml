name: $NODE
zone: zone-a
labels: [topology.kubernetes.io/region=north]
data-dir: $FOLDER/data/agent
pki-dir: $FOLDER/pki
masters: ["$MASTER"]
address: $ADDRESS
cri-socket: $FOLDER/containerd.sock
insecure-registries: ["127.0.0.1:5000", "127.0.0.1:5001", "127.0.0.1:5002"]
allowed-unsafe-sysctls: [net.core.somaxconn, kernel.msg*]
volume-plugin-dir: $FOLDER/data/volume-plugins
max-pods: 250
eviction-hard: memory.available<1Mi
image-gc-high-threshold: 100
