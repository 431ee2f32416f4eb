// The team "wiki" makes random changes within its quota. The team "bank" shares its network and the workers with it.

import {
  IPAMConfig,
  IPAMOptions,
  NetworkAttachmentConfig,
  NetworkSpec,
  type Node,
  Placement,
  QuotaLimits,
  ResourceRequirements,
  Resources,
  type ServiceSpec,
  UpdateGrantsRequest,
  UpdateQuotaRequest,
} from '#proto'
import { isKind, type Rng, ShoalError } from '../../../../src/common/index.js'
import { servicesOf } from '../../../../src/manager/deploys/stacks/steps.js'
import { NetworkState } from '../../../../src/manager/dispatcher/network-state.js'
import {
  desiredReplicas,
  hasFullDisk,
  isLostNode,
  isManager,
  isRunning,
  isUnschedulable,
  isWanted,
  stackOf,
} from '../../../../src/manager/objects/index.js'
import { NodeInfo, ServiceCounts } from '../../../../src/manager/placement/index.js'
import { authorizeService, authorizeSpec } from '../../../../src/manager/stack-policy/index.js'
import type { StoreEvent } from '../../../../src/manager/store/index.js'
import { pick } from '../../../integration/operations/generator.js'
import {
  annotations,
  create,
  createService,
  deployer,
  removeService,
  serviceSpec,
  untilAvailable,
  updateService,
} from '../commands.js'
import type { StepContext, Workload } from '../contract.js'
import type { Simulation } from '../simulation.js'
import { eventCheck } from './tasks.js'

const BANK = deployer('bank', 'bank')
const WIKI = deployer('wiki', 'wiki')
const CACHE = 'bank_cache'
const NETWORK = 'bank_net'
const BANK_DOMAIN = 'eu.bank.internal'
const REPLICAS_MAX = 20
/** A node has room for one such task. */
const LARGE = ResourceRequirements.create({ reservations: Resources.create({ memoryBytes: 10 * 2 ** 30 }) })

const attached = (...aliases: string[]) => [NetworkAttachmentConfig.create({ target: NETWORK, aliases })]

async function setUp(sim: Simulation): Promise<void> {
  if (sim.hosts.every(({ nodeId }) => isManager(sim.view().get('node', nodeId)!))) {
    const { nodeId } = await sim.join('w1')
    await sim.until('the worker has registered', () => sim.view().get('node', nodeId)?.description)
  }
  const ipam = IPAMOptions.create({ configs: [IPAMConfig.create({ subnet: '172.29.0.0/28' })] })
  await create(sim, { network: NetworkSpec.create({ annotations: annotations(NETWORK), ipam }) }, BANK)
  const grants = {
    bank: [{ kind: 'domain', value: '*.bank.internal' }],
    wiki: [
      { kind: 'domain', value: '*.internal' },
      { kind: 'network', value: NETWORK },
    ],
  }
  const quota = { limits: QuotaLimits.create({ replicas: REPLICAS_MAX }), constraints: ['node.role==worker'] }
  for (const [stack, add] of Object.entries(grants))
    await sim.call(async ({ features }) => {
      await features.stackPolicy.updateGrants(UpdateGrantsRequest.create({ stack, add }), null)
      await features.quotas.update(UpdateQuotaRequest.create({ stack, ...quota }), null)
    })
  const container = { hostname: '{{.Node.Hostname}}' }
  await createService(sim, CACHE, { container, task: { resources: LARGE, networks: attached('cache') } }, BANK)
  await untilAvailable(sim, CACHE)
}

function randomSpec(rng: Rng, name: string): ServiceSpec {
  const sometimes = <T>(value: T): T[] => (rng.random() < 0.2 ? [value] : [])
  return serviceSpec(`wiki_${name}`, {
    replicas: pick(rng, [1, 3, 14, 14]),
    labels: Object.fromEntries(sometimes(['shoal.domain', BANK_DOMAIN])),
    task: {
      resources: pick(rng, [null, LARGE]),
      networks: attached(name, ...sometimes(pick(rng, ['cache', CACHE]))),
      placement: Placement.create({ constraints: sometimes('node.labels.absent==1') }),
    },
  })
}

/** Ends without services, since those that do not fit would keep the cluster from converging. */
async function changeServices({ sim, rng }: StepContext): Promise<void> {
  for (let i = 0; i < 5; i++) {
    const service = randomSpec(rng, pick(rng, ['cache', 'web']))
    const { name } = service.annotations!
    const changes = [
      () => updateService(sim, name, () => service, WIKI),
      () => updateService(sim, name, (spec) => ({ ...spec, mode: service.mode }), WIKI),
      () => updateService(sim, name, { rollback: true }, WIKI),
      () => removeService(sim, name, WIKI),
    ]
    await (sim.service(name) ? pick(rng, changes)() : create(sim, { service }, WIKI)).catch(ignoreRefusal)
    await sim.clock.sleep(pick(rng, [100, 5000]))
  }
  await crashOtherTeam(sim)
  // A request with an unknown outcome is applied or lost before a later one is committed.
  await sim.retry(() => updateService(sim, CACHE, (spec) => spec, BANK))
  for (const { spec } of servicesOf(sim.view(), 'wiki'))
    await sim.retry(() => removeService(sim, spec!.annotations!.name, WIKI)).catch(ignoreRefusal)
}

