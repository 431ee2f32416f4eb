#!/bin/sh
# Replaces the A and AAAA records of DNS_NAMES with the gateways' addresses, in one atomic update (RFC 2136).
set -euf
: "${DNS_SERVER:?}" "${DNS_ZONE:?}" "${DNS_NAMES:?}" "${SHOAL_GATEWAY_TTL:?the service needs the label shoal.address-job.ttl}"
addresses=$(echo "$SHOAL_GATEWAY_IPV4 $SHOAL_GATEWAY_IPV6" | xargs)
: "${addresses:?refusing to delete all records}"
# Without a byte order mark or line ending.
key=$(tr -cd '!-~' <"${TSIG_KEY_FILE:-/run/secrets/tsig_key}")
if ! echo "$key" | grep -Eq '^hmac-[a-z0-9]+:[^:]+:[A-Za-z0-9+/]+=*$'; then
  echo 'the TSIG key must be one line of UTF-8: ALGORITHM:NAME:SECRET, such as hmac-sha256:shoal:c2VjcmV0' >&2
  exit 1
fi

commands() {
  echo "key ${key%:*} ${key##*:}"
  echo "server $DNS_SERVER ${DNS_PORT:-53}"
  echo "zone ${DNS_ZONE%.}."
  for name in $(echo "$DNS_NAMES" | tr , ' '); do
    name=${name%.}.
    echo "update delete $name A"
    echo "update delete $name AAAA"
    for address in $SHOAL_GATEWAY_IPV4; do echo "update add $name $SHOAL_GATEWAY_TTL A $address"; done
    for address in $SHOAL_GATEWAY_IPV6; do echo "update add $name $SHOAL_GATEWAY_TTL AAAA $address"; done
  done
  echo send
}

# One short attempt over TCP. Shoal retries, with the addresses that are right by then.
if ! output=$(commands | knsupdate -v -t 5 -r 0 2>&1); then
  case $output in
    *BADSIG*) cause="the TSIG key's secret is wrong (BADSIG)" ;;
    *BADKEY*) cause='the server accepts no TSIG key of this name and algorithm for the zone (BADKEY)' ;;
    *BADTIME*) cause='the clocks of this host and the server differ (BADTIME)' ;;
    *NOTZONE*) cause='a name in DNS_NAMES is outside the zone (NOTZONE)' ;;
    *NOTAUTH* | *REFUSED*) cause='the server does not have the zone, or the key may not update it' ;;
    *) cause=$(echo "$output" | tr '\n' ' ') ;;
  esac
  echo "failed to update $DNS_ZONE at $DNS_SERVER: $cause" >&2
  exit 1
fi
echo "$DNS_NAMES: $addresses"
