# Reports each run of the job "report": see docs/operating/kubernetes.md.
# Set your image, your program in args, the job's name and service, and the Secret with its token.
# The schedule and the time zone each stand twice: for Kubernetes, and for rollcall.
#
# rollcall learns of the job from its first run. To hear if that run never starts, also declare the job.
# The declaration then takes precedence over the flags below:
#
#   rollcall expect job report --service report --schedule '*/5 * * * *' --tz UTC --grace 3m --max-duration 30m
apiVersion: batch/v1
kind: CronJob
metadata:
  name: report
spec:
  schedule: "*/5 * * * *"
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 0 # if you allow retries, add --await-retry
      template:
        spec:
          restartPolicy: Never
          containers:
            - name: report
              image: registry.example.com/shop:1
              command:
                - rollcall
                - ping
                - report
                - --service=report
                - --schedule=*/5 * * * *
                - --tz=UTC
                - --grace=3m # how late a run may start, including the pull of the image
                - --max-duration=30m
                # Reports a killed container or a dead machine within a minute. While rollcall is down,
                # a finished run keeps its pod, and so blocks the next run, for up to 5 minutes (--wait).
                - --heartbeat
                # - --keep-output # quotes the end of the output in alerts, so it must have no secrets
                - --
              args: [/shop, report]
              env:
                # RELEASE.NAMESPACE.svc and the nodes, as the chart's notes print them.
                - name: ROLLCALL_ADDR
                  value: rollcall.rollcall.svc,rollcall-0.rollcall-nodes.rollcall.svc,rollcall-1.rollcall-nodes.rollcall.svc,rollcall-2.rollcall-nodes.rollcall.svc
                - name: ROLLCALL_TOKEN
                  valueFrom: {secretKeyRef: {name: report-rollcall, key: token}}
              # Without a request, a busy machine may give the pod too little CPU time for its heartbeats.
              resources:
                requests: {cpu: 100m}
