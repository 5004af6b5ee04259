apiVersion: example.com/v1
kind: CronTab
metadata:
  name: hello
spec:
  schedule: "* * * * *"
  image: busybox
  command: [echo, hello]
