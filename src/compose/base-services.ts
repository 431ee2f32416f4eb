// A base service is one whose image another service's build uses, as the additional context "service:NAME".
import type { Project } from './project.js'

const PREFIX = 'service:'

/** Returns the service that an additional context names, or null for a directory, image or URL. */
export const contextService = (context: string): string | null =>
  context.startsWith(PREFIX) ? context.slice(PREFIX.length) : null

/** Returns the services that the additional contexts of a service name. */
export const baseServices = (p: Project, name: string): string[] =>
  Object.values((p.services[name] ?? p.disabled[name])?.build?.additional_contexts ?? {}).flatMap(
    (context) => contextService(context) ?? [],
  )

/**
 * Enables the direct and indirect base services of these services, if they can be built. The result is only for builds:
 * the added services have neither their dependencies nor their env files.
 */
export function withBaseServices(p: Project, names: readonly string[] = Object.keys(p.services)): Project {
  const needed = new Set(names)
  for (const name of needed) for (const base of baseServices(p, name)) needed.add(base)
  const added = Object.fromEntries(Object.entries(p.disabled).filter(([name, s]) => needed.has(name) && s.build))
  const disabled = Object.fromEntries(Object.entries(p.disabled).filter(([name]) => !(name in added)))
  return { ...p, services: { ...p.services, ...added }, disabled }
}
