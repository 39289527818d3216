apiVersion: v1
kind: ConfigMap
metadata:
  name: mingle
  labels:
    app.kubernetes.io/name: mingle
data:
  # Each pod sets its name and its address with environment variables.
  mingle.toml: |
    # All IPv4 addresses of the pod. If pods have IPv6, replace 0.0.0.0 by [::] in all manifests.
    bind = "0.0.0.0:7946"

    # The headless Service, which resolves to the voters. The agent resolves it
    # again for every attempt.
    retry_join = ["mingle"]

    # Pods reuse the addresses of earlier pods. A different label for each cluster keeps clusters
    # from merging.
    label = "mingle"

    keyring_file = "/etc/mingle/keys.json"
    state = "/var/lib/mingle"
    log_format = "json"
