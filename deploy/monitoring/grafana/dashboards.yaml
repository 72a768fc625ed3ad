# Provisions the Oncegate dashboard in Grafana.
apiVersion: 1
providers:
  - name: oncegate
    type: file
    disableDeletion: true
    options: { path: /etc/grafana/dashboards }
