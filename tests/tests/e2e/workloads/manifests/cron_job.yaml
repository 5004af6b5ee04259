# Logs a line every minute.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: tick
spec:
  schedule: "* * * * *"
  timeZone: Europe/Athens
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      template:
        metadata:
          labels: {app: tick}
        spec:
          nodeName: node-4
          restartPolicy: OnFailure
          containers:
            - name: tick
              image: example.test/busybox:1
              command: [echo, tick]
