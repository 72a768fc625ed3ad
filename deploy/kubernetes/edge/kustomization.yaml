# Deploys a gateway for several services. Usage: kubectl apply -k deploy/kubernetes/edge
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
labels:
  # Distinguishes the gateway pods from sidecar pods in the same namespace.
  - pairs: { app.kubernetes.io/instance: edge }
    includeSelectors: true
resources:
  - ../base
  - autoscaler.yaml
  - disruption.yaml
  - network.yaml
configMapGenerator:
  - name: oncegate
    files: [oncegate.yaml]
