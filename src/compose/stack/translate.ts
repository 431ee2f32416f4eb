// Translates a Compose project into a stack that behaves as `compose up` does. Mounts are translated afterwards.
import { imageOf } from '../plan.js'
import type { Project } from '../project.js'

/** A project as a stack. */
export interface Translation {
  readonly project: Project
  /** The lines for the deploy's plan. */
  readonly lines: readonly string[]
}

/** Translates a project that was loaded as `compose` loads it. */
export function translateProject(p: Project): Translation {
  const services = Object.entries(p.services).map(([name, s]) => [name, { ...s, image: imageOf(p, name) }])
  const networks = Object.entries(p.networks).map(([key, n]) => [
    key,
    n.external ? n : { ...n, name: n.name?.replaceAll('.', '-'), driver: n.driver === 'bridge' ? 'overlay' : n.driver },
  ])
  return {
    project: { ...p, services: Object.fromEntries(services), networks: Object.fromEntries(networks) },
    lines: [],
  }
}
