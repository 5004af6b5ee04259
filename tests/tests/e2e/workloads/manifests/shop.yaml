# A web shop in three services: a frontend (Flask), a catalog (gRPC) and the carts (Redis).
apiVersion: v1
kind: ConfigMap
metadata:
  name: code
data:
  frontend.py: |
    import os, flask, grpc, redis

    app = flask.Flask(__name__)
    carts = redis.Redis(os.environ["CARTS_HOST"], socket_timeout=5)
    price = grpc.insecure_channel(os.environ["CATALOG_ADDRESS"]).unary_unary("/shop.Catalog/Price")

    @app.get("/healthz")
    def health():
        return "ok"

    @app.put("/carts/<customer>/<product>")
    def put(customer, product):
        carts.hset(customer, product, flask.request.form["count"])
        return "saved"

    @app.get("/carts/<customer>")
    def total(customer):
        return {"total": sum(int(price(product, timeout=5)) * int(count) for product, count in carts.hgetall(customer).items())}
  catalog.py: |
    import concurrent.futures, grpc

    PRICES = {b"oar": b"40", b"sail": b"300"}
    SERVING = b"\x08\x01"

    def service(name, method, answer):
        handler = grpc.unary_unary_rpc_method_handler(lambda request, _: answer(request))
        return grpc.method_handlers_generic_handler(name, {method: handler})

    services = [service("shop.Catalog", "Price", PRICES.get), service("grpc.health.v1.Health", "Check", lambda _: SERVING)]
    server = grpc.server(concurrent.futures.ThreadPoolExecutor(), services)
    server.add_insecure_port("0.0.0.0:3550")
    server.start()
    server.wait_for_termination()
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: frontend
spec:
  replicas: 2
  selector:
    matchLabels: {app: frontend}
  template:
    metadata:
      labels: {app: frontend}
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 5
      securityContext: {runAsNonRoot: true, runAsUser: 1000, runAsGroup: 1000, fsGroup: 1000}
      containers:
        - name: frontend
          image: example.test/python:1
          command: [gunicorn, --chdir=/code, "--bind=:8080", --threads=4, "frontend:app"]
          env:
            - {name: CARTS_HOST, value: carts-0.carts}
            - {name: CATALOG_ADDRESS, value: "catalog:3550"}
          ports:
            - {name: http, containerPort: 8080}
          readinessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 2
          volumeMounts:
            - {name: code, mountPath: /code}
            - {name: tmp, mountPath: /tmp}
          resources:
            requests: {cpu: 100m, memory: 64Mi}
            limits: {cpu: 500m, memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
      initContainers:
        - name: wait-for-catalog
          image: example.test/busybox:1
          command: [sh, -c, "until nc -w 2 catalog 3550 -e true; do sleep 1; done"]
      volumes:
        - name: code
          configMap: {name: code}
        - name: tmp
          emptyDir: {medium: Memory, sizeLimit: 16Mi}
---
apiVersion: v1
kind: Service
metadata:
  name: frontend
spec:
  type: LoadBalancer
  selector: {app: frontend}
  ports:
    - {port: 80, targetPort: http}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: catalog
spec:
  selector:
    matchLabels: {app: catalog}
  template:
    metadata:
      labels: {app: catalog}
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 5
      securityContext: {runAsNonRoot: true, runAsUser: 1000, runAsGroup: 1000, fsGroup: 1000}
      containers:
        - name: catalog
          image: example.test/python:1
          args: [/code/catalog.py]
          startupProbe:
            grpc: {port: 3550}
            periodSeconds: 2
            failureThreshold: 100
          livenessProbe:
            grpc: {port: 3550}
          volumeMounts:
            - {name: code, mountPath: /code}
          resources:
            requests: {cpu: 100m, memory: 64Mi}
            limits: {cpu: 500m, memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
      volumes:
        - name: code
          configMap: {name: code}
---
apiVersion: v1
kind: Service
metadata:
  name: catalog
spec:
  selector: {app: catalog}
  ports:
    - {name: grpc, port: 3550}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: carts
spec:
  serviceName: carts
  selector:
    matchLabels: {app: carts}
  template:
    metadata:
      labels: {app: carts}
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 5
      securityContext: {runAsNonRoot: true, runAsUser: 1000, runAsGroup: 1000, fsGroup: 1000}
      containers:
        - name: redis
          image: example.test/redis:1
          args: [--protected-mode, "no", --appendonly, "yes"]
          readinessProbe:
            tcpSocket: {port: 6379}
            periodSeconds: 2
          volumeMounts:
            - {name: data, mountPath: /data}
          resources:
            requests: {cpu: 100m, memory: 64Mi}
            limits: {cpu: 500m, memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 1Gi}
---
apiVersion: v1
kind: Service
metadata:
  name: carts
spec:
  clusterIP: None
  selector: {app: carts}
  ports:
    - {name: redis, port: 6379}
