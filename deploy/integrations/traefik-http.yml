serversTransport:
  forwardingTimeouts: {dialTimeout: 1s} # a stopped container does not even refuse connections
providers:
  providersThrottleDuration: 1s
  http:
    endpoint: http://rollcall.example:7700/v1/sd/traefik
    pollInterval: 1s
    # With a secret, https:// above, and:
    #headers: {Authorization: Bearer READER_TOKEN}
    #tls: {ca: ca.pem}
