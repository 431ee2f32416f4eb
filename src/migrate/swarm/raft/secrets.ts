import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Clock } from '../../../common/clock.js'
import { invalid, ShoalError } from '../../../common/errors.js'
import { listIfExists } from '../../files.js'
import { dataKeys, decrypt } from './encryption.js'
import { readSnapshot, readWal } from './files.js'
import { Message } from './message.js'

/** Field numbers of SwarmKit's api/snapshot.proto, raft.proto, objects.proto and specs.proto. */
const SNAPSHOT_STORE = 3
const STORE_SECRETS = 6
const REQUEST_ACTIONS = 2
const ACTION_SECRET = 7
const SECRET = { id: 1, spec: 3 } as const
const SPEC_DATA = 2

/** dockerd writes meanwhile, so a record may be incomplete or a file gone. Damage is what every attempt finds. */
const ATTEMPTS = 3
const RETRY_MS = 200

/**
 * Reads the values of secrets by ID from a Docker manager's directory `swarm`. Values never change, so the newest
 * snapshot and the log after it have them all, and also deleted ones. Nothing is written.
 *
 * @throws invalid `damagedRaftFile` | `badUnlockKey`; unimplemented `fipsMode`
 */
export async function readSecrets(
  directory: string,
  unlockKey: string | null,
  clock: Pick<Clock, 'sleep'>,
): Promise<Map<string, Buffer>> {
  for (let attempt = 1; ; attempt++)
    try {
      return await scan(directory, await readKeys(directory, unlockKey))
    } catch (caught) {
      if (attempt === ATTEMPTS || ShoalError.from(caught).code !== 'damagedRaftFile') throw caught
      await clock.sleep(RETRY_MS)
    }
}

/** The keys that decrypt the Raft files. @throws as `readSecrets` */
export const readKeys = (directory: string, unlockKey: string | null): Promise<Buffer[]> =>
  parseFile(join(directory, 'certificates/swarm-node.key'), (file) => dataKeys(file.toString(), unlockKey))

async function scan(directory: string, keys: readonly Buffer[]): Promise<Map<string, Buffer>> {
  const values = new Map<string, Buffer>()
  const add = (secrets: readonly Message[]): void => {
    for (const secret of secrets) {
      const value = secret.message(SECRET.spec).bytes(SPEC_DATA)
      if (value.length > 0) values.set(secret.bytes(SECRET.id).toString(), Buffer.from(value))
    }
  }
  const open = (data: Buffer, what: string): Message => {
    const plain = decrypt(data, keys)
    if (plain === null) throw new Error(`failed to decrypt ${what}`)
    return new Message(plain)
  }
  let snapshotIndex = 0
  for (const path of (await filesOf(join(directory, 'raft/snap-v3-encrypted'), '.snap')).slice(-1))
    await parseFile(path, (file) => {
      const { index, data } = readSnapshot(file)
      snapshotIndex = index
      add(open(data, 'the snapshot').message(SNAPSHOT_STORE).messages(STORE_SECRETS))
    })
  const walDirectory = join(directory, 'raft/wal-v3-encrypted')
  const logs = await filesOf(walDirectory, '.wal')
  if (logs.length === 0) throw damaged(walDirectory, 'it has no log file')
  let crc: number | null = null
  for (const path of logs)
    await parseFile(path, (file) => {
      const log = readWal(file, crc)
      crc = log.crc
      // Earlier entries may be encrypted with a key that has been replaced.
      for (const { index, data } of log.entries.filter((entry) => entry.index > snapshotIndex))
        for (const action of open(data, `entry ${index}`).messages(REQUEST_ACTIONS)) add(action.messages(ACTION_SECRET))
    })
  return values
}

/** The names are hexadecimal numbers of fixed width, so they sort by age. */
const filesOf = async (directory: string, extension: string): Promise<string[]> =>
  (await listIfExists(directory))
    .filter((name) => name.endsWith(extension))
    .sort()
    .map((name) => join(directory, name))

async function parseFile<T>(path: string, parse: (file: Buffer) => T): Promise<T> {
  try {
    return parse(await readFile(path))
  } catch (caught) {
    throw caught instanceof ShoalError ? caught : damaged(path, (caught as Error).message)
  }
}

const damaged = (path: string, reason: string): ShoalError =>
  invalid(
    'damagedRaftFile',
    `${path} is damaged (${reason}), and this dockerd may not start again: demote and promote the node, or restore Docker's swarm from a backup`,
    { path },
  )
