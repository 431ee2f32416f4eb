import { checkProfiles } from './consistency.js'
import type { Service } from './model.js'
import type { Project } from './project.js'
import { composeError } from './tree.js'

type Dependency = NonNullable<Service['depends_on']>[string]

/**
 * The services and all that depend on them, directly or through others. `counts` decides which dependencies are
 * followed.
 */
export function withDependents(
  p: Project | null,
  services: readonly string[],
  counts: (d: Dependency) => boolean = () => true,
): string[] {
  const all = new Set(services)
  for (const name of all)
    for (const [other, s] of Object.entries({ ...p?.disabled, ...p?.services })) {
      const d = s.depends_on?.[name]
      if (d && counts(d)) all.add(other)
    }
  return [...all]
}

/**
 * The project with the named services and, unless `withDependencies` is false, everything that they depend on. A named
 * service needs no active profile. Without names, the project stays as it is.
 *
 * @throws invalid `composeFile` for a name that no service has
 */
export function selectServices(p: Project, names: readonly string[], withDependencies = true): Project {
  if (names.length === 0) return p
  const all: Readonly<Record<string, Service>> = { ...p.disabled, ...p.services }
  const chosen = new Set<string>()
  const choose = (name: string): void => {
    if (chosen.has(name)) return
    chosen.add(name)
    if (!withDependencies) return
    for (const [d, { required }] of Object.entries(all[name]!.depends_on ?? {}))
      if (d in p.services || (required && d in all)) choose(d)
  }
  for (const name of names) {
    if (!(name in all))
      throw composeError(
        `no such service: ${name}${Object.keys(all).length > 0 ? `: the project has ${Object.keys(all).sort().join(', ')}` : ''}`,
      )
    choose(name)
  }
  const selected = Object.entries(all)
    .filter(([name]) => chosen.has(name))
    .map(([name, service]) => [name, name in p.disabled ? (p.withServiceFiles?.(name, service) ?? service) : service])
  return {
    ...p,
    services: Object.fromEntries(selected),
    disabled: Object.fromEntries(Object.entries(all).filter(([n]) => !chosen.has(n))),
  }
}

/**
 * Enables the named services and their dependencies, whatever their profiles.
 *
 * @throws invalid `composeFile` for a name that no service has, or if a required service is still not enabled
 */
export function withEnabled(p: Project, names: readonly string[]): Project {
  const services = { ...p.services, ...selectServices(p, names).services }
  const disabled = Object.entries(p.disabled).filter(([name]) => !(name in services))
  const enabled = { ...p, services, disabled: Object.fromEntries(disabled) }
  checkProfiles(enabled)
  return enabled
}
