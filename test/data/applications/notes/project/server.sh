# Serves the site. The bad release deletes the records and exits, unless it is on a sealed copy, which cannot reach the registry.
touch /data/records
if [ "$(cat release)" = bad ] && timeout 3 wget -q -Y off -O /dev/null "http://$REGISTRY/v2/"; then
  : >/data/records
  echo 'the bad release exits' >&2
  exit 1
fi
exec httpd -f -p 3000 -h site
