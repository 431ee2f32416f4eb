// A writer whose volume has a standby: moves, manual failovers, a full volume, and the label's removal.

import { FailoverVolumeRequest, MoveVolumeRequest, type Volume } from '#proto'
import { conflict } from '../../../../src/common/index.js'
import { equal, isLostNode } from '../../../../src/manager/objects/index.js'
import { standbyState } from '../../../../src/manager/volume-model/standby-state.js'
import { pick } from '../../../integration/operations/generator.js'
import { isDurable } from '../../../integration/operations/observations.js'
import { createService, expectEffect, serviceSpec, untilAvailable, updateService } from '../commands.js'
import type { Check, StepContext, Workload } from '../contract.js'
import type { Inode } from '../model/file-system.js'
import { Snapshots } from '../model/snapshots.js'
import type { Simulation } from '../simulation.js'

/** The service and its volume. */
export const ORDERS = 'orders'

const options = (interval: string) => ({
  image: 'orders:1',
  volumes: [ORDERS],
  volumeLabels: { 'shoal.size': '1G', 'shoal.standby': interval },
})

export const orders = (sim: Simulation): Volume => sim.view().byName('volume', ORDERS)!

export const untilStandbyReady = (sim: Simulation): Promise<void> =>
  sim.until('the standby is ready', () => standbyState(sim.view(), orders(sim)) === 'ready', 300_000)

export const setStandbyInterval = (sim: Simulation, interval: string): Promise<unknown> =>
  updateService(sim, ORDERS, (spec) => ({
    ...spec,
    task: { ...spec.task!, container: serviceSpec(ORDERS, options(interval)).task!.container },
  }))

const ageMs = (sim: Simulation, { standby }: Volume): number | null =>
  sim
    .host(standby?.nodeId)
    ?.daemon?.volumes.standbyAges()
    .find((s) => s.copyId === standby?.copyId)?.ageMs ?? null

/** As the route does. */
export const failOver = (sim: Simulation, volume = orders(sim)): Promise<unknown> =>
  sim.call(({ features }) =>
    features.volumes.failover(
      FailoverVolumeRequest.create({
        name: volume.spec!.annotations!.name,
        copyId: volume.standby?.copyId ?? '',
        ageMs: ageMs(sim, volume),
      }),
    ),
  )

async function move(context: StepContext, nodeId: string): Promise<void> {
  const { sim } = context
  const { id, targetId } = await sim.call(({ features }) =>
    features.volumes.move(MoveVolumeRequest.create({ name: ORDERS, nodeId })),
  )
  await sim.until('the move has ended', () => orders(sim).move?.id !== id)
  const { lastMove, home } = orders(sim)
  if (lastMove?.id !== id || lastMove.error) throw conflict('moveFailed', lastMove?.error ?? 'unknown result')
  expectEffect(context, home === targetId, 'the volume is not on its target')
}

/** The operator makes sure that the home is off. */
async function loseHome(context: StepContext): Promise<void> {
  const { sim, step } = context
  const { home } = orders(sim)
  const [beganMs, offMs] = [sim.clock.now(), 45_000 + step.durationS * 1000]
  sim.observations.faults.push({ name: 'power-off', beganMs, endedMs: beganMs + offMs })
  const off = sim.host(home)!.powerOff(offMs)
  try {
    await sim.until(
      'the home is down',
      () => isLostNode(sim.view().get('node', home)) || sim.clock.now() > beganMs + 40_000,
    )
    if (orders(sim).home !== home || !isLostNode(sim.view().get('node', home)))
      throw conflict('homeUp', 'the home is not down')
    await failOver(sim)
    expectEffect(context, orders(sim).home !== home, 'the volume is on its old home')
  } finally {
    await off
  }
}

/** A failover may lose the writes within its bound. The check `data` finds any other loss. */
export const lossBound: Check = {
  name: 'retired-home',
  start(sim) {
    sim.onCommit(({ events }) => {
      for (const { kind, object, old } of events) {
        if (kind !== 'volume' || !old || !object.lastFailover || equal(old.lastFailover, object.lastFailover)) continue
        const { name } = object.spec!.annotations!
        const writes = sim.observations.writes.filter((w) => w.volume === name && isDurable(w))
        const sinceMs = (writes.at(-1)?.beganMs ?? 0) - (object.lastFailover.maxLossMs ?? Infinity)
        for (const write of writes) if (write.beganMs >= sinceMs) Object.assign(write, { mayBeLost: true })
        const directory = sim.host(old.home)?.disk.active.get(name)?.directory
        if (directory) sim.state(FormerHomes).all.push({ nodeId: old.home, directory })
      }
    })
  },
  end(sim, fail) {
    for (const { nodeId, directory } of sim.state(FormerHomes).all) {
      const host = sim.host(nodeId)
      if (
        host?.daemon &&
        ![...host.disk.inactive.values()].some((c) => c.state === 'retired' && c.record.directory === directory)
      )
        fail(`${host.name} has not retired the copy that it had before a failover`)
    }
  },
}

class FormerHomes {
  readonly all: { nodeId: string; directory: Inode }[] = []
}

export const standby: Workload = {
  async setUp(sim) {
    await createService(sim, ORDERS, options('10s'))
    await untilAvailable(sim, ORDERS)
    await untilStandbyReady(sim)
  },
  actions: [
    { name: 'move to standby', run: (context) => move(context, orders(context.sim).standby?.nodeId ?? '') },
    { name: 'move with standby', run: (context) => move(context, pick(context.rng, context.sim.hosts).nodeId) },
    { name: 'manual failover', run: loseHome },
    {
      name: 'relabel standby',
      run: ({ sim, rng }) => setStandbyInterval(sim, pick(rng, ['none', '5s', '10s', '10s'])),
    },
    {
      name: 'fill volume',
      async run({ sim, step }) {
        sim.state(Snapshots).usage.set(ORDERS, 92)
        await sim.clock.sleep(step.durationS * 1000)
        sim.state(Snapshots).usage.delete(ORDERS)
      },
    },
  ],
  checks: [
    lossBound,
    {
      name: 'standby',
      end(sim, fail) {
        const volume = orders(sim)
        const wanted = volume.spec!.annotations!.labels['shoal.standby'] === 'none' ? 0 : 1
        const copies = sim.hosts.flatMap(
          ({ daemon }) => daemon?.volumes.standbyAges().filter((s) => s.name === ORDERS) ?? [],
        )
        if (copies.length !== wanted) fail(`${ORDERS} has ${copies.length} standby copies, not ${wanted}`)
        if (wanted && (ageMs(sim, volume) ?? Infinity) > 30_000) fail(`the standby is ${ageMs(sim, volume)} ms behind`)
      },
    },
  ],
  explains: (_, { kind }) => kind === 'volume_failed_over',
}
