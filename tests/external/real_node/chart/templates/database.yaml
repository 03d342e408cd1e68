apiVersion: v1
kind: Secret
metadata:
  name: database
data:
  password: {{ dig "data" "password" (randAlphaNum 24 | b64enc) (lookup "v1" "Secret" .Release.Namespace "database") }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 1Gi}}
---
apiVersion: v1
kind: Service
metadata:
  name: database
spec:
  selector: {app: database}
  ports: [{port: 5432}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: database
spec:
  serviceName: database
  selector:
    matchLabels: {app: database}
  template:
    metadata:
      labels: {app: database}
    spec:
      terminationGracePeriodSeconds: 5
      containers:
      - name: postgres
        image: {{ .Values.databaseImage | quote }}
        command:
        - sh
        - -ec
        # Like PostgreSQL's own image, it takes the password only when the volume is empty.
        - |
          if [ ! -e /data/pg/PG_VERSION ]; then
            initdb --pgdata /data/pg --pwfile /login/password --auth password --no-sync --no-locale
            echo 'host all all all password' >> /data/pg/pg_hba.conf
          fi
          exec postgres -D /data/pg -c listen_addresses='*' -c unix_socket_directories= -c fsync=off
        securityContext: {{- include "app.restricted" . | nindent 10 }}
        resources: {requests: {cpu: 200m}}
        readinessProbe: {tcpSocket: {port: 5432}, periodSeconds: 2, timeoutSeconds: 20}
        volumeMounts: [{name: data, mountPath: /data}, {name: login, mountPath: /login}]
      volumes:
      - {name: data, persistentVolumeClaim: {claimName: data}}
      - {name: login, secret: {secretName: database}}
