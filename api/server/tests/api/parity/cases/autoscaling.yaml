# Autoscalers in both versions, and disruption budgets.
- create:
    apiVersion: autoscaling/v2
    kind: HorizontalPodAutoscaler
    metadata: { name: a }
    spec: { scaleTargetRef: &target { apiVersion: apps/v1, kind: Deployment, name: web }, maxReplicas: 5 }
- try: { spec: null }
- try: { spec: { minReplicas: 0, maxReplicas: -1, scaleTargetRef: { apiVersion: a/b/c, kind: "..", name: a/b } } }
- try: { spec: { scaleTargetRef: { apiVersion: v1, kind: ReplicationController }, behavior: {} } }
- try: { spec: { behavior: { scaleUp: { stabilizationWindowSeconds: -1, selectPolicy: x, tolerance: "-1" }, scaleDown: { stabilizationWindowSeconds: 3601, policies: [{}, { periodSeconds: 1801 }] } } } }
- try: { spec: { metrics: [{}, { type: Pods }, { type: Pods, pods: {}, object: {} }] } }
- try: { spec: { metrics: [{ type: Pods, pods: {} }, { type: External, external: {} }, { type: Resource, resource: {} }, { type: ContainerResource, containerResource: {} }] } }
- try: { spec: { metrics: [{ type: External, external: { metric: { name: a/b }, target: { type: x, value: "0", averageValue: "-1" } } }] } }
- try: { spec: { metrics: [{ type: ContainerResource, containerResource: { name: fun, container: A, target: { type: Value, averageUtilization: 0, averageValue: "1" } } }] } }
- table: {}
- { get: {}, version: autoscaling/v1 }
- patch:
    spec:
      behavior: { scaleUp: { tolerance: "0.05" } }
      metrics:
        - { type: Object, object: { describedObject: *target, metric: &metric { name: hits, selector: { matchLabels: { a: b } } }, target: { type: AverageValue, averageValue: "3" } } }
        - { type: External, external: { metric: *metric, target: { type: Value, value: 1k } } }
        - { type: Object, object: { describedObject: *target, metric: *metric, target: { type: Value, value: "3" } } }
        - { type: Pods, pods: { metric: *metric, target: { type: AverageValue, averageValue: 500m } } }
        - { type: ContainerResource, containerResource: { name: cpu, container: c, target: { type: Utilization, averageUtilization: 5 } } }
        - { type: Resource, resource: { name: memory, target: { type: AverageValue, averageValue: 1Gi } } }
        - { type: Resource, resource: { name: cpu, target: { type: Utilization, averageUtilization: 50 } } }
- part: status
  patch:
    status:
      currentReplicas: 2
      conditions: [{ type: AbleToScale, status: "True", reason: Ready }]
      currentMetrics:
        - { type: Object, object: { describedObject: *target, metric: *metric, current: { value: "4", averageValue: "2" } } }
        - { type: External, external: { metric: *metric, current: { value: "7" } } }
        - { type: Resource, resource: { name: cpu, current: { averageUtilization: 12, averageValue: 10m } } }
- { patch: { status: { currentReplicas: -1, desiredReplicas: -1 } }, part: status }
- table: {}
- { table: {}, version: autoscaling/v1 }
- { list: {}, version: autoscaling/v1 }
- { put: { spec: { maxReplicas: 6 } }, version: autoscaling/v1 }
- get: {}
- delete: {}
- create: { apiVersion: autoscaling/v1, kind: HorizontalPodAutoscaler, metadata: { name: b }, spec: { scaleTargetRef: *target, maxReplicas: 5, targetCPUUtilizationPercentage: 60 } }
- try: { spec: { targetCPUUtilizationPercentage: null } }
- try: { spec: { targetCPUUtilizationPercentage: 0 } }
- try: { metadata: { annotations: { autoscaling.alpha.kubernetes.io/metrics: "[1]", autoscaling.alpha.kubernetes.io/behavior: "{" } } }
- try: { metadata: { annotations: { autoscaling.alpha.kubernetes.io/metrics: '[{"type":"Pods"}]' } } }
- { patch: { status: { currentCPUUtilizationPercentage: 9 } }, part: status }
- { get: {}, version: autoscaling/v2, ignore: [status.currentMetrics], because: a status that v1 has written gets an averageValue of 0 one update earlier }
- table: {}

- create: { apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: { name: Any_Name }, spec: { minAvailable: 1, selector: {} }, status: { expectedPods: 3 } }
- try: { spec: null }
- try: { spec: { maxUnavailable: 1 } }
  wording: the message prints a Go struct
- try: { spec: { minAvailable: -1, unhealthyPodEvictionPolicy: x, selector: { matchLabels: { a: "b c" } } } }
- try: { spec: { minAvailable: 101% } }
- try: { spec: { minAvailable: half } }
- table: {}
- patch: { spec: { minAvailable: null, maxUnavailable: 10% } }
- { patch: { status: { disruptionsAllowed: -1, currentHealthy: -1, desiredHealthy: -1, expectedPods: -1 } }, part: status }
- { patch: { status: { disruptionsAllowed: 2, disruptedPods: { a: "2020-01-01T00:00:00Z" } } }, part: status }
- table: {}
