// Each fault begins, lasts for its step's duration, and ends.

import { addFault, type FaultSpec } from '../../../src/lab/faults.js'
import { setClock } from '../clock-jump.js'
import { clock, type LabHost } from '../support.js'
import { fillDisk, freeDisk } from './disk.js'
import { pick } from './generator.js'
import type { Fault } from './observations.js'
import type { FaultDriver } from './shared/driver.js'
import { powerLock, type StepContext, startAgain, withLocks } from './step-context.js'

const REFILL_INTERVAL_MS = 2000
/** How long a step waits for a command that it can kill. */
const COMMAND_WAIT_S = 30

const PORTS = { registry: 5000, CA: 14000, receiver: 8080 }

export function faultDriver(ctx: StepContext): FaultDriver {
  const { lab, targetDir } = ctx.site
  const linksOf = (name: string) => ({
    from: [name],
    to: lab.plan.hosts.map((host) => host.name).filter((other) => other !== name),
    oneWay: false,
  })
  const onHost = (name: string, begin: (host: LabHost) => Promise<unknown>, end: (host: LabHost) => Promise<void>) =>
    during(ctx, powerLock(lab.host(name)), name, async () => {
      await begin(lab.host(name))
      await hold(ctx)
      await startAgain(ctx, () => end(lab.host(name)))
    })
  return {
    powerOff: (name) => onHost(name, lab.kill.bind(lab), lab.start.bind(lab)),
    killDaemon: (name) => onHost(name, lab.killDaemon.bind(lab), lab.startDaemon.bind(lab)),
    freeze: (name) => onHost(name, lab.freeze.bind(lab), lab.thaw.bind(lab)),
    isolate: (name) => onNetwork(ctx, { ...linksOf(name), impairment: null }),
    cut: (links) => onNetwork(ctx, { ...links, impairment: null }),
    dropPackets: (name) =>
      onNetwork(ctx, { ...linksOf(name), impairment: { lossPercent: pick(ctx.rng, [5, 20, 50]) } }),
    fillDisk: (name) => keepFull(ctx, name, lab.host(name).dataRoot),
    fillTarget: () => keepFull(ctx, 'main', targetDir),
    shiftClock: (name, byMs) =>
      during(ctx, `clock of ${name}`, `${name} by ${byMs / 1000} s`, async () => {
        setClock(lab.host(name), byMs)
        await hold(ctx)
        setClock(lab.host(name), 0)
      }),
    takeDown: (server) => blockPort(ctx, PORTS[server]),
    killCommand: () => killCommand(ctx),
  }
}

async function killCommand({ operator, observations, timeline, rng, signal }: StepContext): Promise<void> {
  const kill = pick(rng, ['SIGKILL', 'SIGINT', 'SIGHUP'] as const)
  for (let i = 0; i < COMMAND_WAIT_S; i++) {
    await clock.sleep(1000, signal)
    if (!operator.kill(kill)) continue
    observations.faults.push({ name: 'killed command', beganMs: Date.now(), endedMs: Date.now() })
    return timeline.add(`killed command: ${kill}`)
  }
}

const hold = ({ step, signal }: StepContext): Promise<void> => clock.sleep(step.durationS * 1000, signal)

/** Records the fault for as long as `work` takes. */
export function during(ctx: StepContext, resource: string, what: string, work: () => Promise<void>): Promise<void> {
  const { observations, timeline, step } = ctx
  return withLocks(ctx, [resource], async () => {
    const fault: Fault = { name: step.name, beganMs: Date.now(), endedMs: Infinity }
    observations.faults.push(fault)
    timeline.add(`${step.name}: ${what}${step.durationS > 0 ? `, for ${step.durationS} s` : ''}`)
    await work()
    fault.endedMs = Date.now()
    timeline.add(`end of ${step.name}: ${what}`)
  })
}

/** These faults are between hosts. Clients, registry, CA and receiver still reach all of them. */
async function onNetwork(ctx: StepContext, spec: FaultSpec): Promise<void> {
  const { lab } = ctx.site
  const [name] = spec.from.length > spec.to.length ? spec.to : spec.from
  const loss = spec.impairment ? `, ${spec.impairment.lossPercent} %` : ''
  await during(ctx, `links of ${name}`, `${spec.from} ${spec.oneWay ? 'to' : 'and'} ${spec.to}${loss}`, async () => {
    let id = 0
    await lab.changeFaults((before) => {
      const after = addFault(before, spec, lab.plan.hosts)
      id = after.at(-1)!.id
      return after
    })
    await hold(ctx)
    await lab.changeFaults((all) => all.filter((fault) => fault.id !== id))
  })
}

function keepFull(ctx: StepContext, name: string, dir: string): Promise<void> {
  return during(ctx, dir, name, async () => {
    for (const endMs = Date.now() + ctx.step.durationS * 1000; Date.now() < endMs;) {
      await fillDisk(dir)
      await clock.sleep(REFILL_INTERVAL_MS, ctx.signal)
    }
    await freeDisk(dir)
  })
}

/** A server on the lab's switch refuses connections, or does not answer. */
function blockPort(ctx: StepContext, port: number): Promise<void> {
  const { lab } = ctx.site
  const nft = (script: string): Promise<string> => lab.inNetns(lab.plan.switchNetns, ['/usr/sbin/nft', script])
  const [table, verdict] = [`inet port_${port}`, pick(ctx.rng, ['drop', 'reject with tcp reset'])]
  return during(ctx, table, verdict, async () => {
    await nft(`add table ${table}; add chain ${table} input { type filter hook input priority 0; }`)
    await nft(`add rule ${table} input tcp dport ${port} ${verdict}`)
    await hold(ctx)
    await nft(`delete table ${table}`)
  })
}
