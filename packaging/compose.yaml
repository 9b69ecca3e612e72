# Three nodes on one machine, for development. After `make dist`:
#
#   docker compose -f packaging/compose.yaml up --build --wait
#
# Clients on this machine use 127.0.0.1:9092, and other containers of the project use stela-1:29092.
# There is no TLS and no login, so the ports are published on loopback only.
name: stela

x-node: &node
  build:
    context: ../dist
    dockerfile: ../packaging/Containerfile
  # Docker cannot exempt an exit status. A fenced node exits again before it opens a port or locks its data.
  restart: on-failure
  stop_grace_period: 1m
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  environment:
    STELA_PEERS: 1=stela-1:33145,2=stela-2:33145,3=stela-3:33145
    STELA_INSECURE: "true"

services:
  stela-1:
    <<: *node
    command:
      - serve
      - --node=1
      - --kafka=host://0.0.0.0:9092,127.0.0.1:9092
      - --kafka=containers://0.0.0.0:29092,stela-1:29092
      - --http=0.0.0.0:9644
      - --raft=0.0.0.0:33145
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:9644:9644"]
    volumes: ["data-1:/var/lib/stela"]

  stela-2:
    <<: *node
    command:
      - serve
      - --node=2
      - --kafka=host://0.0.0.0:9092,127.0.0.1:9093
      - --kafka=containers://0.0.0.0:29092,stela-2:29092
      - --http=0.0.0.0:9644
      - --raft=0.0.0.0:33145
    ports: ["127.0.0.1:9093:9092", "127.0.0.1:9645:9644"]
    volumes: ["data-2:/var/lib/stela"]

  stela-3:
    <<: *node
    command:
      - serve
      - --node=3
      - --kafka=host://0.0.0.0:9092,127.0.0.1:9094
      - --kafka=containers://0.0.0.0:29092,stela-3:29092
      - --http=0.0.0.0:9644
      - --raft=0.0.0.0:33145
    ports: ["127.0.0.1:9094:9092", "127.0.0.1:9646:9644"]
    volumes: ["data-3:/var/lib/stela"]

volumes:
  data-1:
  data-2:
  data-3:
