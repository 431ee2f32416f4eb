import { lstat, mkdir, rename, rm, statfs } from 'node:fs/promises'
import { join } from 'node:path'
import { PassThrough, type Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { BackupResult, type BackupSnapshot, type LoadDumpOperation, type StageVolumeOperation } from '#proto'
import {
  binarySize,
  conflict,
  humanSize,
  isOutOfSpace,
  labelledSizeBytes,
  requireSizeForData,
  ShoalError,
  unavailable,
} from '../../common/index.js'
import { TASK_LABEL } from '../task-label.js'
import type { NodeVolumes } from '../volumes/index.js'
import { DATA_DIR, DUMP_FILE, type OperationContext } from './backup-volume.js'
import { checkRestoredLinks } from './link-targets.js'
import { withPipefail } from './pipefail.js'
import { readAll } from './read-all.js'
import { discardOutput, runInTask } from './task-command.js'

/** Restores a snapshot into a staged copy. The volume itself does not change, and a failure leaves nothing. */
export async function stageVolume(
  ctx: OperationContext,
  volumes: Pick<NodeVolumes, 'stage'>,
  copyId: string,
  { volume, snapshot, dump, labels }: StageVolumeOperation,
): Promise<BackupResult> {
  requireNoStandaloneUser(ctx, volume)
  // The restore command runs only after the volume has been emptied, which is too late to find damage.
  if (dump) await readAll(ctx, ctx.repository, dump, { name: DUMP_FILE, shown: 'the backup' })
  const sizeBytes = labelledSizeBytes(labels) ?? 0
  requireSizeForData(volume, { sizeBytes, dataBytes: snapshot?.sizeBytes ?? 0 })
  const copy = await volumes.stage(volume, copyId, sizeBytes)
  try {
    if (snapshot) await fill(ctx, copy.path, snapshot)
    const dataWarnings = await checkRestoredLinks(copy.path, ctx.signal)
    ctx.signal.throwIfAborted()
    requireNoStandaloneUser(ctx, volume)
    const replaced = await ctx.engine.volumes.get(volume).catch(() => null)
    await copy.complete({ ...replaced?.labels, ...labels })
    return BackupResult.create({ dataWarnings })
  } catch (e) {
    await copy.discard()
    if (sizeBytes > 0 && (isOutOfSpace(e) || ['diskFull', 'notEnoughSpace'].includes(ShoalError.from(e).code)))
      throw conflict(
        'sizeBelowData',
        `the backup does not fit into ${binarySize(sizeBytes)}: raise the label shoal.size`,
      )
    throw isOutOfSpace(e)
      ? unavailable('diskFull', "no space left in this node's data root: free some, or use another node")
      : e
  }
}

/** The data is replaced when no container has it mounted, and the managers stop only tasks. */
function requireNoStandaloneUser({ engine }: OperationContext, volume: string): void {
  const user = engine.containers
    .list()
    .filter((c) => ['running', 'paused', 'restarting'].includes(c.state.status) && !c.config.Labels?.[TASK_LABEL])
    .find((c) => c.mounts.some((m) => m.type === 'volume' && m.name === volume))
  if (user)
    throw conflict(
      'volumeInUse',
      `volume ${volume} is in use by container ${user.name}, which is not a task: stop it first`,
    )
}

async function fill(ctx: OperationContext, path: string, snapshot: BackupSnapshot): Promise<void> {
  const { bavail, bsize } = await statfs(path)
  if (bavail * bsize < snapshot.sizeBytes)
    throw unavailable(
      'notEnoughSpace',
      `the backup needs ${humanSize(snapshot.sizeBytes)}, and the data root has ${humanSize(bavail * bsize)} free: free some space, or use another node`,
    )
  ctx.onProgress('Restoring')
  if (snapshot.mode === 'command') return ctx.repository.restore(snapshot.id, path)
  // The snapshot has the volume's directory itself, with its owner and mode.
  const parent = `${path}.restore`
  await mkdir(parent, { mode: 0o700 })
  await ctx.repository.restore(snapshot.id, parent)
  await rename(await restoredData(parent), path)
  await rm(parent, { recursive: true })
}

/** The volume's directory in a snapshot that was restored to `parent`. */
export async function restoredData(parent: string): Promise<string> {
  const path = join(parent, DATA_DIR)
  if ((await lstat(path)).isDirectory()) return path
  throw conflict(
    'backupIsLink',
    `the backup has no files, because the volume's directory ${DATA_DIR} was a symbolic link: use an earlier backup, or make a new one`,
  )
}

/** Passes a command's saved output to the restore command. That gets the end of its input only if restic succeeded. */
export async function loadDump(
  ctx: OperationContext,
  { snapshotId, taskIds, command }: LoadDumpOperation,
): Promise<BackupResult> {
  ctx.onProgress('Running the restore command')
  const checked = await withPipefail(ctx.engine.containers, { taskIds, command }, ctx.signal)
  const stdin = new PassThrough()
  const failed = new AbortController()
  const ended = new AbortController()
  const read = (stdout: Readable): Promise<void> => pipeline(stdout, stdin, { end: false, signal: ended.signal })
  const dumping = ctx.repository.dump(snapshotId, DUMP_FILE, read).then(
    () => void stdin.end(),
    (e: unknown) => failed.abort(e),
  )
  try {
    await runInTask(
      ctx.engine.containers,
      { taskIds, command: checked.command, stdin },
      discardOutput,
      AbortSignal.any([ctx.signal, failed.signal]),
    )
    return BackupResult.create({ dataWarnings: checked.warnings })
  } finally {
    ended.abort()
    await dumping
  }
}
