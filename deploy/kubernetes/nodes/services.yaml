# Leads each application to the agent of its own node, which has its services.
apiVersion: v1
kind: Service
metadata:
  name: mingle-node
  labels:
    app.kubernetes.io/name: mingle-node
spec:
  internalTrafficPolicy: Local
  selector:
    app.kubernetes.io/name: mingle-node
  ports:
    - {name: http, port: 7374, targetPort: http}
---
# Leads to any ready node agent. Clients fail over to it while their own agent is being replaced.
apiVersion: v1
kind: Service
metadata:
  name: mingle-any
  labels:
    app.kubernetes.io/name: mingle-node
spec:
  selector:
    app.kubernetes.io/name: mingle-node
  ports:
    - {name: http, port: 7374, targetPort: http}
---
# For CoreDNS. Any agent can answer.
apiVersion: v1
kind: Service
metadata:
  name: mingle-dns
  labels:
    app.kubernetes.io/name: mingle-node
spec:
  selector:
    app.kubernetes.io/name: mingle-node
  ports:
    - {name: dns-tcp, port: 53, targetPort: dns-tcp, protocol: TCP}
    - {name: dns-udp, port: 53, targetPort: dns-udp, protocol: UDP}
