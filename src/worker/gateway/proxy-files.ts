import { existsSync } from 'node:fs'
import { chmod, chown, mkdir, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { removeMount } from '../../engine/index.js'
import { type MountCalls, mountSecretTmpfs } from '../../runtime/index.js'
import { CERTIFICATES_DIR, certificateFile } from './haproxy-config.js'
import { FILES_BYTES_MAX, PROXY_ID } from './options.js'

const RECORD_FILE = 'state.json'
const PENDING_FILE = 'pending'

/**
 * The gateway's files. Like a task's secrets they are on a tmpfs, which outlives the daemon but not the host.
 *
 *     config/      HAProxy's configuration and certificates; read-only in the container
 *     sockets/     the only directory that HAProxy can write to
 *     state.json   what HAProxy serves, for the next daemon
 *     pending      exists while HAProxy and state.json may differ
 */
export class ProxyFiles<Saved> {
  readonly configDir: string
  readonly socketsDir: string
  /** The contents that this process has written, by file. */
  readonly #written = new Map<string, string>()

  constructor(
    private readonly dir: string,
    private readonly mounts: MountCalls,
  ) {
    this.configDir = join(dir, 'config')
    this.socketsDir = join(dir, 'sockets')
  }

  /** Creates the tmpfs unless it exists. */
  async create(): Promise<void> {
    if (existsSync(join(this.configDir, CERTIFICATES_DIR))) return
    await this.remove()
    await mkdir(this.dir, { recursive: true, mode: 0o700 })
    await mountSecretTmpfs(this.mounts, this.dir, `mode=0700,size=${FILES_BYTES_MAX}`)
    for (const dir of [this.socketsDir, this.configDir, join(this.configDir, CERTIFICATES_DIR)]) {
      await mkdir(dir)
      await chown(dir, 0, PROXY_ID)
      await chmod(dir, dir === this.socketsDir ? 0o770 : 0o750)
    }
  }

  async remove(): Promise<void> {
    this.#written.clear()
    await removeMount(this.mounts, this.dir)
  }

  /** Null if there is no record. `isPending`: a daemon ended while it changed something. */
  async load(): Promise<{ readonly saved: Saved; readonly isPending: boolean } | null> {
    const text = await readFile(join(this.dir, RECORD_FILE), 'utf8').catch(() => null)
    return text === null ? null : { saved: JSON.parse(text), isPending: existsSync(join(this.dir, PENDING_FILE)) }
  }

  /** Call it before HAProxy or its files are changed, and `commit` afterwards. */
  begin(): Promise<void> {
    return writeFile(join(this.dir, PENDING_FILE), '')
  }

  async commit(saved: Saved): Promise<void> {
    await replace(join(this.dir, RECORD_FILE), JSON.stringify(saved))
    await rm(join(this.dir, PENDING_FILE), { force: true })
  }

  /** Whether the files in `config` have these contents. */
  async matches(files: ReadonlyMap<string, string>): Promise<boolean> {
    for (const [name, text] of files) if ((await this.read(name)) !== text) return false
    return true
  }

  /** A file of `config`; null if there is none. */
  read(name: string): Promise<string | null> {
    return readFile(join(this.configDir, name), 'utf8').catch(() => null)
  }

  /** Writes those files of `config` that have changed. */
  async write(files: Iterable<readonly [string, string]>): Promise<void> {
    for (const [name, text] of files) {
      if (this.#written.get(name) === text) continue
      await replace(join(this.configDir, name), text)
      this.#written.set(name, text)
    }
  }

  /** Removes the certificates of all other domains. */
  async retainCertificates(names: readonly string[]): Promise<void> {
    const wanted = new Set(names.map(certificateFile))
    for (const entry of await readdir(join(this.configDir, CERTIFICATES_DIR))) {
      const file = `${CERTIFICATES_DIR}/${entry}`
      if (wanted.has(file)) continue
      this.#written.delete(file)
      await rm(join(this.configDir, file), { force: true })
    }
  }
}

async function replace(path: string, text: string): Promise<void> {
  const temporary = `${path}.tmp`
  await writeFile(temporary, text, { mode: 0o600 })
  await chown(temporary, 0, PROXY_ID)
  await chmod(temporary, 0o640)
  await rename(temporary, path)
}
