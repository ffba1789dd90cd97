# A trial setup with PostgreSQL, Apache Kafka and the relay. Run this in the repository root:
#   docker compose -f deploy/compose/compose.yaml up --build
# It has a single Kafka node and a hard-coded password, so do not use it in production.
# See docs/deploy.md.
x-relay: &relay
  image: outbox
  environment:
    OUTBOX_STORE__URL: postgres://outbox:outbox@postgres/outbox
  volumes:
    - ./outbox.toml:/etc/outbox/outbox.toml:ro
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

services:
  postgres:
    image: postgres:18
    environment:
      POSTGRES_USER: outbox
      POSTGRES_PASSWORD: outbox
      POSTGRES_DB: outbox
    volumes:
      - postgres:/var/lib/postgresql
    healthcheck:
      # Connect over TCP, because the server already listens on its Unix socket while the database is being created.
      test: ["CMD", "pg_isready", "--host=127.0.0.1", "--username=outbox", "--dbname=outbox"]
      interval: 2s
      retries: 30

  kafka:
    image: apache/kafka:4.3.1
    environment:
      KAFKA_NODE_ID: "1"
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@localhost:9093
      KAFKA_AUTO_CREATE_TOPICS_ENABLE: "false"
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: "1"
      KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: "1"
      KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: "1"
      KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: "0"
      KAFKA_LOG_DIRS: /var/lib/kafka/data
    volumes:
      - kafka:/var/lib/kafka/data
    healthcheck:
      test: ["CMD", "/opt/kafka/bin/kafka-broker-api-versions.sh", "--bootstrap-server", "localhost:9092"]
      interval: 5s
      timeout: 10s
      retries: 20

  migrate:
    <<: *relay
    build:
      context: ../..
      dockerfile: deploy/docker/Dockerfile
    command: ["migrate", "up"]
    healthcheck:
      disable: true
    depends_on:
      postgres:
        condition: service_healthy

  relay:
    <<: *relay
    restart: unless-stopped
    # This must exceed relay.shutdown_grace, so that the relay can settle or requeue its events in flight.
    stop_grace_period: 15s
    ports:
      - "127.0.0.1:9464:9464"
    depends_on:
      migrate:
        condition: service_completed_successfully
      kafka:
        condition: service_healthy

volumes:
  postgres:
  kafka:
