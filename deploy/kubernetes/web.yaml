# Registers each pod as an instance of the service web: see docs/operating/kubernetes.md.
# Set your image, your program in args, and its port and health check.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  replicas: 3
  # rollcall checks on its own schedule, so a ready pod needs a moment more to be listed.
  minReadySeconds: 5
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
    spec:
      # It must cover the drain wait, your program's shutdown, and 5 s more.
      terminationGracePeriodSeconds: 30
      containers:
        - name: web
          image: registry.example.com/shop:1
          command:
            - rollcall
            - run
            - --service=web
            - --id=$(POD_NAME)
            - --address=[$(POD_IP)]:8080 # the brackets allow for IPv6
            - --check=http://localhost:8080/healthz
            # The program gets SIGTERM only after clients have stopped choosing the pod.
            - --drain-wait=5s
            # A container that is killed as a whole, as for lack of memory, restarts within its TTL.
            # Without this flag it would take its lease over, and you would not hear of the crash.
            # With it, that restart fails, and the next one registers about 10 s later.
            - --exclusive
            - --
          args: [/shop, serve]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: ROLLCALL_ADDR
              value: rollcall.rollcall.svc,rollcall-0.rollcall-nodes.rollcall.svc,rollcall-1.rollcall-nodes.rollcall.svc,rollcall-2.rollcall-nodes.rollcall.svc
            - name: ROLLCALL_TOKEN
              valueFrom: {secretKeyRef: {name: web-rollcall, key: token}}
          # A rolling update stops an old pod only after a new one has passed this probe.
          readinessProbe:
            httpGet: {path: /healthz, port: 8080}
            periodSeconds: 2
          # Without a request, a busy machine may give the pod too little CPU time for its heartbeats.
          resources:
            requests: {cpu: 100m}
