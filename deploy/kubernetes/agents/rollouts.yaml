# Lets a rollout stop a running voter only while it is ready, which means that all voters vote. The
# controller of a parallel StatefulSet ignores that, and the PodDisruptionBudget too. So it would stop
# a second voter while one is down.
#
# The policy reads only the pod. One with the StatefulSet as its parameter silently stops working in
# Kubernetes 1.34 once it has been deleted and created again.
#
# Both objects are cluster-scoped. kustomization.yaml limits them to the namespace, and names them after it.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: mingle-rollouts
spec:
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: ["v1"]
        resources: ["pods"]
        operations: ["DELETE"]
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: mingle
    objectSelector:
      matchLabels:
        app.kubernetes.io/name: mingle
  matchConditions:
    # Operators, and the removal of the namespace, can still delete any pod. The controller has this
    # name with --use-service-account-credentials, as kubeadm sets it.
    - name: rollout
      expression: request.userInfo.username == "system:serviceaccount:kube-system:statefulset-controller"
    - name: running
      expression: oldObject.status.?containerStatuses.orValue([]).exists(it, has(it.state.running))
    # A new version that runs but does not vote never becomes ready, and "kubectl rollout undo" must be
    # able to replace its pod. The kubelet sets both times in its first report about a pod.
    - name: was-ready
      expression: >-
        has(oldObject.status.startTime) && oldObject.status.conditions.exists(it, it.type == "Ready" &&
        timestamp(it.lastTransitionTime) > timestamp(oldObject.status.startTime))
  validations:
    - expression: oldObject.status.conditions.exists(it, it.type == "Ready" && it.status == "True")
      message: a voter does not vote, so the council could lose its majority; see "mingle council status"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: mingle-rollouts
spec:
  policyName: mingle-rollouts
  validationActions: ["Deny"]
