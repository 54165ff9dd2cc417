# Scales the service behind a node's `http` capability by the network's demand for it.
# Put in your Prometheus's address. Set `--jobs` of `econode serve` to what all replicas can run.
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: transcribe
spec:
  scaleTargetRef:
    name: transcribe
  minReplicaCount: 1
  maxReplicaCount: 8
  triggers:
    # One replica for each minute of work that waits. All full nodes report the same, hence `max`.
    - type: prometheus
      metadata:
        serverAddress: ${PROMETHEUS_URL}
        query: max(econode_work_waiting_seconds{capability="transcribe"})
        threshold: "60"
    # Replicas for the work that is expected, each busy for 70 % of the time.
    - type: prometheus
      metadata:
        serverAddress: ${PROMETHEUS_URL}
        query: max(econode_demand_forecast{capability="transcribe"})
        threshold: "0.7"
