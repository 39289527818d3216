# Founds the council. Keep the finished Job: it is the record that this has happened. Without it, the
# next "kubectl apply" could found a second council after the loss of all volumes.
apiVersion: batch/v1
kind: Job
metadata:
  name: mingle-founder
  labels:
    app.kubernetes.io/name: mingle-founder
spec:
  # It fails until all voters run, which may take any time.
  backoffLimit: 1000000
  template:
    metadata:
      labels:
        app.kubernetes.io/name: mingle-founder
    spec:
      restartPolicy: OnFailure
      nodeSelector:
        kubernetes.io/os: linux
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      # An agent of its own runs beside the command, so the voters need not open HTTP to other pods.
      initContainers:
        - name: agent
          image: mingle-founder
          restartPolicy: Always
          args: ["agent", "--config", "/etc/mingle/mingle.toml", "--name", "mingle-founder"]
          env:
            - name: MINGLE_ADVERTISE
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
          startupProbe:
            exec:
              command: ["/usr/bin/mingle", "info", "--ready"]
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 150
          resources: &resources
            requests: {cpu: 10m, memory: 32Mi}
            limits: {memory: 384Mi}
          securityContext: &confined
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: ["ALL"]
          volumeMounts:
            - name: settings
              mountPath: /etc/mingle
              readOnly: true
            - name: state
              mountPath: /var/lib/mingle
      containers:
        - name: init
          image: mingle-founder
          args: ["council", "init", "--if-missing", "mingle-0", "mingle-1", "mingle-2"]
          resources: *resources
          securityContext: *confined
      volumes:
        - name: state
          emptyDir: {}
        - name: settings
          projected:
            defaultMode: 0440
            sources:
              - configMap:
                  name: mingle
              - secret:
                  name: mingle-keys
