# Draining nodes stops a voter only while all of them vote.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: mingle
  labels:
    app.kubernetes.io/name: mingle
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: mingle
