apiVersion: v1
kind: Pod
metadata:
  name: two-widgets
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - name: main
    image: busybox
    command: [sh, -c, "echo $WIDGETS; ls /dev/widget-*; cat /etc/widgets/manual; sleep 3600"]
    resources:
      limits: { example.trireme.io/widget: 2 }
