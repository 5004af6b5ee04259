# A Job runs spark-submit, which creates the driver's pod. The driver creates the pods of the executors.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: spark
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: spark
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: edit}
subjects:
  - {kind: ServiceAccount, name: spark}
---
apiVersion: v1
kind: Secret
metadata:
  name: program
stringData:
  sums.py: |
    import operator, socket
    from pyspark import SparkContext

    with SparkContext() as spark:
        numbers = spark.range(100000, numSlices=10)
        # The tasks of a barrier stage run at the same time, so each needs its own executor.
        for name in numbers.barrier().mapPartitions(lambda _: [socket.gethostname()]).collect():
            print("executor:", name)
        # The executors fetch the partial sums from each other.
        print("sums:", sorted(numbers.keyBy(lambda number: number % 2).reduceByKey(operator.add).collect()))
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: settings
data:
  spark.conf: |
    spark.executor.instances 10
    spark.scheduler.minRegisteredResourcesRatio 1
    spark.kubernetes.namespace spark
    spark.kubernetes.container.image example.test/spark:1
    spark.kubernetes.authenticate.driver.serviceAccountName spark
    spark.kubernetes.driver.pod.name driver
    spark.kubernetes.driver.label.app driver
    spark.kubernetes.driver.secrets.program /program
    # Twelve Java programs must fit on one small machine.
    spark.kubernetes.driver.request.cores 100m
    spark.kubernetes.executor.request.cores 50m
    spark.driver.memory 512m
    spark.executor.memory 512m
    spark.executor.memoryOverhead 128m
    spark.driver.extraJavaOptions -XX:TieredStopAtLevel=1 -XX:+UseSerialGC
    spark.executor.extraJavaOptions -XX:TieredStopAtLevel=1 -XX:+UseSerialGC
    spark.ui.enabled false
---
apiVersion: batch/v1
kind: Job
metadata:
  name: submit
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: {app: submit}
    spec:
      serviceAccountName: spark
      restartPolicy: Never
      containers:
        - name: submit
          image: example.test/spark:1
          args:
            - spark-submit
            - --master=k8s://https://kubernetes.default.svc
            - --deploy-mode=cluster
            - --name=sums
            - --properties-file=/settings/spark.conf
            - local:///program/sums.py
          volumeMounts:
            - {name: settings, mountPath: /settings}
      volumes:
        - name: settings
          configMap: {name: settings}
