# Runs one relay for a source on MySQL, MariaDB or PostgreSQL, with a SQLite store on a persistent volume. See docs/sources.md#kubernetes.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: outbox
spec:
  replicas: 1 # each replica would get a store of its own, and only one store can read a source
  serviceName: outbox
  selector:
    matchLabels: { app: outbox }
  template:
    metadata:
      labels: { app: outbox }
    spec:
      terminationGracePeriodSeconds: 20 # must exceed relay.shutdown_grace
      securityContext: { fsGroup: 10001 } # lets the relay's user write to the volume
      initContainers:
        - name: migrate
          image: outbox
          args: [migrate, up, --check-config]
          env: # without the source, because one broken tenant would keep the pod from starting
            - { name: OUTBOX_STORE__URL, value: "sqlite:///var/lib/outbox/outbox.db" }
          volumeMounts:
            - { name: config, mountPath: /etc/outbox }
            - { name: secrets, mountPath: /run/secrets/outbox }
            - { name: store, mountPath: /var/lib/outbox }
      containers:
        - name: outbox
          image: outbox
          env:
            - { name: OUTBOX_SOURCE__URL_FILE, value: /run/secrets/outbox/source-url }
            - { name: OUTBOX_STORE__URL, value: "sqlite:///var/lib/outbox/outbox.db" }
          ports:
            - { name: http, containerPort: 9464 }
          livenessProbe:
            httpGet: { path: /livez, port: http }
          volumeMounts:
            - { name: config, mountPath: /etc/outbox }
            - { name: secrets, mountPath: /run/secrets/outbox }
            - { name: store, mountPath: /var/lib/outbox }
      volumes:
        - { name: config, configMap: { name: outbox } } # contains the key outbox.toml
        - { name: secrets, secret: { secretName: outbox } } # contains the key source-url
  volumeClaimTemplates:
    - metadata:
        name: store
      spec:
        accessModes: [ReadWriteOnce] # use block storage, because SQLite does not work on a network file system
        resources:
          requests: { storage: 10Gi }
