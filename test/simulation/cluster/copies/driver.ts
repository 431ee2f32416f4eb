import {
  BackupTarget,
  Mount,
  MountType,
  NodeRole,
  NodeState,
  ObjectKind,
  Placement,
  RemoveRequest,
  type ServiceSpec,
} from '#proto'
import { followRuns } from '../../../../src/api/backup-progress.js'
import { retiredCopies } from '../../../../src/api/routes/volume-files.js'
import { type Clock, newObjectId, ShoalError } from '../../../../src/common/index.js'
import { STACK_LABEL } from '../../../../src/common/rules/stack-label.js'
import { listVolumes, prepareRebuild } from '../../../../src/manager/index.js'
import { isLostNode } from '../../../../src/manager/objects/index.js'
import { Batch, type BatchObserver, type Failure } from '../../../integration/copies/batch.js'
import { type Command, parseCommand } from '../../../integration/copies/command.js'
import {
  type Contents,
  type Copy,
  type Driver,
  HOSTS,
  MANAGER,
  type Outcome,
  type Release,
  type StackStatus,
} from '../../../integration/copies/driver.js'
import type { Sequence } from '../../../integration/copies/sequence.js'
import { serviceSpec, updateNode } from '../commands.js'
import { BackupOperations } from '../model/backup-node.js'
import { dataOf } from '../model/disk.js'
import { asStream } from '../model/raft.js'
import { writesIn } from '../model/writes.js'
import { simulate } from '../run.js'
import type { Simulation } from '../simulation.js'
import { COMMANDS, type CommandContext, deploy, follower } from './commands.js'
import { formNewSwarm, restoreSwarm } from './lost-state.js'
import { contentsOf, stackStatus } from './status.js'

const TARGET_URL = '/backups'
const POLL_INTERVAL_MS = 2000
const TIMEOUT_MS = 300_000

/** Runs sequences of the copies soak on a new simulated cluster. The same sequences give the same run. */
export async function simulateBatch(
  sequences: readonly Sequence[],
  observer?: BatchObserver,
): Promise<(Failure | null)[]> {
  let results: (Failure | null)[] = []
  await simulate({ seed: sequences[0]!.seed, hosts: HOSTS }, async (sim) => {
    results = await new Batch(await SimulatedDriver.create(sim), sequences, observer).run()
  })
  return results
}

/** The simulated cluster, as sequences use it. */
class SimulatedDriver implements Driver {
  readonly clock: Clock
  readonly #starts: { readonly service: string; readonly contents: Contents }[] = []
  #targetKey = ''
  #savedState: Uint8Array[] = []
  #endOutage = (): void => {}

  private constructor(private readonly sim: Simulation) {
    this.clock = sim.clock
    sim.state(BackupOperations).transferMaxMs = 2000
    sim.containerStarted.on((container) => {
      this.#starts.push({ service: container.service, contents: contentsOf(container) })
    })
  }

  static async create(sim: Simulation): Promise<SimulatedDriver> {
    const driver = new SimulatedDriver(sim)
    await driver.#addTarget()
    return driver
  }

  deploy(stack: string, release: Release): Promise<Outcome> {
    return this.#command((context) => deploy(context, stack, serviceSpecs(stack, release)))
  }

  run(command: Command): Promise<Outcome> {
    return this.#command((context) => COMMANDS[command.verb](context, command))
  }

  async status(stack: string): Promise<StackStatus> {
    await this.clock.sleep(POLL_INTERVAL_MS)
    return stackStatus(this.sim, stack)
  }

  starts(stack: string): Contents[] {
    return this.#starts.filter(({ service }) => service.startsWith(`${stack}_`)).map(({ contents }) => contents)
  }

  async copies(volume: string): Promise<Copy[]> {
    const { sim } = this
    const listed = retiredCopies(listVolumes(sim.view()), volume)
    const copies: Copy[] = []
    for (const { name: host, disk } of sim.hosts.filter(({ daemon }) => daemon)) {
      const retired = listed.flatMap(({ copy }) => disk.inactive.get(copy.id) ?? [])
      const active = [...disk.active.values()].filter(({ name, members }) => name === volume || members?.[volume])
      for (const { id, record } of [...retired, ...active.map((record) => ({ id: '', record }))]) {
        const data = dataOf(record, volume)
        if (data) copies.push({ id, isRetired: id !== '', host, owner: record.name, writes: writesIn(data) })
      }
    }
    return copies
  }

