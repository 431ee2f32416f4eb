// Random actions of two stacks whose names collide. SEED=N runs one seed.
import test, { type ExecutionContext } from 'ava'
import {
  BackupJob,
  BackupRun,
  CopyState,
  EndpointSpec,
  ImageTag,
  PortConfig,
  Secret,
  SecretSpec,
  type ServiceSpec,
  VolumeCopy,
} from '#proto'
import { ShoalError, STACK_LABEL, seededRng } from '../../../src/common/index.js'
import { FEATURES } from '../../../src/common/rules/features.js'
import { QUOTA_RESOURCES } from '../../../src/common/rules/quota.js'
import { stackOf, volumeJobId } from '../../../src/manager/objects/index.js'
import { usageOf } from '../../../src/manager/quotas/usage.js'
import {
  authorizeService,
  authorizeSpec,
  ownVolumeFilter,
  stackPolicy,
} from '../../../src/manager/stack-policy/index.js'
import { sampleTask, volumeUses } from '../../../src/manager/volume-model/uses.js'
import { TestCluster } from '../support/cluster.js'
import { allow, controlOf, deployerOf, type Parts, put, specOf } from './teams.js'

const SEEDS = process.env.SEED ? [Number(process.env.SEED)] : Array.from({ length: 24 }, (_, i) => i + 1)
const STEPS = 30
const PAIRS = [
  ['shop', 'shop_eu'],
  ['a', 'a_b_c'],
  ['pr-1', 'pr-1_2'],
] as const
const VOLUME_QUOTA = QUOTA_RESOURCES.find(({ key }) => key === 'volumeBytes')!

/** Whether the action succeeds. Only the refusals of the API count as failures. */
async function succeeds(action: () => unknown): Promise<boolean> {
  try {
    await action()
    return true
  } catch (error) {
    if (error instanceof ShoalError && ['forbidden', 'conflict', 'invalid'].includes(error.kind)) return false
    throw error
  }
}

/** A cluster with one node that creates volumes as services name them, and a model of who has created what. */
class Scenario {
  readonly cluster = new TestCluster()
  readonly log: string[] = []
  /** The stack that has created each volume or group, while data or backups of it exist. */
  readonly creators = new Map<string, string>()
  readonly pair: readonly [string, string]
  readonly pick: <T>(values: readonly T[]) => T
  #copies: VolumeCopy[] = []

  constructor(
    readonly t: ExecutionContext,
    seed: number,
  ) {
    const rng = seededRng(seed)
    this.pick = (values) => values[Math.floor(rng.random() * values.length)]!
    this.pair = this.pick(PAIRS)
    this.log.push(`SEED=${seed}`)
  }

  async start(): Promise<void> {
    const { cluster } = this
    cluster.features.splice(0, cluster.features.length, stackPolicy)
    await cluster.init(0, { ingress: true })
    await cluster.addNode('n1', { features: [...FEATURES] })
    // A pattern does not make the stacks exist.
    await allow(cluster, `${this.pair[0]}*`, 'domain', '*.internal')
    await allow(cluster, `${this.pair[0]}*`, 'port', '8000-8001')
    cluster.start()
  }

  /** A name that both stacks can produce. */
  name(...suffixes: string[]): string {
    return `${this.pair[1]}_${this.pick(suffixes)}`
  }

  specs(stack: string): ServiceSpec[] {
    const services = this.cluster.store.view().list('service')
    return services.flatMap(({ spec, pendingDelete }) => (stackOf(spec) === stack && !pendingDelete ? spec! : []))
  }

  spec(stack: string, name: string, parts: Parts): ServiceSpec {
    return specOf(name, { ...parts, replicas: 0, labels: { ...parts.labels, [STACK_LABEL]: stack, disk: 'db' } })
  }

