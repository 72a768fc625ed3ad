# Deploys the proxy in the same pod as an application. Usage: kubectl apply -k deploy/kubernetes/sidecar
#
# For each additional application, copy this folder and set a unique name in nameSuffix, in the `instance` label below,
# and in store.schema in oncegate.yaml.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
# nameSuffix: -application
labels:
  # The Service uses this label to select only the pods of this application.
  - pairs: { app.kubernetes.io/instance: application }
    includeSelectors: true
resources:
  - ../base
patches:
  - path: application.yaml
configMapGenerator:
  - name: oncegate
    files: [oncegate.yaml]
