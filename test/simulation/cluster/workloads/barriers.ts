// Clients that write to the volume of the failover workload through each gateway, with write barriers.
import type { Volume } from '#proto'
import { intBetween } from '../../../../src/common/index.js'
import { losslessObstacle } from '../../../../src/manager/failover/expected-loss.js'
import { equal } from '../../../../src/manager/objects/index.js'
import { SNAPSHOT_BURST } from '../../../../src/worker/barriers/options.js'
import { annotations, updateService } from '../commands.js'
import type { Check, Workload } from '../contract.js'
import type { Host } from '../model/host.js'
import { appendWrite, writesInFile } from '../model/writes.js'
import type { Simulation } from '../simulation.js'
import { CARTS, carts, failover, type Pair, pairOf, setLabel } from './failover.js'
import { gateway } from './gateway.js'

const FILE = 'requests'
const LABEL = 'shoal.failover.lossless'
/** Long enough for a failover. */
const OUTAGE_MS = 80_000

interface Request {
  readonly id: number
  readonly gateway: string
  /** The copy that it was written to. */
  readonly copyId: string
  readonly writtenMs: number
  /** Both null while its response waits, and if its gateway has lost its power. */
  waitedMs: number | null
  isAcknowledged: boolean | null
}

/** The requests that a task has answered with a success. */
export class Requests {
  readonly all: Request[] = []
  /** The failovers, each with the copy that it has replaced, and the requests that the new one has. */
  readonly failovers: { readonly copyId: string; readonly isLossless: boolean; readonly kept: Set<number> }[] = []

  /** Returns the acknowledged requests that a failover has lost. */
  lostBy({ copyId, kept }: Requests['failovers'][number]): Request[] {
    return this.all.filter((request) => request.isAcknowledged && request.copyId === copyId && !kept.has(request.id))
  }
}

export const untilLossless = (sim: Simulation): Promise<void> =>
  sim.until('a failover would be lossless', () => losslessObstacle(sim.view(), carts(sim)) === '', 300_000)

async function send(sim: Simulation, host: Host): Promise<void> {
  const { proxy } = host
  const [process, serviceId] = [proxy.process, sim.service(CARTS)?.id ?? '']
  const tickets = () => proxy.targets.filter(({ serviceIds }) => serviceIds.includes(serviceId))
  const noted = tickets()
  const container = sim
    .containers(CARTS)
    .find((c) => c.isHealthy && !c.isFenced && sim.network.connects(host.name, c.host.name))
  const id = sim.next('request')
  if (!process || !container || !appendWrite(container.mounts.get(CARTS), id, FILE)) return
  const { copyId } = container.task.volumes[0]!
  const writtenMs = sim.time.now
  const request: Request = { id, gateway: host.name, copyId, writtenMs, waitedMs: null, isAcknowledged: null }
  sim.state(Requests).all.push(request)
  request.isAcknowledged = noted.length === 0 || (await proxy.mayPass(noted))
  request.waitedMs = sim.time.now - writtenMs
}

/** Sends a write through the next gateway, without waiting for its response. */
const sendNext = (sim: Simulation): void => void send(sim, sim.hosts[sim.next('gateway') % sim.hosts.length]!)

const lossless: Check = {
  name: 'lossless',
  start(sim, fail) {
    const requests = sim.state(Requests)
    const record = (volume: Volume, old: Volume): void => {
      const kept = new Set(writesInFile(sim.host(volume.home)?.disk.inactive.get(volume.copyId)?.record.data, FILE))
      requests.failovers.push({ copyId: old.copyId, isLossless: volume.lastFailover!.isLossless, kept })
    }
    sim.onCommit(({ events }) => {
      for (const { kind, object, old } of events)
        if (kind === 'volume' && object.id === carts(sim)?.id && old && !equal(old.lastFailover, object.lastFailover))
          record(object, old)
    })
    // A response may also be released after the failover.
    sim.clock.every(5000, () => {
      const [lost] = requests.failovers.filter(({ isLossless }) => isLossless).flatMap((f) => requests.lostBy(f))
      if (lost) fail(`a failover is called lossless, but lacks write ${lost.id}, which ${lost.gateway} acknowledged`)
    })
  },
}

