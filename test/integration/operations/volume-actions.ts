// The actions on volumes and their backups. None of them forces anything, so no data may be lost but by a restore.
import { clock } from '../support.js'
import type { BackupJobJson, TaskJson, VolumeJson } from './cluster-state.js'
import { pick } from './generator.js'
import { type Restore, timeOfDay, VOLUMES, type Volume } from './observations.js'
import { inStack } from './stack.js'
import { expectEffect, type StepContext, tasksPath, withLocks } from './step-context.js'

/** The leader reads the target before it records a restore, so one can begin this long after its command has failed, in ms. */
const LATE_START_MS = 15_000

export const move = (ctx: StepContext): Promise<void> =>
  onVolume(ctx, async (volume) => {
    const target = await otherHost(ctx, volume)
    if (!(await ctx.operator.succeeds(['volume', 'move', inStack(volume), target]))) return
    const home = (await inspect(ctx, volume)).Home?.Hostname
    expectEffect(ctx, home === target, `the home of ${volume} is ${home}, not ${target}`)
  })

/** It overlaps with any other action on the volume. */
export async function backUp(ctx: StepContext): Promise<void> {
  const volume = pick(ctx.rng, VOLUMES)
  const { operator, auditor } = ctx
  // Backups are listed with whole seconds.
  const beganMs = Math.floor(Date.now() / 1000) * 1000
  if (!(await operator.succeeds(['backup', 'run', inStack(volume)]))) return
  await operator.until(async () => {
    const listed = await auditor.list(volume)
    const isListed = listed?.some((backup) => backup.createdMs >= beganMs) ?? true
    expectEffect(ctx, isListed, `no backup of ${volume} since ${timeOfDay(beganMs)} is listed`)
    return listed !== null
  })
}

export const restore = (ctx: StepContext): Promise<void> =>
  onVolume(ctx, async (volume) => {
    const node = ctx.rng.random() < 0.3 ? ['--node', await otherHost(ctx, volume)] : []
    // One of the two may be refused, but neither may lose data.
    const move = ctx.rng.random() < 0.3 && ['volume', 'move', inStack(volume), await otherHost(ctx, volume)]
    await whileRestoring(ctx, volume, async (command) => {
      const [hasSucceeded] = await Promise.all([
        ctx.operator.succeeds([...command, ...node]),
        move && ctx.operator.run(move),
      ])
      return hasSucceeded
    })
  })

/** Begins a move, a backup or a restore, and cancels it a moment later. */
export const cancel = (ctx: StepContext): Promise<void> =>
  onVolume(ctx, async (volume) => {
    const { operator, rng, signal } = ctx
    const name = inStack(volume)
    const startAndCancel = async (start: readonly string[], stop: readonly string[]): Promise<boolean> => {
      if (!(await operator.succeeds([...start, '--detach']))) return false
      await clock.sleep(rng.random() * 2000, signal)
      return operator.succeeds(stop)
    }
    const cancelRun = async (start: readonly string[]): Promise<void> => {
      const before = (await runsOf(ctx, volume)).map((run) => run.StartedAt)
      if (!(await startAndCancel(start, ['backup', 'cancel', name]))) return
      // A scheduled backup may have followed it.
      const own = (await runsOf(ctx, volume)).find((run) => !before.includes(run.StartedAt))
      expectEffect(ctx, own?.Result !== 'running', `the ${own?.Kind} of ${volume} goes on`)
    }
    const kind = pick(rng, ['move', 'backup', 'restore'])
    if (kind === 'backup') return cancelRun(['backup', 'run', name])
    if (kind === 'restore') return whileRestoring(ctx, volume, (command) => cancelRun(command).then(() => false))
    const start = ['volume', 'move', name, await otherHost(ctx, volume)]
    const home = (await inspect(ctx, volume)).Home?.Hostname
    if (!(await startAndCancel(start, ['volume', 'move', '--cancel', name]))) return
    const { Move, Home } = await inspect(ctx, volume)
    expectEffect(ctx, Move === null && Home?.Hostname === home, `the move of ${volume} was not cancelled`)
  })

export const pruneCopies = (ctx: StepContext): Promise<void> =>
  withLocks(ctx, VOLUMES, async () => {
    const { operator } = ctx
    const retired = async (): Promise<string[]> =>
      (await operator.get<{ Volumes: VolumeJson[] }>('/shoal/volumes')).Volumes.flatMap(({ Name, Copies }) =>
        Copies.filter((copy) => copy.State === 'retired').map((copy) => `${Name} on ${copy.Hostname}`),
      )
    const before = await retired()
    const { status, stdout, stderr } = await operator.run(['volume', 'prune', '--retired', '--force'])
    // It names the copies that it keeps.
    if (status !== 0 || stderr.includes('kept')) return
    const ignored = before.filter((copy) => !stdout.includes(copy))
    const left = ignored.length === 0 ? [] : (await retired()).filter((copy) => ignored.includes(copy))
    expectEffect(ctx, left.length === 0, `retired copies are left: ${left}`)
  })

function onVolume(ctx: StepContext, work: (volume: Volume) => Promise<void>): Promise<void> {
  const volume = pick(ctx.rng, VOLUMES)
  return withLocks(ctx, [volume], () => work(volume))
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

/** Gives `run` the command that restores one of the backups. It returns whether that has succeeded. */
async function whileRestoring(
  ctx: StepContext,
  volume: Volume,
  run: (command: readonly string[]) => Promise<boolean>,
): Promise<void> {
  const { operator, auditor, observations, rng } = ctx
  const usable = (await auditor.audit(volume)).flatMap(({ id, result }) => ('ids' in result ? { id, ...result } : []))
  if (usable.length === 0) return
  const { id, ids } = pick(rng, usable)
  const record: Restore = { volume, ids, beganMs: Date.now(), endedMs: Infinity, hasSucceeded: false }
  observations.restores.push(record)
  record.hasSucceeded = await run(['volume', 'restore', '--snapshot', id.slice(0, 8), inStack(volume)])
  if (!record.hasSucceeded) {
    await clock.sleep(LATE_START_MS, ctx.signal)
    await operator.until(() => isRestoreOver(ctx, volume))
  }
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
