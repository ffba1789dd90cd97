# Runs two relays. Apply migration.yaml first. See "Without Helm" in docs/kubernetes.md.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: outbox
spec:
  replicas: 2
  selector:
    matchLabels: { app: outbox }
  template:
    metadata:
      labels: { app: outbox }
    spec:
      terminationGracePeriodSeconds: 20 # must exceed relay.shutdown_grace
      containers:
        - name: outbox
          image: outbox
          env:
            - { name: OUTBOX_STORE__URL_FILE, value: /run/secrets/outbox/store-url }
          ports:
            - { name: http, containerPort: 9464 }
          livenessProbe:
            httpGet: { path: /livez, port: http }
          volumeMounts:
            - { name: config, mountPath: /etc/outbox }
            - { name: secrets, mountPath: /run/secrets/outbox }
      volumes:
        - { name: config, configMap: { name: outbox } } # contains the key outbox.toml
        - { name: secrets, secret: { secretName: outbox } } # contains the key store-url
