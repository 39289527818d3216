# Adds an agent on each node to ../http, for applications and for DNS.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: mingle
resources:
  - ../http
  - daemonset.yaml
  - services.yaml
  - networkpolicy.yaml
images:
  - name: mingle
    newName: registry.example.org/mingle
    newTag: 0.6.0
