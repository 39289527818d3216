apiVersion: v1
kind: ServiceAccount
metadata: {name: coredns}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: coredns}
roleRef: {kind: ClusterRole, name: cluster-admin}
subjects: [{kind: ServiceAccount, name: coredns, namespace: kube-system}]
---
apiVersion: v1
kind: Service
metadata: {name: kube-dns}
spec:
  clusterIP: 10.96.0.10
  selector: {app: coredns}
  ports: [{name: udp, port: 53, protocol: UDP}, {name: tcp, port: 53}]
---
apiVersion: v1
kind: Pod
metadata: {name: coredns, labels: {app: coredns}}
spec:
  serviceAccountName: coredns
  securityContext: {runAsUser: 0}
  containers:
    - name: coredns
      image: registry.example.org/tools:1
      command: [coredns, -conf, /config/Corefile]
      # This is kubeadm's request. A pod without one gets almost no CPU time on a busy node.
      resources: {requests: {cpu: 100m}}
      volumeMounts: [{name: config, mountPath: /config}]
  volumes: [{name: config, configMap: {name: coredns}}]
