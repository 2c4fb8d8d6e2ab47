# Three nodes, each a broker and a controller. docs/how-to/containers.md explains the addresses.
name: ottla

x-node: &node
  build: .
  init: true
  restart: unless-stopped
  stop_grace_period: 60s
  configs:
    - source: cluster
      target: /etc/ottla/cluster.properties

services:
  ottla-1:
    <<: *node
    command: >-
      start --config /etc/ottla/cluster.properties --data data -c node.id=1
      -c advertised.listeners=INTERNAL://ottla-1:9092,EXTERNAL://127.0.0.1:9092
      --services all -c ottla.connect.allowed.directories=connect
    ports:
      - 127.0.0.1:9092:9094
      - 127.0.0.1:8080:8080 # console
      - 127.0.0.1:8081:8081 # schema registry
      - 127.0.0.1:8083:8083 # Connect
      - 127.0.0.1:8088:8088 # SQL
    volumes:
      - node-1:/var/lib/ottla

  ottla-2:
    <<: *node
    command: >-
      start --config /etc/ottla/cluster.properties --data data -c node.id=2
      -c advertised.listeners=INTERNAL://ottla-2:9092,EXTERNAL://127.0.0.1:9192
      --services none
    ports:
      - 127.0.0.1:9192:9094
    volumes:
      - node-2:/var/lib/ottla

  ottla-3:
    <<: *node
    command: >-
      start --config /etc/ottla/cluster.properties --data data -c node.id=3
      -c advertised.listeners=INTERNAL://ottla-3:9092,EXTERNAL://127.0.0.1:9292
      --services none
    ports:
      - 127.0.0.1:9292:9094
    volumes:
      - node-3:/var/lib/ottla

configs:
  cluster:
    content: |
      controller.quorum.voters=1@ottla-1:9093,2@ottla-2:9093,3@ottla-3:9093
      listeners=INTERNAL://0.0.0.0:9092,CONTROLLER://0.0.0.0:9093,EXTERNAL://0.0.0.0:9094
      listener.security.protocol.map=INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT,EXTERNAL:PLAINTEXT
      controller.listener.names=CONTROLLER
      inter.broker.listener.name=INTERNAL
      # The containers have different host names, but lose power together.
      ottla.flush=always

volumes:
  node-1:
  node-2:
  node-3:
