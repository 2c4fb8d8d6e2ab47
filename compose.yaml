# Three nodes, each a broker and a controller. docs/operate/containers.md explains the addresses.
name: ottla

x-node: &node
  build: .
  init: true
  restart: unless-stopped
  stop_grace_period: 60s

x-cluster: &cluster
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@ottla-1:9093,2@ottla-2:9093,3@ottla-3:9093
  KAFKA_LISTENERS: INTERNAL://:9092,CONTROLLER://:9093,EXTERNAL://:9094
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT,EXTERNAL:PLAINTEXT
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
  # The containers have different host names, but lose power together.
  KAFKA_OTTLA_FLUSH: always

services:
  ottla-1:
    <<: *node
    environment:
      <<: *cluster
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://ottla-1:9092,EXTERNAL://127.0.0.1:9092
      OTTLA_SERVICES: all
    ports:
      - 127.0.0.1:9092:9094
      - 127.0.0.1:8080:8080 # console
      - 127.0.0.1:8081:8081 # schema registry
      - 127.0.0.1:8082:8082 # REST proxy
      - 127.0.0.1:8083:8083 # Connect
      - 127.0.0.1:8088:8088 # SQL
    volumes:
      - node-1:/var/lib/ottla

  ottla-2:
    <<: *node
    environment:
      <<: *cluster
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://ottla-2:9092,EXTERNAL://127.0.0.1:9192
    ports:
      - 127.0.0.1:9192:9094
    volumes:
      - node-2:/var/lib/ottla

  ottla-3:
    <<: *node
    environment:
      <<: *cluster
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://ottla-3:9092,EXTERNAL://127.0.0.1:9292
    ports:
      - 127.0.0.1:9292:9094
    volumes:
      - node-3:/var/lib/ottla

volumes:
  node-1:
  node-2:
  node-3:
