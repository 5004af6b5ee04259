apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata:
  name: green-widget
spec:
  spec:
    devices:
      requests:
      - name: widget
        exactly:
          deviceClassName: widgets.trireme.io
          selectors:
          - cel: { expression: 'device.attributes["widgets.trireme.io"].color == "green"' }
---
apiVersion: v1
kind: Pod
metadata:
  name: green
spec:
  terminationGracePeriodSeconds: 1
  resourceClaims:
  - { name: widget, resourceClaimTemplateName: green-widget }
  containers:
  - name: main
    image: busybox
    command: [sh, -c, "env | grep WIDGET; ls /dev/widget-*; sleep 3600"]
    resources:
      claims:
      - name: widget
