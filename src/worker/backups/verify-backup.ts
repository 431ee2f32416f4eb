import { chmod, mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { type BackupRepository, BackupResult, type VerifyOperation } from '#proto'
import { ShoalError, unavailable } from '../../common/index.js'
import { findImageBackup, parseImageKey, shownImage } from '../../common/rules/backup-images.js'
import { dumpSnapshot } from '../../common/rules/dumps.js'
import { IMAGE_FILE } from './backup-images.js'
import { DUMP_FILE } from './backup-volume.js'
import { checkRestoredLinks } from './link-targets.js'
import { readAll } from './read-all.js'
import type { Repository } from './repository.js'
import { restoredData, restoredMember } from './restore-volume.js'
import type { ScratchSpace } from './scratch-space.js'
import { runVerifyCommand, type VerifyCommandContext } from './verify-command.js'

/** What a verification works with. */
export interface VerifyContext extends VerifyCommandContext {
  readonly scratch: ScratchSpace
  /** Opens a repository with restic's cache in `cacheDir`. */
  readonly open: (location: BackupRepository, cacheDir: string) => Repository
  readonly onProgress: (step: string, doneBytes?: number, totalBytes?: number) => void
}

/**
 * Restores a volume's backup to scratch space, where restic compares every file with its checksums, and runs the verify
 * command on it. restic gets an empty cache, as on a new host: the node's own would hide damage to the target's indexes.
 */
export function verifyVolume(
  ctx: VerifyContext,
  location: BackupRepository,
  operation: VerifyOperation,
): Promise<BackupResult> {
  const snapshot = operation.snapshot!
  return ctx.scratch.use(snapshot.sizeBytes, async (dir) => {
    const restored = join(dir, 'restored')
    await mkdir(restored)
    await chmod(restored, 0o755)
    ctx.onProgress('Restoring to scratch space')
    const repository = ctx.open(location, join(dir, 'cache'))
    await repository.restore(snapshot.id, restored)
    for (const dump of snapshot.dumps) {
      const file = { name: DUMP_FILE, shown: `the dump of ${dump.service}` }
      await readAll(ctx, repository, dumpSnapshot(snapshot, dump), file)
    }
    const path = snapshot.mode === 'command' ? restored : await restoredData(restored)
    const dataWarnings = await checkRestoredLinks(path, ctx.signal)
    if (operation.command.length > 0) {
      ctx.onProgress('Running the verify command')
      dataWarnings.push(...(await runVerifyCommand(ctx, operation, path)))
    }
    for (const { member, ...check } of operation.memberCommands) {
      ctx.onProgress(`Running the verify command of ${member}`)
      const files = await restoredMember(restored, member)
      const warnings = await runVerifyCommand(ctx, { ...operation, ...check }, files).catch((e: unknown) => {
        const { kind, code, message } = ShoalError.from(e)
        throw new ShoalError(kind, code, `volume ${member}: ${message}`)
      })
      dataWarnings.push(...warnings)
    }
    return BackupResult.create({ snapshots: [snapshot], dataWarnings })
  })
}

/** Reads the swarm's saved state and the backups of its images to their ends. restic checks every block that it reads. */
export function verifyState(
  ctx: VerifyContext,
  location: BackupRepository,
  operation: VerifyOperation,
  stateFile: string,
): Promise<BackupResult> {
  const state = operation.snapshot!
  return ctx.scratch.use(0, async (cacheDir) => {
    await readAll(ctx, ctx.open(location, cacheDir), state, { name: stateFile, shown: 'the state' })
    const repository = ctx.open(operation.images!, cacheDir)
    const stored = state.images.length > 0 ? ((await repository.list()) ?? []) : []
    const backups = state.images.flatMap((key) => findImageBackup(stored, key) ?? [])
    if (backups.length < operation.imageCount)
      throw unavailable(
        'imagesMissing',
        `${operation.images!.url} has ${backups.length} of the ${operation.imageCount} images that were saved: run "shoal backup run"`,
      )
    for (const backup of backups) {
      const shown = `image ${shownImage(parseImageKey(backup.images[0]!))}`
      await readAll(ctx, repository, backup, { name: IMAGE_FILE, shown })
    }
    return BackupResult.create({ snapshots: [state], imageCount: backups.length })
  })
}
