// Plans for random clusters, compared with an exhaustive search that shares no code with the planner.
import test from 'ava'
import {
  Annotations,
  ContainerSpec,
  Node,
  NodeAvailability,
  NodeDescription,
  NodeSpec,
  NodeState,
  NodeStatus,
  Placement,
  Resources,
  Service,
  ServiceMode,
  ServiceSpec,
  Task,
  TaskSpec,
  TaskState,
  TaskStatus,
} from '#proto'
import { type Rng, runAtOnce, seededRng } from '../../../src/common/index.js'
import { MOVES_MAX, type RebalancePlan } from '../../../src/manager/rebalance/contract.js'
import { planRebalance } from '../../../src/manager/rebalance/plan.js'
import type { ReadView } from '../../../src/manager/store/index.js'
import { testSeed } from '../../support/seed.js'
import { leadingStore } from '../support/cluster.js'
import { FakeClock } from '../support/fake-clock.js'
import { reserveCpus } from '../support/placement.js'

const SEED = testSeed()

interface NodeModel {
  readonly zone: string
  readonly rack: string
  readonly disk: string
  readonly architecture: string
  readonly isPaused: boolean
  readonly cpus: number
}

interface ServiceModel {
  /** Tasks by node. */
  readonly counts: readonly number[]
  readonly needsSsd: boolean
  readonly needsArm: boolean
  readonly maxReplicas: number
  readonly preferences: readonly ('zone' | 'rack')[]
  readonly cpus: number
  readonly isPinned: boolean
  /** Indexes of earlier services. */
  readonly with: number | null
  readonly avoid: number | null
}

interface Model {
  readonly nodes: readonly NodeModel[]
  readonly services: readonly ServiceModel[]
}

type Counts = readonly (readonly number[])[]

const sum = (values: readonly number[]): number => values.reduce((a, b) => a + b, 0)
const squares = (values: readonly number[]): number => sum(values.map((v) => v * v))
const compare = (a: readonly number[], b: readonly number[]): number => a.map((v, i) => v - b[i]!).find(Boolean) ?? 0

const matches = (s: ServiceModel, n: NodeModel): boolean =>
  (!s.needsSsd || n.disk === 'ssd') && (!s.needsArm || n.architecture === 'arm64')
const isEligible = (s: ServiceModel, n: NodeModel): boolean => matches(s, n) && !n.isPaused

const usedCpus = ({ services }: Model, counts: Counts, n: number): number =>
  sum(services.map((s, i) => s.cpus * counts[i]![n]!))

/** A state in which all rules hold. `isCoupled`: with reservations and affinity, by which services affect each other. */
function randomModel(rng: Rng, size: { nodes: number; services: number; tasks: number }, isCoupled: boolean): Model {
  const below = (n: number): number => Math.floor(rng.random() * n)
  const nodes = Array.from({ length: 2 + below(size.nodes - 1) }, () => ({
    zone: `z${below(2)}`,
    rack: `r${below(2)}`,
    disk: below(3) ? 'ssd' : 'hdd',
    architecture: below(2) ? 'arm64' : 'amd64',
    isPaused: below(10) === 0,
    cpus: 2 + below(8),
  }))
  const services: ServiceModel[] = []
  for (let left = 1 + below(size.services); left > 0; left--) {
    const counts = nodes.map(() => 0)
    const relation = isCoupled && services.length > 0 ? below(4) : -1
    const service: ServiceModel = {
      counts,
      needsSsd: below(3) === 0,
      needsArm: below(5) === 0,
      maxReplicas: below(4) === 0 ? 1 + below(2) : 0,
      preferences: ([[], [], ['zone'], ['zone', 'rack']] as const)[below(4)]!,
      cpus: isCoupled ? below(3) : 0,
      isPinned: below(8) === 0,
      with: relation === 0 ? below(services.length) : null,
      avoid: relation === 1 ? below(services.length) : null,
    }
    services.push(service)
    const state = services.map((s) => s.counts)
    // Most tasks are on the first nodes, as after the others have joined.
    for (let tasks = 1 + below(size.tasks); tasks > 0; tasks--) {
      const n = Math.min(below(nodes.length), below(nodes.length))
      counts[n]!++
      if (violation({ nodes, services }, state) !== null) counts[n]!--
    }
  }
  return { nodes, services }
}

/** The first rule that the state breaks. */
function violation(model: Model, counts: Counts): string | null {
  for (const [n, node] of model.nodes.entries()) {
    if (usedCpus(model, counts, n) > node.cpus) return `reservations on n${n}`
    for (const [i, s] of model.services.entries()) {
      const count = counts[i]![n]!
      if (count !== s.counts[n] && (s.isPinned || node.isPaused)) return `s${i} changed on n${n}`
      if (count === 0) continue
      if (!matches(s, node)) return `constraints or platform of s${i} on n${n}`
      if (s.maxReplicas > 0 && count > s.maxReplicas) return `replicas of s${i} on n${n}`
      if (s.with !== null && counts[s.with]![n] === 0) return `affinity of s${i} on n${n}`
      if (s.avoid !== null && counts[s.avoid]![n]! > 0) return `anti-affinity of s${i} on n${n}`
    }
  }
  return null
}

