import type { Container } from '../model/container.js'
import type { Simulation } from '../simulation.js'
import { differences } from './checks/services.js'
import { composeContainers, oneOffContainers, taskContainers } from './containers.js'
import { Contents } from './model/contents.js'
import type { Release } from './model/release.js'
import { ROW, type StackModel } from './model/stack.js'
import { isAbsolute, type Mount, mountsOf } from './project.js'
import type { WriteStep } from './steps.js'

/** An acknowledged write. */
export interface Row {
  /** In the project, and in the container. */
  readonly path: string
  readonly target: string
  readonly text: string
  readonly container: Container
  readonly atMs: number
}

/** The writes of the projects' containers. Each row is a file of its own, or replaces a single mounted file. */
export class Application {
  /** The releases that a container's service may have had when the container was first seen. */
  readonly #releases = new WeakMap<Container, readonly Release[]>()

  constructor(private readonly sim: Simulation) {}

  /** Notes the releases of the one-off containers that have just started. */
  noteOneOffs(stack: StackModel): void {
    for (const container of oneOffContainers(this.sim, stack.name))
      if (!this.#releases.has(container))
        this.#releases.set(
          container,
          stack.current.filter(({ service }) => container.service === `${stack.name}_${service}`),
        )
  }

  /** Returns null if there is no such container, or the write is not acknowledged. */
  write(stack: StackModel, { write: target, service, by, megabytes }: WriteStep): Row | null {
    const name = `${stack.name}_${service}`
    const [container] = {
      task: () => taskContainers(this.sim, name),
      'one-off': () => oneOffContainers(this.sim, stack.name).filter((c) => c.service === name),
      compose: () => composeContainers(this.sim, stack.name, service),
    }[by ?? 'task']()
    if (!container) return null
    const possible =
      by === 'compose' ? stack.composeReleases : by ? (this.#releases.get(container) ?? []) : stack.current
    const releases = possible.filter(
      (r) => r.service === service && (by || [...differences(stack, r, container)].length === 0),
    )
    const mount = commonMount(releases, target)
    // A one-off container keeps an imported volume after the services have left it.
    const isApart = by === 'one-off' && stack.imported !== null && !releases.every((r) => stack.current.includes(r))
    return mount && !(isApart && isAbsolute(mount.source)) ? this.#write(stack, container, mount, megabytes) : null
  }

  /** Has each task write to the data that all releases of its service mount alike, as under load. */
  writeAll(stack: StackModel, next: readonly Pick<Release, 'service' | 'definition'>[]): Row[] {
    return [...stack.services.keys()].flatMap((service) => {
      const releases = [...stack.releases, ...next].filter((release) => release.service === service)
      const [container] = taskContainers(this.sim, `${stack.name}_${service}`)
      const targets = releases[0] ? mountsOf(service, releases[0].definition).map(({ target }) => target) : []
      const mounts = targets
        .filter((t) => t.startsWith('/data/'))
        .flatMap((target) => commonMount(releases, target) ?? [])
      return container ? mounts.flatMap((mount) => this.#write(stack, container, mount) ?? []) : []
    })
  }

  #write(stack: StackModel, container: Container, { source, target }: Mount, megabytes = 0): Row | null {
    const name = `${ROW}${stack.name}-${this.sim.next('row')}`
    const file = container.files.readBytes(target) === null ? `/${name}` : ''
    const text = `${name}\n${'x'.repeat(megabytes * 1e6)}`
    try {
      container.files.write(target + file, text)
    } catch (error) {
      if (/ENOSPC|EROFS/.test((error as NodeJS.ErrnoException).code ?? '')) return null
      throw error
    }
    return { path: source + file, target: target + file, text, container, atMs: this.sim.clock.now() }
  }
}

/** The writable mount that all releases have at a target. */
function commonMount(releases: readonly Pick<Release, 'service' | 'definition'>[], target: string): Mount | null {
  const mounts = releases.map(({ service, definition }) =>
    mountsOf(service, definition).find((m) => m.target === target),
  )
  return mounts.every((mount) => mount && !mount.isReadOnly && mount.source === mounts[0]!.source)
    ? (mounts[0] ?? null)
    : null
}

/** The data with a row that has to be there, or may be. */
export function withRow(data: Contents, { path, text }: Row, { isCertain }: { readonly isCertain: boolean }): Contents {
  return data[isCertain ? 'with' : 'or'](Contents.of([[path, text]]), (other) => other === path)
}
