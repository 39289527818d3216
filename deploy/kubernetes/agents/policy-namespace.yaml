# Makes "namespace" in any kustomization, also in an overlay, apply to the selector in rollouts.yaml.
namespace:
  - kind: ValidatingAdmissionPolicy
    path: spec/matchConstraints/namespaceSelector/matchLabels/kubernetes.io\/metadata.name
    create: true