async function viewOf({ nodes, services }: Model): Promise<ReadView> {
  const { store } = leadingStore(new FakeClock())
  const objects = services.map((s, i) => {
    const labels = {
      ...(s.isPinned && { 'shoal.rebalance': 'false' }),
      ...(s.with !== null && { 'shoal.placement.with': `s${s.with}` }),
      ...(s.avoid !== null && { 'shoal.placement.avoid': `s${s.avoid}` }),
    }
    const placement = Placement.create({
      constraints: s.needsSsd ? ['node.labels.disk==ssd'] : [],
      platforms: s.needsArm ? [{ os: 'linux', architecture: 'arm64' }] : [],
      preferences: s.preferences.map((label) => ({ spreadOver: `node.labels.${label}` })),
      maxReplicas: s.maxReplicas,
    })
    const spec = ServiceSpec.create({
      annotations: Annotations.create({ name: `s${i}`, labels }),
      mode: ServiceMode.create({ replicated: { replicas: sum(s.counts) } }),
      task: TaskSpec.create({ container: ContainerSpec.create({ image: 'web' }), placement, ...reserveCpus(s.cpus) }),
    })
    return Service.create({ id: `s${i}`, spec, specVersion: { index: 1 } })
  })
  await store.update((tx) => {
    for (const [n, { zone, rack, disk, architecture, isPaused, cpus }] of nodes.entries()) {
      const availability = isPaused ? NodeAvailability.PAUSE : NodeAvailability.ACTIVE
      const spec = NodeSpec.create({ annotations: Annotations.create({ labels: { zone, rack, disk } }), availability })
      const description = NodeDescription.create({
        hostname: `n${n}`,
        platform: { os: 'linux', architecture },
        resources: Resources.create({ nanoCpus: cpus * 1e9 }),
      })
      const status = NodeStatus.create({ state: NodeState.NODE_READY })
      tx.create('node', Node.create({ id: `n${n}`, spec, description, status }))
    }
    for (const [i, service] of objects.entries()) {
      tx.create('service', service)
      const nodeIds = services[i]!.counts.flatMap((count, n) => Array.from({ length: count }, () => `n${n}`))
      for (const [slot, nodeId] of nodeIds.entries())
        tx.create(
          'task',
          Task.create({
            ...{ id: `s${i}.${slot + 1}`, serviceId: service.id, slot: slot + 1, nodeId },
            ...{ spec: service.spec!.task, specVersion: service.specVersion },
            serviceAnnotations: service.spec!.annotations,
            desiredState: TaskState.TASK_RUNNING,
            status: TaskStatus.create({ state: TaskState.TASK_RUNNING }),
          }),
        )
    }
  })
  return store.view()
}

async function planOf(model: Model, maxMoves = MOVES_MAX): Promise<RebalancePlan> {
  const view = await viewOf(model)
  return runAtOnce(planRebalance({ view, services: view.list('service'), maxMoves, isAutomatic: false, nowMs: 0 }))
}

function applied({ services }: Model, moves: RebalancePlan['moves']): number[][] {
  const counts = services.map((s) => [...s.counts])
  const index = (name: string): number => Number(name.slice(1))
  for (const { service, from, to } of moves) {
    counts[index(service)]![index(from)]!--
    counts[index(service)]![index(to)]!++
  }
  return counts
}

/** The sums of squares of the service's tasks: over the groups of each preference, then over the eligible nodes. */
function unevenness({ nodes }: Model, s: ServiceModel, counts: readonly number[]): number[] {
  return Array.from({ length: s.preferences.length + 1 }, (_, level) => {
    const groups = new Map<string, number>()
    for (const [n, node] of nodes.entries()) {
      const key = [...s.preferences.map((label) => node[label]), n].slice(0, level + 1).join()
      if (isEligible(s, node)) groups.set(key, (groups.get(key) ?? 0) + counts[n]!)
    }
    return squares([...groups.values()])
  })
}

function* compositions(total: number, parts: number): Iterable<number[]> {
  if (parts === 1) yield [total]
  else for (let n = 0; n <= total; n++) for (const rest of compositions(total - n, parts - 1)) yield [n, ...rest]
}

/** All distributions of one service that break no rule and that are the most even. */
function evenest(model: Model, s: ServiceModel): number[][] {
  const alone = { nodes: model.nodes, services: [s] }
  const valid = [...compositions(sum(s.counts), model.nodes.length)].filter((c) => violation(alone, [c]) === null)
  const best = valid.map((c) => unevenness(model, s, c)).sort(compare)[0]!
  return valid.filter((c) => compare(unevenness(model, s, c), best) === 0)
}

/** The sum of squares of the nodes' totals, and the number of moves. */
function costOf({ nodes, services }: Model, counts: Counts): number[] {
  const moves = sum(services.map((s, i) => sum(s.counts.map((had, n) => Math.max(0, counts[i]![n]! - had)))))
  return [squares(nodes.map((_, n) => sum(counts.map((c) => c[n]!)))), moves]
}

