// The ports that a new service of a project has to open before it is ready (docs/reference/projects.md, "Slow starts"). Pure.
import type { StartupProbe } from '#proto'

/** How long a task of a new service is awaited until it listens, in ms. All its published ports may be unused. */
export const FIRST_LISTEN_WAIT_MS = 2 * 60_000

/**
 * Returns what a task with these open ports has yet to listen on, such as "port 80 or 443" or "any port"; "" if nothing. One of its
 * ports is enough, since a server may open another only later, as nginx does with 443 once it has a certificate.
 */
export function missingFirstPort(open: readonly number[], probe: StartupProbe | null): string {
  const { ports = [], isDataStore = false } = probe?.firstStart ?? {}
  if (ports.length > 0) return ports.some((port) => open.includes(port)) ? '' : `port ${ports.join(' or ')}`
  return isDataStore && open.length === 0 ? 'any port' : ''
}
