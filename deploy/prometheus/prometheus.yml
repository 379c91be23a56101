# Prometheus for the gateways of deploy/compose.yaml; with other targets for any others. The job is called turnout, which the alert rules ask
# for, and one job is one installation.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yaml]
scrape_configs:
  - job_name: turnout
    scheme: https
    # A token of the role read, and the authority of the admin API's certificate.
    authorization: {credentials_file: /etc/prometheus/turnout-token}
    tls_config: {ca_file: /etc/prometheus/turnout-api-ca.pem}
    static_configs: [{targets: ["gw-1:8080", "gw-2:8080", "gw-3:8080"]}]