function lowestCost(model: Model, choices: readonly number[][][], chosen: Counts = []): number[] {
  const next = choices[chosen.length]
  if (next === undefined) return costOf(model, chosen)
  return next.map((counts) => lowestCost(model, choices, [...chosen, counts])).sort(compare)[0]!
}

test('without reservations and affinity, no plan is more even, and none that is as even has fewer moves', async (t) => {
  const rng = seededRng(SEED)
  let moves = 0
  for (let run = 0; run < 300; run++) {
    const model = randomModel(rng, { nodes: 5, services: 5, tasks: 6 }, false)
    const plan = await planOf(model)
    const counts = applied(model, plan.moves)
    const about = `seed ${SEED}, run ${run}: ${JSON.stringify({ model, counts })}`
    const choices = model.services.map((s) => evenest(model, s))
    t.is(violation(model, counts), null, about)
    for (const [i, s] of model.services.entries()) {
      t.true(
        choices[i]!.some((c) => compare(c, counts[i]!) === 0),
        about,
      )
      const eligible = counts[i]!.filter((_, n) => isEligible(s, model.nodes[n]!))
      if (!s.isPinned && s.preferences.length === 0) t.true(Math.max(...eligible) - Math.min(...eligible) <= 1, about)
    }
    t.deepEqual([costOf(model, counts)[0], plan.moves.length], lowestCost(model, choices), about)
    moves += plan.moves.length
  }
  t.true(moves > 100, 'the models need moves')
})

test('with reservations and affinity, every first part of a plan respects all rules, and no single move is missing', async (t) => {
  const rng = seededRng(SEED + 1)
  let moves = 0
  for (let run = 0; run < 250; run++) {
    const model = randomModel(rng, { nodes: 7, services: 7, tasks: 9 }, true)
    const plan = await planOf(model)
    const about = `seed ${SEED}, run ${run}: ${JSON.stringify({ model, moves: plan.moves })}`
    t.is(new Set(plan.moves.map((m) => m.taskId)).size, plan.moves.length, about)
    for (let length = 1; length <= plan.moves.length; length++)
      t.is(violation(model, applied(model, plan.moves.slice(0, length))), null, about)
    const counts = applied(model, plan.moves)
    // All old and new tasks may run at the same time.
    const peak = counts.map((c, i) => c.map((count, n) => Math.max(count, model.services[i]!.counts[n]!)))
    t.is(violation({ ...model, services: model.services.map((s) => ({ ...s, with: null })) }, peak), null, about)
    for (const [i, s] of model.services.entries()) {
      const planned = unevenness(model, s, counts[i]!)
      t.true(compare(planned, unevenness(model, s, s.counts)) <= 0, about)
      if (model.services.some((other) => other.with === i)) continue
      for (const from of model.nodes.keys())
        for (const to of model.nodes.keys()) {
          const moved = counts[i]!.map((count, n) => count + Number(n === to) - Number(n === from))
          if (moved[from]! < 0 || violation(model, counts.with(i, moved)) !== null) continue
          const both = moved.map((count, n) => Math.max(count, s.counts[n]!))
          const hasRoom =
            violation({ ...model, services: model.services.map((x) => ({ ...x, with: null })) }, peak.with(i, both)) ===
            null
          if (hasRoom) t.true(compare(unevenness(model, s, moved), planned) >= 0, `s${i} n${from} to n${to}: ${about}`)
        }
    }
    moves += plan.moves.length
  }
  t.true(moves > 100, 'the models need moves')
})

const NODE: NodeModel = { zone: '', rack: '', disk: 'ssd', architecture: 'amd64', isPaused: false, cpus: 8 }
const SERVICE = {
  ...{ needsSsd: false, needsArm: false, maxReplicas: 0, preferences: [] },
  ...{ cpus: 0, isPinned: false, with: null, avoid: null },
}

test('ten services of one replica spread over the nodes', async (t) => {
  const services = Array.from({ length: 10 }, (_, i) => ({ ...SERVICE, counts: i < 5 ? [1, 0, 0] : [0, 1, 0] }))
  const plan = await planOf({ nodes: [NODE, NODE, NODE], services })
  t.deepEqual(
    plan.moves.map((m) => m.to),
    ['n2', 'n2', 'n2'],
  )
})

test('a limit keeps the moves that help most, and counts the others', async (t) => {
  const services = [
    { ...SERVICE, counts: [2, 0] },
    { ...SERVICE, counts: [8, 0] },
  ]
  const plan = await planOf({ nodes: [NODE, NODE], services }, 2)
  t.deepEqual(
    plan.moves.map((m) => m.service),
    ['s1', 's1'],
  )
  t.is(plan.remaining, 3)
})

test('a service that lacks room says where', async (t) => {
  const plan = await planOf({
    nodes: [NODE, { ...NODE, cpus: 2 }],
    services: [{ ...SERVICE, cpus: 2, counts: [4, 0] }],
  })
  t.is(plan.moves.length, 1)
  t.like(plan.skipped, [{ service: 's0', reason: 'cannot be spread further: insufficient resources on n1' }])
})
