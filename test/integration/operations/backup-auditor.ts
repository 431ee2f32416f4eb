import { chmodSync, existsSync, readdirSync, readFileSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { Mutex } from '../../../src/common/mutex.js'
import { run } from '../../support/run.js'
import { NOBODY, postgresBin } from './image.js'
import type { Contents, ListedBackup, Observations, RestoredBackup, Volume } from './observations.js'
import type { Operator } from './operator.js'
import { md5, parseContents } from './payload.js'
import { RepositoryCopy } from './repository-copy.js'
import type { Site } from './site.js'
import { inStack } from './stack.js'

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
        const result = await this.#restore(volume, backup)
        if (result) backups.push({ ...backup, volume, result })
      }
      return listed.flatMap(({ id }) => backups.findLast((known) => known.id === id) ?? [])
    })
  }

  /** Null if the backup has been removed meanwhile, or restic fails after damage to the target. */
  async #restore(volume: Volume, { id, createdMs }: ListedBackup): Promise<RestoredBackup['result'] | null> {
    const { site, observations } = this.modules
    const copy = new RepositoryCopy(site, volume)
    const isDamaged = observations.damages.some((damage) => damage.volume === volume && damage.atMs >= createdMs)
    const failure = (e: Error): { error: string } => ({ error: e.message })
    try {
      const snapshot = (await copy.snapshots()).find((s) => s.id === id)
      if (snapshot) return await copy.restore(snapshot, (dir) => contentsOf(volume, dir).catch(failure))
      return (await this.list(volume))?.some((backup) => backup.id === id) ? { error: 'it is not on the target' } : null
    } catch (e) {
      return isDamaged ? null : failure(e as Error)
    } finally {
      copy.remove()
    }
  }
}

async function contentsOf(volume: Volume, dir: string): Promise<Contents> {
  chmodSync(dir, 0o755)
  return parseContents(volume === 'db' ? await rowsIn(join(dir, '_data/pg')) : filesIn(join(dir, '_data/uploads')))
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
