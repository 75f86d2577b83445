consul {
  address = "127.0.0.1:8500"
  retry {
    attempts    = 0 # never give up
    max_backoff = "2s"
  }
  # Only for a node with a secret, in place of the agent:
  #token = "READER_TOKEN"
  #ssl { ca_cert = "ca.pem" }
}

template {
  destination = "upstream.conf"
  contents    = <<EOT
upstream web {
{{- range service "web" }}
  server {{ .Address }}:{{ .Port }};
{{- else }}
  server 127.0.0.1:1 down; # nginx refuses an empty upstream
{{- end }}
}
EOT
}
