providers:
  http:
    endpoint: http://rollcall.example:7700/v1/sd/traefik
    pollInterval: 1s
    # With a secret, https:// above, and:
    #headers: {Authorization: Bearer READER_TOKEN}
    #tls: {ca: ca.pem}
