apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins:
  - name: EventRateLimit
    configuration: { apiVersion: eventratelimit.admission.k8s.io/v1alpha1, kind: Configuration, limits: [{ type: Namespace, qps: 1, burst: 2 }] }
  - name: PodNodeSelector
    configuration: { podNodeSelectorPluginConfig: { clusterDefaultNodeSelector: pool=a, parity: "pool=a,disk=ssd" } }
  - name: PodTolerationRestriction
    configuration: { apiVersion: podtolerationrestriction.admission.k8s.io/v1alpha1, kind: Configuration, default: [{ key: spot, operator: Exists }] }
