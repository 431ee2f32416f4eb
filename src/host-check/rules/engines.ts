import { type Finding, findings } from '../finding.js'
import type { HostReader } from '../host-reader.js'

const ENGINES = ['dockerd', 'podman', 'crio', 'kubelet', 'k3s-server', 'k3s-agent']

/** Other engines that run on this host, such as "dockerd (process 812)". */
export const readEngines = (reader: HostReader): string[] =>
  reader
    .list('/proc')
    .filter((name) => /^\d+$/.test(name))
    .flatMap((pid) => {
      const name = reader.text(`/proc/${pid}/comm`)?.trim() ?? ''
      return ENGINES.includes(name) ? [`${name} (process ${pid})`] : []
    })

/** Another engine is no problem: sockets, data, control groups, bridges and packet rules have different names. */
export function checkEngines(others: readonly string[]): Finding[] {
  const { ok } = findings('other engines')
  return others.length === 0 ? [ok('none')] : others.map((o) => ok(`${o}: its containers and images are not seen here`))
}