  async deploy(stack: string): Promise<void> {
    const view = this.cluster.store.view()
    const Source = this.pick([
      this.name('db', 'db1', 'files', 'db{{.Task.Slot}}', '{{.Service.Labels.disk}}'),
      this.name('db'),
      `${stack}_own`,
    ])
    const labelled = { [STACK_LABEL]: stack }
    const grouped = { ...labelled, 'shoal.group': this.name('data').slice(stack.length + 1) }
    const Labels = this.pick<Record<string, string>>([{}, labelled, grouped])
    const image = this.pick([null, null, ...view.list('imageTag')])
    const secret = this.pick([null, null, ...view.list('secret')])
    const spec = this.spec(stack, this.pick([`${stack}_api`, this.name('web')]), {
      labels: this.pick([{}, { 'shoal.domain': this.pick(['a.internal', 'a.internal/login']) }]),
      container: {
        Image: image ? `${image.id}@${image.digest}` : 'nginx',
        Mounts: [{ Type: 'volume', Source, Target: '/data', VolumeOptions: { Labels } }],
        Secrets: secret
          ? [
              {
                SecretID: secret.id,
                SecretName: secret.spec!.annotations!.name,
                File: { Name: 's', UID: '0', GID: '0' },
              },
            ]
          : [],
      },
    })
    const ports = this.pick<number[]>([[], [], [8000], [8001]])
    spec.endpoint = EndpointSpec.create({
      ports: ports.map((publishedPort) => PortConfig.create({ publishedPort, targetPort: 80 })),
    })
    const mayRunImage =
      !image ||
      image.project === stack ||
      this.specs(image.project).length === 0 ||
      this.specs(stack).some(({ task }) => task?.container?.image.endsWith(image.digest))
    if (!(await succeeds(() => put(this.cluster, spec)))) return
    this.log.push(`  deployed ${spec.annotations!.name} with ${Source} ${JSON.stringify(Labels)}`)
    this.t.true(mayRunImage, this.failure("runs the other's image"))
    for (const other of this.specs(this.pair.find((name) => name !== stack)!)) {
      const sharesPort = other.endpoint!.ports.some(({ publishedPort }) => ports.includes(publishedPort))
      this.t.false(sharesPort, this.failure("publishes the other's port"))
      const sharesDomain = [spec, other].every(({ annotations }) => 'shoal.domain' in annotations!.labels)
      this.t.false(sharesDomain, this.failure("serves the other's domain"))
    }
    if (secret) this.t.is(stackOf(secret.spec), stack, this.failure("reads the other's secret"))
    const [use] = volumeUses(sampleTask({ id: '', spec }))
    for (const name of [use!.name, use!.group || []].flat()) {
      this.t.is(this.creators.get(name) ?? stack, stack, this.failure(`mounts the other's ${name}`))
      this.creators.set(name, stack)
      const members = name === use!.group ? [use!.name] : []
      if (!this.#copies.some((copy) => copy.name === name && copy.state === CopyState.COPY_ACTIVE))
        this.#copies.push(VolumeCopy.create({ name, members, stack: Labels[STACK_LABEL] ?? '', allocatedBytes: 1000 }))
    }
  }

  async removeStack(stack: string): Promise<void> {
    for (const { id, spec, pendingDelete } of this.cluster.store.view().list('service'))
      if (stackOf(spec) === stack && !pendingDelete) await controlOf(this.cluster).remove(id, deployerOf(stack))
  }

  /** Removes the stack and the data of all volumes that its deployer may remove. A retired copy or a backup stays of each. */
  async removeVolumes(stack: string): Promise<void> {
    const { store } = this.cluster
    await this.removeStack(stack)
    const isOwn = ownVolumeFilter(store.view(), deployerOf(stack))
    for (const copy of this.#copies.filter(({ name }) => isOwn(name))) {
      this.#copies = this.#copies.filter((other) => other !== copy)
      const id = volumeJobId(copy.name)
      if (this.pick([true, false]))
        this.#copies.push({ ...copy, id: this.cluster.id('copy'), state: CopyState.COPY_RETIRED })
      else if (!store.view().get('backupJob', id))
        await store.update((tx) => tx.create('backupJob', BackupJob.create({ id, lastBackup: BackupRun.create() })))
    }
  }

  async createSecret(stack: string): Promise<void> {
    const spec = SecretSpec.create({
      annotations: { name: this.name('key', 'token'), labels: { [STACK_LABEL]: stack } },
    })
    await succeeds(() =>
      this.cluster.store.update((tx) => {
        authorizeSpec(tx, deployerOf(stack), { kind: 'secret', spec })
        tx.create('secret', Secret.create({ id: this.cluster.id('secret'), spec }))
      }),
    )
  }

  /** An admin builds the stack's image, under the name that both stacks' files have. */
  async build(project: string): Promise<void> {
    const id = 'docker.io/library/web:1'
    const digest = `sha256:${String(this.log.length).padStart(64, '0')}`
    await this.cluster.store.update((tx) => {
      const stored = tx.get('imageTag', id)
      if (stored) tx.update('imageTag', { ...stored, digest, project })
      else tx.create('imageTag', ImageTag.create({ id, digest, project }))
    })
  }

  async grant(stack: string): Promise<void> {
    await allow(this.cluster, stack, 'sysctl', 'net.core.somaxconn')
  }

  changeLeader(): Promise<void> {
    return this.cluster.changeLeader()
  }

  async report(): Promise<void> {
    await this.cluster.store.update((tx) => {
      const node = tx.get('node', 'n1')!
      tx.update('node', { ...node, description: { ...node.description!, volumes: [...this.#copies] } })
    })
    await this.cluster.clock.advance(1000)
  }

  /** The stack's services, and its usage of volumes. */
  stateOf(stack: string): unknown {
    const specs = this.specs(stack)
    return { specs, usage: usageOf(this.cluster.store.view(), stack, specs, VOLUME_QUOTA).amount }
  }

  /** Checks that the stack can enter and deploy its services, and has exactly the volumes that it has created. */
  async checkRights(stack: string): Promise<void> {
    const view = this.cluster.store.view()
    const caller = deployerOf(stack)
    for (const spec of this.specs(stack))
      this.t.notThrows(
        () => {
          authorizeService(view, caller, spec, 'enter')
          authorizeSpec(view, caller, { kind: 'service', spec }, spec)
        },
        this.failure(`${stack} is locked out`),
      )
    const isOwn = ownVolumeFilter(view, caller)
    for (const [Source, creator] of this.creators) {
      const spec = this.spec(stack, `${stack}_new`, {
        container: { Mounts: [{ Type: 'volume', Source, Target: '/data' }] },
      })
      const mayMount = await succeeds(() => authorizeSpec(view, caller, { kind: 'service', spec }))
      this.t.is(mayMount, creator === stack, this.failure(`whether ${stack} may mount ${Source}`))
      this.t.is(isOwn(Source), creator === stack, this.failure(`whether ${stack} may restore and remove ${Source}`))
    }
  }

  failure(what: string): string {
    return [...this.log, what].join('\n')
  }
}

const ACTIONS = [
  ...Array<'deploy'>(8).fill('deploy'),
  ...(['removeStack', 'removeStack', 'removeVolumes', 'createSecret', 'build', 'grant', 'changeLeader'] as const),
]

test('no action for one stack changes what the other can read, run or deploy', async (t) => {
  let contested = 0
  for (const seed of SEEDS) {
    const scenario = new Scenario(t, seed)
    const [shorter, longer] = scenario.pair
    t.teardown(() => scenario.cluster.stop())
    await scenario.start()
    const firstSharedStep = scenario.pick([0, 4, 8])
    for (let step = 0; step < STEPS; step++) {
      const stack = step < firstSharedStep ? shorter : scenario.pick(scenario.pair)
      const other = stack === shorter ? longer : shorter
      const action = scenario.pick(ACTIONS)
      const before = scenario.stateOf(other)
      scenario.log.push(`${stack}: ${action}`)
      await scenario[action](stack)
      await scenario.report()
      t.deepEqual(scenario.stateOf(other), before, scenario.failure(`${other} has changed`))
      for (const each of scenario.pair) await scenario.checkRights(each)
    }
    contested += [...scenario.creators].filter(
      ([name, stack]) => stack === shorter && name.startsWith(`${longer}_`),
    ).length
  }
  if (!process.env.SEED) t.true(contested >= SEEDS.length / 2, `only ${contested} volumes had the other stack's prefix`)
})
