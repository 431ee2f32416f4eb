# The tutorial's steps from a published port to a domain, and back.
mkdir site
echo Welcome >site/index.html
write_compose "web: {$SERVER, ports: ['8103:80'], volumes: ['./site:/var/www:ro']}"
by_domain() { curl -fsS --retry 30 --retry-delay 1 --retry-all-errors --cacert root.pem --resolve "shop.internal:443:$M1_ADDRESS" https://shop.internal/; }

status first 'deploy'
status dry-run 'shoal protect --dry-run --domain web=shop.internal:80 && [ ! -e compose.shoal.yaml ]'
status unknown-service 'shoal protect --domain missing=shop.internal:80'
text protect 'shoal protect --domain web=shop.internal:80 >&2 && grep -v "^#" compose.shoal.yaml'
text served 'deploy && shoal domain ca >root.pem && by_domain'
text port-stays-open 'page_at 8103'
text removed 'shoal protect --domain web=none >&2 && deploy && shoal domain ls | grep -c shop.internal || true'
