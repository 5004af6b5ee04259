apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata:
  name: widgets.trireme.io
spec:
  selectors:
  - cel: { expression: device.driver == "widgets.trireme.io" }
