# One node, and with `--profile cluster` a second node that joins it: see docs/operate/container.md.
name: templatecenter

x-node: &node
  image: localhost/templatecenter
  build: { context: .., dockerfile: container/Dockerfile }
  pull_policy: never
  # Without this line, guests are emulated.
  devices: [/dev/kvm]
  # The time in which all running sandboxes must be paused.
  stop_grace_period: 5m
  restart: unless-stopped
  ulimits: { nofile: 65536 }

services:
  first:
    <<: *node
    # The name of the node. A container's address may change, so members dial this name.
    hostname: first
    environment:
      TEMPLATECENTER_P2P_ANNOUNCE: /dns4/first/tcp/7331
    ports: ["127.0.0.1:7330:7330"]
    volumes: [first:/var/lib/templatecenter]
  second:
    <<: *node
    profiles: [cluster]
    hostname: second
    environment:
      TEMPLATECENTER_P2P_ANNOUNCE: /dns4/second/tcp/7331
      TEMPLATECENTER_JOIN: ${JOIN_TOKEN:-}
    volumes: [second:/var/lib/templatecenter]

volumes:
  first:
  second:
