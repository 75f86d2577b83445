http:
  routers:
    web:
      rule: Host(`www.example.com`)
      service: web@consulcatalog
      middlewares: [retry]
  middlewares:
    retry: # tries another instance if one cannot be reached
      retry: {attempts: 10}
