# Three nodes behind HAProxy, with Prometheus and Grafana: docker compose -f packaging/compose/cluster.yaml up --wait
# It has neither TLS nor keys, so it publishes its ports only on 127.0.0.1.
name: stator-cluster

x-node: &node
  image: localhost/stator
  command: serve
  restart: on-failure
  # A node hands over its leaderships before it stops.
  stop_grace_period: 30s

x-settings: &settings
  STATOR_DATA_DIR: /var/lib/stator
  STATOR_BACKUP_STORE: /var/backups/stator
  STATOR_LISTEN: 0.0.0.0:7400
  STATOR_INITIAL_NODES: node1:7400,node2:7400,node3:7400
  # By default, each node would take a quarter of the machine.
  STATOR_MEMORY: 512MiB
  STATOR_INSECURE: "true"
  STATOR_INSECURE_CONSOLE: "true"

services:
  node1:
    <<: *node
    environment: { <<: *settings, STATOR_ADVERTISE: "node1:7400" }
    ports: ["127.0.0.1:7401:7401"]
    volumes: ["node1:/var/lib/stator", "backups:/var/backups/stator"]

  node2:
    <<: *node
    environment: { <<: *settings, STATOR_ADVERTISE: "node2:7400" }
    ports: ["127.0.0.1:7411:7401"]
    volumes: ["node2:/var/lib/stator", "backups:/var/backups/stator"]

  node3:
    <<: *node
    environment: { <<: *settings, STATOR_ADVERTISE: "node3:7400" }
    ports: ["127.0.0.1:7421:7401"]
    volumes: ["node3:/var/lib/stator", "backups:/var/backups/stator"]

  haproxy:
    image: docker.io/library/haproxy:3.2
    depends_on:
      node1: { condition: service_healthy }
      node2: { condition: service_healthy }
      node3: { condition: service_healthy }
    ports: ["127.0.0.1:8000:8000"]
    volumes: ["./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro"]

  prometheus:
    image: docker.io/prom/prometheus:v3.5.0
    ports: ["127.0.0.1:9090:9090"]
    volumes: ["../monitoring:/etc/prometheus:ro", "prometheus:/prometheus"]

  grafana:
    image: docker.io/grafana/grafana:12.1.0
    environment:
      # Everybody can view the dashboard, and nobody can log in with the default password.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_BASIC_ENABLED: "false"
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/stator/dashboard.json
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ./grafana/datasource.yaml:/etc/grafana/provisioning/datasources/stator.yaml:ro
      - ./grafana/dashboards.yaml:/etc/grafana/provisioning/dashboards/stator.yaml:ro
      - ../monitoring/dashboard.json:/etc/stator/dashboard.json:ro

volumes:
  node1:
  node2:
  node3:
  backups:
  prometheus:
