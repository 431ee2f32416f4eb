// Nodes keep numbered lines. The real leader copies them, and real managers search and delete them.
import { NodeState } from '#proto'
import { createService, expectEffect } from '../commands.js'
import type { StepContext, Workload } from '../contract.js'
import type { Host } from '../model/host.js'
import type { Simulation } from '../simulation.js'

const SERVICE = 'talk'
const LINE_INTERVAL_MS = 2000

async function writeLines({ sim, step }: StepContext): Promise<void> {
  for (let elapsedMs = 0; elapsedMs <= step.durationS * 1000; elapsedMs += LINE_INTERVAL_MS) {
    for (const host of sim.hosts)
      if (host.daemon && !host.daemon.process.isFrozen) host.logs.append(sim.next('log line'), sim.clock.now())
    await sim.clock.sleep(LINE_INTERVAL_MS)
  }
}

const search = (sim: Simulation): Promise<number[]> =>
  sim.call(async ({ features }, signal) => {
    const target = { references: [SERVICE], stack: '', gatewayNodes: null, visibleStacks: ['*'] }
    const filter = { pattern: '', sinceMs: 0, untilMs: Number.POSITIVE_INFINITY, tail: null }
    const request = { ...target, ...filter, follow: false, withAttributes: false }
    const lines: number[] = []
    for await (const items of features.logRetention.search(request, signal))
      for (const item of items) if (item.Type === 'line') lines.push(Number(item.Text))
    return lines
  })

const isAscending = (lines: readonly number[]): boolean => lines.every((line, i) => i === 0 || line > lines[i - 1]!)

const readyHosts = (sim: Simulation): Host[] =>
  sim.hosts.filter((host) => host.daemon && sim.view().get('node', host.nodeId)?.status?.state === NodeState.NODE_READY)

export const logRetention: Workload = {
  features: ['logRetention'],
  async setUp(sim) {
    await createService(sim, SERVICE)
    await sim.leaderStore().update((tx) => {
      const cluster = tx.cluster()!
      tx.update('cluster', { ...cluster, spec: { ...cluster.spec!, logRetentionSeconds: 7 * 86_400 } })
    })
  },
  actions: [
    { name: 'write log lines', run: writeLines },
    {
      name: 'search logs',
      run: async (context) =>
        expectEffect(context, isAscending(await search(context.sim)), 'lines are repeated or out of order'),
    },
    {
      name: 'purge logs',
      async run(context) {
        const { sim } = context
        const boundary = sim.next('log line')
        await sim.call(({ features }) => features.logRetention.delete(SERVICE))
        await writeLines(context)
        expectEffect(
          context,
          (await search(sim)).every((line) => line > boundary),
          'a deleted line is found',
        )
      },
    },
  ],
  checks: [
    {
      name: 'log-copies',
      end(sim, fail) {
        const hosts = readyHosts(sim)
        const deletionMs = sim.view().cluster()!.logDeletions[0]?.timeMs ?? 0
        for (const { name, logs } of hosts) {
          if (logs.deletionMs < deletionMs) fail(`${name} has missed a deletion`)
          for (const [id, { data }] of logs.segments) {
            const count = hosts.filter((other) => other.logs.segments.get(id)?.data.equals(data)).length
            if (count !== Math.min(2, hosts.length)) fail(`segment ${id} of ${name} has ${count} equal copies`)
          }
        }
      },
    },
    {
      name: 'log-lines',
      async end(sim, fail) {
        const found = await search(sim)
        if (!isAscending(found)) fail('lines are repeated or out of order')
        for (const { name, logs } of readyHosts(sim))
          if (logs.written.some((line) => !found.includes(line))) fail(`lines of ${name} are not found`)
      },
    },
  ],
}
