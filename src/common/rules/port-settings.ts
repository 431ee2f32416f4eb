// The keys of x-shoal that say which ports other machines may reach (docs/reference/protect.md, "Ports"). Pure.
import { invalid } from '../errors.js'
import type { PublishedPort } from './open-ports.js'

export const OPEN_PORTS_KEY = 'open_ports'
export const CLOSE_PORTS_KEY = 'close_ports'

export interface PortSettings {
  /** The ports that the project names as open, each as SERVICE=PORT. */
  readonly open: readonly string[]
  /** Whether all other ports are closed, also those of later services. */
  readonly closesAll: boolean
}

const ENTRY = /^(.+)=(\d+)(?:-(\d+))?(?:\/(tcp|udp|sctp))?$/

/** Reads the settings from the value of x-shoal. @throws invalid, with the key in the field `key` */
export function portSettings(extension: unknown): PortSettings {
  const values = (extension ?? {}) as Readonly<Record<string, unknown>>
  const open = values[OPEN_PORTS_KEY] ?? []
  if (!Array.isArray(open) || !open.every((entry) => typeof entry === 'string' && ENTRY.test(entry)))
    throw invalid('badPortSetting', 'must be a list of SERVICE=PORT, such as [db=5432]', { key: OPEN_PORTS_KEY })
  const close = String(values[CLOSE_PORTS_KEY] ?? 'none').toLowerCase()
  if (close !== 'all' && close !== 'none')
    throw invalid('badPortSetting', 'must be all or none', { key: CLOSE_PORTS_KEY })
  return { open, closesAll: close === 'all' }
}

/** Whether an entry of `open` names this port of the service, or a range with it. */
export function isNamedOpen(open: readonly string[], service: string, port: Omit<PublishedPort, 'place'>): boolean {
  const [low = 0, high = low] = (port.published || String(port.target)).split('-').map(Number)
  return open.some((entry) => {
    const [, name, first, last = first, protocol = 'tcp'] = ENTRY.exec(entry) ?? []
    return name === service && protocol === port.protocol && Number(first) <= low && high <= Number(last)
  })
}
