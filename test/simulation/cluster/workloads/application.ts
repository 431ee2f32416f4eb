// The stack of the operations soak, and its clients. Each write appends a number to a volume.

import {
  EndpointSpec,
  NetworkSpec,
  PortConfig,
  type ServiceSpec,
  UpdateConfig,
  UpdateFailureAction,
  UpdateOrder,
} from '#proto'
import { writersOf } from '../../../../src/common/rules/volume-writers.js'
import { checkReads, checkRestores } from '../../../integration/operations/data-checks.js'
import { pick } from '../../../integration/operations/generator.js'
import { VOLUMES } from '../../../integration/operations/observations.js'
import { annotations, deployStack, SECOND, serviceSpec } from '../commands.js'
import type { Workload } from '../contract.js'
import type { Container } from '../model/executor.js'
import { appendWrite, writesIn } from '../model/writes.js'
import type { Simulation } from '../simulation.js'

export const STACK = 'shop'
export const WEB = 'shop_web'
const WRITE_INTERVAL_MS = 2000
const BACKUP_LABELS = { 'shoal.backup': '*/3 * * * *', 'shoal.backup.keep': 'last=3,manual=3' }

/** The stack's file, with the choices of this run. */
export class StackFile {
  hasBackups = false
  readonly #update: UpdateConfig

  constructor({ rng }: Simulation) {
    this.#update = UpdateConfig.create({
      parallelism: pick(rng, [0, 1, 2]),
      monitor: 5 * SECOND,
      order: pick(rng, [UpdateOrder.START_FIRST, UpdateOrder.STOP_FIRST]),
      failureAction: pick(rng, [UpdateFailureAction.FAILURE_PAUSE, UpdateFailureAction.FAILURE_ROLLBACK]),
    })
  }

  specs({ web = 'web:1', files = 'files:1' } = {}): ServiceSpec[] {
    const spec = { update: this.#update }
    const common = { networks: ['shop_default'], volumeLabels: this.hasBackups ? BACKUP_LABELS : {}, spec }
    const endpoint = EndpointSpec.create({ ports: [PortConfig.create({ targetPort: 80, publishedPort: 8080 })] })
    return [
      serviceSpec(WEB, { ...common, image: web, replicas: 2, spec: { ...spec, endpoint } }),
      serviceSpec('shop_db', { ...common, image: 'db:1', volumes: ['db'] }),
      serviceSpec('shop_files', { ...common, image: files, volumes: ['files'] }),
    ]
  }
}

function write(sim: Simulation): void {
  const beganMs = sim.clock.now()
  const record = (volume: string, store: (id: number) => boolean = () => false): void => {
    const id = sim.next('write')
    sim.observations.writes.push({
      volume,
      endpoint: volume,
      id,
      beganMs,
      endedMs: beganMs,
      isAcknowledged: store(id),
      reply: 'no task',
      serial: '',
    })
  }
  const serving = sim.containers().filter((container) => container.isHealthy && !container.isFenced)
  for (const { mounts } of serving)
    for (const [volume, directory] of mounts) record(volume, (id) => appendWrite(directory, id))
  for (const volume of VOLUMES) if (!serving.some(({ mounts }) => mounts.has(volume))) record(volume)
  record(WEB, () => serving.some(({ service }) => service === WEB))
}

function read(sim: Simulation, { mounts }: Container): void {
  const beganMs = sim.clock.now()
  for (const [volume, directory] of mounts)
    sim.observations.reads.push({ volume, beganMs, endedMs: beganMs, ids: writesIn(directory), damaged: [] })
}

export const application: Workload = {
  async setUp(sim) {
    // In some runs, a stop takes longer than a successor without a home would wait.
    sim.images.set('db:1', { stopMs: pick(sim.rng, [1500, 1500, 1500, 10_000, 80_000]) })
    const networks = [NetworkSpec.create({ annotations: annotations('shop_default') })]
    await deployStack(sim, STACK, sim.state(StackFile).specs(), { networks })
    sim.clock.every(WRITE_INTERVAL_MS, () => write(sim))
  },
  actions: [],
  checks: [
    {
      name: 'single-writer',
      start(sim, fail) {
        sim.containerStarted.on((started) => {
          const isShared = started.task.spec?.container?.mounts.some((m) => writersOf(m.volumeLabels) === 'shared')
          for (const volume of started.mounts.keys())
            for (const other of sim.containers(started.service))
              if (
                other !== started &&
                other.mounts.has(volume) &&
                (other.host === started.host ? !isShared : !(other.isFenced || started.isFenced))
              )
                fail(`${volume} has two writers, on ${other.host.name} and ${started.host.name}`)
        })
      },
    },
    {
      name: 'data',
      // No client reads from a former home that finishes a start behind its fence.
      start: (sim) => sim.containerStarted.on((container) => container.isFenced || read(sim, container)),
      end(sim, fail) {
        for (const container of sim.containers()) read(sim, container)
        for (const { message } of [...checkReads(sim.observations), ...checkRestores(sim.observations)]) fail(message)
      },
    },
  ],
}
