# Values for the chart kube-prometheus-stack. docs/operations/alerts.md explains them.

# These are parts of masters and agents, and have no pods or ports of their own.
kubeScheduler: { enabled: false }
kubeControllerManager: { enabled: false }
kubeProxy: { enabled: false }
coreDns: { enabled: false }

# The masters are etcd, too. This keeps the chart's alerts and dashboard for etcd, and the monitor below gives them their data.
kubeEtcd:
  service: { enabled: false }
  serviceMonitor: { enabled: false }

prometheus:
  additionalServiceMonitors:
    - name: trireme-etcd
      namespaceSelector: { matchNames: [default] }
      selector: { matchLabels: { component: apiserver, provider: kubernetes } }
      endpoints:
        - port: https
          scheme: https
          bearerTokenFile: /var/run/secrets/kubernetes.io/serviceaccount/token
          tlsConfig: { caFile: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt, serverName: kubernetes }
          relabelings: [{ action: replace, targetLabel: job, replacement: trireme-etcd }]
          metricRelabelings: [{ action: keep, sourceLabels: [__name__], regex: "(etcd|process)_.*" }]
  prometheusSpec:
    # Also loads PrometheusRules that are not part of the release, such as Trireme's own alerts.
    ruleSelectorNilUsesHelmValues: false
