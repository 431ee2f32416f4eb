// Ages a volume as days of pgbench would, in minutes (docs/performance.md, "Aging").
//
// btrfs keeps only the last version of a page from before each snapshot. So between two snapshots that remain, it is enough to write
// once each page that pgbench would have hit, and snapshots that would be deleted again need not be taken.
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { volumeUsedPercent } from '../../build/src/common/index.js'
import { pointIntervalMs } from '../../build/src/common/rules/restore-points.js'
import { expiredPoints } from '../../build/src/worker/volumes/point-retention.js'
import { pagesOf, rewritePages, shareHit } from './fragment.mjs'
import { BYTES_PER_SCALE, Postgres } from './postgres.mjs'
import { RETENTION_MS } from './protection.mjs'

export const HOUR_MS = 3_600_000
const MIB = 2 ** 20
/** A row of pgbench_history. */
const HISTORY_BYTES = 52
/** A transaction logs one whole page, and its own records. */
const WAL_PAGES = 1.1
/** The first update in each page of a table changes its index. The inner pages stay, and keep the first extents allocated. */
const INDEX_SHARE = 0.99

/** About how much faster than pgbench the pages are written. */
const TIME_FACTOR = 1000

export class Aging {
  #agedMs = 0
  #files

  /** @param rate transactions a second */
  constructor(protection, rate) {
    this.protection = protection
    this.volume = protection.volume
    this.rate = rate
    protection.timeFactor = TIME_FACTOR
  }

  /** Creates a database of about `gb`, its log included, and copies it to a volume of `sizeFactor` times that, as `shoal protect` does. */
  async create(gb, sizeFactor = 3) {
    const { root, home, server } = this.volume
    const plain = new Postgres({ root, data: join(root, 'plain') })
    // The log has its default size at 11 GB.
    const walMiB = Math.max(32, Math.round((1024 * gb) / 11))
    const settings = [`max_wal_size=${walMiB}MB`, 'min_wal_size=32MB']
    const scale = Math.round((gb * 1e9 - walMiB * MIB) / BYTES_PER_SCALE)
    const inVolume = async (relation) => (await plain.filesOf(relation)).map((path) => join(server.data, path))
    try {
      // As in a table that was updated before, each page has room for a row's new version.
      await plain.create(scale, { fillFactor: 98, settings })
      this.#files = { table: await inVolume('pgbench_accounts'), index: await inVolume('pgbench_accounts_pkey') }
    } finally {
      await plain.stop('fast')
    }
    const dataBytes = Number.parseInt(await this.volume.sh('du -sb plain'), 10)
    await home.create(Math.ceil((sizeFactor * dataBytes) / MIB) * MIB)
    await this.volume.sh(`cp -a plain ${server.data}; rm -r plain`)
    await home.flush()
    const directory = join(server.data, 'pg_wal')
    const segments = readdirSync(directory).filter((name) => /^[0-9A-F]{24}$/.test(name))
    this.#files.wal = segments.map((name) => join(directory, name))
    await rewritePages(this.#files.index, INDEX_SHARE)
    await this.protection.load()
  }

  /** Deletes all restore points, and ages the volume without any. */
  async withoutPoints(untilMs) {
    await this.protection.removePoints(this.protection.points())
    await this.protection.settle()
    await this.#write(untilMs)
    await this.protection.settle()
  }

  /** Ages the volume, and takes those restore points that the retention still has at the end. */
  async withPoints(untilMs, afterWrites = async () => {}) {
    for (const createdMs of retainedTimes(this.#agedMs, untilMs)) {
      await this.#write(createdMs)
      await afterWrites()
      await this.protection.takePoint()
    }
    await this.protection.settle()
  }

  async #write(untilMs) {
    const { table, wal } = this.#files
    const transactionsIn = (ms) => (this.rate * ms) / 1000
    const transactions = transactionsIn(untilMs - this.#agedMs)
    if (transactions === 0) return
    // In real time, the daemon would check the space thousands of times during these writes.
    const makeSpace = () => this.protection.makeSpace()
    await rewritePages(table, shareHit(transactions, pagesOf(table)), makeSpace)
    await rewritePages(wal, (transactions * WAL_PAGES) / pagesOf(wal), makeSpace)
    const historyBytes = Math.ceil((transactionsIn(untilMs) * HISTORY_BYTES) / MIB) * MIB
    await this.volume.sh(`fallocate --length ${historyBytes} ${this.volume.home.data}/history`)
    this.#agedMs = untilMs
    this.protection.skipTo(untilMs)
  }
}

/** Returns the times of the periodic points from `fromMs` on that are left at `untilMs`. */
function retainedTimes(fromMs, untilMs) {
  let points = []
  for (let createdMs = fromMs; createdMs <= untilMs; createdMs += pointIntervalMs(RETENTION_MS)) {
    points.push({ createdMs, reason: 'periodic' })
    const expired = expiredPoints(points, RETENTION_MS, createdMs)
    points = points.filter((point) => !expired.includes(point))
  }
  return points.map(({ createdMs }) => createdMs)
}

/** Returns the size of the home's files. */
export async function dataBytesOf(volume) {
  // du fails if the server deletes a file meanwhile.
  return Number.parseInt(await volume.sh(`du -sb ${volume.home.data} || true`), 10)
}

/** Describes the home's space and its restore points. */
export async function describeSpace(protection) {
  const [space, dataBytes] = [await protection.space(), await dataBytesOf(protection.volume)]
  const points = protection.points()
  const times = `${(space.usedBytes / dataBytes).toFixed(2)} times ${(dataBytes / 1e9).toFixed(2)} GB of data`
  const text = `${times}, ${Math.round(volumeUsedPercent(space))} % of the volume`
  if (points.length === 0) return `${text}, no restore points`
  const minutes = Math.round((protection.nowMs() - points[0].createdMs) / 60_000)
  return `${text}, ${points.length} restore points of up to ${minutes} minutes`
}
