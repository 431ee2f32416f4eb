/** From how many nodes an image is fetched at one time. */
export const SOURCES_MAX = 4
/** How many more nodes are named, in case these fail. */
const SPARES_MAX = 3

interface Holder {
  readonly isWhole: boolean
  /** The sources that were assigned to it. Empty if it has the image, or pulls it from a registry. */
  readonly assigned: readonly string[]
  /** The sources that it reports. A new leader knows only these, and nodes keep the sources that they had. */
  readonly reported: readonly string[]
}

/**
 * Tracks which nodes have one image, and their sources. A node serves what it has while it still downloads the rest. So
 * each host's link carries the image about once in each direction, however many nodes pull it at a time.
 */
export class PeerTracker {
  readonly #holders = new Map<string, Holder>()

  update(nodeId: string, isWhole: boolean, reported: readonly string[] = []): void {
    const assigned = isWhole ? [] : (this.#holders.get(nodeId)?.assigned ?? [])
    this.#holders.set(nodeId, { isWhole, assigned, reported: isWhole ? [] : reported })
  }

  remove(nodeId: string): void {
    this.#holders.delete(nodeId)
  }

  /** Whether another node has the image, or is getting it. */
  hasOthers(nodeId: string): boolean {
    return this.#holders.size > (this.#holders.has(nodeId) ? 1 : 0)
  }

  /** How many fetches a node serves now, not counting that of `asker`. */
  #load(nodeId: string, asker: string): number {
    let n = 0
    for (const [id, { assigned, reported }] of this.#holders)
      if (id !== asker && (assigned.length > 0 ? assigned : reported).includes(nodeId)) n++
    return n
  }

  /** Whether `nodeId` would wait for itself if it waited for `holder`. */
  dependsOn(holder: string, nodeId: string): boolean {
    const seen = new Set<string>()
    const stack = [holder]
    for (let at = stack.pop(); at !== undefined; at = stack.pop()) {
      if (at === nodeId) return true
      if (seen.has(at)) continue
      seen.add(at)
      const known = this.#holders.get(at)
      if (known) stack.push(...known.assigned, ...known.reported)
    }
    return false
  }

  /**
   * Chooses the nodes to ask: several at once if some that have the whole image are idle, otherwise the least busy one.
   * From now on the asking node counts as a holder itself. If nobody has the image, it counts as one that gets it from
   * a registry.
   */
  assign(
    nodeId: string,
    avoid: ReadonlySet<string>,
  ): { readonly sources: readonly string[]; readonly spares: readonly string[] } {
    const ranked = [...this.#holders]
      .filter(([id]) => id !== nodeId && !avoid.has(id) && !this.dependsOn(id, nodeId))
      .map(([id, h]) => ({ id, load: this.#load(id, nodeId), isWhole: h.isWhole }))
      .sort((a, b) => a.load - b.load || Number(b.isWhole) - Number(a.isWhole))
    const idle = ranked.filter((c) => c.isWhole && c.load === 0)
    const sources = (idle.length > 0 ? idle.slice(0, SOURCES_MAX) : ranked.slice(0, 1)).map((c) => c.id)
    this.#holders.set(nodeId, {
      isWhole: false,
      assigned: sources,
      reported: this.#holders.get(nodeId)?.reported ?? [],
    })
    const spares = ranked.filter((c) => !sources.includes(c.id)).sort((a, b) => Number(b.isWhole) - Number(a.isWhole))
    return { sources, spares: spares.slice(0, SPARES_MAX).map((c) => c.id) }
  }
}
