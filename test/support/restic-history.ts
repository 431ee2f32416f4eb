// Writes a long history into a restic repository. restic itself would take minutes for that.
import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { BackupRepository } from '#proto'
import {
  encrypt,
  type IndexedPack,
  type MasterKey,
  salvagePack,
  storageId,
} from '../../src/worker/backups/salvage-pack.js'

const HOUR_MS = 3_600_000

/** Adds hourly backups before the only one in a directory. In each, one file has another time, so each has its own trees. */
export async function addEarlierBackups({ url, password }: BackupRepository, count: number): Promise<void> {
  const options = { env: { PATH: process.env.PATH, RESTIC_PASSWORD: password }, maxBuffer: 2 ** 28 }
  const restic = <T>(...args: string[]): T =>
    JSON.parse(
      execFileSync('restic', ['--no-cache', '--no-lock', '--json', '--repo', url, ...args], options).toString(),
    )
  const key = restic<MasterKey>('cat', 'masterkey')
  const { time, tree, paths, hostname, tags } = restic<Record<string, string>[]>('snapshots')[0]!
  const directory = restic<{ nodes: { subtree: string }[] }>('cat', 'blob', tree!).nodes[0]!
  const [changed, ...unchanged] = restic<{ nodes: object[] }>('cat', 'blob', directory.subtree).nodes
  const packs: IndexedPack[] = []

  const encode = (value: object): Buffer => Buffer.from(JSON.stringify(value))
  const write = (dir: string, content: Buffer): void => {
    mkdirSync(join(url, dir), { recursive: true })
    writeFileSync(join(url, dir, storageId(content)), content)
  }
  const writeTree = async (nodes: readonly object[]): Promise<string> => {
    const plain = encode({ nodes })
    const encrypted = await encrypt(key, randomBytes(16), plain)
    const blob = { id: storageId(plain), type: 'tree', offset: 0, length: encrypted.length } as const
    const pack = (await salvagePack(encrypted, { id: blob.id, blobs: [blob] }, key))!
    const id = storageId(pack)
    write(`data/${id.slice(0, 2)}`, pack)
    packs.push({ id, blobs: [blob] })
    return blob.id
  }

  for (let age = 1; age <= count; age++) {
    const earlier = new Date(Date.parse(time!) - age * HOUR_MS).toISOString()
    const subtree = await writeTree([{ ...changed, mtime: earlier }, ...unchanged])
    const snapshot = { time: earlier, tree: await writeTree([{ ...directory, subtree }]), paths, hostname, tags }
    write('snapshots', await encrypt(key, randomBytes(16), encode(snapshot)))
  }
  write('index', await encrypt(key, randomBytes(16), encode({ packs })))
}
