# A web server whose page costs CPU time, its autoscaler, and a client that is switched off.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
    spec:
      nodeName: node-4
      terminationGracePeriodSeconds: 1
      containers:
        - name: web
          image: example.test/busybox:1
          command: [sh, -c]
          args:
            - |
              mkdir /tmp/cgi-bin
              printf '#!/bin/sh\necho; seq 30000 | wc -l\n' > /tmp/cgi-bin/count
              chmod +x /tmp/cgi-bin/count
              exec httpd -f -p 8080 -h /tmp
          resources:
            requests: {cpu: 50m}
---
apiVersion: v1
kind: Service
metadata:
  name: web
spec:
  selector: {app: web}
  ports:
    - {port: 80, targetPort: 8080}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: web
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}
  minReplicas: 1
  maxReplicas: 2
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: 20}
  behavior:
    scaleDown: {stabilizationWindowSeconds: 15}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: load
spec:
  replicas: 0
  selector:
    matchLabels: {app: load}
  template:
    metadata:
      labels: {app: load}
    spec:
      nodeName: node-4
      terminationGracePeriodSeconds: 1
      containers:
        - name: load
          image: example.test/busybox:1
          command: [sh, -c, "while sleep 0.1; do wget -q -O /dev/null http://web/cgi-bin/count; done"]
          resources:
            requests: {cpu: 50m}
