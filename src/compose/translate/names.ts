// Compose allows names that are no DNS labels, and a swarm does not.
import { createHash } from 'node:crypto'
import type { Service } from '../model.js'
import type { Project } from '../project.js'
import { mapServices } from './map-services.js'

const NAME_LENGTH_MAX = 63
const HASH_LENGTH = 6

/** Returns a DNS label for a name. A name that is too long is cut, and ends with its hash. */
export function validName(name: string, maxLength = NAME_LENGTH_MAX): string {
  const valid = name.replace(/[^\w-]/g, '-')
  if (valid.length <= maxLength && /[^_-]$/.test(valid)) return valid
  const hash = createHash('sha256').update(name).digest('hex').slice(0, HASH_LENGTH)
  return `${valid.slice(0, Math.max(0, maxLength - HASH_LENGTH - 1))}-${hash}`
}

/** The key that a service of the file has in the stack. */
export const serviceKey = (p: Project, name: string): string => validName(name, NAME_LENGTH_MAX - p.name.length - 1)

/** The name that a service of the file has in the swarm. */
export const swarmServiceName = (p: Project, name: string): string => `${p.name}_${serviceKey(p, name)}`

/** Renames the services whose names a swarm would refuse. Their names in the file are aliases already. */
export function withValidNames(p: Project): Project {
  const rename = <T>(record: Readonly<Record<string, T>>): Record<string, T> =>
    Object.fromEntries(Object.entries(record).map(([name, value]) => [serviceKey(p, name), value]))
  const { services } = mapServices(p, (s): Service => ({ ...s, depends_on: s.depends_on && rename(s.depends_on) }))
  const declared = new Map(Object.keys(services).map((name) => [serviceKey(p, name), name]))
  return {
    ...p,
    services: rename(services),
    disabled: rename(p.disabled),
    withLocation(path, what) {
      const name = path[0] === 'services' ? declared.get(String(path[1])) : undefined
      return p.withLocation(name ? path.with(1, name) : path, what)
    },
  }
}
