#!/usr/bin/env bash
# images.sh REGISTRY DIR VERSION... builds the images of rollcall and of the application for each
# version, from the contexts that buildImages has prepared in DIR. It saves them as DIR/images.tar,
# and leaves none in the engine. Run it in the repository's root.
set -euo pipefail
registry=$1
dir=$2
shift 2

images=()
trap 'docker rmi "${images[@]}" >/dev/null' EXIT
for version; do
	images+=("$registry/rollcall:$version" "$registry/shop:$version")
	docker build --quiet --tag "$registry/rollcall:$version" --target prebuilt --file Dockerfile "$dir/rollcall-$version"
	docker build --quiet --tag "$registry/shop:$version" --file "$dir/shop/Dockerfile-$version" "$dir/shop"
done
docker save --output "$dir/images.tar" "${images[@]}"
