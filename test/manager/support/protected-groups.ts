// A cluster with many protected groups, and the work on it that has to grow linearly. For tests and bench/volume-growth.mjs.
import {
  CopyState,
  DeployedService,
  DeployRequest,
  ImageAnswer,
  type Mount,
  ResourceRequirements,
  Resources,
  StandbyStatus,
  VolumeCopy,
  VolumeStandby,
  VolumeState,
} from '#proto'
import { type Clock, nullLogger, runInSlices, STACK_LABEL } from '../../../src/common/index.js'
import { stackWriter } from '../../../src/manager/control/index.js'
import { validateDeployment } from '../../../src/manager/deploys/deployments/accept.js'
import type { LoopModules } from '../../../src/manager/feature/index.js'
import { ADMISSIONS } from '../../../src/manager/features.js'
import { readBaseline } from '../../../src/manager/forecast/baseline.js'
import { forecastFailures } from '../../../src/manager/forecast/forecast.js'
import { ProtectionReconciler } from '../../../src/manager/protection/reconciler.js'
import { createStore, fork, type Store, type Transaction } from '../../../src/manager/store/index.js'
import { type ServiceOptions, serviceSpec } from './service-spec.js'
import {
  all,
  type Change,
  cluster,
  GIB,
  labelled,
  mount,
  reports,
  STANDBY,
  service,
  sized,
  task,
  volume,
} from './state.js'

const NODES = ['w0', 'w1', 'w2']
const IN_STACK = { [STACK_LABEL]: 'shop' }
const PROTECTED = { ...IN_STACK, ...STANDBY, 'shoal.failover.max-loss': '1m' }
const OPTIONS: ServiceOptions = {
  labels: IN_STACK,
  task: { resources: ResourceRequirements.create({ reservations: Resources.create({ memoryBytes: GIB }) }) },
}

interface Group {
  readonly name: string
  readonly serviceName: string
  readonly members: string[]
  readonly mounts: Mount[]
  readonly home: string
  readonly standby: string
}

const groupsOf = (count: number): Group[] =>
  Array.from({ length: count }, (_, i) => {
    const members = [`shop_db${i}`, `shop_files${i}`]
    return {
      name: `shop_data${i}.group`,
      serviceName: `shop_app${i}`,
      members,
      mounts: members.map((member) => mount(member, { ...PROTECTED, 'shoal.group': `data${i}` })),
      home: NODES[i % NODES.length]!,
      standby: NODES[(i + 1) % NODES.length]!,
    }
  })

const runningGroup = ({ name, serviceName, members, mounts, home, standby }: Group): Change =>
  all(
    labelled(name, PROTECTED),
    volume(name, {
      isGroup: true,
      home,
      homeHostname: home,
      generation: 1,
      copyId: `${name}-copy`,
      state: VolumeState.VOLUME_CREATED,
      standby: VolumeStandby.create({ nodeId: standby, copyId: `${name}-standby` }),
      isArmed: true,
    }),
    ...members.map((member) => volume(member, { group: name })),
    service(serviceName, mounts, OPTIONS),
    task(`${serviceName}.1`, home, { volumes: [{ name, copyId: `${name}-copy`, members }] }),
  )

const nodeWith = (id: string, groups: readonly Group[]): Change =>
  reports(id, {
    resources: Resources.create({ memoryBytes: 10_000 * GIB }),
    volumes: groups.flatMap(({ name, members, home, standby }) => {
      const copy = VolumeCopy.create({ name, volumeId: name, generation: 1, members })
      if (home === id) return { ...copy, id: `${name}-copy`, ...sized() }
      return standby === id ? { ...copy, id: `${name}-standby`, state: CopyState.COPY_STANDBY } : []
    }),
    volumeStandbys: groups
      .filter(({ standby }) => standby === id)
      .map(({ name }) => StandbyStatus.create({ copyId: `${name}-standby`, hasSnapshot: true, failoverRefusal: '' })),
  })

/** Returns three nodes with one stack. Each of its services reserves memory, and has a protected group of two volumes. */
export function protectedGroups(count: number, clock: Clock): Transaction {
  const groups = groupsOf(count)
  const tx = createStore({ clock }).dryRun()
  all(cluster(), ...NODES.map((id) => nodeWith(id, groups)), ...groups.map(runningGroup))(tx)
  return tx
}

/** Validates a deploy that creates or updates that many services of the stack. Returns the warnings. */
export async function validateDeploy(state: Transaction, count: number, clock: Clock): Promise<string[]> {
  const store = { dryRun: () => fork(state, state.now) } as Store
  const services = groupsOf(count).map(({ serviceName, mounts }) =>
    DeployedService.create({ spec: serviceSpec(serviceName, { ...OPTIONS, image: 'app:2', container: { mounts } }) }),
  )
  const modules = { store, clock, logger: nullLogger, writer: stackWriter(store, clock, ADMISSIONS) }
  return (await validateDeployment(modules, DeployRequest.create({ id: 'deploy', stack: 'shop', services }))).warnings
}

/** Runs the first pass of the protection reconciler. Returns its writes, which it does not make. */
export async function protectionPass(state: Transaction, clock: Clock): Promise<Change[]> {
  let reconciler!: ProtectionReconciler
  const writes = await new Promise<Change[]>((resolve) => {
    const store = Object.assign(createStore({ clock }), {
      view: () => state,
      async batch(planned: Change[]): Promise<null[]> {
        resolve(planned)
        return []
      },
    })
    reconciler = new ProtectionReconciler({ store, clock, logger: nullLogger } as unknown as LoopModules)
    reconciler.start()
  })
  await reconciler.stop()
  return writes
}

/** Forecasts the failure of each node. Returns how many services would return after a failover. */
export async function forecastFailovers(state: Transaction, clock: Clock): Promise<number> {
  const images = new Map([['app:1', [{ nodeId: 'w0', answer: ImageAnswer.create({ isPublished: true }) }]]])
  const baseline = await runInSlices(readBaseline(state, state.now), { clock })
  const { Failures } = await runInSlices(forecastFailures(baseline, images), { clock })
  const services = Failures.flatMap(({ Stacks }) => Stacks).flatMap(({ Services }) => Services)
  return services.filter(({ Outcome }) => Outcome === 'returns').length
}
