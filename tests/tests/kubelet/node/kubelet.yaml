apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix://$FOLDER/containerd.sock
tlsCertFile: pki/node.crt
tlsPrivateKeyFile: pki/node.key
authentication: { x509: { clientCAFile: pki/ca.crt } }
clusterDNS: [10.96.0.10]
clusterDomain: cluster.local
allowedUnsafeSysctls: [net.core.somaxconn, kernel.msg*]
maxPods: 250

# It shares the machine.
cgroupDriver: cgroupfs
cgroupRoot: /$NODE
enforceNodeAllocatable: []
failSwapOn: false
evictionHard: { memory.available: 1Mi }
imageGCHighThresholdPercent: 100
makeIPTablesUtilChains: false
volumePluginDir: $FOLDER/data/volume-plugins

# Many pods start at once, and no case waits a minute for a changed volume.
eventRecordQPS: 1000
eventBurst: 1000
kubeAPIQPS: 1000
kubeAPIBurst: 1000
registryPullQPS: 0
serializeImagePulls: false
syncFrequency: 5s

featureGates:
  # Lets it run where it may not lower its OOM score.
  KubeletInUserNamespace: true
  # On by default in Kubernetes 1.36.
  ContainerRestartRules: true
  EnvFiles: true
  HostnameOverride: true
  ImageVolume: true
  KubeletEnsureSecretPulledImages: true
