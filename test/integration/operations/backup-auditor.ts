import { chmodSync, existsSync, mkdtempSync, readdirSync, readFileSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Mutex } from '../../../src/common/mutex.js'
import { run } from '../../support/run.js'
import { resticAlone } from '../backup-kit.js'
import { NOBODY, postgresBin } from './image.js'
import type { Contents, ListedBackup, Observations, RestoredBackup, Volume } from './observations.js'
import type { Operator } from './operator.js'
import { md5, parseContents } from './payload.js'
import type { Site } from './site.js'
import { inStack } from './stack.js'

/** A restore takes no lock, so it fails if the retention removes or repacks data meanwhile. */
const RESTORE_ATTEMPTS = 3
/** restic then retries each read of a removed file, for many minutes in all. */
const RESTORE_TIMEOUT_MS = 45_000
const LIST_TIMEOUT_MS = 60_000

interface BackupsJson {
  readonly Backups: readonly { readonly ID: string; readonly CreatedAt: string }[]
  readonly Errors: readonly string[]
}

/** Lists the backups, and restores each of them outside the cluster, with restic alone. */
export class BackupAuditor {
  readonly #audits = new Mutex()

  constructor(
    private readonly modules: { readonly site: Site; readonly operator: Operator; readonly observations: Observations },
  ) {}

  /** The volume's backups, oldest first; null if the cluster cannot list them now. */
  async list(volume: Volume): Promise<readonly ListedBackup[] | null> {
    const { operator, observations } = this.modules
    const beganMs = Date.now()
    const path = `/shoal/backups?volume=${inStack(volume)}`
    const answer = await operator.tryGet<BackupsJson>(path, { timeoutMs: LIST_TIMEOUT_MS })
    if (answer === null || answer.Errors.length > 0) return null
    const backups = answer.Backups.map(({ ID, CreatedAt }) => ({ id: ID, createdMs: Date.parse(CreatedAt) }))
    observations.listings.push({ volume, backups, beganMs, endedMs: Date.now() })
    return backups
  }

  /** Restores the listed backups that are new, or `all` of them. Returns the results of those that are listed. */
  audit(volume: Volume, { all = false } = {}): Promise<RestoredBackup[]> {
    const { backups } = this.modules.observations
    return this.#audits.run(async () => {
      const listed = (await this.list(volume)) ?? []
      for (const backup of listed.filter(({ id }) => all || !backups.some((known) => known.id === id))) {
        const result = await this.#restoreWhileListed(volume, backup.id)
        if (result) backups.push({ ...backup, volume, result })
      }
      return listed.flatMap(({ id }) => backups.findLast((known) => known.id === id) ?? [])
    })
  }

  /** Null if it has failed, and the backup may have been removed. */
  async #restoreWhileListed(volume: Volume, id: string): Promise<RestoredBackup['result'] | null> {
    for (let attempt = 1; ; attempt++)
      try {
        return await this.#restore(volume, id)
      } catch (e) {
        if (!(await this.list(volume))?.some((backup) => backup.id === id)) return null
        if (attempt === RESTORE_ATTEMPTS) return { error: (e as Error).message }
      }
  }

  async #restore(volume: Volume, id: string): Promise<Contents> {
    const { targetDir, key } = this.modules.site
    const dir = mkdtempSync(join(tmpdir(), 'restored-'))
    try {
      chmodSync(dir, 0o755)
      const args = `restore --no-lock --target ${dir} ${id}`
      const { status, stderr } = await resticAlone(
        targetDir,
        key,
        `volumes/${inStack(volume)}`,
        args,
        RESTORE_TIMEOUT_MS,
      )
      if (status !== 0) throw new Error(`restic exited with ${status}: ${stderr.trim()}`)
      return parseContents(volume === 'db' ? await rowsIn(join(dir, '_data/pg')) : filesIn(join(dir, '_data/uploads')))
    } finally {
      await rm(dir, { recursive: true, force: true })
    }
  }
}

/** Lets PostgreSQL recover the data directory, and read the table. */
async function rowsIn(dataDir: string): Promise<string[]> {
  // A scheduled backup can come before the database is created.
  if (!existsSync(dataDir)) return []
  const file = join(dataDir, 'orders.txt')
  await rm(join(dataDir, 'postmaster.pid'), { force: true })
  const args = ['--single', '-D', dataDir, '-c', 'fsync=off', '-c', 'shared_buffers=8MB', 'postgres']
  const input = `copy (select id, md5(body) from orders) to '${file}' (delimiter ' ')\n`
  const options = { uid: NOBODY, gid: NOBODY, cwd: '/', env: {}, input }
  const { stderr } = await run(join(postgresBin(), 'postgres'), args, options)
  const error = /(ERROR|FATAL|PANIC).*/.exec(stderr)?.[0]
  if (error || !existsSync(file)) throw new Error(error ?? stderr.trim())
  return readFileSync(file, 'utf8').split('\n')
}

const filesIn = (dir: string): string[] =>
  (existsSync(dir) ? readdirSync(dir) : []).map((name) => `${name} ${md5(readFileSync(join(dir, name)))}`)
