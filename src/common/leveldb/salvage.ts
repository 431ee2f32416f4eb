import { existsSync } from 'node:fs'
import { rename, rm } from 'node:fs/promises'
import { dirname } from 'node:path'
import { Level } from 'level'
import type { Quarantine } from '../damage.js'
import { syncDirectory } from '../durable-file.js'
import type { Entry } from './encoding.js'
import { type ScanResult, scanLevelDb } from './scan.js'
import { readSyncMark } from './sync-mark.js'

/** The state of a `RecordDatabase` on disk, with the latest readable value of each key. */
export interface SalvagedRecords extends ScanResult {
  readonly records: Map<string, Buffer>
}

/** Verifies a closed `RecordDatabase`. Changes nothing. */
export const verifyRecords = async (path: string): Promise<ScanResult> =>
  scanLevelDb(path, { syncedSequence: await readSyncMark(path) })

/** Reads a closed `RecordDatabase` without LevelDB, whether it is damaged or not. Changes nothing. */
export async function salvageRecords(path: string): Promise<SalvagedRecords> {
  const latest = new Map<string, Entry>()
  const onEntry = (entry: Entry): void => {
    const key = entry.key.toString()
    if (entry.sequence >= (latest.get(key)?.sequence ?? 0)) latest.set(key, entry)
  }
  const result = await scanLevelDb(path, { syncedSequence: await readSyncMark(path), onEntry })
  const records = new Map<string, Buffer>()
  for (const [key, { value }] of latest) if (value) records.set(key, value)
  return { ...result, records }
}

const stagingPath = (path: string): string => `${path}.repaired`

/** Replaces a database by one with these records. After a crash, call `finishRewrite`. */
export async function rewriteRecords(
  path: string,
  records: ReadonlyMap<string, Uint8Array>,
  quarantine: Quarantine,
): Promise<void> {
  const temporary = `${path}.tmp`
  await rm(temporary, { recursive: true, force: true })
  const level = new Level<string, Uint8Array>(temporary, { valueEncoding: 'view' })
  try {
    await level.batch(
      [...records].map(([key, value]) => ({ type: 'put', key, value })),
      { sync: true },
    )
  } finally {
    await level.close()
  }
  await rm(stagingPath(path), { recursive: true, force: true })
  await rename(temporary, stagingPath(path))
  if (existsSync(path)) await quarantine.move(path)
  await finishRewrite(path)
}

/** Completes a `rewriteRecords` that was interrupted after it had moved the old database away. */
export async function finishRewrite(path: string): Promise<void> {
  if (existsSync(path) || !existsSync(stagingPath(path))) return
  await rename(stagingPath(path), path)
  await syncDirectory(dirname(path))
}
