# The voters of the council. Further replicas are ordinary agents.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: mingle
  labels:
    app.kubernetes.io/name: mingle
spec:
  serviceName: mingle
  replicas: 3
  # A voter needs the others to become ready, and must return although a third one is stuck.
  podManagementPolicy: Parallel
  # Do not set minReadySeconds. Kubernetes 1.37 deletes all old pods at once that are ready for less.
  selector:
    matchLabels:
      app.kubernetes.io/name: mingle
  template:
    metadata:
      labels:
        app.kubernetes.io/name: mingle
    spec:
      # The agent waits for its handlers, and leaves the cluster.
      terminationGracePeriodSeconds: 25
      automountServiceAccountToken: false
      # Otherwise a Service with a name like "mingle-bind" would set a variable that the agent reads
      # as a setting.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      nodeSelector:
        kubernetes.io/os: linux
      # These are only preferences, so that a cluster with a single node works too.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: mingle
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: mingle
      containers:
        - name: mingle
          image: mingle
          args: ["agent", "--config", "/etc/mingle/mingle.toml"]
          env:
            - name: MINGLE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: MINGLE_ADVERTISE
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
          ports:
            - name: gossip-tcp
              containerPort: 7946
              protocol: TCP
            - name: gossip-udp
              containerPort: 7946
              protocol: UDP
          # The probes run "mingle info", because the agent only answers HTTP on the pod's
          # loopback, which the kubelet cannot reach. The command fails if the agent or its
          # node does not respond.
          startupProbe:
            exec:
              command: ["/usr/bin/mingle", "info"]
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 30
          # Ready means that a voter may stop, because all of them vote. So a wrong key, a lost volume
          # or a crashed node stops their rollouts and drains within seconds.
          readinessProbe:
            exec:
              command: ["/usr/bin/mingle", "info", "--ready", "--all-voters"]
            periodSeconds: 3
            timeoutSeconds: 5
            failureThreshold: 1
          livenessProbe:
            exec:
              command: ["/usr/bin/mingle", "info"]
            periodSeconds: 20
            timeoutSeconds: 12
            failureThreshold: 3
          resources:
            requests:
              cpu: 50m
              # The agent needs 32Mi, and up to twice the size of each store, which is 64Mi by default.
              memory: 160Mi
            # There is no CPU limit, because a throttled agent falsely suspects other members.
            limits:
              memory: 384Mi
          securityContext:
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
      volumes:
        - name: settings
          projected:
            # Readable for the group, which is fsGroup.
            defaultMode: 0440
            sources:
              - configMap:
                  name: mingle
                  items:
                    - key: mingle.toml
                      path: mingle.toml
              - secret:
                  name: mingle-keys
                  items:
                    - key: keys.json
                      path: keys.json
  volumeClaimTemplates:
    - metadata:
        name: state
      spec:
        accessModes: ["ReadWriteOnce"]
        resources:
          requests:
            # Twice the size of each store, the same again while its file is rewritten, and the rest of
            # the state.
            storage: 512Mi
