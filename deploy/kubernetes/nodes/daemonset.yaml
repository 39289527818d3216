# Makes room for the agent on a full node.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: mingle-node
value: 1000000
---
# The comments in ../agents/statefulset.yaml explain the settings that both have.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: mingle-node
  labels:
    app.kubernetes.io/name: mingle-node
spec:
  # Agents before 0.6 lose their registrations, so applications get the time to repeat them before
  # the next agent stops.
  minReadySeconds: 20
  selector:
    matchLabels:
      app.kubernetes.io/name: mingle-node
  template:
    metadata:
      labels:
        app.kubernetes.io/name: mingle-node
    spec:
      # The sleep before the stop, and the 25 s that the agent may need.
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      enableServiceLinks: false
      # Applications register their services with the agent of their own node, so each node needs one.
      tolerations:
        - operator: Exists
      priorityClassName: mingle-node
      nodeSelector:
        kubernetes.io/os: linux
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: mingle
          image: mingle
          args:
            - agent
            - --config=/etc/mingle/mingle.toml
            - --dns=0.0.0.0:8600
            - --http-allowed-host=mingle-node.mingle
            - --http-allowed-host=mingle-node.mingle.svc
            - --http-allowed-host=mingle-node.mingle.svc.cluster.local
            - --http-allowed-host=mingle-any.mingle
            - --http-allowed-host=mingle-any.mingle.svc
            - --http-allowed-host=mingle-any.mingle.svc.cluster.local
          env:
            - name: MINGLE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            - name: MINGLE_ADVERTISE
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - {name: MINGLE_HTTP, value: "0.0.0.0:7374"}
            - {name: MINGLE_HTTP_TOKEN_FILE, value: /etc/mingle/token}
            - {name: MINGLE_HTTP_INSECURE, value: "true"}
            # The other agents keep this one's services while its pod is replaced, which includes
            # pulling the image. This is not in the ConfigMap, because a rollback does not restore
            # that, and 0.5 rejects the setting.
            - {name: MINGLE_KEEP_SERVICES, value: 2m}
          ports:
            - {name: gossip-tcp, containerPort: 7946, protocol: TCP}
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
            - {name: http, containerPort: 7374, protocol: TCP}
            - {name: dns-tcp, containerPort: 8600, protocol: TCP}
            - {name: dns-udp, containerPort: 8600, protocol: UDP}
          # kube-proxy needs a moment to remove the pod from the Services. Until then, the agent
          # still receives requests and DNS queries.
          lifecycle:
            preStop:
              sleep: {seconds: 5}
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 30
          # Services and DNS work without the council, so its state does not count here.
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 20
            timeoutSeconds: 12
            failureThreshold: 3
          resources:
            requests: {cpu: 50m, memory: 160Mi}
            limits: {memory: 384Mi}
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
        # The restricted security standard allows no directory of the node. The next pod gets the
        # store and the registrations from the other agents.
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
              - secret:
                  name: mingle-token
