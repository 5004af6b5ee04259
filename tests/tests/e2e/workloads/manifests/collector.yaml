# Follows the log files of the pods `talker-*` on its node. Like real collectors, it takes the pod's name from the file's name.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: collector
spec:
  selector:
    matchLabels: {app: collector}
  template:
    metadata:
      labels: {app: collector}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: collector
          image: example.test/busybox:1
          command: [sh, -c]
          args:
            - |
              cd /var/log/containers
              while sleep 1; do
                for file in talker-*_logging_talker-*.log; do
                  [ -e "$file" ] && [ ! -e "/tmp/$file" ] || continue
                  touch "/tmp/$file"
                  tail -n +1 -F "$file" | while read -r time line; do echo "$NODE: ${file%%_*} $line"; done &
                done
              done
          env:
            - name: NODE
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
          volumeMounts:
            - {name: logs, mountPath: /var/log, readOnly: true}
      volumes:
        - name: logs
          hostPath: {path: /var/log}
