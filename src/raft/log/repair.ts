import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import {
  correctBitBySearch,
  type Logger,
  listIfPresent,
  type RepairContext,
  replaceFile,
  ShoalError,
  scanLevelDb,
} from '../../common/index.js'
import { REJOIN_REMEDY } from './damage.js'
import { verifyLog } from './durable-log.js'
import { isKeysFileValid } from './keys.js'
import { nodeDisk } from './node-disk.js'

/** keys.json is much smaller than this. */
const KEYS_BYTES_MAX = 4096

/**
 * Corrects single-bit errors in the Raft state of a stopped member, and verifies the result. It never drops a record:
 * a member that forgets an entry or a vote breaks Raft's safety.
 */
export async function repairRaftState(
  { dir, nodeId, logger }: { readonly dir: string; readonly nodeId: string; readonly logger: Logger },
  repair: RepairContext,
): Promise<void> {
  await repairKeys(join(dir, 'keys.json'), repair)
  for (const epoch of (await listIfPresent(dir)).filter((name) => /^e\d+$/.test(name))) {
    const { corrected, hasLoss } = await scanLevelDb(join(dir, epoch, 'log'), { syncedSequence: 0 })
    if (hasLoss) continue
    for (const [file, original] of corrected) {
      await (existsSync(file) ? repair.quarantine.replace(file, original) : replaceFile(file, original))
      repair.report(file, 'was damaged; restored, nothing was lost')
    }
  }
  const verify = (): Promise<ShoalError | null> =>
    verifyLog({ dir, nodeId, kek: null, disk: nodeDisk(), logger }).then(
      () => null,
      (caught: unknown) => ShoalError.from(caught),
    )
  let error = await verify()
  if (error?.code === 'damaged' && error.fields.record === 'the witness') {
    // It only serves to detect a truncated log, and every record of the log is valid.
    const file = error.fields.file as string
    await repair.quarantine.move(file)
    repair.report(file, 'was damaged; moved to quarantine, the manager writes a new one')
    error = await verify()
  }
  // The content of a locked log is verified when it is unlocked.
  if (error === null || error.code === 'wrongUnlockKey' || error.code === 'noRaftState') return
  if (error.code !== 'damaged') throw error
  const { file, record } = error.fields as { file: string; record: string }
  repair.fail(file, `${record} is damaged and cannot be restored; ${REJOIN_REMEDY}`)
}

async function repairKeys(file: string, repair: RepairContext): Promise<void> {
  if (!existsSync(file)) return
  const bytes = await readFile(file)
  const isValid = (): boolean => isKeysFileValid(bytes.toString('latin1'))
  if (isValid() || bytes.length > KEYS_BYTES_MAX || !correctBitBySearch(bytes, isValid)) return
  await repair.quarantine.replace(file, bytes)
  repair.report(file, 'was damaged; restored, nothing was lost')
}
