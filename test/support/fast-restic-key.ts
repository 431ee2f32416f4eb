// Each call of restic spends half a second on deriving the key from the password. Tests make hundreds of calls.
import { createDecipheriv, scryptSync } from 'node:crypto'
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Repository } from '../../src/worker/backups/repository.js'
import { encrypt, storageId } from '../../src/worker/backups/salvage-pack.js'

interface KeyFile {
  readonly N: number
  readonly r: number
  readonly p: number
  readonly salt: string
  readonly data: string
}

/** Replaces the key file of a new repository by one with small scrypt parameters. */
export async function useFastKey(repositoryDir: string, password: string): Promise<void> {
  const derive = ({ N, r, p, salt }: KeyFile): Buffer =>
    scryptSync(password, Buffer.from(salt, 'base64'), 64, { N, r, p, maxmem: 2 ** 28 })
  const dir = join(repositoryDir, 'keys')
  const path = join(dir, readdirSync(dir)[0]!)
  const slow = JSON.parse(readFileSync(path, 'utf8')) as KeyFile
  const data = Buffer.from(slow.data, 'base64')
  const nonce = data.subarray(0, 16)
  const masterKey = createDecipheriv('aes-256-ctr', derive(slow).subarray(0, 32), nonce).update(data.subarray(16, -16))
  const fast = { ...slow, N: 128, r: 1, p: 1 }
  const part = (start: number, end: number): string => derive(fast).toString('base64', start, end)
  const encrypted = await encrypt({ encrypt: part(0, 32), mac: { k: part(32, 48), r: part(48, 64) } }, nonce, masterKey)
  const content = Buffer.from(JSON.stringify({ ...fast, data: encrypted.toString('base64') }))
  writeFileSync(join(dir, storageId(content)), content)
  rmSync(path)
}

/** A repository in a directory, which gets such a key when it is created. */
export function fastRepository(...args: ConstructorParameters<typeof Repository>): Repository {
  const [, { url, password }] = args
  const repository = new Repository(...args)
  const init = repository.init.bind(repository)
  repository.init = () => init().then(() => useFastKey(url, password))
  return repository
}
