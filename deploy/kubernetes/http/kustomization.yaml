# The agents of ../agents, with HTTP open to other pods. docs/operating/kubernetes.md explains
# when this is needed and how to use it.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: mingle
resources:
  - ../agents
patches:
  - path: statefulset.yaml
    target: {kind: StatefulSet, name: mingle}
  - path: networkpolicy.yaml
    target: {kind: NetworkPolicy, name: mingle}
# The file has a line for each token, with its scope in front. The secret's name changes with it,
# so new tokens come with new pods. In a running pod, the probes would send one before the agent knows it.
secretGenerator:
  - name: mingle-token
    files:
      - token
