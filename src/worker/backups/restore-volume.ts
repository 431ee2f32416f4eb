import { lstat, mkdir, rename } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { PassThrough, type Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { BackupResult, type BackupSnapshot, type LoadDumpOperation, type StageVolumeOperation } from '#proto'
import { conflict, labelledSizeBytes } from '../../common/index.js'
import { removeTree } from '../../common/remove-tree.js'
import { SENT_LIST, versionsPath } from '../../runtime/index.js'
import { TASK_LABEL } from '../task-label.js'
import type { NodeVolumes } from '../volumes/index.js'
import { DATA_DIR, DUMP_FILE, type OperationContext } from './backup-volume.js'
import { type CopyContents, explainFullDataRoot, fillCopy } from './fill-copy.js'
import { checkRestoredLinks } from './link-targets.js'
import { withPipefail } from './pipefail.js'
import { readAll } from './read-all.js'
import type { Repository } from './repository.js'
import { discardOutput, runInTask } from './task-command.js'

/** Restores a snapshot into a staged copy. The volume itself does not change, and a failure leaves nothing. */
export async function stageVolume(
  ctx: OperationContext,
  volumes: Pick<NodeVolumes, 'stage'>,
  copyId: string,
  operation: StageVolumeOperation,
): Promise<BackupResult> {
  const { volume, snapshot, dump, member } = operation
  requireNoStandaloneUser(ctx, volume)
  // The restore command runs only after the volume has been emptied, which is too late to find damage.
  if (dump) await readAll(ctx, ctx.repository, dump, { name: DUMP_FILE, shown: 'the backup' })
  const members = member === '' ? [] : [member]
  return stageCopy(ctx, volumes, copyId, operation, {
    dataBytes: snapshot ? await restoredBytes(ctx.repository, snapshot, members) : 0,
    backups: snapshot ? [snapshot] : [],
    async fill(path) {
      if (snapshot?.mode === 'command') await ctx.repository.restore(snapshot.id, path)
      else if (snapshot) await restoreFiles(ctx.repository, snapshot, path, [{ member, path }])
    },
  })
}

/** Creates, fills and completes a staged copy, or leaves nothing. */
export async function stageCopy(
  ctx: OperationContext,
  volumes: Pick<NodeVolumes, 'stage'>,
  copyId: string,
  { volume, labels }: StageVolumeOperation,
  contents: CopyContents,
): Promise<BackupResult> {
  const { members } = contents
  const fill = (path: string): Promise<void> => {
    ctx.onProgress('Restoring')
    return contents.fill(path)
  }
  const copy = await fillCopy(
    volumes,
    { volume, copyId, sizeBytes: labelledSizeBytes(labels) ?? 0 },
    { ...contents, fill },
    ctx.signal,
  )
  try {
    const dataWarnings = await checkRestoredLinks(copy.path, ctx.signal)
    ctx.signal.throwIfAborted()
    requireNoStandaloneUser(ctx, volume, members !== undefined)
    const replaced = await ctx.engine.volumes.get(volume).catch(() => null)
    await copy.complete({ ...replaced?.labels, ...labels }, members)
    return BackupResult.create({ dataWarnings })
  } catch (e) {
    await copy.discard()
    throw explainFullDataRoot(e)
  }
}

/** The data is replaced when no container has it mounted, and the managers stop only tasks. */
export function requireNoStandaloneUser({ engine }: OperationContext, volume: string, isGroup = false): void {
  const isReplaced = (name: string): boolean =>
    isGroup ? engine.volumes.copies.groups.member(name)?.group === volume : name === volume
  const user = engine.containers
    .list()
    .filter((c) => ['running', 'paused', 'restarting'].includes(c.state.status) && !c.config.Labels?.[TASK_LABEL])
    .find((c) => c.mounts.some((m) => m.type === 'volume' && isReplaced(m.name)))
  if (user)
    throw conflict(
      'volumeInUse',
      `volume ${volume} is in use by container ${user.name}, which is not a task: stop it first`,
    )
}

const memberPath = (member: string): string => `/${DATA_DIR}/${member}`

/** The size of some members in a group's backup. Without any, that of the whole backup. */
export async function restoredBytes(
  repository: Repository,
  snapshot: BackupSnapshot,
  members: readonly string[],
): Promise<number> {
  if (members.length === 0 || snapshot.members.every((name) => members.includes(name))) return snapshot.sizeBytes
  let bytes = 0
  for (const member of members)
    await repository.walk(snapshot.id, memberPath(member), ({ size = 0 }) => {
      bytes += size
    })
  return bytes
}

/**
 * Restores the volume's directory (`member` is "") or those of a group's members, with their owners and modes.
 * A member that is restored into a group also gets its lists of sent files, with which a deploy finds local changes.
 *
 * @param copyPath the staged copy, beside which restic writes
 */
export async function restoreFiles(
  repository: Repository,
  snapshot: BackupSnapshot,
  copyPath: string,
  wanted: readonly { readonly member: string; readonly path: string; readonly versions?: string }[],
): Promise<void> {
  const parent = `${copyPath}.restore`
  await mkdir(parent, { mode: 0o700 })
  const included = wanted.flatMap(({ member }) => (member === '' ? [] : memberPath(member)))
  const lists = wanted.flatMap(({ member, versions }) =>
    member && versions ? { from: versionsPath(`/${DATA_DIR}`, member), to: versions } : [],
  )
  await repository.restore(snapshot.id, parent, [...included, ...lists.map(({ from }) => `${from}/${SENT_LIST}*`)])
  for (const { member, path } of wanted)
    await rename(member === '' ? await restoredData(parent) : await restoredMember(parent, member), path)
  for (const { from, to } of lists) {
    const restored = join(parent, from)
    const stats = await Promise.all([dirname(restored), restored].map((path) => lstat(path).catch(() => null)))
    if (!stats.every((entry) => entry?.isDirectory())) continue
    await mkdir(dirname(to), { recursive: true, mode: 0o700 })
    await rename(restored, to)
  }
  await removeTree(parent)
}

/** A member's directory in a group's snapshot that was restored to `parent`. */
export async function restoredMember(parent: string, member: string): Promise<string> {
  const path = await restoredData(parent).then(
    (data) => join(data, member),
    () => '',
  )
  if ((await lstat(path).catch(() => null))?.isDirectory()) return path
  throw conflict('memberMissing', `the backup has no directory for volume ${member}: use another backup`)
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
