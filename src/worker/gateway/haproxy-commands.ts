// The commands of HAProxy's runtime API that take a process from one state to the next. Pure.
import type { GatewayHealth } from './contract.js'
import { CERTIFICATE_LIST, certificateEntry, certificateFile, HEALTH_MAP, serverOptions } from './haproxy-config.js'
import { backendName, closedRouteEntry, mapsOf, ROUTES_MAP } from './haproxy-maps.js'
import type { Backend, ProxyState } from './proxy-state.js'

export interface RuntimeCommand {
  readonly line: string
  /** The lines that follow the command. They may have a private key, and are never logged. */
  readonly payload?: string
  /** What a successful response looks like. The API has no status codes. */
  readonly success: RegExp
}

const silent = (line: string): RuntimeCommand => ({ line, success: /^\s*$/ })

/** Everything that is new comes before anything is removed, so that no request finds a gap. */
export function runtimeCommands(from: ProxyState, to: ProxyState, pemOf: (name: string) => string): RuntimeCommand[] {
  const servers = serverCommands(from, to)
  const maps = mapCommands(from, to)
  const certificates = certificateCommands(from, to, pemOf)
  return [
    ...servers.added,
    // A route is held before it loses its last server.
    ...maps.added,
    ...servers.removed,
    ...certificates.added,
    ...maps.removed,
    ...servers.ofRemovedRoutes,
    ...certificates.removed,
  ]
}

/** Makes the route answer 503 until it is changed again. */
export const closeCommand = (backend: Backend): RuntimeCommand =>
  silent(`set map ${ROUTES_MAP} ${closedRouteEntry(backend).join(' ')}`)

export const healthCommand = (health: GatewayHealth): RuntimeCommand => silent(`set map ${HEALTH_MAP} health ${health}`)

function serverCommands(from: ProxyState, to: ProxyState) {
  const old = new Map(from.backends.map((b) => [b.index, b]))
  const [added, removed]: [RuntimeCommand[], RuntimeCommand[]] = [[], []]
  const path = (b: Backend, slot: number): string => `${backendName(b.index)}/s${slot}`
  for (const backend of to.backends) {
    const before = old.get(backend.index)?.servers ?? []
    old.delete(backend.index)
    for (const [slot, { address, isReady, port = backend.port }] of backend.servers.entries()) {
      const [was, server] = [before[slot], path(backend, slot)]
      const portOption = was !== undefined && (was.port ?? backend.port) !== port ? ` port ${port}` : ''
      const isMoved = was !== undefined && (was.address !== address || portOption !== '')
      if (!was)
        added.push({
          line: `add server ${server} ${address}:${port} ${serverOptions(backend)}`,
          success: /New server registered/,
        })
      // Maintenance closes the idle connections to the old address.
      if (isMoved && was.isReady) added.push(silent(`set server ${server} state maint`))
      if (isMoved) added.push({ line: `set server ${server} addr ${address}${portOption}`, success: /changed|^\s*$/ })
      if (isReady && (isMoved || !was?.isReady)) added.push(silent(`set server ${server} state ready`))
      if (!isReady && was?.isReady) removed.push(silent(`set server ${server} state maint`))
    }
  }
  const ofRemovedRoutes = [...old.values()].flatMap((b) =>
    b.servers.flatMap((s, slot) => (s.isReady ? silent(`set server ${path(b, slot)} state maint`) : [])),
  )
  return { added, removed, ofRemovedRoutes }
}

function mapCommands(from: ProxyState, to: ProxyState) {
  const oldMaps = mapsOf(from)
  const [added, removed]: [RuntimeCommand[], RuntimeCommand[]] = [[], []]
  for (const [file, map] of mapsOf(to)) {
    const old = oldMaps.get(file)!
    for (const [key, value] of map)
      if (old.get(key) !== value) added.push(silent(`${old.has(key) ? 'set' : 'add'} map ${file} ${key} ${value}`))
    for (const key of old.keys()) if (!map.has(key)) removed.push(silent(`del map ${file} ${key}`))
  }
  return { added, removed: removed.reverse() }
}

function certificateCommands(from: ProxyState, to: ProxyState, pemOf: (name: string) => string) {
  const old = new Map(from.hosts.filter((h) => h.certificate).map((h) => [h.name, h.certificate]))
  const added: RuntimeCommand[] = []
  for (const host of to.hosts.filter((h) => h.certificate)) {
    const { name, certificate } = host
    const was = old.get(name)
    old.delete(name)
    if (was === certificate) continue
    const file = certificateFile(name)
    if (!was) added.push({ line: `new ssl cert ${file}`, success: /New empty certificate store/ })
    added.push(
      { line: `set ssl cert ${file}`, payload: pemOf(name), success: /Transaction (created|updated)/ },
      { line: `commit ssl cert ${file}`, success: /Success!/ },
    )
    if (!was)
      added.push({ line: `add ssl crt-list ${CERTIFICATE_LIST}`, payload: certificateEntry(host), success: /Success!/ })
  }
  const removed = [...old.keys()].map(certificateFile).flatMap((file) => [
    { line: `del ssl crt-list ${CERTIFICATE_LIST} ${file}`, success: /deleted/ },
    { line: `del ssl cert ${file}`, success: /deleted/ },
  ])
  return { added, removed }
}
