import type { GenericResource, Node, Resources, Task } from '#proto'

/**
 * A kind of generic resource. Discrete resources have a count, named ones a set of names; each kind is one or the
 * other.
 */
interface Generic {
  count: number
  readonly names: Set<string>
}

/** What is left of a node's resources. It is changed in place as tasks come and go. */
export interface ResourcePool {
  nanoCpus: number
  memoryBytes: number
  readonly generic: Map<string, Generic>
}

/** What a task takes: the amounts of each kind that it reserves and, once it is placed, the names that it was given. */
export interface Reservation {
  readonly nanoCpus: number
  readonly memoryBytes: number
  readonly generic: readonly GenericResource[]
}

const NOTHING: Reservation = { nanoCpus: 0, memoryBytes: 0, generic: [] }

/** Whether the task reserves nothing. */
export const isEmptyReservation = (r: Reservation): boolean =>
  r.nanoCpus === 0 && r.memoryBytes === 0 && r.generic.length === 0

/** The resources that the node has for tasks: those that it has described, without its reservation for the system. */
export function totalsOf(node: Node): ResourcePool {
  const resources: Resources | null = node.description?.resources ?? null
  const pool: ResourcePool = {
    nanoCpus: Number(resources?.nanoCpus ?? 0),
    memoryBytes: Math.max(0, Number(resources?.memoryBytes ?? 0) - (node.description?.reservedMemoryBytes ?? 0)),
    generic: new Map(),
  }
  for (const r of resources?.generic ?? []) addGeneric(pool, r)
  return pool
}

/** What the task reserves. */
export function reservationsOf(task: Task): Reservation {
  const reserved = task.spec?.resources?.reservations
  if (!reserved && task.assignedGenericResources.length === 0) return NOTHING
  return {
    nanoCpus: Number(reserved?.nanoCpus ?? 0),
    memoryBytes: Number(reserved?.memoryBytes ?? 0),
    generic: task.assignedGenericResources.length > 0 ? task.assignedGenericResources : (reserved?.generic ?? []),
  }
}

/** What a task reserves in addition to its predecessor on the same node. They never run together. */
export function reservedBeyond(wants: Reservation, predecessor: Reservation | undefined): Reservation {
  if (predecessor === undefined) return wants
  const generic = wants.generic.flatMap((r) => {
    const shared = predecessor.generic.find((p) => p.kind === r.kind && p.value === r.value)
    if (shared === undefined) return r
    return r.count > shared.count ? { ...r, count: Number(r.count) - Number(shared.count) } : []
  })
  return {
    nanoCpus: Math.max(0, wants.nanoCpus - predecessor.nanoCpus),
    memoryBytes: Math.max(0, wants.memoryBytes - predecessor.memoryBytes),
    generic,
  }
}

/** Whether the resources suffice. */
export function fits(wants: Reservation, pool: ResourcePool): boolean {
  if (wants.nanoCpus > pool.nanoCpus || wants.memoryBytes > pool.memoryBytes) return false
  const named = new Map<string, number>()
  for (const r of wants.generic) {
    const have = pool.generic.get(r.kind)
    if (have === undefined) return false
    if (r.value !== '') {
      if (!have.names.has(r.value)) return false
      named.set(r.kind, (named.get(r.kind) ?? 0) + 1)
    } else if (r.count > have.count + have.names.size) return false
  }
  for (const [kind, count] of named) if (count > pool.generic.get(kind)!.names.size) return false
  return true
}

/** Takes what a task reserves out of the pool. */
export function subtractResources(pool: ResourcePool, taken: Reservation): void {
  pool.nanoCpus -= taken.nanoCpus
  pool.memoryBytes -= taken.memoryBytes
  for (const r of taken.generic) {
    const have = pool.generic.get(r.kind)
    if (have === undefined) continue
    if (r.value !== '') have.names.delete(r.value)
    else have.count -= Number(r.count)
  }
}

/** Returns it to the pool. */
export function addResources(pool: ResourcePool, freed: Reservation): void {
  pool.nanoCpus += freed.nanoCpus
  pool.memoryBytes += freed.memoryBytes
  for (const r of freed.generic) addGeneric(pool, r)
}

/**
 * Chooses what a placed task gets: a count of a discrete kind, names (in order) of a named one. `fits` has to be true
 * before.
 */
export function claimGeneric(wants: Reservation, pool: ResourcePool): GenericResource[] {
  const claimed: GenericResource[] = []
  for (const r of wants.generic) {
    const have = pool.generic.get(r.kind)
    if (r.value !== '' || have === undefined || have.names.size === 0) {
      claimed.push(r)
      continue
    }
    for (const value of [...have.names].sort().slice(0, Number(r.count)))
      claimed.push({ kind: r.kind, value, count: 0 })
  }
  return claimed
}

function addGeneric(pool: ResourcePool, r: GenericResource): void {
  const have = pool.generic.getOrInsertComputed(r.kind, () => ({ count: 0, names: new Set() }))
  if (r.value !== '') have.names.add(r.value)
  else have.count += Number(r.count)
}
