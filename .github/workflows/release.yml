# A tag such as v1.2.3 publishes a release. The job that builds and tests cannot write anything, and
# the job that publishes runs no code of the project or its dependencies.
name: Release

on:
  push:
    tags: ['v[0-9]*']

permissions: {}

env:
  TAG: ${{ github.ref_name }}

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    permissions:
      contents: read
    defaults:
      run:
        shell: bash -leo pipefail {0} # a login shell has the tools of micromamba
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod # it fetches RELEASE_GO
          cache: false
      - uses: actions/setup-node@v6
        with:
          node-version: 20
      - uses: mamba-org/setup-micromamba@v2
        with:
          environment-name: release
          create-args: goreleaser=2.11.2 syft=1.44.0 kubernetes-helm=4.2.0 # also in docs/operating/install.md
      - run: make dist PLATFORMS=all
      - run: make -o dist vulncheck VULNDB=https://vuln.go.dev
      - name: Test the packages
        run: |
          sudo apt-get update -qq
          sudo apt-get install -qq -y --no-install-recommends mmdebstrap debian-archive-keyring systemd-container
          sudo env "PATH=$PATH" make -o dist test-packages
      - name: Package the Helm chart, and collect the files
        run: |
          mkdir dist/assets
          cd dist/release
          awk '{ print $2 }' checksums.txt | xargs cp -t ../assets checksums.txt
          cd ../assets
          sed -i -e "s|^  repository: \"\"|  repository: ghcr.io/${GITHUB_REPOSITORY,,}|" -e "s|^  tag: \"\"|  tag: $TAG|" ../../deploy/helm/rollcall/values.yaml
          helm package ../../deploy/helm/rollcall --version "${TAG#v}" --app-version "$TAG"
          helm template "rollcall-${TAG#v}.tgz" --set existingSecret=any | grep -F "ghcr.io/${GITHUB_REPOSITORY,,}:$TAG"
          sha256sum "rollcall-${TAG#v}.tgz" >>checksums.txt
      - uses: actions/upload-artifact@v4
        with:
          name: assets
          path: dist/assets
          if-no-files-found: error

  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          name: assets
          path: dist/assets
      - name: Push the image, which holds the binary of the archives
        run: |
          image=ghcr.io/${GITHUB_REPOSITORY,,}:$TAG
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          for arch in amd64 arm64; do
            name=rollcall_${TAG#v}_linux_$arch
            mkdir -p "dist/$arch/data"
            tar -xzf "dist/assets/$name.tar.gz" -C "dist/$arch" --strip-components 1 "$name/rollcall"
            docker build --file Dockerfile --target prebuilt --platform "linux/$arch" --tag "$image-$arch" \
              --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" "dist/$arch"
            docker push "$image-$arch"
          done
          docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
      - name: Create the release
        run: |
          gh release create "$TAG" dist/assets/* --verify-tag --title "$TAG" --prerelease="$([[ $TAG == *-* ]] && echo true || echo false)" \
            --notes "See the [changelog]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$TAG/CHANGELOG.md) and [how to install]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$TAG/docs/operating/install.md)."
