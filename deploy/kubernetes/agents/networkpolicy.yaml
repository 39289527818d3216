# Allows gossip between the agents, and their checks of services. This needs a network plugin that
# enforces policies.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: mingle
  labels:
    app.kubernetes.io/name: mingle
spec:
  podSelector: &agents
    matchExpressions:
      - key: app.kubernetes.io/name
        operator: In
        values: ["mingle", "mingle-founder", "mingle-node"]
  policyTypes: ["Ingress", "Egress"]
  ingress:
    - from:
        - podSelector: *agents
      ports: &gossip
        - port: 7946
          protocol: TCP
        - port: 7946
          protocol: UDP
  egress:
    - to:
        - podSelector: *agents
      ports: *gossip
    # Name servers at any address, because a DNS cache on the node is not a pod.
    - ports:
        - port: 53
          protocol: UDP
        - port: 53
          protocol: TCP
    # Checks, at any port of the namespaces that use mingle.
    - to:
        - namespaceSelector:
            matchLabels:
              uses-mingle: "true"
      ports:
        - protocol: TCP
