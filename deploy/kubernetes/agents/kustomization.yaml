# Three voters in their own namespace. docs/operating/kubernetes.md explains how to start them.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: mingle
resources:
  - namespace.yaml
  - configmap.yaml
  - service.yaml
  - statefulset.yaml
  - founder.yaml
  - poddisruptionbudget.yaml
  - rollouts.yaml
  - networkpolicy.yaml
configurations:
  - policy-namespace.yaml
# Names the admission policy NAMESPACE-rollouts, so that each installation has its own.
replacements:
  - source: {kind: Namespace, fieldPath: metadata.name}
    targets:
      - select: {kind: ValidatingAdmissionPolicy}
        fieldPaths: [metadata.name]
        options: {delimiter: "-"}
      - select: {kind: ValidatingAdmissionPolicyBinding}
        fieldPaths: [metadata.name, spec.policyName]
        options: {delimiter: "-"}
# Create the file with "mingle keygen". The manifests cannot be applied without it.
secretGenerator:
  - name: mingle-keys
    files:
      - keys.json
    options:
      # Keep the name when the keys change, because another name would restart all pods.
      disableNameSuffixHash: true
# There is no published image yet. Build one from deploy/container, push it,
# and enter its name here.
images:
  - name: mingle
    newName: registry.example.org/mingle
    newTag: 0.6.0
  # The same image. Keep this entry when you upgrade, because a Job cannot be changed.
  - name: mingle-founder
    newName: registry.example.org/mingle
    newTag: 0.6.0
