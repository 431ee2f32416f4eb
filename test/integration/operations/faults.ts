// Each fault begins, lasts for its step's duration, and ends.
import { intBetween } from '../../../src/common/index.js'
import { addFault, type FaultSpec } from '../../../src/lab/faults.js'
import { setClock } from '../clock-jump.js'
import { clock, type LabHost } from '../support.js'
import { fillDisk, freeDisk } from './disk.js'
import { type FaultName, pick, shuffled } from './generator.js'
import type { Fault } from './observations.js'
import { powerLock, type StepContext, startAgain, victimOf, withLocks } from './step-context.js'

const REFILL_INTERVAL_MS = 2000
/** How long a step waits for a command that it can kill. */
const COMMAND_WAIT_S = 30

export const faults: Readonly<Record<FaultName, (ctx: StepContext) => Promise<void>>> = {
  'power-off': (ctx) =>
    onHost(ctx, async (host) => {
      await ctx.site.lab.kill(host)
      await hold(ctx)
      await startAgain(ctx, () => ctx.site.lab.start(host))
    }),

  'daemon crash': (ctx) =>
    onHost(ctx, async (host) => {
      await ctx.site.lab.killDaemon(host)
      await hold(ctx)
      await startAgain(ctx, () => ctx.site.lab.startDaemon(host))
    }),

  freeze: (ctx) =>
    onHost(ctx, async (host) => {
      await ctx.site.lab.freeze(host)
      await hold(ctx)
      await ctx.site.lab.thaw(host)
    }),

  isolation: (ctx) => onNetwork(ctx, (host, others) => ({ from: [host], to: others, oneWay: false, impairment: null })),

  // Either two sides, or one broken link between hosts that reach all others.
  partition: (ctx) =>
    onNetwork(ctx, (host, [other, ...rest]) => {
      const sides = pick(ctx.rng, [
        { from: [host, other!], to: rest },
        { from: [host], to: [other!] },
      ])
      return { ...sides, oneWay: false, impairment: null }
    }),

  'one-way partition': (ctx) =>
    onNetwork(ctx, (host, others) => {
      const some = others.slice(0, pick(ctx.rng, [1, others.length]))
      const sides = pick(ctx.rng, [
        { from: [host], to: some },
        { from: some, to: [host] },
      ])
      return { ...sides, oneWay: true, impairment: null }
    }),

  'packet loss': (ctx) =>
    onNetwork(ctx, (host, others) => {
      const impairment = { lossPercent: pick(ctx.rng, [5, 20, 50]) }
      return { from: [host], to: others, oneWay: false, impairment }
    }),

  'full disk': async (ctx) => {
    const host = await victimOf(ctx)
    await keepFull(ctx, host.name, host.dataRoot)
  },

  'full target': (ctx) => keepFull(ctx, 'main', ctx.site.targetDir),

  'clock jump': async (ctx) => {
    const host = await victimOf(ctx)
    const offsetS =
      pick(ctx.rng, [1, -1]) * pick(ctx.rng, [intBetween(ctx.rng, 5, 120), intBetween(ctx.rng, 600, 3600)])
    await during(ctx, `clock of ${host.name}`, `${host.name} by ${offsetS} s`, async () => {
      setClock(host, offsetS * 1000)
      await hold(ctx)
      setClock(host, 0)
    })
  },

  'dead registry': (ctx) => blockPort(ctx, 5000),
  'dead CA': (ctx) => blockPort(ctx, 14000),
  'dead receiver': (ctx) => blockPort(ctx, 8080),

  'killed command': async ({ operator, observations, timeline, rng, signal }) => {
    const kill = pick(rng, ['SIGKILL', 'SIGINT', 'SIGHUP'] as const)
    for (let i = 0; i < COMMAND_WAIT_S; i++) {
      await clock.sleep(1000, signal)
      if (!operator.kill(kill)) continue
      observations.faults.push({ name: 'killed command', beganMs: Date.now(), endedMs: Date.now() })
      return timeline.add(`killed command: ${kill}`)
    }
  },
}

const hold = ({ step, signal }: StepContext): Promise<void> => clock.sleep(step.durationS * 1000, signal)

/** Records the fault for as long as `work` takes. */
function during(ctx: StepContext, resource: string, what: string, work: () => Promise<void>): Promise<void> {
  const { observations, timeline, step } = ctx
  return withLocks(ctx, [resource], async () => {
    const fault: Fault = { name: step.name, beganMs: Date.now(), endedMs: Infinity }
    observations.faults.push(fault)
    timeline.add(`${step.name}: ${what}, for ${step.durationS} s`)
    await work()
    fault.endedMs = Date.now()
    timeline.add(`end of ${step.name}: ${what}`)
  })
}

async function onHost(ctx: StepContext, work: (host: LabHost) => Promise<void>): Promise<void> {
  const host = await victimOf(ctx)
  await during(ctx, powerLock(host), host.name, () => work(host))
}

/** These faults are between hosts. Clients, registry, CA and receiver still reach all of them. */
async function onNetwork(ctx: StepContext, choose: (host: string, others: string[]) => FaultSpec): Promise<void> {
  const { lab } = ctx.site
  const { name } = await victimOf(ctx)
  const others = lab.plan.hosts.map((host) => host.name).filter((other) => other !== name)
  const spec = choose(name, shuffled(ctx.rng, others))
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
    for (const endMs = Date.now() + ctx.step.durationS * 1000; Date.now() < endMs; ) {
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
