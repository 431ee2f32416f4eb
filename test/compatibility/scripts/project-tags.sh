# A tag moves in the registry. A deploy follows it, until the project keeps its images.
TAG=${IMAGE%/*}/tags:stable
publish() { printf 'FROM %s\nENV V=%s\n' "$IMAGE" "$1" | shoal build -q -t "$TAG" - && shoal push -q "$TAG"; } >&2
write_compose "web: {image: '$TAG', $RUNNING}"

text first 'publish 1 && deploy && version_of web'
text moved 'publish 2 && deploy && version_of web'
text only-changed 'publish 3 && deploy --resolve-image changed && version_of web'
skip_without_flag protect --updates
text pull 'shoal protect --updates notify >&2 && deploy --pull && version_of web'
text kept 'publish 4 && deploy && version_of web'
text pull-again 'deploy --pull && version_of web'
