# Migrates the database. Wait for this Job before you apply deployment.yaml. See "Without Helm" in docs/kubernetes.md.
apiVersion: batch/v1
kind: Job
metadata:
  name: outbox-migrate
spec:
  ttlSecondsAfterFinished: 300 # deletes the Job so that the next upgrade can reuse its name
  template:
    spec:
      restartPolicy: Never
      containers:
        - name: migrate
          image: outbox
          args: [migrate, up, --check-config]
          env:
            - { name: OUTBOX_STORE__URL_FILE, value: /run/secrets/outbox/store-url }
          volumeMounts:
            - { name: config, mountPath: /etc/outbox }
            - { name: secrets, mountPath: /run/secrets/outbox }
      volumes:
        - { name: config, configMap: { name: outbox } }
        - { name: secrets, secret: { secretName: outbox } }
