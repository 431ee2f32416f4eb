import type { ContainerSource, HostConfig, Inventory, Kind, MountSource } from './contract.js'
import { freeName, nameConflict, renameNote } from './names.js'
import { matchesReference, referencedContainers } from './references.js'
import { keyOf, type PlanOptions, type ShoalState, type Step } from './step.js'

const PREDEFINED = ['bridge', 'default', 'host', 'none', '']

/** Decides what happens to each container; pure. */
export function planContainers(
  containers: readonly ContainerSource[],
  all: Inventory,
  state: ShoalState,
  done: readonly Step[],
  o: PlanOptions,
): Step[] {
  const names = new Map([...state.containers].map(([id, name]) => [name, id]))
  const steps = new Map<string, Step>()
  const context: DependencyContext = { all, state, done, steps }
  for (const container of dependenciesFirst(containers)) {
    const step = { kind: 'containers' as const, name: container.name, container }
    const own = state.containers.get(container.id)
    if (own !== undefined) {
      const note = renameNote(container.name, own)
      steps.set(container.id, { ...step, action: 'there', note, needs: [], container: { ...container, name: own } })
      continue
    }
    const left = (note: string): Step => ({ ...step, action: 'left', note, needs: [] })
    const refusal = o.refusals.get(container.id)
    const name = freeName(container.name, o.rename, (n) => names.has(n))
    const needs = dependenciesOf(container, context)
    if (refusal !== undefined) steps.set(container.id, left(refusal))
    else if (typeof needs === 'string') steps.set(container.id, left(needs))
    else if (name === null) steps.set(container.id, left(nameConflict('container', container.name)))
    else {
      names.set(name, container.id)
      const notes = [renameNote(container.name, name), container.note].filter((n) => n !== null)
      steps.set(container.id, {
        ...step,
        action: 'take',
        note: notes.join(', ') || null,
        needs,
        container: { ...withNewNames(container, context), name },
      })
    }
  }
  return [...steps.values()]
}

interface DependencyContext {
  readonly all: Inventory
  readonly state: ShoalState
  readonly done: readonly Step[]
  readonly steps: ReadonlyMap<string, Step>
}

/** Sorts containers so that those that others link to, or whose namespaces they join, come first. */
function dependenciesFirst(containers: readonly ContainerSource[]): ContainerSource[] {
  const order = new Set<ContainerSource>()
  const visit = (c: ContainerSource, path: readonly ContainerSource[]): void => {
    for (const reference of referencedContainers(c)) {
      const other = containers.find((x) => matchesReference(x, reference))
      if (other && !order.has(other) && !path.includes(other)) visit(other, [...path, other])
    }
    order.add(c)
  }
  for (const c of containers) visit(c, [c])
  return [...order]
}

/** The keys of the steps that the container needs, or the reason why it cannot be migrated. */
function dependenciesOf(c: ContainerSource, { all, state, done, steps }: DependencyContext): string[] | string {
  const needs: string[] = []
  const find = (kind: Kind, is: (s: Step) => boolean): Step | undefined => done.find((s) => s.kind === kind && is(s))
  /** The reason why a needed object is not available; null if it is. */
  const need = (kind: Kind, id: string, step: Step | undefined, isHere: boolean, what: string): string | null => {
    if (step?.action === 'left') return `its ${what} is left`
    if (step?.action === 'take') needs.push(keyOf(kind, id))
    return step || isHere ? null : `its ${what} is not here`
  }
  const image = find('images', (s) => s.kind === 'images' && s.image.id === c.image)
  const why = [
    need(
      'images',
      c.image,
      image,
      state.images.has(c.image),
      `image ${String(c.config.Image ?? c.image.slice(7, 19))}`,
    ),
    ...c.mounts
      .filter((m) => m.type === 'volume')
      .map(({ name }) => {
        const step = find('volumes', (s) => s.name === name)
        return need('volumes', name, step, state.volumes.has(name), `volume ${name}`)
      }),
    ...Object.keys(c.endpoints)
      .filter((name) => !PREDEFINED.includes(name))
      .map((name) => {
        const step = find('networks', (s) => s.name === name)
        return need(
          'networks',
          name,
          step,
          state.networks.some((n) => n.name === name),
          `network ${name}`,
        )
      }),
    ...referencedContainers(c).map((reference) => {
      const other = all.containers.find((x) => matchesReference(x, reference))
      const id = other?.id ?? reference
      return need('containers', id, steps.get(id), state.containers.has(id), `container ${other?.name ?? reference}`)
    }),
  ].filter((w) => w !== null)
  return why[0] ?? needs
}

/** Replaces the names of objects that get a new name. */
function withNewNames(c: ContainerSource, { done, steps }: DependencyContext): ContainerSource {
  const volume = (name: string): string =>
    done.flatMap((s) => (s.kind === 'volumes' && s.name === name ? [s.volume.name] : []))[0] ?? name
  const network = (name: string): string =>
    done.flatMap((s) => (s.kind === 'networks' && s.name === name ? [s.network.name] : []))[0] ?? name
  const container = (name: string): string =>
    [...steps.values()].flatMap((s) => (s.kind === 'containers' && s.name === name ? [s.container.name] : []))[0] ??
    name
  const host = c.hostConfig
  const bind = (text: string): string => text.replace(/^[^/:][^:]*(?=:)/, volume)
  const hostConfig: HostConfig = {
    ...host,
    ...(host.NetworkMode ? { NetworkMode: network(host.NetworkMode) } : {}),
    ...(host.Links
      ? { Links: host.Links.map((l) => l.replace(/^\/?([^:]+)/, (_, name: string) => container(name))) }
      : {}),
    ...(host.Binds ? { Binds: host.Binds.map(bind) } : {}),
    ...(host.Mounts
      ? { Mounts: host.Mounts.map((m) => (m.Type === 'volume' && m.Source ? { ...m, Source: volume(m.Source) } : m)) }
      : {}),
  }
  return {
    ...c,
    hostConfig,
    mounts: c.mounts.map((m): MountSource => (m.type === 'volume' ? { ...m, name: volume(m.name) } : m)),
    endpoints: Object.fromEntries(Object.entries(c.endpoints).map(([name, e]) => [network(name), e])),
  }
}
