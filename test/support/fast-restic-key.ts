// Each call of restic spends half a second on deriving the key from the password. Tests make hundreds of calls.
import { createDecipheriv, randomBytes, scryptSync } from 'node:crypto'
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { encrypt, storageId } from '../../src/worker/backups/salvage-pack.js'

interface KeyFile {
  readonly N: number
  readonly r: number
  readonly p: number
  readonly salt: string
  readonly data: string
}

/** An irreducible polynomial of degree 53, as restic's chunker needs it. */
const CHUNKER_POLYNOMIAL = '3da3358b4dc173'

const derive = (password: string, { N, r, p, salt }: Omit<KeyFile, 'data'>): Buffer =>
  scryptSync(password, Buffer.from(salt, 'base64'), 64, { N, r, p, maxmem: 2 ** 28 })

/** Splits 64 bytes into restic's keys for encryption and authentication. */
const splitKey = (bytes: Buffer): Parameters<typeof encrypt>[0] => ({
  encrypt: bytes.toString('base64', 0, 32),
  mac: { k: bytes.toString('base64', 32, 48), r: bytes.toString('base64', 48, 64) },
})

async function writeFastKey(repositoryDir: string, password: string, masterKey: Buffer): Promise<void> {
  const parameters = { kdf: 'scrypt', N: 128, r: 1, p: 1, salt: randomBytes(64).toString('base64') }
  const encrypted = await encrypt(splitKey(derive(password, parameters)), randomBytes(16), masterKey)
  const content = Buffer.from(JSON.stringify({ ...parameters, data: encrypted.toString('base64') }))
  writeFileSync(join(repositoryDir, 'keys', storageId(content)), content)
}

/** Replaces the key file of a new repository by one with small scrypt parameters. */
export async function useFastKey(repositoryDir: string, password: string): Promise<void> {
  const dir = join(repositoryDir, 'keys')
  const path = join(dir, readdirSync(dir)[0]!)
  const slow = JSON.parse(readFileSync(path, 'utf8')) as KeyFile
  const data = Buffer.from(slow.data, 'base64')
  const decipher = createDecipheriv('aes-256-ctr', derive(password, slow).subarray(0, 32), data.subarray(0, 16))
  await writeFastKey(repositoryDir, password, decipher.update(data.subarray(16, -16)))
  rmSync(path)
}

/** Creates an empty repository with such a key. `restic init` takes seconds to calibrate scrypt. */
export async function createFastRepository(dir: string, password: string): Promise<void> {
  for (const name of ['data', 'index', 'keys', 'locks', 'snapshots']) mkdirSync(join(dir, name), { recursive: true })
  const masterKey = splitKey(randomBytes(64))
  const config = { version: 2, id: randomBytes(32).toString('hex'), chunker_polynomial: CHUNKER_POLYNOMIAL }
  await writeFastKey(dir, password, Buffer.from(JSON.stringify(masterKey)))
  writeFileSync(join(dir, 'config'), await encrypt(masterKey, randomBytes(16), Buffer.from(JSON.stringify(config))))
}
