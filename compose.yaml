# Four independent peers on one machine, which share it with each other: `docker compose up --build`.
# docs/containers.md shows how to use them. `docker compose down --volumes` forgets the network.

x-peer: &peer
  image: econode
  entrypoint: ["/app/devnet/containers/peer.sh"]
  restart: unless-stopped
  read_only: true
  tmpfs:
    - /tmp
  cap_drop:
    - ALL
  security_opt:
    - no-new-privileges:true
    # These three let a peer make the sandbox in which it runs another's command.
    - seccomp=deploy/seccomp.json
    - systempaths=unconfined
    - apparmor=${APPARMOR_PROFILE:-unconfined}
  init: true
  stop_grace_period: 40s

x-environment: &environment
  ECONODE_FOUNDERS: containers=node1:4710,node2:4710,node3:4710,node4:4710
  # Inside the container the API must listen on more than loopback, or publishing its port leads
  # nowhere. Outside, `ports` keeps it on the host's loopback.
  ECONODE_API_ADDRESS: 0.0.0.0
  ECONODE_API_REMOTE: "true"

# Before release 0.6.0 all homes were in the volume `homes`. This moves one to its own, and ends.
x-upgrade: &upgrade
  image: econode
  entrypoint: [python, -m, devnet.containers.move_home]
  network_mode: none
  read_only: true
  cap_drop:
    - ALL

services:
  node1:
    <<: *peer
    hostname: node1
    environment:
      <<: *environment
      ECONODE_HOME: /data/node1
      ECONODE_NETWORK_ANNOUNCE: node1:4710
      ECONODE_API_PORT: "4711"
    ports: ["127.0.0.1:4711:4711"]
    volumes: ["node1:/data"]
    networks: {econode: {ipv4_address: 172.28.47.11}}
    depends_on: {upgrade1: {condition: service_completed_successfully}}

  node2:
    <<: *peer
    hostname: node2
    environment:
      <<: *environment
      ECONODE_HOME: /data/node2
      ECONODE_NETWORK_ANNOUNCE: node2:4710
      ECONODE_API_PORT: "4712"
    ports: ["127.0.0.1:4712:4712"]
    volumes: ["node2:/data"]
    networks: {econode: {ipv4_address: 172.28.47.12}}
    depends_on: {upgrade2: {condition: service_completed_successfully}}

  node3:
    <<: *peer
    hostname: node3
    environment:
      <<: *environment
      ECONODE_HOME: /data/node3
      ECONODE_NETWORK_ANNOUNCE: node3:4710
      ECONODE_API_PORT: "4713"
    ports: ["127.0.0.1:4713:4713"]
    volumes: ["node3:/data"]
    networks: {econode: {ipv4_address: 172.28.47.13}}
    depends_on: {upgrade3: {condition: service_completed_successfully}}

  node4:
    <<: *peer
    hostname: node4
    environment:
      <<: *environment
      ECONODE_HOME: /data/node4
      ECONODE_NETWORK_ANNOUNCE: node4:4710
      ECONODE_API_PORT: "4714"
    ports: ["127.0.0.1:4714:4714"]
    volumes: ["node4:/data"]
    networks: {econode: {ipv4_address: 172.28.47.14}}
    depends_on: {upgrade4: {condition: service_completed_successfully}}

  upgrade1:
    <<: *upgrade
    build: .
    command: [/homes/node1, /data/node1]
    volumes: ["homes:/homes", "node1:/data"]

  upgrade2:
    <<: *upgrade
    command: [/homes/node2, /data/node2]
    volumes: ["homes:/homes", "node2:/data"]

  upgrade3:
    <<: *upgrade
    command: [/homes/node3, /data/node3]
    volumes: ["homes:/homes", "node3:/data"]

  upgrade4:
    <<: *upgrade
    command: [/homes/node4, /data/node4]
    volumes: ["homes:/homes", "node4:/data"]

volumes:
  node1:
  node2:
  node3:
  node4:
  homes:

networks:
  econode:
    ipam:
      config:
        - subnet: 172.28.47.0/24 # the genesis of a network from `homes` names these addresses
