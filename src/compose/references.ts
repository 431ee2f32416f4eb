import type { Service } from './model.js'

/** A container of this project that others may refer to. Its id is null if it is yet to be created. */
export interface ContainerRef {
  readonly id: string | null
  readonly name: string
}

/** Finds the containers of a service, including those that will be created. */
export type Containers = (service: string) => readonly ContainerRef[]

const PREFIX = 'service:'

/** The services whose containers must exist before one of this service can be created. */
export function referredServices(s: Service): string[] {
  const modes = [s.network_mode, s.ipc, s.pid].flatMap((m) => (m?.startsWith(PREFIX) ? [m.slice(PREFIX.length)] : []))
  const volumes = (s.volumes_from ?? []).flatMap((v) => (v.startsWith('container:') ? [] : [v.split(':')[0]!]))
  return [...new Set([...modes, ...volumes])]
}

/**
 * Replaces references to services by references to their containers. The hash is calculated from the result, so that a
 * container is replaced when one that it refers to was. Null if one of them does not exist yet.
 */
export function resolveReferences(s: Service, containers: Containers): Service | null {
  if (!s.network_mode && !s.ipc && !s.pid && !s.volumes_from) return s
  let isResolved = true
  const first = (service: string): string => {
    const [found] = [...containers(service)].sort((a, b) => (a.name < b.name ? -1 : 1))
    if (!found?.id) isResolved = false
    return found?.id ?? ''
  }
  const mode = (m: string | undefined): string | undefined =>
    m?.startsWith(PREFIX) ? `container:${first(m.slice(PREFIX.length))}` : m
  const from = s.volumes_from?.map((v) => {
    const [name = '', container = ''] = v.split(':')
    return name === 'container' ? container : first(name)
  })
  const resolved = {
    ...s,
    ...(s.network_mode ? { network_mode: mode(s.network_mode)! } : {}),
    ...(s.ipc ? { ipc: mode(s.ipc)! } : {}),
    ...(s.pid ? { pid: mode(s.pid)! } : {}),
    ...(from ? { volumes_from: from } : {}),
  }
  return isResolved ? resolved : null
}
