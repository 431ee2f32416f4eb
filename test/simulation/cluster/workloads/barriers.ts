// Clients that write to the volume of the failover workload through each gateway, with write barriers.
import type { Volume } from '#proto'
import { intBetween } from '../../../../src/common/index.js'
import { losslessObstacle } from '../../../../src/manager/failover/expected-loss.js'
import { equal } from '../../../../src/manager/objects/index.js'
import { SNAPSHOT_BURST } from '../../../../src/worker/volumes/standby/spacing.js'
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
  /** False if the application has only read, as for a query by POST. */
  readonly isWrite: boolean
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
  /** Whether no request changes anything. Otherwise five of seven do. */
  areReadOnly = false
  /** The failovers, each with the copy that it has replaced, and the requests that the new one has. */
  readonly failovers: { readonly copyId: string; readonly isLossless: boolean; readonly kept: Set<number> }[] = []

  /** Returns the acknowledged requests that a failover has lost. */
  lostBy({ copyId, kept }: Requests['failovers'][number]): Request[] {
    return this.all.filter((r) => r.isWrite && r.isAcknowledged && r.copyId === copyId && !kept.has(r.id))
  }
}

export const untilLossless = (sim: Simulation): Promise<void> =>
  sim.until('a failover would be lossless', () => losslessObstacle(sim.view(), carts(sim)) === '', 300_000)

/** How long a task takes. By default, it writes and answers at once. */
interface Timing {
  /** From its write to its response. A service without the volume answers, which is never fenced. */
  readonly lateMs?: number
  /** From the headers of its response to its write, after which the response ends. */
  readonly streamMs?: number
}

async function send(sim: Simulation, host: Host, { lateMs, streamMs }: Timing = {}): Promise<void> {
  const { proxy } = host
  const [process, serviceId, arrivedMs] = [proxy.process, sim.service(CARTS)?.id ?? '', sim.time.now]
  const tickets = proxy.targets.filter(({ serviceIds }) => serviceIds.includes(serviceId))
  const write = (): Request | null => {
    const container = sim
      .containers(CARTS)
      .find((c) => c.isHealthy && !c.isFenced && sim.network.connects(host.name, c.host.name))
    const id = sim.next('request')
    // The gateways take turns, so each gets both kinds. Each has only one late request, which has to write.
    const isWrite = !sim.state(Requests).areReadOnly && (lateMs !== undefined || id % 7 > 1)
    if (!process?.isAlive || !container) return null
    if (isWrite && !appendWrite(container.mounts.get(CARTS), id, FILE)) return null
    const { copyId } = container.task.volumes[0]!
    const writtenMs = sim.time.now
    const request = { id, isWrite, gateway: host.name, copyId, writtenMs, waitedMs: null, isAcknowledged: null }
    sim.state(Requests).all.push(request)
    return request
  }
  if (!process) return
  const end = streamMs === undefined ? undefined : sim.clock.sleep(streamMs).then(write)
  const early = end ? null : write()
  if (!(end || early)) return
  if (lateMs) await sim.clock.sleep(lateMs)
  if (!process.isAlive) return
  const isAcknowledged = tickets.length === 0 || (await proxy.respond(tickets, arrivedMs, end))
  const request = early ?? (await end)
  if (request) Object.assign(request, { isAcknowledged, waitedMs: sim.time.now - request.writtenMs - (lateMs ?? 0) })
}

/** Sends a write through the next gateway, without waiting for its response. */
const sendNext = (sim: Simulation): void => void send(sim, sim.hosts[sim.next('gateway') % sim.hosts.length]!)

/** Sends such a write through each gateway. */
function sendThroughAll(sim: Simulation, timing: Timing): void {
  for (const host of sim.hosts) void send(sim, host, timing)
}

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

const otherGateway = ({ sim, home, standby }: Pair, spared?: Host): Host =>
  sim.hosts.find((host) => host.proxy.process && ![home, standby, spared].includes(host)) ?? home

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
  'home loss at the end of streams': async ({ sim, home }, ms) => {
    sendThroughAll(sim, { streamMs: 2000 + ms })
    await sim.clock.sleep(2001 + ms)
    await home.powerOff(OUTAGE_MS)
  },
  'late responses on isolated home': ({ sim, home }, ms) => {
    const isolation = home.isolate(OUTAGE_MS)
    sendThroughAll(sim, { lateMs: 22_000 + ms })
    return isolation
  },
  // The standby has heard the gateway for long enough by then.
  'late responses after home loss and gateway daemon crash': async (pair, ms) => {
    const { sim, home } = pair
    const crashMs = home.leases.renewedMs(carts(sim).lease!.id) + 19_200 + ms - sim.time.now
    sendThroughAll(sim, { lateMs: 35_000 })
    await Promise.all([
      home.powerOff(OUTAGE_MS),
      // A crash of the leader would delay the failover until the standby has missed the gateway.
      sim.clock.sleep(Math.max(0, crashMs)).then(() => otherGateway(pair, sim.leader()).killDaemon(30_000)),
    ])
  },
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
    {
      name: 'requests that change nothing',
      async run({ sim, step }) {
        sim.state(Requests).areReadOnly = true
        await sim.clock.sleep(100 * step.durationS)
        sim.state(Requests).areReadOnly = false
      },
    },
    // Turning them off discards the standby's evidence, so scenarios with lossless failovers need another one.
    {
      name: 'burst of writes',
      async run({ sim, rng }) {
        for (let i = 0; i < 2 * SNAPSHOT_BURST; i++) {
          sendNext(sim)
          await sim.clock.sleep(intBetween(rng, 0, 300))
        }
      },
    },
    {
      name: 'streamed and late responses',
      async run({ sim, rng }) {
        for (let i = 0; i < 20; i++) {
          sendThroughAll(sim, { streamMs: intBetween(rng, 0, 10_000) })
          sendThroughAll(sim, { lateMs: intBetween(rng, 0, 60_000) })
          await sim.clock.sleep(intBetween(rng, 0, 2000))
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