const otherGateway = ({ sim, home, standby }: Pair): Host =>
  sim.hosts.find((host) => host.proxy.process && host !== home && host !== standby) ?? home

async function cutOffGateway(pair: Pair, ms: number): Promise<void> {
  const { unreachableIds } = otherGateway(pair).proxy
  unreachableIds.add(pair.standby.nodeId)
  await pair.sim.clock.sleep(ms)
  unreachableIds.delete(pair.standby.nodeId)
}

/** Faults that begin some time before the home fails. */
const BEFORE_HOME_LOSS: Record<string, (pair: Pair, ms: number) => Promise<unknown>> = {
  waiver: ({ home }, ms) => home.killDaemon(ms),
  'standby restart': ({ standby }) => standby.restartDaemon(),
  'gateway cut off from standby': cutOffGateway,
  // No heartbeat tells the standby before the failover that the gateway has released responses.
  'gateway cut off until failover': (pair) => cutOffGateway(pair, OUTAGE_MS),
  'gateway daemon crash': (pair) => otherGateway(pair).killDaemon(8000),
}

/** The faults of this workload. The duration of the step sets the time between their two parts, of up to 10 s. */
export const BARRIER_FAULTS: Record<string, (pair: Pair, ms: number) => Promise<unknown>> = {
  ...Object.fromEntries(
    Object.entries(BEFORE_HOME_LOSS).map(([name, fault]) => [
      `home loss after ${name}`,
      (pair: Pair, ms: number) =>
        Promise.all([fault(pair, ms + 10_000), pair.sim.clock.sleep(ms).then(() => pair.home.powerOff(OUTAGE_MS))]),
    ]),
  ),
  'daemon crash on isolated home': ({ sim, home }, ms) =>
    Promise.all([home.isolate(OUTAGE_MS), sim.clock.sleep(ms).then(() => home.killDaemon(OUTAGE_MS))]),
  'daemon restart on isolated home': ({ sim, home }, ms) =>
    Promise.all([home.isolate(OUTAGE_MS), sim.clock.sleep(ms).then(() => home.killDaemon(500))]),
}

export const barriers: Workload = {
  needs: [failover, gateway],
  async setUp(sim) {
    const labels = { 'shoal.domain': 'carts.internal:80' }
    await updateService(sim, CARTS, (spec) => ({ ...spec, annotations: annotations(CARTS, labels) }))
    await setLabel(sim, LABEL, 'true')
    await untilLossless(sim)
    const next = (): void => {
      sendNext(sim)
      sim.clock.after(intBetween(sim.rng, 50, 900), next)
    }
    next()
  },
  actions: [
    {
      name: 'turn barriers off and on',
      async run({ sim, step }) {
        await setLabel(sim, LABEL, 'false')
        await sim.clock.sleep(100 * step.durationS)
        await setLabel(sim, LABEL, 'true')
      },
    },
    // The action above discards the standby's evidence, so scenarios with lossless failovers need another one.
    {
      name: 'burst of writes',
      async run({ sim, rng }) {
        for (let i = 0; i < 2 * SNAPSHOT_BURST; i++) {
          sendNext(sim)
          await sim.clock.sleep(intBetween(rng, 0, 300))
        }
      },
    },
    ...Object.entries(BARRIER_FAULTS).map(([name, fault]): Workload['actions'][number] => ({
      name,
      isFault: true,
      async run({ sim, step }) {
        const pair = pairOf(sim)
        if (pair.home && pair.standby && carts(sim).isArmed) await fault(pair, (step.durationS * 1237) % 10_000)
      },
    })),
  ],
  checks: [lossless],
  explains: (sim, { kind, subject }) => subject.name === CARTS && kind === 'failover_not_lossless' && sim.hadFault(),
}
