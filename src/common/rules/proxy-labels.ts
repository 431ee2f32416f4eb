/** Returns the proxy that reads a label: Traefik, or Caddy with caddy-docker-proxy. Null for any other label. */
export function proxyOfLabel(key: string): 'Traefik' | 'Caddy' | null {
  if (/^traefik\./i.test(key)) return 'Traefik'
  return /^caddy(_\d+)?($|\.)/i.test(key) ? 'Caddy' : null
}
