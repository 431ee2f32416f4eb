// Moves of the application's volumes, of two volumes that one task mounts, and of a volume for each slot.

import {
  CopyState,
  MoveVolumeRequest,
  NodeAvailability,
  StandbyStatus,
  UpdateConfig,
  UpdateOrder,
  VolumeCopy,
  VolumeRequest,
  VolumeTransfer,
} from '#proto'
import { conflict } from '../../../../src/common/index.js'
import { pick } from '../../../integration/operations/generator.js'
import { MOVE_ACTIONS } from '../../../integration/operations/shared/actions.js'
import type { MoveDriver } from '../../../integration/operations/shared/driver.js'
import { createService, removeService, untilAvailable, updateNode, updateService } from '../commands.js'
import type { StepContext, Workload } from '../contract.js'
import { sharedActions } from '../driver.js'
import type { Host } from '../model/host.js'
import type { Simulation } from '../simulation.js'
import { eventCheck } from './tasks.js'

const SERVICES = { ledger: { volumes: ['data', 'wal'] }, kv: { replicas: 2, volumes: ['kv-{{.Task.Slot}}'] } }
const VOLUMES = ['db', 'db', 'files', 'data', 'wal', 'kv-1', 'kv-2']

function createWriter(sim: Simulation, name: keyof typeof SERVICES): Promise<unknown> {
  const update = UpdateConfig.create({
    parallelism: 1,
    order: pick(sim.rng, [UpdateOrder.START_FIRST, UpdateOrder.STOP_FIRST]),
  })
  return createService(sim, name, { ...SERVICES[name], spec: { update } })
}

export function moveDriver({ sim }: StepContext): MoveDriver {
  const volume = (name: string) => sim.view().byName('volume', name)
  const current = (name: string) => (volume(name)?.queuedMove ?? volume(name)?.move)?.id
  return {
    volumes: VOLUMES,
    async move(name, nodeId = '') {
      const request = MoveVolumeRequest.create({ name, nodeId })
      const { id, targetId } = await sim.call(({ features }) => features.volumes.move(request))
      await sim.until(`the move of ${name} has ended`, () => current(name) !== id)
      const { lastMove, home } = volume(name)!
      if (lastMove?.id !== id || lastMove.error) throw conflict('moveFailed', lastMove?.error ?? 'unknown result')
      return { target: targetId, home }
    },
    current: async (name) => current(name),
    cancel: (name) => sim.call(({ features }) => features.volumes.cancelMove(VolumeRequest.create({ name }))),
  }
}

export const volumes: Workload = {
  features: ['volumes'],
  async setUp(sim) {
    for (const name of ['ledger', 'kv'] as const) await createWriter(sim, name)
    for (const name of ['ledger', 'kv']) await untilAvailable(sim, name)
  },
  actions: [
    ...sharedActions(MOVE_ACTIONS, (context) => ({ moves: moveDriver(context) })),
    {
      name: 'update writer',
      run: ({ sim, rng }) =>
        updateService(sim, pick(rng, ['ledger', 'kv', 'shop_db']), (s) => ({
          ...s,
          task: { ...s.task!, forceUpdate: Number(s.task!.forceUpdate) + 1 },
        })),
    },
    {
      name: 'roll back writer',
      run: ({ sim, rng }) => updateService(sim, pick(rng, ['ledger', 'kv']), { rollback: true }),
    },
    {
      // Without its service, one of the ledger's volumes could move alone, and the next task would rightly wait.
      name: 'recreate writer',
      run: ({ sim }) => removeService(sim, 'kv').finally(() => sim.retry(() => createWriter(sim, 'kv'))),
    },
  ],
}

/** A paused worker without data claims copies and transfers of all volumes. It knows their ids. */
export const falseReports: Workload = {
  features: ['nodeReports'],
  // A node that joins after a volume's last change would rightly be taken for its home under a new id.
  async prepare(sim) {
    const host = await sim.join('reporter')
    await sim.retry(() => updateNode(sim, host, { availability: NodeAvailability.PAUSE }))
    // Other steps must not make it a node that may rightly get a volume.
    sim.state(Reporter).host = sim.hosts.pop()!
  },
  actions: [
    {
      name: 'false report',
      isFault: true,
      async run({ sim, rng, step }) {
        const { host } = sim.state(Reporter)
        const all = sim.view().list('volume')
        host.describe({
          volumes: all.map(({ id, spec, copyId, move, generation }) =>
            VolumeCopy.create({
              name: spec!.annotations!.name,
              volumeId: id,
              id: pick(rng, [copyId, move?.copyId ?? copyId]),
              state: pick(rng, [CopyState.COPY_ACTIVE, CopyState.COPY_STAGED]),
              generation: generation + pick(rng, [0, 1, 1000]),
            }),
          ),
          volumeStandbys: all.flatMap(({ standby, move }) =>
            standby
              ? StandbyStatus.create({ copyId: standby.copyId, hasSnapshot: true, sealedBy: move?.copyId ?? '' })
              : [],
          ),
          volumeTransfers: all.flatMap(({ move }) =>
            move ? VolumeTransfer.create({ copyId: move.copyId, isCaughtUp: true }) : [],
          ),
        })
        await sim.clock.sleep(step.durationS * 1000)
        host.describe({})
      },
    },
  ],
  checks: [
    eventCheck('false-reports', ({ kind, object }) =>
      kind === 'volume' && object.homeHostname === 'reporter'
        ? ['false reports have made a node the home of a volume']
        : [],
    ),
  ],
}

class Reporter {
  host!: Host
}
