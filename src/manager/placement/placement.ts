import type { Task } from '#proto'
import { Explanation, FILTERS, type Filter } from './filters.js'
import type { NodeInfo, ServiceCounts } from './node-info.js'
import { policyRank } from './policy-rank.js'

const [READY, ...OTHERS] = FILTERS

/**
 * A node's rank is one number, so that ranking a thousand nodes for each of ten thousand services stays cheap. Nodes
 * where tasks fail come last, then those with the fewest tasks of this service are first, then those with the fewest
 * tasks in all. Reservations do not count. The number is exact below 2^53.
 */
const FAILING = 2 ** 51
const OF_SERVICE = 2 ** 25
const PLACED = OF_SERVICE + 1

/** The nodes among which one group is placed, by position. */
interface Candidates {
  readonly nodes: readonly NodeInfo[]
  readonly ranks: Float64Array
  readonly ofService: Int32Array
  /** Those that are asked for a node that is ready. */
  readonly filters: readonly Filter[]
  /** For a service with a placement policy: a node's rank when it has got `placed` more tasks. */
  readonly rank: ((node: NodeInfo, placed: number) => number) | null
}

/** A binary heap of positions among the candidates, with the best node first. */
class NodeHeap {
  #length: number

  constructor(
    private readonly ranks: Float64Array,
    private readonly heap: Int32Array,
  ) {
    this.#length = heap.length
    for (let i = (heap.length >> 1) - 1; i >= 0; i--) this.#sink(i)
  }

  /** The position of the best node; -1 if none is left. */
  get best(): number {
    return this.#length === 0 ? -1 : this.heap[0]!
  }

  /** To be called when the best node has got another task, and may not be the best any more. */
  lowerBest(): void {
    this.#sink(0)
  }

  dropBest(): void {
    this.heap[0] = this.heap[--this.#length]!
    if (this.#length > 0) this.#sink(0)
  }

  #sink(from: number): void {
    const { heap, ranks } = this
    const length = this.#length
    const moved = heap[from]!
    const rank = ranks[moved]!
    let i = from
    for (;;) {
      let child = 2 * i + 1
      if (child >= length) break
      if (child + 1 < length && ranks[heap[child + 1]!]! < ranks[heap[child]!]!) child++
      if (ranks[heap[child]!]! >= rank) break
      heap[i] = heap[child]!
      i = child
    }
    heap[i] = moved
  }
}

/** Nodes that have had the same label values so far. The next preference divides them into inner branches. */
interface Branch {
  tasks: number
  readonly children: Branch[] | null
  readonly ranking: NodeHeap | null
  isExhausted: boolean
}

/**
 * Chooses nodes for tasks of one service and version, so that they spread over preferences, then over nodes. The
 * filters are asked only for nodes that come up. A node that was refused once is refused for the whole group, since
 * placing tasks can only make it fuller. `place` has to note the task on the mirror at once. Tasks that found no node
 * are returned with the reason.
 */
export function placeGroup(options: {
  readonly tasks: readonly Task[]
  readonly nodes: Iterable<NodeInfo>
  readonly counts: ServiceCounts
  readonly nowMs: number
  readonly place: (task: Task, node: NodeInfo) => void
}): { readonly unplaced: readonly Task[]; readonly reason: string } {
  const { tasks, nowMs, place } = options
  const sample = tasks[0]
  if (sample === undefined) return { unplaced: [], reason: '' }
  const explanation = new Explanation(sample)
  const nodes: NodeInfo[] = []
  for (const node of options.nodes) {
    if (node.isReady) nodes.push(node)
    else explanation.count(READY!)
  }
  const policy = options.counts.policies?.of(sample.serviceId) ?? null
  const rank: Candidates['rank'] = policy && ((node, placed) => policyRank(policy, sample, node, { placed, nowMs }))
  const candidates: Candidates = {
    nodes,
    ranks: new Float64Array(nodes.length),
    ofService: new Int32Array(nodes.length),
    filters: policy === null ? OTHERS : [...OTHERS, ...policy.filters],
    rank,
  }
  for (let i = 0; i < nodes.length; i++) {
    const node = nodes[i]!
    node.position = i
    candidates.ranks[i] = (node.isLastResort(sample, nowMs) ? FAILING : 0) + node.totalTasks
  }
  for (const [node, count] of options.counts.of(sample.serviceId)) {
    if (nodes[node.position] !== node) continue
    candidates.ofService[node.position] = count
    candidates.ranks[node.position] = candidates.ranks[node.position]! + count * OF_SERVICE
  }
  if (rank !== null) for (const [i, node] of nodes.entries()) candidates.ranks[i] = rank(node, 0)
  const preferences = (sample.spec?.placement?.preferences ?? []).map((p) => p.spreadOver)
  const root = buildTree(candidates, Int32Array.from(nodes.keys()), preferences)
  for (let i = 0; i < tasks.length; i++) {
    const task = tasks[i]!
    const node = pick(root, task, candidates, explanation)
    if (node === null) return { unplaced: tasks.slice(i), reason: explanation.toString() }
    place(task, node)
  }
  return { unplaced: [], reason: '' }
}

function buildTree(candidates: Candidates, positions: Int32Array, preferences: readonly string[]): Branch {
  let tasks = 0
  for (const i of positions) tasks += candidates.ofService[i]!
  const [first, ...rest] = preferences
  if (first === undefined)
    return { tasks, children: null, ranking: new NodeHeap(candidates.ranks, positions), isExhausted: false }
  const byValue = new Map<string, number[]>()
  for (const i of positions) {
    const value = preferenceValue(candidates.nodes[i]!, first)
    byValue.getOrInsert(value, []).push(i)
  }
  const children = [...byValue.keys()]
    .sort()
    .map((value) => buildTree(candidates, Int32Array.from(byValue.get(value)!), rest))
  return { tasks, children, ranking: null, isExhausted: false }
}

/** The node's value for a spread preference. Nodes without the label are one more branch. */
export function preferenceValue({ node }: Pick<NodeInfo, 'node'>, descriptor: string): string {
  const word = descriptor.toLowerCase()
  if (word.startsWith('node.labels.')) return node.spec?.annotations?.labels[descriptor.slice(12)] ?? ''
  if (word.startsWith('engine.labels.')) return node.description?.engineLabels[descriptor.slice(14)] ?? ''
  return ''
}

/** The best node of the branch that has the fewest tasks and still has a node; null if none fits. */
function pick(branch: Branch, task: Task, candidates: Candidates, explanation: Explanation): NodeInfo | null {
  if (branch.isExhausted) return null
  const { ranking } = branch
  if (ranking !== null) {
    for (let best = ranking.best; best >= 0; best = ranking.best) {
      const node = candidates.nodes[best]!
      if (explanation.check(task, node, candidates.filters) === null) {
        candidates.ranks[best] = candidates.rank?.(node, 1) ?? candidates.ranks[best]! + PLACED
        ranking.lowerBest()
        branch.tasks++
        return node
      }
      ranking.dropBest()
    }
    branch.isExhausted = true
    return null
  }
  for (;;) {
    let least: Branch | null = null
    for (const child of branch.children!)
      if (!child.isExhausted && (least === null || child.tasks < least.tasks)) least = child
    if (least === null) break
    const node = pick(least, task, candidates, explanation)
    if (node === null) continue
    branch.tasks++
    return node
  }
  branch.isExhausted = true
  return null
}
