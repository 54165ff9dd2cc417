# A network of four nodes on one machine: `docker compose up --build`, then for example
#   docker compose exec node1 econode status
#   docker compose exec node1 econode task submit --capability file-stats --dir /app/node --wait
# Each node's dashboard is on this machine's loopback, ports 4711 to 4714; the address with its token:
#   docker compose exec node1 econode dashboard
# The homes live in the volume `homes`; `docker compose down --volumes` forgets the network.

x-node: &node
  image: econode
  restart: unless-stopped
  depends_on:
    found:
      condition: service_completed_successfully
  read_only: true
  tmpfs:
    - /tmp
  cap_drop:
    - ALL
  security_opt:
    - no-new-privileges:true
  init: true
  stop_grace_period: 40s
  volumes:
    - homes:/data

# Inside the container the API must listen on more than loopback, or publishing its port leads nowhere.
# Outside, `ports` below keeps it on the host's loopback.
x-api: &api
  ECONODE_API_ADDRESS: 0.0.0.0
  ECONODE_API_REMOTE: "true"

services:
  found:
    image: econode
    build: .
    entrypoint: ["/app/devnet/containers/found.sh"]
    command: ["/data", "172.28.47.11", "172.28.47.12", "172.28.47.13", "172.28.47.14"]
    volumes:
      - homes:/data

  node1:
    <<: *node
    environment:
      <<: *api
      ECONODE_HOME: /data/node1
      ECONODE_API_PORT: "4711"
    ports:
      - "127.0.0.1:4711:4711"
    networks:
      econode:
        ipv4_address: 172.28.47.11

  node2:
    <<: *node
    environment:
      <<: *api
      ECONODE_HOME: /data/node2
      ECONODE_API_PORT: "4712"
    ports:
      - "127.0.0.1:4712:4712"
    networks:
      econode:
        ipv4_address: 172.28.47.12

  node3:
    <<: *node
    environment:
      <<: *api
      ECONODE_HOME: /data/node3
      ECONODE_API_PORT: "4713"
    ports:
      - "127.0.0.1:4713:4713"
    networks:
      econode:
        ipv4_address: 172.28.47.13

  node4:
    <<: *node
    environment:
      <<: *api
      ECONODE_HOME: /data/node4
      ECONODE_API_PORT: "4714"
    ports:
      - "127.0.0.1:4714:4714"
    networks:
      econode:
        ipv4_address: 172.28.47.14

volumes:
  homes:

networks:
  econode:
    ipam:
      config:
        - subnet: 172.28.47.0/24
