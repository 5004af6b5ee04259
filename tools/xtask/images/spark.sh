# Spark from PyPI. Its source archive contains the compiled jars.
python3 -m venv venv
venv/bin/pip download --quiet --disable-pip-version-check --no-cache-dir --no-deps pyspark==4.0.1
tar -xf pyspark-*.tar.gz
mkdir -p opt/spark/python
mv pyspark-*/deps/{bin,jars} opt/spark/
mv pyspark-*/lib opt/spark/python/
rm -rf venv pyspark-*
ln -sr usr/lib/jvm/default-java/bin/java usr/local/bin/

# Spark starts its pods with the argument `driver` or `executor`, and describes an executor in environment variables.
cat > usr/local/bin/spark-entrypoint <<'END'
#!/bin/bash
export SPARK_HOME=/opt/spark PATH=/opt/spark/bin:$PATH
if [ "$1" = driver ]; then
  exec spark-submit --deploy-mode client --conf "spark.driver.bindAddress=$SPARK_DRIVER_BIND_ADDRESS" "${@:2}"
elif [ "$1" = executor ]; then
  for name in "${!SPARK_JAVA_OPT_@}"; do options[${name##*_}]=${!name}; done
  exec java "${options[@]}" "-Xmx$SPARK_EXECUTOR_MEMORY" -cp "$SPARK_HOME/jars/*" \
    org.apache.spark.scheduler.cluster.k8s.KubernetesExecutorBackend \
    --app-id "$SPARK_APPLICATION_ID" --driver-url "$SPARK_DRIVER_URL" --resourceProfileId "$SPARK_RESOURCE_PROFILE_ID" \
    --executor-id "$SPARK_EXECUTOR_ID" --podName "$SPARK_EXECUTOR_POD_NAME" --hostname "$SPARK_EXECUTOR_POD_IP" \
    --cores "$SPARK_EXECUTOR_CORES"
fi
exec "$@"
END
chmod +x usr/local/bin/spark-entrypoint