  /** A simulated repository has no index, so that case corrupts only the latest backup. */
  damageBackups(name: string, part: 'index' | 'data'): boolean {
    const backups = this.sim.repositories.get(`${TARGET_URL}/volumes/${name}`) ?? []
    for (const backup of part === 'index' ? backups.slice(-1) : backups) backup.damage = 'corrupted'
    return backups.length > 0
  }

  async powerOff(name: string): Promise<void> {
    const { sim } = this
    const host = sim.host(name)!
    void host.powerOff(
      new Promise<void>((resolve) => {
        this.#endOutage = resolve
      }),
    )
    await sim.until(`${name} is down`, () => isLostNode(sim.view().get('node', host.nodeId)), TIMEOUT_MS)
  }

  async powerOn(): Promise<void> {
    this.#endOutage()
    await this.#untilReady()
  }

  async newSwarm(): Promise<void> {
    await formNewSwarm(this.sim)
    await this.#untilReady()
    await this.#addTarget()
  }

  async saveState(): Promise<void> {
    this.#savedState = [...(await this.sim.call(async (manager) => manager.backup()))]
  }

  async restoreState(): Promise<void> {
    await restoreSwarm(this.sim.host(MANAGER)!, asStream(this.#savedState))
    await this.#untilReady()
    await this.#removeFormerManager()
  }

  async rebuild({ withVolumes }: { readonly withVolumes: boolean }): Promise<Outcome> {
    const { sim } = this
    const plan = await prepareRebuild(sim.repositories.get(`${TARGET_URL}/swarm`)!.at(-1)!.state!, {
      access: { url: TARGET_URL, key: this.#targetKey, credentials: {} },
      atMs: 0,
      restoresVolumes: withVolumes,
      isReadOnly: false,
      nowMs: sim.clock.now(),
      newId: newObjectId,
    })
    await restoreSwarm(sim.host(MANAGER)!, plan.file)
    await this.#untilReady()
    const outcome = await this.#command((context) =>
      followRuns(follower(context), plan.restores, (run) => run.nodeId === ''),
    )
    await this.#removeFormerManager()
    return outcome
  }

  async #addTarget(): Promise<void> {
    const target = BackupTarget.create({ id: 'main', url: TARGET_URL, key: this.#targetKey })
    const { key } = await this.sim.call(({ features }) => features.backups.addTarget(target))
    this.#targetKey ||= key
    await this.run(parseCommand('backup run')!)
  }

  async #removeFormerManager(): Promise<void> {
    const { sim } = this
    for (const { id } of sim.view().list('node')) {
      if (sim.host(id)) continue
      await sim.retry(() => updateNode(sim, { nodeId: id }, { desiredRole: NodeRole.WORKER }))
      await sim.until('it is a worker', () => sim.view().get('node', id)!.role === NodeRole.WORKER, TIMEOUT_MS)
      const request = RemoveRequest.create({ kind: ObjectKind.KIND_NODE, id, force: true })
      await sim.retry(() => sim.call(({ control }) => control.remove(request)))
    }
  }

  #untilReady(): Promise<void> {
    const { sim } = this
    const isReady = (nodeId: string): boolean => sim.view().get('node', nodeId)?.status?.state === NodeState.NODE_READY
    const areReady = (): boolean => sim.hosts.every((host) => host.isConnected && isReady(host.nodeId))
    return sim.until('all nodes are ready', areReady, TIMEOUT_MS)
  }

  async #command(run: (context: CommandContext) => Promise<unknown>): Promise<Outcome> {
    const { sim } = this
    const lines: string[] = []
    const print = (line: string): void => void lines.push(line)
    const signal = AbortSignal.timeout(TIMEOUT_MS)
    try {
      await sim.call(({ features }) => run({ sim, features, signal, print }))
      return { ok: true, output: lines.join('\n') }
    } catch (error) {
      if (!(error instanceof ShoalError) && !signal.aborted) throw error
      return { ok: false, output: [...lines, (error as Error).message].join('\n') }
    }
  }
}

function serviceSpecs(stack: string, { version, needsWorker, services, volumes }: Release): ServiceSpec[] {
  const placement = Placement.create({ constraints: needsWorker ? ['node.role==worker'] : [] })
  const mount = (volume: string): Mount =>
    Mount.create({
      type: MountType.VOLUME,
      source: `${stack}_${volume}`,
      target: `/${volume}`,
      volumeLabels: { [STACK_LABEL]: stack, ...volumes[volume] },
    })
  return Object.entries(services).map(([name, mounted]) =>
    serviceSpec(`${stack}_${name}`, {
      task: { placement },
      container: { env: [`VERSION=${version}`], mounts: mounted.map(mount) },
    }),
  )
}
