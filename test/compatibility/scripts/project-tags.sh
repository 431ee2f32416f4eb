# A tag moves in the registry. A deploy follows it, until the project keeps its images.
TAG=${IMAGE%/*}/tags:stable
publish() { printf 'FROM %s\nENV V=%s\n' "$IMAGE" "$1" | shoal build -q -t "$TAG" - && shoal push -q "$TAG"; } >&2
write_compose "web: {image: '$TAG', $RUNNING}"

text first 'publish 1 && deploy && in_task web printenv V'
text moved 'publish 2 && deploy && in_task web printenv V'
text only-changed 'publish 3 && deploy --resolve-image changed && in_task web printenv V'
skip_without_flag protect --updates
text pull 'shoal protect --updates notify >&2 && deploy --pull && in_task web printenv V'
text kept 'publish 4 && deploy && in_task web printenv V'
text pull-again 'deploy --pull && in_task web printenv V'
