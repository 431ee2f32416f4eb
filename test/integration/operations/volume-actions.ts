// The lab's commands for volumes and their backups. None of them forces anything, so no data may be lost but by a restore.

import { clock } from '../support.js'
import { LATE_START_MS } from './changes.js'
import type { BackupJobJson, TaskJson, VolumeJson } from './cluster-state.js'
import { pick } from './generator.js'
import { type Restore, VOLUMES, type Volume } from './observations.js'
import type { BackupDriver, MoveDriver } from './shared/driver.js'
import { inStack } from './stack.js'
import { expectEffect, type StepContext, tasksPath } from './step-context.js'

export const moveDriver = (ctx: StepContext): MoveDriver => ({
  volumes: VOLUMES,
  move: (volume: Volume, host) =>
    ctx.changes.observe([volume], async () => {
      const target = host ?? (await otherHost(ctx, volume))
      await ctx.operator.require(['volume', 'move', inStack(volume), target])
      return { target, home: (await inspect(ctx, volume)).Home?.Hostname ?? '' }
    }),
  current: async (volume: Volume) => (await inspect(ctx, volume)).Move?.ID,
  cancel: (volume: Volume) => ctx.operator.require(['volume', 'move', '--cancel', inStack(volume)]),
})

export const backupDriver = (ctx: StepContext): BackupDriver => ({
  backUp: (volume) => ctx.operator.require(['backup', 'run', inStack(volume)]),
  restore: (volume, host) => restore(ctx, volume, host ? ['--node', host] : []),
  async list(volume) {
    for (; ; await clock.sleep(4000, ctx.signal)) {
      const listed = await ctx.auditor.list(volume)
      if (listed) return listed
    }
  },
  async current(volume: Volume) {
    const run = (await runsOf(ctx, volume)).find(({ Result }) => Result === 'running')
    return run && `${run.Kind} ${run.StartedAt}`
  },
  cancel: (volume: Volume) => ctx.operator.require(['backup', 'cancel', inStack(volume)]),
})

export async function pruneCopies(ctx: StepContext): Promise<void> {
  const { operator, changes } = ctx
  const retired = async (): Promise<string[]> =>
    (await operator.get<{ Volumes: VolumeJson[] }>('/shoal/volumes')).Volumes.flatMap(({ Name, Copies }) =>
      Copies.filter((copy) => copy.State === 'retired').map((copy) => `${Name} on ${copy.Hostname}`),
    )
  const left = await changes.observe(VOLUMES, async () => {
    const before = await retired()
    const { status, stdout, stderr } = await operator.run(['volume', 'prune', '--retired', '--force'])
    // It names the copies that it keeps.
    if (status !== 0 || /kept|could not confirm/.test(stderr)) return []
    const ignored = before.filter((copy) => !stdout.includes(copy))
    return ignored.length === 0 ? [] : (await retired()).filter((copy) => ignored.includes(copy))
  })
  expectEffect(ctx, !left?.length, `retired copies are left: ${left}`)
}

const inspect = ({ operator }: StepContext, volume: Volume): Promise<VolumeJson> =>
  operator.get<VolumeJson>(`/shoal/volumes/${inStack(volume)}`)

const runsOf = async ({ operator }: StepContext, volume: Volume): Promise<BackupJobJson['Runs']> =>
  (await operator.get<BackupJobJson[]>(`/shoal/backups/runs?volume=${inStack(volume)}`))[0]?.Runs ?? []

async function otherHost(ctx: StepContext, volume: Volume): Promise<string> {
  const home = (await inspect(ctx, volume)).Home?.Hostname
  const others = ctx.site.lab.plan.hosts.filter((host) => host.name !== home)
  return pick(ctx.rng, others).name
}

/** Restores one of the backups whose contents are known. */
async function restore(ctx: StepContext, volume: Volume, flags: readonly string[]): Promise<void> {
  const { operator, auditor, observations, rng } = ctx
  const usable = (await auditor.audit(volume)).flatMap(({ id, result }) => ('ids' in result ? { id, ...result } : []))
  if (usable.length === 0) return
  const { id, ids } = pick(rng, usable)
  const record: Restore = { volume, ids, beganMs: Date.now(), endedMs: Infinity, hasSucceeded: false }
  observations.restores.push(record)
  await ctx.changes.observe([volume], async () => {
    record.hasSucceeded = await operator.succeeds([
      'volume',
      'restore',
      '--snapshot',
      id.slice(0, 8),
      ...flags,
      inStack(volume),
    ])
    if (!record.hasSucceeded) {
      await clock.sleep(LATE_START_MS, ctx.signal)
      await operator.until(() => isRestoreOver(ctx, volume))
    }
  })
  record.endedMs = Date.now()
}

/** A restore goes on without its command, and a node that was down switches to the restored data when it returns. */
async function isRestoreOver(ctx: StepContext, volume: Volume): Promise<boolean> {
  if ((await runsOf(ctx, volume)).some((run) => run.Kind === 'restore' && run.Result === 'running')) return false
  const { Status, Move } = await inspect(ctx, volume)
  const tasks = await ctx.operator.get<TaskJson[]>(tasksPath(inStack(volume)))
  const isRunning = tasks.some((task) => task.DesiredState === 'running' && task.Status.State === 'running')
  return Status === 'ready' && Move === null && isRunning
}
