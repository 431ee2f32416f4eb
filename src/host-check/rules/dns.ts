import { type Finding, findings } from '../finding.js'
import type { HostReader } from '../host-reader.js'

export interface NameServerFacts {
  /** The servers in the daemon's configuration. They are used before the host's. */
  readonly configured: readonly string[]
  /** The servers in resolv.conf; null if there is no such file. */
  readonly host: readonly string[] | null
}

export function readNameServers(reader: HostReader, configured: readonly string[]): NameServerFacts {
  const servers = (text: string): string[] => [...text.matchAll(/^[ \t]*nameserver[ \t]+(\S+)/gm)].map((m) => m[1]!)
  const text = reader.text('/etc/resolv.conf')
  return { configured, host: text === null ? null : servers(text) }
}

export function checkNameServers({ configured, host }: NameServerFacts): Finding[] {
  const { ok, warning } = findings('name servers')
  if (configured.length > 0) return [ok(`containers use ${configured.join(', ')}`)]
  if (!host || host.length === 0)
    return [
      warning(
        `/etc/resolv.conf ${host ? 'names no server' : 'is missing'}: containers cannot resolve external names; add a nameserver line, or "dns" in /etc/shoal/daemon.json`,
      ),
    ]
  // The embedded DNS server forwards queries to these.
  return [ok(`containers use ${host.join(', ')}`)]
}
