import { BackupTarget, NodeRole, NodeState, ObjectKind, RemoveRequest } from '#proto'
import { followRuns } from '../../../../src/api/backup-progress.js'
import { retiredCopies } from '../../../../src/api/routes/volume-files.js'
import { type Clock, newObjectId, ShoalError } from '../../../../src/common/index.js'
import { listVolumes, prepareRebuild } from '../../../../src/manager/index.js'
import { isLostNode } from '../../../../src/manager/objects/index.js'
import type { ProgressMessage } from '../../../../src/runtime/index.js'
import { Batch, type BatchObserver, type Failure } from '../../../integration/copies/batch.js'
import { type Command, parseCommand, scriptWords } from '../../../integration/copies/command.js'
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
import { updateNode } from '../commands.js'
import { BackupOperations } from '../model/backup-node.js'
import { dataOf } from '../model/disk.js'
import { asStream } from '../model/raft.js'
import { writesIn } from '../model/writes.js'
import { Checkout } from '../operator/checkout.js'
import { simulate } from '../run.js'
import type { Simulation } from '../simulation.js'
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
  readonly #checkout: Checkout
  #targetKey = ''
  #savedState: Uint8Array[] = []
  #endOutage = (): void => {}

  private constructor(private readonly sim: Simulation) {
    this.clock = sim.clock
    this.#checkout = new Checkout(sim, 'stacks')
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
    this.#checkout.write({ [`${stack}.yaml`]: stackFile(release) })
    return this.#shoal(`stack deploy --detach --progress=plain --resolve-image=never -c ${stack}.yaml ${stack}`)
  }

  run(command: Command): Promise<Outcome> {
    const areAllHostsUp = this.sim.hosts.every(({ daemon }) => daemon)
    return this.#shoal(scriptWords(command, areAllHostsUp).join(' '))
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
    const outcome = await this.#followRestores(plan.restores)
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

  async #shoal(line: string): Promise<Outcome> {
    const { status, stdout, stderr } = await this.#checkout.run(line)
    return { ok: status === 0, output: stdout + stderr }
  }

  /** The end of `backup rebuild`, whose `swarm restore` the simulation lacks. */
  async #followRestores(runs: Parameters<typeof followRuns>[1]): Promise<Outcome> {
    const lines: string[] = []
    const signal = AbortSignal.timeout(TIMEOUT_MS)
    const follower = {
      ...{ clock: this.clock, signal },
      onProgress: ({ id, status }: ProgressMessage) => void lines.push(id ? `${id}: ${status}` : `${status}`),
    }
    try {
      await this.sim.call(({ features: { backups } }) =>
        followRuns({ ...follower, backups }, runs, (run) => run.nodeId === ''),
      )
      return { ok: true, output: lines.join('\n') }
    } catch (error) {
      if (!(error instanceof ShoalError) && !signal.aborted) throw error
      return { ok: false, output: [...lines, (error as Error).message].join('\n') }
    }
  }
}

function stackFile({ version, needsWorker, services, volumes }: Release): string {
  const service = (mounted: readonly string[]): object => ({
    image: 'app:1',
    environment: { VERSION: String(version) },
    volumes: mounted.map((volume) => `${volume}:/${volume}`),
    deploy: { placement: { constraints: needsWorker ? ['node.role==worker'] : [] } },
  })
  return JSON.stringify({
    services: Object.fromEntries(Object.entries(services).map(([name, mounted]) => [name, service(mounted)])),
    volumes: Object.fromEntries(Object.entries(volumes).map(([name, labels]) => [name, { labels }])),
  })
}
