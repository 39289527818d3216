apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: mingle-node
  labels:
    app.kubernetes.io/name: mingle-node
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: mingle-node
  policyTypes: ["Ingress"]
  ingress:
    - from:
        - namespaceSelector:
            matchLabels:
              uses-mingle: "true"
      ports:
        - {port: 7374, protocol: TCP}
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: kube-system
      ports:
        - {port: 8600, protocol: TCP}
        - {port: 8600, protocol: UDP}
