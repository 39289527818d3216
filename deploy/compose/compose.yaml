# Three agents on one machine, for development. docs/operating/containers.md explains how to start them.
#
# Gossip is not encrypted, and the API needs no token, so do not publish any ports.
name: mingle

x-agent: &agent
  # Build it from deploy/container first. An image of this name in a registry is not ours.
  image: mingle
  pull_policy: never
  restart: unless-stopped
  # The agent needs up to 25 s to leave the cluster, and the default is 10 s.
  stop_grace_period: 25s
  read_only: true
  cap_drop: [ALL]
  environment:
    MINGLE_RETRY_JOIN: mingle-1,mingle-2,mingle-3

# The hostname is the member's name, which must stay the same as long as its volume exists.
services:
  mingle-1:
    <<: *agent
    hostname: mingle-1
    volumes: ["state-1:/var/lib/mingle"]
  mingle-2:
    <<: *agent
    hostname: mingle-2
    volumes: ["state-2:/var/lib/mingle"]
  mingle-3:
    <<: *agent
    hostname: mingle-3
    volumes: ["state-3:/var/lib/mingle"]

volumes:
  state-1:
  state-2:
  state-3:
