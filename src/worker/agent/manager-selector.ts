import type { SessionInfo, WeightedPeer } from '#proto'
import { MANAGERS_MAX } from '../options.js'

/**
 * Chooses the manager for an agent's next session. Workers are distributed round robin by their node's ingress index,
 * which the cluster allocates consecutively. So agents spread evenly without any coordination, and so do the agents of a
 * manager that has failed. A manager's own agent prefers that manager.
 */
export class ManagerSelector {
  /** The addresses from the last session, in this node's order. */
  #ranked: readonly string[] = []
  #isManager = false
  /** Managers that failed since the last good session. */
  readonly #failed = new Set<string>()

  constructor(
    private readonly nodeId: string,
    /** The addresses that the daemon knows. On a manager, the first one is its own. */
    private readonly known: () => readonly string[],
  ) {}

  update({ managers, node }: Pick<SessionInfo, 'managers' | 'node'>): void {
    this.#isManager = managers.some((m) => m.nodeId === this.nodeId)
    this.#ranked = rankManagers({ managers, node })
      .map((m) => m.address)
      .slice(0, MANAGERS_MAX)
  }

  /** The manager that this node belongs to while all managers are available. */
  get preferred(): string | null {
    return this.#all()[0] ?? null
  }

  /** The next manager to try. Those that failed are tried again only when all have, since each may cost a timeout. */
  next(): string | null {
    const all = this.#all()
    if (all.every((a) => this.#failed.has(a))) this.#failed.clear()
    return all.find((a) => !this.#failed.has(a)) ?? null
  }

  noteFailure(address: string): void {
    this.#failed.add(address)
  }

  /** To be called after a good session. `except`: a manager that is known to be still unavailable. */
  forgetFailures(except: string | null): void {
    this.#failed.clear()
    if (except !== null) this.#failed.add(except)
  }

  #all(): string[] {
    const known = this.known()
    const own = this.#isManager ? known.slice(0, 1) : []
    return [...new Set([...own, ...this.#ranked, ...known])].filter((a) => a !== '')
  }
}

/** The managers in the order in which a worker tries them. */
export function rankManagers({ managers, node }: Pick<SessionInfo, 'managers' | 'node'>): WeightedPeer[] {
  const sorted = [...managers].sort((a, b) => (a.nodeId < b.nodeId ? -1 : 1))
  const index = node?.ingressIndex ?? 0
  const [first, ...others] = rotate(sorted, index)
  return first === undefined ? [] : [first, ...rotate(others, Math.floor(index / sorted.length))]
}

const rotate = <T>(list: readonly T[], by: number): T[] => list.map((_, i) => list[(i + by) % list.length]!)
