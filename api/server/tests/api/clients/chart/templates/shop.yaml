apiVersion: example.com/v1
kind: Banner
metadata: {name: shop}
spec:
  replicas: {{ .Values.replicas }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: shop}
spec:
  replicas: {{ .Values.replicas }}
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop}}
    spec: {containers: [{name: web, image: busybox, ports: [{containerPort: 80}]}]}
---
apiVersion: v1
kind: Service
metadata: {name: shop}
spec: {selector: {app: shop}, ports: [{port: 80}]}
{{- if and (gt (int .Values.replicas) 1) (.Capabilities.APIVersions.Has "policy/v1/PodDisruptionBudget") }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: shop}
spec: {maxUnavailable: 1, selector: {matchLabels: {app: shop}}}
{{- end }}
