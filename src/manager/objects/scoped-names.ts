import type { Service } from '#proto'
import { stackOf } from './stack.js'

/** The service's names on a network that only its own stack resolves to it, in lower case. */
export const scopedNamesOn = (service: Service, networkId: string): string[] =>
  service.scopedNames.flatMap((scoped) => (scoped.networkId === networkId ? scoped.name : []))

/** The aliases as nodes get them. Resolvers look up NAME@STACK first for the containers of a stack. */
export function scopedAliases(service: Service | null, networkId: string, aliases: string[]): string[] {
  if (!service?.scopedNames.length) return aliases
  const scoped = scopedNamesOn(service, networkId)
  return aliases.map((alias) => (scoped.includes(alias.toLowerCase()) ? `${alias}@${stackOf(service.spec)}` : alias))
}
