# The archives, packages and SBOMs of a release. `make dist` runs goreleaser through .ci/dist, which
# sets the variables and fills dist/stage. Every time, owner and mode is fixed, for reproducible builds.
version: 2
project_name: rollcall
dist: dist/release

# goreleaser always builds a snapshot, so that a release takes the path that CI tests.
snapshot:
  version_template: '{{ .Env.DIST_VERSION }}'

builds:
  - &build
    id: linux_amd64
    targets: [linux_amd64_v1]
    skip: '{{ not (contains .Env.PLATFORMS "linux_amd64") }}'
    main: ./cmd/rollcall
    env: [CGO_ENABLED=0]
    flags: [-trimpath]
    ldflags: ['-w -X main.version=v{{ .Version }}'] # no -s: govulncheck needs the symbols
    mod_timestamp: '{{ .Env.SOURCE_DATE_EPOCH }}'
  - {<<: *build, id: linux_arm64, targets: [linux_arm64_v8.0], skip: '{{ not (contains .Env.PLATFORMS "linux_arm64") }}'}
  - {<<: *build, id: linux_armv7, targets: [linux_arm_7], skip: '{{ not (contains .Env.PLATFORMS "linux_armv7") }}'}
  - {<<: *build, id: darwin_amd64, targets: [darwin_amd64_v1], skip: '{{ not (contains .Env.PLATFORMS "darwin_amd64") }}'}
  - {<<: *build, id: darwin_arm64, targets: [darwin_arm64_v8.0], skip: '{{ not (contains .Env.PLATFORMS "darwin_arm64") }}'}
  - {<<: *build, id: windows_amd64, targets: [windows_amd64_v1], skip: '{{ not (contains .Env.PLATFORMS "windows_amd64") }}'}

archives:
  - name_template: &name 'rollcall_{{ .Version }}_{{ .Os }}_{{ .Arch }}{{ with .Arm }}v{{ . }}{{ end }}'
    wrap_in_directory: true
    format_overrides: [{goos: windows, formats: [zip]}]
    builds_info: {owner: root, group: root, mode: 0755}
    files:
      - {src: LICENSE, info: &file {owner: root, group: root, mode: 0644, mtime: '{{ .Env.DIST_DATE }}'}}
      - {src: README.md, info: *file}
      - {src: CHANGELOG.md, info: *file}
      - {src: deploy/package/rollcall.*, strip_parent: true, dst: systemd, info: *file}
      - {src: deploy/monitoring/alerts.yaml, dst: monitoring/alerts.yaml, info: *file}
      - {src: deploy/monitoring/grafana.json, dst: monitoring/grafana.json, info: *file}
      - {src: docs/operating/monitoring.md, dst: monitoring/monitoring.md, info: *file}
      - {src: dist/stage/completions/*, dst: completions, info: *file}
      - {src: dist/stage/man/*, dst: man, info: *file}

nfpms:
  - file_name_template: *name
    formats: [deb, rpm]
    maintainer: The rollcall maintainers
    homepage: https://github.com/rollcall/rollcall
    license: Apache-2.0
    section: net
    priority: optional
    description: |-
      Presence and liveness registry
      Processes, devices or players hold leases and renew them. A Raft cluster
      expires the silent ones on time and records why.
    mtime: '{{ .Env.DIST_DATE }}'
    deb: {predepends: [passwd]} # preinstall.sh runs before ordinary dependencies are installed
    rpm: {buildhost: localhost}
    overrides: # useradd, and the kill of ExecReload
      deb: {dependencies: [procps]}
      rpm: {dependencies: [/usr/sbin/useradd, /usr/bin/kill]}
    scripts:
      preinstall: deploy/package/preinstall.sh
      postinstall: deploy/package/postinstall.sh
      preremove: deploy/package/preremove.sh
      postremove: deploy/package/postremove.sh
    contents:
      - {dst: /etc/rollcall, type: dir, file_info: {group: rollcall, mode: 0750}}
      - {src: deploy/package/rollcall.yaml, dst: /etc/rollcall/rollcall.yaml, type: config|noreplace, file_info: &readable {mode: 0644}}
      - {src: deploy/package/logrotate.conf, dst: /etc/logrotate.d/rollcall, type: config|noreplace, file_info: *readable}
      - {src: deploy/package/rollcall.service, dst: /usr/lib/systemd/system/rollcall.service, file_info: *readable}
      - {dst: /etc/rollcall-agent/services, type: dir, file_info: {mode: 0755}}
      - {src: deploy/package/agent.env, dst: /etc/rollcall-agent/agent.env, type: config|noreplace, file_info: {mode: 0600}}
      - {src: deploy/package/rollcall-agent.service, dst: /usr/lib/systemd/system/rollcall-agent.service, file_info: *readable}
      - {src: deploy/monitoring/alerts.yaml, dst: /usr/share/rollcall/alerts.yaml, file_info: *readable}
      - {src: deploy/monitoring/grafana.json, dst: /usr/share/rollcall/grafana.json, file_info: *readable}
      - {src: docs/operating/monitoring.md, dst: /usr/share/rollcall/monitoring.md, file_info: *readable}
      - {src: dist/stage/man/*, dst: /usr/share/man/man1/, file_info: *readable}
      - {src: dist/stage/completions/rollcall.bash, dst: /usr/share/bash-completion/completions/rollcall, file_info: *readable}
      - {src: dist/stage/completions/rollcall.fish, dst: /usr/share/fish/vendor_completions.d/rollcall.fish, file_info: *readable}
      - {src: dist/stage/completions/_rollcall, dst: /usr/share/zsh/vendor-completions/_rollcall, packager: deb, file_info: *readable}
      - {src: dist/stage/completions/_rollcall, dst: /usr/share/zsh/site-functions/_rollcall, packager: rpm, file_info: *readable}
      - {src: LICENSE, dst: /usr/share/doc/rollcall/copyright, packager: deb, file_info: *readable}
      - {src: LICENSE, dst: /usr/share/licenses/rollcall/LICENSE, packager: rpm, file_info: *readable}

sboms:
  - artifacts: binary
    documents: ['rollcall_{{ .Version }}_{{ .Os }}_{{ .Arch }}{{ with .Arm }}v{{ . }}{{ end }}.cdx.json']
    cmd: ../../.ci/sbom
    args: [$artifact, $document, 'v{{ .Version }}']

checksum:
  name_template: checksums.txt
  extra_files: [{glob: dist/stage/*.tgz}]
