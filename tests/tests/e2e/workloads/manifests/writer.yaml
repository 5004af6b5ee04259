# Inserts rows without a break, and logs the number of each row whose commit the database has acknowledged.
apiVersion: v1
kind: Secret
metadata:
  name: postgres
stringData: {password: only-for-tests}
---
apiVersion: v1
kind: Pod
metadata:
  name: writer
  labels: {app: writer}
spec:
  nodeName: node-4
  # A restart would lose the log.
  restartPolicy: Never
  containers:
    - name: writer
      image: example.test/patroni:1
      env:
        - name: PGPASSWORD
          valueFrom: {secretKeyRef: {name: postgres, key: password}}
      command: [python3, -c]
      args:
        - |
          import itertools, time, psycopg2

          # No number is used twice, so a retry cannot hide a lost row.
          numbers = itertools.count()
          while True:
              try:
                  connection = psycopg2.connect(
                      "host=postgres user=postgres connect_timeout=3 tcp_user_timeout=3000 keepalives_idle=1 keepalives_interval=1")
                  connection.autocommit = True
                  cursor = connection.cursor()
                  cursor.execute("CREATE TABLE IF NOT EXISTS entries (id bigint PRIMARY KEY)")
                  for number in numbers:
                      cursor.execute("INSERT INTO entries VALUES (%s)", [number])
                      print(number, flush=True)
                      time.sleep(0.02)
              except psycopg2.Error as error:
                  print(repr(error), flush=True)
                  time.sleep(0.3)