function ignoreRefusal(e: unknown): void {
  if (!(e instanceof ShoalError) || e.kind === 'internal') throw e
}

/** The replacement needs no more than the task had, so it must not wait unless something has happened to its node. */
async function crashOtherTeam(sim: Simulation): Promise<void> {
  const wanted = () => sim.view().tasksOfService(sim.service(CACHE)!.id).filter(isWanted)
  const [task, other] = wanted()
  if (!task?.status?.isStable || other !== undefined) return
  const container = sim.host(task.nodeId)?.containers.get(task.id)
  if (!container?.isRunning) return
  const node = sim.view().get('node', task.nodeId)
  const others = sim
    .view()
    .list('node')
    .filter((n) => !isLostNode(n))
  const stop = sim.onCommit(() => {
    if (wanted().some(isRunning)) return
    stop()
    delayCommits(sim)
  })
  container.end(1)
  await sim.clock.sleep(15_000)
  stop()
  // A replacement on a node that is lost then keeps its address.
  if (others.some(({ id }) => isLostNode(sim.view().get('node', id)))) return
  const waiting = wanted().find(isUnschedulable)
  if (waiting && node && node === sim.view().get('node', node.id) && takesTasks(node))
    sim.fail('team-tasks', `the replacement of ${CACHE} waits: ${waiting.status!.err}`)
}

/** The scheduler then tries the waiting tasks before the replacement exists. */
function delayCommits(sim: Simulation): void {
  const disk = sim.leader()?.raftDisk
  if (!disk) return
  disk.stalled++
  sim.clock.after(200, () => {
    disk.stalled--
    sim.raft.changed()
  })
}

const takesTasks = (node: Node): boolean =>
  new NodeInfo(node, new ServiceCounts()).isReady && !hasFullDisk(node) && !isManager(node)

const isOfWiki = ({ kind, object }: StoreEvent): boolean => kind === 'service' && stackOf(object.spec) === 'wiki'

function* nameDefects(event: StoreEvent, sim: Simulation): Iterable<string> {
  if (!isOfWiki(event)) return
  const view = sim.view()
  const state = new NetworkState()
  state.reset(view, 1)
  for (const { name, aliases } of state.full(view.byName('network', NETWORK)!.id)!.services)
    if (name !== CACHE && aliases.some((alias) => ['cache', CACHE].includes(alias)))
      yield `${name} has a DNS name of ${CACHE}`
  if (servicesOf(view, 'wiki').some(({ spec }) => spec!.annotations!.labels['shoal.domain']))
    yield `wiki has ${BANK_DOMAIN}`
}

function* rightDefects(event: StoreEvent, sim: Simulation): Iterable<string> {
  if (!isOfWiki(event)) return
  const spec = sim.service(CACHE)!.spec!
  try {
    authorizeService(sim.view(), BANK, spec, 'enter')
    authorizeSpec(sim.view(), BANK, { kind: 'service', spec }, spec)
  } catch (e) {
    if (!isKind(e, 'forbidden')) throw e
    yield (e as Error).message
  }
}

/** The ids of the nodes that have been workers. A task may be placed just before a promotion. */
class Workers extends Set<string> {
  constructor(sim: Simulation) {
    super(
      sim
        .view()
        .list('node')
        .flatMap((node) => (isManager(node) ? [] : node.id)),
    )
  }
}

function* quotaDefects(event: StoreEvent, sim: Simulation): Iterable<string> {
  const { kind, object } = event
  const workers = sim.state(Workers)
  if (kind === 'node' && !isManager(object)) workers.add(object.id)
  if (
    kind === 'task' &&
    object.serviceAnnotations?.name.startsWith('wiki_') &&
    object.nodeId &&
    !workers.has(object.nodeId)
  )
    yield 'wiki has a task on a manager'
  const replicas = isOfWiki(event) ? servicesOf(sim.view(), 'wiki').reduce((sum, s) => sum + desiredReplicas(s), 0) : 0
  if (replicas > REPLICAS_MAX) yield `wiki has ${replicas} replicas`
}

export const teams: Workload = {
  features: ['quotas', 'stackPolicy'],
  setUp,
  actions: [{ name: 'change services of a team', run: changeServices }],
  checks: [
    eventCheck('team-names', nameDefects),
    eventCheck('team-rights', rightDefects),
    eventCheck('team-quota', quotaDefects),
  ],
  explains: (_, { subject }) => /\b(wiki|bank)(_|\b)/.test(JSON.stringify(subject)),
}
