#!/bin/sh
# Assigns DigitalOcean's reserved IP address RESERVED_IP to a gateway, unless one of the gateways has it already.
set -eu
: "${RESERVED_IP:?}" "${API_URL:?}" "${SHOAL_GATEWAY_IPV4:?no gateway has an IPv4 address}"
# Without a byte order mark or line ending.
token=$(tr -cd '!-~' <"${TOKEN_FILE:-/run/secrets/digitalocean_token}")

fail() {
  echo "$*" >&2
  exit 1
}

# api PATH [CURL_OPTION...]: prints the response. The token is in no command line.
api() {
  path=$1
  shift
  response=$(echo "Authorization: Bearer $token" |
    curl --silent --show-error --fail-with-body --max-time 10 --header @- "$@" "$API_URL/v2/$path") || fail "$path: $response"
  printf '%s\n' "$response"
}

# query JSON FILTER: runs jq. The filter `gateway` selects the Droplets that have one of the gateways' addresses.
query() {
  printf '%s\n' "$1" | jq --raw-output \
    'def gateway: select(any(.networks.v4[]?.ip_address; IN(env.SHOAL_GATEWAY_IPV4 | split(" ")[])));'"$2"
}

reserved=$(api "reserved_ips/$RESERVED_IP")
# The pending action may be that of an earlier run, which moves the address elsewhere.
[ "$(query "$reserved" .reserved_ip.locked)" = false ] || fail "$RESERVED_IP has a pending action"
droplet=$(query "$reserved" '.reserved_ip.droplet | gateway | .id')
if [ -n "$droplet" ]; then
  echo "$RESERVED_IP stays on Droplet $droplet"
  exit
fi

REGION=$(query "$reserved" .reserved_ip.region.slug)
export REGION
page=1
while :; do
  droplets=$(api "droplets?per_page=200&page=$page")
  droplet=$(query "$droplets" 'first(.droplets[] | select(.region.slug == env.REGION) | gateway | .id)')
  [ -z "$droplet" ] || break
  [ "$(query "$droplets" .links.pages.next)" != null ] || fail "no Droplet in $REGION has one of the addresses $SHOAL_GATEWAY_IPV4"
  page=$((page + 1))
done

action=$(api "reserved_ips/$RESERVED_IP/actions" --json "{\"type\": \"assign\", \"droplet_id\": $droplet}")
while [ "$(query "$action" .action.status)" = in-progress ]; do
  sleep 1
  action=$(api "reserved_ips/$RESERVED_IP/actions/$(query "$action" .action.id)")
done
[ "$(query "$action" .action.status)" = completed ] || fail "failed to assign $RESERVED_IP to Droplet $droplet: $action"
echo "$RESERVED_IP is assigned to Droplet $droplet"
