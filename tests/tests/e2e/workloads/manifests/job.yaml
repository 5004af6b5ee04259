# Each pod logs its index and its host name.
apiVersion: batch/v1
kind: Job
metadata:
  name: count
spec:
  completionMode: Indexed
  completions: 100
  parallelism: 10
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      containers:
        - name: count
          image: example.test/busybox:1
          command: [sh, -c, 'printf "%02d on %s\n" $JOB_COMPLETION_INDEX $HOSTNAME']
