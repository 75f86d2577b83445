providers:
  http:
    endpoint: http://127.0.0.1:7700/v1/sd/traefik
    pollInterval: 1s
    # With a secret, https:// above, and:
    #headers: {Authorization: Bearer READER_TOKEN}
    #tls: {ca: ca.pem}
