// Adds a service's dump to a backup of its group (docs/internals/volume-backups.md, "Dumps").
import { BackupDump, BackupResult, BackupShrinkage, type BackupSnapshot, type SaveDumpOperation } from '#proto'
import { notFound, ShoalError } from '../../common/index.js'
import { dumpIn, dumpSnapshot, lastDump, lastGoodDump } from '../../common/rules/dumps.js'
import { DUMP_FILE, type OperationContext, saveOutput } from './backup-volume.js'
import { DumpCheck } from './dump-check.js'
import { readAll } from './read-all.js'
import type { Repository, SavedSnapshot } from './repository.js'
import { exceedsShrinkLimit } from './retention.js'

/** The output of a command, as an incomplete snapshot. */
interface SavedOutput {
  readonly snapshot: SavedSnapshot
  readonly warnings?: string[]
  readonly encoding?: string
}

/** Runs the command, and makes its output a dump if that is complete and can be read back from the target. */
export const saveDump = (ctx: OperationContext, operation: SaveDumpOperation): Promise<BackupResult> =>
  addDump(ctx.repository, operation, async (backup) => {
    const check = new DumpCheck(ctx.clock)
    const saved = await saveOutput(ctx, operation, (output) => check.read(output)).catch(async (e: unknown) => {
      const { code } = ShoalError.from(e)
      if (code === 'targetFull') await ctx.repository.removeUnusedData()
      // Some versions of restic refuse an empty input, and all see only the end of one that has taken too long.
      throw code === 'commandFailed' ? e : (check.defect ?? e)
    })
    if (check.defect) throw check.defect
    const snapshot = dumpSnapshot(backup, BackupDump.create(saved.snapshot))
    await readAll(ctx, ctx.repository, snapshot, { name: DUMP_FILE, shown: 'the dump' })
    return { ...saved, encoding: check.encoding }
  })

/** Adds what `save` returns to the backup, unless an earlier attempt has. If it has shrunk, the larger dump's backup is pinned. */
export async function addDump(
  repository: Repository,
  { backupId, service, maxShrinkPercent }: SaveDumpOperation,
  save: (backup: BackupSnapshot) => Promise<SavedOutput>,
): Promise<BackupResult> {
  const find = (): BackupSnapshot => {
    const backup = repository.ownBackups().find((s) => (s.firstId || s.id) === backupId)
    if (!backup) throw notFound('noBackup', `backup ${backupId} is missing from the target`)
    return backup
  }
  await repository.list()
  const others = repository.ownBackups().filter((s) => (s.firstId || s.id) !== backupId)
  const reference = sizeReference(others, service)
  const result = BackupResult.create()
  if (!dumpIn(find(), service)) {
    const { snapshot, warnings = [], encoding = '' } = await save(find())
    const earlier = dumpIn(reference, service)
    const isNewlyCompressed = earlier?.encoding === 'plain' && encoding === 'compressed'
    const hasShrunk = !!earlier && !isNewlyCompressed && exceedsShrinkLimit(earlier, snapshot, maxShrinkPercent)
    if (hasShrunk) await repository.change(reference!, { isPinned: true })
    await repository.commitDump({ backupId, dump: BackupDump.create({ ...snapshot, service, encoding, hasShrunk }) })
    Object.assign(result, { addedBytes: snapshot.addedBytes, dataWarnings: warnings })
  }
  const { hasShrunk, sizeBytes } = dumpIn(find(), service)!
  const previous = hasShrunk && reference ? { ...reference, sizeBytes: dumpIn(reference, service)!.sizeBytes } : null
  return { ...result, snapshots: [find()], shrinkage: previous && BackupShrinkage.create({ previous, sizeBytes }) }
}

/** Returns the backup whose dump a new one is compared with: the last good one, until an unpin accepts the smaller size. */
function sizeReference(backups: readonly BackupSnapshot[], service: string): BackupSnapshot | undefined {
  const good = lastGoodDump(backups, service)
  return good?.isPinned ? good : lastDump(backups, service)
}
