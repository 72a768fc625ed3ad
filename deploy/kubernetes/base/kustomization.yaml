# Resources shared by the ../edge and ../sidecar overlays. Apply an overlay, because this base has no configuration.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - serviceaccount.yaml
  - deployment.yaml
  - service.yaml
